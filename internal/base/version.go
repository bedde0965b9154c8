package base

import "runtime/debug"

// Version is the release of Weir. Clients see the level of the protocol instead, which is a version
// of nats-server. Releases do not sort as text, so compare Protocol or Format to order two of them.
const Version = "0.10.0"

// Protocol is the version of everything that the servers of a cluster send each other: frames,
// calls, and the commands in the logs of streams. Each release that adds to them has the next
// number. A server uses an addition only towards servers whose Protocol has it.
const Protocol = 11

// OldestProtocol is the Protocol of the release OldestPeer. Servers with a lower Protocol cannot
// join the cluster.
const (
	OldestProtocol = 10
	OldestPeer     = "0.9.0"
)

// Format is the version of everything that a server stores: its files, its logs and its backups.
// Each release that stores something in a new way has the next number. Format 7 has
// meta.FormatRaise, and message stores that are merged in several commits. Format 8 keeps metadata
// as it is declared, and an operator's alarms beside it. In format 9, retention keeps a schedule
// that is still planned, and a full stream that waits for its readers refuses messages. Format 10
// has the rules of groupstate.SafeQueueLevel.
const Format = 10

// FormatOf returns the highest Format of this program that a server with a Protocol knows. The two
// numbers were equal up to 8. The meta state depends on the result, so it must never change for a
// Protocol that was released.
func FormatOf(protocol int) int {
	switch {
	case protocol >= 11:
		return 10
	case protocol == 10:
		return 9
	}
	return min(protocol, 8)
}

// PreviousFormat is the Format of PreviousRelease. A cluster keeps its format until its upgrade is
// finished, so that its servers can go back.
const (
	PreviousFormat  = 9
	PreviousRelease = "0.9.0"
)

// OldestLayout is the Format of OldestPeer. Servers go back no further than to that release, so a
// store gets at least this layout when it is opened. It must be below Format: a store with the
// layout Format tells the meta leader that the finish of an upgrade has begun.
const OldestLayout = 9

// OldestFormat is the format of a cluster that has recorded none. It does not follow
// OldestLayout, because a cluster may come from OldestPeer without having finished any upgrade.
const OldestFormat = 6

// BackTo returns the oldest release to which the servers of a cluster with a format can go back, or
// "" if no earlier release reads that format.
func BackTo(format int) string {
	switch {
	case format <= OldestLayout:
		return OldestPeer
	case format <= PreviousFormat:
		return PreviousRelease
	}
	return ""
}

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
