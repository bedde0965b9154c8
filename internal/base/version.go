package base

import "runtime/debug"

// Version is the release of Weir. Clients see the level of the protocol instead, which is a version
// of nats-server.
const Version = "0.6.0"

// Protocol is the version of everything that the servers of a cluster send each other: frames,
// calls, and the commands in the logs of streams. Each release that adds to them has the next
// number. A server uses an addition only towards servers whose Protocol has it.
const Protocol = 7

// OldestProtocol is the Protocol of the release OldestPeer. Servers with a lower Protocol cannot
// join the cluster.
const (
	OldestProtocol = 5
	OldestPeer     = "0.4.0"
)

// Format is the version of everything that a server stores: its files, its logs and its backups.
// It is the Protocol of the last release that stored something in a new way. Format 7 has
// meta.FormatRaise, and message stores that are merged in several commits.
const Format = 7

// Until an upgrade is finished, a cluster keeps to PreviousFormat, so that its servers can go back
// to PreviousRelease.
const (
	PreviousFormat  = 6
	PreviousRelease = "0.5.0"
)

// Commit returns the abbreviated hash of the commit that the program was built from, or "" if it
// was built outside of a repository.
func Commit() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	commit, changed := "", ""
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			commit = s.Value[:min(len(s.Value), 7)]
		case s.Key == "vcs.modified" && s.Value == "true":
			changed = "+changes"
		}
	}
	if commit == "" {
		return ""
	}
	return commit + changed
}
