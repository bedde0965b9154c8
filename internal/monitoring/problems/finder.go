package problems

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
)

// Finder finds the problems of one server. It remembers since when each of them has lasted.
type Finder struct {
	began map[Key]time.Time
	disk  diskHistory
}

// Find returns the problems that the facts show.
func (fd *Finder) Find(f *Facts, now time.Time) Report {
	fd.disk.note(f, now)
	s := search{Facts: f, disk: &fd.disk, now: now, before: fd.began, began: map[Key]time.Time{}, listed: listing{}}
	s.report = Report{Server: f.Server, Problems: []Problem{}}
	s.report.include(&f.Consumers, func(string) bool { return true })
	s.cluster()
	s.tooOld()
	s.healing()
	s.membership()
	s.connections()
	s.clients()
	s.store()
	s.takeover()
	s.unusableAccounts()
	for i := range f.Streams {
		s.stream(&f.Streams[i])
		s.future(&f.Streams[i])
		s.outbox(&f.Streams[i])
		s.flows(&f.Streams[i])
	}
	for i := range f.Configured {
		s.configured(&f.Configured[i])
	}
	fd.began = s.began
	slices.SortStableFunc(s.report.Problems, graver)
	return s.report
}

// search is one call of Find.
type search struct {
	*Facts
	disk          *diskHistory
	now           time.Time
	before, began map[Key]time.Time // when the conditions of the last search and of this one began
	listed        listing
	report        Report
}

// add notes a condition, and lists it as a problem if it has lasted long enough. Of several
// conditions with one key, only the first counts.
func (s *search) add(p Problem) {
	key := p.Key()
	if _, known := s.began[key]; known {
		return
	}
	if first, known := s.before[key]; known && (p.Since.IsZero() || first.Before(p.Since)) {
		p.Since = first
	} else if p.Since.IsZero() {
		p.Since = s.now
	}
	s.began[key] = p.Since
	p.Since = p.Since.UTC()
	if rules, _ := p.Kind.rules(); s.now.Sub(p.Since) >= rules.patience || rules.patience == 0 {
		s.report.add(s.listed, p.Kind, p.Account, func() Problem { return p })
	}
}

// here adds a problem of this server. The title's %s stands for the server's name.
func (s *search) here(kind Kind, severity Severity, title, cause, action, detail string) {
	s.add(Problem{Kind: kind, Severity: severity, Subject: Subject{Server: s.Server}, Title: fmt.Sprintf(title, serverName(s.Server)), Cause: cause, Action: action, Detail: detail})
}

// exportAdvice is for a cluster that may never have a majority again.
const exportAdvice = `If most servers have lost their disks, delete no store: stop a server that has its disk, and run "weir scrub -c FILE --export DIR" ` +
	"for backups of its streams. They may lack the last messages."

// cluster finds missing servers. A route that fails to such a server is the same problem.
func (s *search) cluster() {
	offline := slices.Concat(s.Offline, s.Healing.Voteless)
	for _, r := range s.Routes {
		if r.Unreached && r.Peer != "" && !slices.ContainsFunc(offline, func(p Peer) bool { return p.Name == r.Peer }) {
			offline = append(offline, Peer{Name: r.Peer})
		}
	}
	online := s.Voters - len(s.Offline)
	s.report.MetaIndex = s.MetaIndex
	s.report.NoMajority = s.Voters > 0 && online <= s.Voters/2
	for _, peer := range offline {
		if s.TooOld[peer.Name] != "" || s.EmptyStores != nil && slices.Contains(s.EmptyStores.Servers, peer.Name) {
			continue
		}
		if peer.Replaced {
			s.replaced(peer)
			continue
		}
		p := Problem{
			Kind: ServerOffline, Severity: Warning, Subject: Subject{Server: peer.Name}, Since: s.now.Add(-peer.Away), Title: "Server " + serverName(peer.Name) + " is offline",
			Cause:  "The other servers keep running. The streams of this server have one replica less.",
			Action: "Start it again, and restart no other server before. If its disk is lost, start a server of the same name with an empty store.",
		}
		if slices.Contains(s.Healing.Emptied, peer.Name) {
			p.Cause = "Other servers have taken over its replicas. It keeps its vote, so the cluster survives one failure less."
			p.Action = `Start it again. If it will never return, add another server, and remove this one with "nats server cluster peer-remove".`
		}
		if i := slices.IndexFunc(s.Routes, func(r Route) bool { return r.Peer == peer.Name && !r.Unreached }); i >= 0 {
			p.Detail = s.Routes[i].Error
		}
		if s.report.NoMajority {
			p.Severity = Critical
			p.Cause, p.Action = s.describeMinority(online)
		}
		s.add(p)
	}
	for _, r := range s.Routes {
		switch {
		case slices.ContainsFunc(offline, func(p Peer) bool { return p.Name == r.Peer }):
		case !r.Unreached:
			s.here(RouteFailed, Warning, "%s has no route to another server", "One of the two refuses the other, or the network between them fails.",
				"Read the error, and compare the cluster blocks of both: names, passwords, certificates and addresses.", r.Error)
		case len(offline) == 0: // otherwise the address may be that of an offline server
			s.here(RouteFailed, Warning, "%s has no route to another server", "No server answers at an address in cluster.routes.",
				"Start the missing server, or correct the routes.", r.Error)
		}
	}
}

// tooOld finds the servers that cannot take part because of their releases.
func (s *search) tooOld() {
	for _, name := range slices.Sorted(maps.Keys(s.TooOld)) {
		p := Problem{
			Kind: ServerTooOld, Severity: Warning, Subject: Subject{Server: name},
			Title:  fmt.Sprintf("Server %s runs Weir %s, which is too old for the cluster", serverName(name), s.TooOld[name]),
			Cause:  "That release cannot read what the cluster stores. The streams of this server have one replica less.",
			Action: "Upgrade it to Weir " + base.Version + ", and restart no other server before.",
		}
		if s.report.NoMajority {
			p.Severity, p.Cause = Critical, "That release cannot read what the cluster stores, and the other servers are no majority."
		}
		s.add(p)
	}
}

// describeMinority explains a meta group of which too few voters are online.
func (s *search) describeMinority(online int) (cause, action string) {
	if e := s.EmptyStores; e != nil {
		return "Streams cannot be created or edited, because " + e.Cause + ".", e.Advice
	}
	verb, majority := oneOr(online, "is", "are"), s.Voters/2+1
	if len(s.Healing.Learners) == 0 {
		return fmt.Sprintf("Only %d of %d servers %s online, which is no majority. Streams with replicas store no messages, and streams cannot be created or edited.", online, s.Voters, verb),
			fmt.Sprintf("Start the servers that are offline. %d servers are enough. ", majority) + exportAdvice
	}
	var needed []string
	for _, peer := range s.Offline {
		needed = append(needed, peer.Name)
	}
	return fmt.Sprintf("Only %d of %d servers with a vote %s online, which is no majority. Streams cannot be created or edited. Without a vote: %s.",
			online, s.Voters, verb, strings.Join(s.Healing.Learners, ", ")),
		fmt.Sprintf("Start %d of these servers: %s. ", majority-online, strings.Join(sortedSet(needed), ", ")) + exportAdvice
}

// membership finds what keeps this server from taking its full part in the cluster.
func (s *search) membership() {
	if s.NoLeader != "" && (!s.report.NoMajority || s.EmptyStores != nil) {
		p := Problem{
			Kind: NoMetaLeader, Severity: Critical, Title: "The cluster has no leader", Cause: "Streams cannot be created or edited.", Detail: s.NoLeader,
			Action: "Servers that have their stores elect a leader within seconds. If they do not, check the network between them, and their logs. " + exportAdvice,
		}
		if s.EmptyStores != nil {
			p.Cause, p.Action = s.describeMinority(0)
			p.Detail = ""
		} else if s.Unjoined {
			p.Cause = "JetStream has not formed or joined a cluster yet. The first start needs all servers."
			p.Action = "Start all servers that the routes and gateways name. The log says which are missing."
		}
		s.add(p)
	}
	if s.FailedReload != "" {
		s.here(ReloadFailed, Warning, "%s could not reload its configuration", "It runs with its earlier settings. A mistake in the file also prevents the next start.",
			`Check the file with "weir -t -c FILE", correct it, and reload. If a key cannot be reloaded, restart the server.`, s.FailedReload)
	}
	if s.FailedRenewal != "" {
		s.here(ReloadFailed, Warning, "%s could not load a renewed certificate", "It uses the old one until that expires. The files may also prevent the next start.",
			"Correct the file, and the server takes it within a minute. If the change is intended, reload.", s.FailedRenewal)
	}
	if s.Removed {
		s.here(ServerRemoved, Warning, "%s was removed from the cluster", "It takes no part in JetStream.", "Stop it, or restart it to let it join again with an empty store.", "")
	}
	if s.Clock != "" {
		s.here(ClockWrong, Warning, "The clock of %s differs from the others", sentence(s.Clock), "Set the clock, and let NTP keep it right.", "")
	}
	if s.CatchingUp != "" {
		s.here(CatchingUp, Warning, "%s is catching up", "Some of its replicas are not up to date.", "It catches up by itself. Restart no other server before.", s.CatchingUp)
	}
	if s.Draining {
		s.here(Draining, Warning, "%s is stopping", "Its clients connect to the other servers.", "Restart no other server before it is online again.", "")
	}
}

func (s *search) connections() {
	if len(s.Links) > 0 {
		severity := Warning
		if since, known := s.before[Key{LinkDown, Subject{Server: s.Server}}]; known && s.now.Sub(since) >= moment {
			severity = Critical
		}
		s.here(LinkDown, severity, "%s cannot reach another cluster or a hub", "Messages do not cross that link.",
			"Check the address, the login and the certificates on both sides. The server reconnects by itself.", strings.Join(s.Links, "\n"))
	}
	const replace = "Replace the file and reload the servers that use it."
	for _, c := range s.Certificates {
		if c.Invalid {
			s.here(Certificate, Critical, "A certificate of %s is not valid", c.cause(), replace, "")
		}
	}
	const renew = "Renew the operator's token, and reload every server."
	for _, t := range s.Operators {
		if t.Left <= 0 {
			s.here(Certificate, Critical, "An operator's token on %s has expired", "The users of its accounts cannot log in.", renew, t.Warning)
		}
	}
	for _, c := range s.Certificates {
		title := "A certificate of %s expires soon"
		if c.Ended {
			title = "One of the certificate authorities of %s has expired"
		}
		s.here(Certificate, Warning, title, c.cause(), replace, "")
	}
	for _, t := range s.Operators {
		if t.Left < tokenNotice {
			s.here(Certificate, Warning, "An operator's token on %s expires soon", "Then the users of its accounts cannot log in.", renew, t.Warning)
		}
	}
}

// tokenNotice is how long before its expiry an operator's token is a problem, as for certificates.
const tokenNotice = 30 * 24 * time.Hour

// cause is the certificate's warning without the advice that it has for the log.
func (c ExpiringCertificate) cause() string {
	return sentence(strings.TrimSuffix(strings.TrimSuffix(c.Warning, ". Replace the file and reload"), ", or replace the file and reload"))
}

// nearlyFull is the share of a disk or a limit from which on it needs attention.
const nearlyFull = 0.9

func (s *search) store() {
	switch {
	case s.DiskStalled != "":
		s.here(DiskStalled, Critical, "The disk of %s does not respond", "The server stores no messages.",
			"Check the disk and what else uses it. The server continues by itself when the disk responds.", s.DiskStalled)
	case s.Failure != "" && s.NeedsRestart:
		s.here(ServerFailed, Critical, "JetStream has failed on %s", "The server stores no messages until it is restarted.", "Check the disk, then restart the server.", s.Failure)
	case s.Failure != "":
		s.here(ServerFailed, Critical, "JetStream has failed on %s", "The server cannot use its store.", "Remove the cause that the error names. The server's log has more.", s.Failure)
	case s.DiskSlow != "":
		s.here(DiskSlow, Warning, "The disk of %s is slow", "Other servers lead its streams and run its consumers. Streams that have no majority without it are slow.",
			"Check the disk, its limits and what else uses it. The server takes its share again when the disk keeps up.", s.DiskSlow)
	}
	const makeRoom = "Purge or delete streams, give them limits, or "
	freeDisk := makeRoom + "give the server a larger disk."
	if s.KeptRoom != "" {
		freeDisk = sentence(s.KeptRoom) + " Move or delete these replicas, or give the server a larger disk."
	}
	switch {
	case s.DiskFull != "":
		s.here(DiskFull, Critical, "The disk of %s is full", "It stores no messages. Streams that have no majority without it refuse them.",
			freeDisk+" It continues when enough room is free.", s.DiskFull)
	case float64(s.DiskFree) < (1-nearlyFull)*float64(s.DiskSize):
		s.here(StorageLow, Warning, "The disk of %s is nearly full", base.Size(s.DiskFree)+" of "+base.Size(s.DiskSize)+" are free.", freeDisk, "")
	case s.MaxStored > 0 && float64(s.Stored) >= nearlyFull*float64(s.MaxStored):
		s.here(StorageLow, Warning, "%s has little storage left for streams", base.Size(s.Stored)+" of "+base.Size(s.MaxStored)+" are used.", makeRoom+"raise max_file_store.", "")
	case s.disk.fullIn(s.Facts, s.now) > 0:
		s.here(StorageLow, Warning, "The disk of %s is filling up",
			base.Size(s.DiskFree)+" are free, which lasts "+Duration(s.disk.fullIn(s.Facts, s.now))+" at the present rate.", freeDisk, "")
	}
	if len(s.OlderDisks) > 0 {
		s.here(DataMissing, Critical, "Acknowledged messages may be missing on %s", "Servers were set back to older disks or lost replicas were removed, and streams have continued without some messages.",
			"The error names the streams, and any replicas that the server has saved. Restore what you need, then delete the saved replicas.", strings.Join(s.OlderDisks, "\n"))
	}
	if s.Continued != "" {
		s.here(DataMissing, Warning, "The last messages may be missing: the cluster has continued from %s", "Most servers were replaced at once, and lost their memory streams.",
			"Publish again what is missing. Replace one server at a time, and wait until it is healthy.", s.Continued)
	}
	if s.Reserved > s.RoomForReserved {
		s.here(LimitsTooHigh, Warning, "The streams of %s cannot reach their max_bytes", "They may refuse messages before they drop old ones.",
			"Lower their max_bytes, or give the server a larger disk and max_file_store.",
			"max_bytes add up to "+base.Size(s.Reserved)+", and there is room for "+base.Size(s.RoomForReserved))
	}
	if s.TemporaryStore != "" {
		s.here(NoVolume, Warning, "The data of %s is deleted with its container", "Its store is in the container itself, in memory, or in a volume without a name.",
			"Stop the server, and copy the store to a named volume before you remove the container. Mount that volume on the store_dir.",
			"the store is in "+s.TemporaryStore)
	}
	if len(s.KeptCopies) > 0 {
		s.here(CopyKept, Warning, "%s keeps former replicas that may be the last ones", "Their streams have moved to other replicas, and not all of these work.",
			`Start the servers of these streams, and the former replicas are deleted. If the servers are lost, stop this one and run "weir scrub -c FILE --export DIR".`, strings.Join(s.KeptCopies, "\n"))
	}
	if s.BackupsDiffer != "" {
		s.add(Problem{
			Kind: BackupsDiffer, Severity: Warning, Title: "The servers save their backups in different places", Cause: "A restore may not find the newest backups.",
			Action: "Give all servers the same backups block.", Detail: s.BackupsDiffer,
		})
	}
}

func (s *search) takeover() {
	for _, account := range s.TakeoverSkipped { // by account, so that its users see it
		s.add(Problem{
			Kind: TakeoverSkipped, Severity: Warning, Subject: Subject{Account: account}, Title: "Weir has not taken over the streams of nats-server",
			Cause: "It had streams of its own before it found them. Empty streams from the configuration count, too.",
			Action: `To start from the data of nats-server, stop all servers, run "weir takeover --again -c FILE" on each, and start them. ` +
				`That puts all streams of Weir aside. To keep those, move the directory "jetstream" out of store_dir.`,
		})
	}
	t := s.Takeover
	switch {
	case t == nil:
	case t.Choice:
		s.here(JetStreamWaits, Critical, "JetStream on %s waits for your choice", "nats-server has run again since Weir took over its streams. JetStream answers no requests.",
			`Run "weir takeover --again -c FILE" on all servers for the data of nats-server, or "weir takeover --keep -c FILE" for the data of Weir.`, t.Waits)
	case t.Waits != "":
		s.here(JetStreamWaits, Critical, "%s cannot take over the streams of nats-server", sentence(t.Waits), "To start without these streams, move "+t.From+" away.", "")
	case t.Completed < t.Streams:
		s.here(TakeoverRuns, Warning, "%s takes over the streams of nats-server",
			fmt.Sprintf("%s of %s streams are complete. The others are not available yet.", number(t.Completed), number(t.Streams)), "Wait until it is done.", "")
	case t.Lost > 0:
		s.here(DataMissing, Warning, "Some data of nats-server was damaged and is missing on %s",
			"The server's log has "+counted(t.Lost, "error", "errors")+" about it.", "Restore it from a backup, if you have one.", "")
	}
}
