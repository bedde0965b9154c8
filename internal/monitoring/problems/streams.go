package problems

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

const leaderFirst = `Follow the advice under "The cluster has no leader".`

// stream finds the problems of a stream.
func (s *search) stream(st *Stream) {
	add := func(kind Kind, severity Severity, what, cause, action string, change ...func(*Problem)) {
		p := Problem{Kind: kind, Severity: severity, Subject: Subject{Account: st.Account, Stream: st.Name}, Title: titled("Stream", st.Name) + " " + what, Cause: cause, Action: action}
		for _, f := range change {
			f(&p)
		}
		s.add(p)
	}
	switch {
	case st.Loss != "":
		cause, action, _ := strings.Cut(st.Loss, "; ")
		add(StreamLost, Critical, "has lost its data", sentence(cause), sentence(action))
	case st.Offline && s.EmptyStores != nil:
		add(StreamOffline, Critical, "is offline", "Servers came back with empty stores, and no connected server has its data.", leaderFirst)
	case st.Leaderless && s.EmptyStores != nil:
		add(StreamLeaderless, Critical, "has no leader", "Servers came back with empty stores. It stores and delivers no messages.", leaderFirst)
	case st.Offline:
		add(StreamOffline, Critical, "is offline", "Only servers that are offline have its data.", "Start these servers. Removing them from the cluster deletes the stream.")
	case st.Leaderless && st.Broken != "":
		add(StreamLeaderless, Critical, "has no leader", "Too many of its replicas have stopped. It stores and delivers no messages.", "Remove the causes that the errors name.",
			func(p *Problem) { p.Detail = st.Broken })
	case st.Leaderless:
		add(StreamLeaderless, Critical, "has no leader", "It stores and delivers no messages.", "Start the servers that have its replicas: it needs a majority.")
	}
	if st.Failed != "" && st.Loss == "" && !s.lacksAccount(st.Account) {
		add(ReplicaFailed, Warning, "has failed on "+serverName(s.Server), "That replica has stopped.", "Remove the cause that the error names. The server's log has more.",
			func(p *Problem) { p.Server, p.Detail = s.Server, st.Failed })
	}
	refuses := false
	for _, severity := range []Severity{Critical, Warning} {
		for i := range st.Refusals {
			if p, ok := s.refusal(st, &st.Refusals[i]); ok && p.Severity == severity {
				s.add(p)
				refuses = true
			}
		}
	}
	if st.Used >= nearlyFull && !refuses {
		add(StreamNearlyFull, Warning, fmt.Sprintf("is at %d %% of its limit", int(100*st.Used)), "It refuses new messages when it is full (discard: new).",
			"Purge messages that are not needed, or raise the limit.")
	}
	for _, o := range st.Origins {
		if strings.Contains(o.Err.Description, api.MirrorLacks) {
			add(OriginLost, Critical, "lacks messages of "+o.Name, sentence(o.Err.Description),
				"Replace the mirror. Back it up first: it may have the only copy of messages that its origin has lost.")
			continue
		}
		cause, action := sentence(o.Err.Description), "Check the link to the origin, and that this stream has room. It continues by itself."
		if errors.Is(o.Err, apierr.JSStreamNotFoundErr) {
			cause, action = "The origin does not exist.", "Create or restore the origin. If it is gone for good, remove it from the stream's configuration."
		}
		add(OriginLost, Critical, "cannot copy from "+o.Name, cause+" No new messages arrive from it.", action)
	}
	s.ignoredOptions(st)
	s.gaps(st)
	if st.Unclaimed != nil {
		s.unclaimed(st)
	}
	if st.BackupLoss != "" {
		add(DataMissing, Critical, "has lost messages that a backup has", "Its servers were removed, or set back to older disks.", sentence(st.BackupLoss),
			func(p *Problem) { p.Server = s.Server })
	}
	if st.Backup != "" {
		cause, action := "Backups cannot be written. Messages are stored and delivered as always.", "Check the bucket or directory, and the backups block of the configuration."
		if st.BackupUnread {
			cause, action = "The server could not take a snapshot for the backup.", "The server tries again by itself. If the error stays, check the replicas and their disks."
		}
		add(BackupsFail, Warning, "is not backed up", cause, action, func(p *Problem) { p.Since, p.Detail = st.Unsaved, st.Backup })
	}
}

// future finds the repeats and the expiry that stand still after a clock was ahead.
func (s *search) future(st *Stream) {
	f := &st.Future
	if f.FirstSeq == 0 && f.Repeats == 0 {
		return
	}
	p := Problem{
		Kind: ClockWrong, Severity: Warning, Subject: Subject{Server: s.Server, Account: st.Account, Stream: st.Name},
		Title: titled("Stream", st.Name) + " waits for a time in the future", Cause: "A clock was ahead, or is behind now.", Action: "Check the clocks first.",
	}
	if f.Repeats > 0 {
		p.Cause += fmt.Sprintf(" %s runs: the one on %s is planned for %s UTC.",
			counted(f.Repeats, "schedule skips its", "schedules skip their"), f.Subject, f.Planned.UTC().Format(time.DateTime))
		p.Action += " Publish each such schedule again. If a job library has declared it, remove it first."
	}
	if f.FirstSeq > 0 {
		p.Cause += fmt.Sprintf(" max_age deletes nothing, because message %d is from %s UTC.", f.FirstSeq, f.FirstTime.UTC().Format(time.DateTime))
		p.Action += " Delete or replace the messages from the future."
	}
	s.add(p)
}

// gaps finds messages that origins have deleted before a stream could copy them.
func (s *search) gaps(st *Stream) {
	p := Problem{
		Kind: OriginGap, Severity: Warning, Subject: Subject{Account: st.Account, Stream: st.Name},
		Action: "Give the origin limits that outlast an interruption of the mirror or source.",
	}
	missed, upTo := uint64(0), ""
	for _, g := range st.Gaps {
		if s.now.Sub(g.Noticed) >= LostTime {
			continue
		}
		if g.Exact {
			p.Severity = Critical
		} else {
			upTo = "up to "
		}
		missed += g.Last - g.First + 1
		p.Cause += fmt.Sprintf(" %s deleted its messages %s to %s before they were copied.", g.Origin, number(g.First), number(g.Last))
	}
	if missed > 0 {
		p.Title, p.Cause = "Stream "+st.Name+" has missed "+upTo+counted(missed, "message", "messages"), p.Cause[1:]
		s.add(p.unlessMaySkip())
	}
}

const (
	// A refusal is a problem for refusedTime. If the stream has stored no message since, it is one
	// for refusedLong, so that the problem of a slow publisher does not come and go.
	refusedTime = 30 * time.Second
	refusedLong = 10 * time.Minute
)

// refusal returns the problem behind a stream's refusal of messages, if there is a problem. Most
// refusals are normal: they answer a condition of the publisher, such as an expected sequence, or a
// change of leader.
func (s *search) refusal(st *Stream, r *Refusal) (p Problem, ok bool) {
	if ago := s.now.Sub(r.Last); ago > refusedLong || ago > refusedTime && st.LastStored.After(r.Last) {
		return p, false
	}
	p = Problem{Kind: PublishesRefused, Severity: Critical, Subject: Subject{Account: st.Account, Stream: st.Name}, Since: r.Last, Title: titled("Stream", st.Name) + " refuses messages"}
	switch text := r.Err.Description; {
	case errors.Is(r.Err, apierr.JSAccountResourcesExceededErr):
		p.Kind, p.Title = AccountFull, p.Title+": account "+st.Account+" is at its limit"
		p.Cause, p.Action = "The account's streams use all the storage that it may have.", "Purge or delete streams of the account, or raise its limits."
	case errors.Is(r.Err, apierr.JSInsufficientResourcesErr):
		p.Cause, p.Action = "The streams of a server use all of its max_file_store or max_memory_store.", "Purge or delete streams, or raise that limit."
	case errors.Is(r.Err, apierr.JSStreamStoreFailedF("")) && (text == "maximum messages exceeded" || text == "maximum bytes exceeded"):
		p.Cause, p.Action = "It is full, and keeps its old messages: it has discard: new, or waits for its readers.", "Purge messages that are not needed, or raise the limit. For a work queue, check its consumers."
	case errors.Is(r.Err, apierr.JSStreamStoreFailedF("")) && text != "maximum messages per subject exceeded":
		// A disk that is full or hangs is a problem of its own, with which these refusals end.
		if s.disk.failed || !r.Last.After(s.disk.failedUntil) || s.now.Sub(r.Last) > refusedTime {
			return p, false
		}
		p.Cause, p.Action = sentence(text), "Check the disks of its servers."
	case errors.Is(r.Err, apierr.JSStreamSealedErr):
		p.Severity, p.Cause, p.Action = Warning, "It is sealed.", "Stop the clients that still publish to it."
	case errors.Is(r.Err, apierr.JSStreamMessageExceedsMaximumErr):
		p.Severity, p.Cause, p.Action = Warning, "They are larger than its max_msg_size.", "Publish smaller messages, or raise that limit."
	case errors.Is(r.Err, apierr.JSStreamTooManyRequests):
		p.Severity, p.Cause, p.Action = Warning, "They arrive faster than it can store them.", "Let publishers wait for their acks, or give the servers faster disks."
	default:
		return p, false
	}
	p.Cause += fmt.Sprintf(" %s refused with error %d.", counted(r.Count, "message was", "messages were"), r.Err.ErrCode)
	if ago := s.now.Sub(r.Last); ago > refusedTime {
		p.Cause += " No client has tried for " + Duration(ago) + "."
	}
	return p, true
}
