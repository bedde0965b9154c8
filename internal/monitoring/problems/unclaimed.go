package problems

import "time"

// Unclaimed describes the messages that no consumer reads in a work queue, or in a stream with
// interest retention.
type Unclaimed struct {
	WorkQueue   bool
	Dropped     uint64
	LastDropped time.Time
	// Waiting counts the messages of a work queue without consumers, and Oldest is when the first
	// of them was stored.
	Waiting uint64
	Oldest  time.Time
	// Missing names the consumer that the stream has lost, if any. Inactive means that its inactive
	// threshold has ended it.
	Missing  string
	Inactive bool
	// MaySkip and MaxWait are from the stream's metadata.
	MaySkip bool
	MaxWait time.Duration
}

// unclaimedTime is how long messages may wait for the first consumer of a work queue.
const unclaimedTime = 30 * time.Second

// unclaimed finds messages that are dropped, or pile up, for lack of a consumer.
func (s *search) unclaimed(st *Stream) {
	u, name := st.Unclaimed, Subject{Account: st.Account, Stream: st.Name}
	missing, create := "", "Create a consumer for these messages."
	switch {
	case u.Inactive:
		missing, create = " Consumer "+u.Missing+" was deleted by its inactive_threshold.", "Create the consumer again, durable and without inactive_threshold."
	case u.Missing != "":
		missing = " Consumer " + u.Missing + " was deleted."
	}
	if u.Dropped > 0 && !u.MaySkip && s.now.Sub(u.LastDropped) < lostTime {
		p := Problem{
			Kind: MessagesDropped, Severity: Critical, Subject: name, Since: u.LastDropped, Title: "Stream " + st.Name + " has dropped " + counted(u.Dropped, "message", "messages"),
			Cause:  "With interest retention it acknowledges messages without a consumer, and does not keep them." + missing,
			Action: create + " If the stream may drop them, set weir.may_skip=true in its metadata.",
		}
		if u.WorkQueue {
			p.Cause = "The limits of the work queue deleted them, and no consumer reads their subjects." + missing
		} else if u.Missing == "" { // its consumer is back, or it has never had one
			p.Severity = Warning
		}
		s.add(p)
	}
	waited := s.now.Sub(u.Oldest)
	if u.Waiting == 0 || waited <= u.MaxWait || u.MaxWait == 0 && waited < unclaimedTime {
		return
	}
	p := Problem{
		Kind: NoConsumer, Severity: Warning, Subject: name, Title: "Work queue " + st.Name + " has no consumer",
		Cause: counted(u.Waiting, "message waits", "messages wait") + ", the oldest for " + Duration(waited) + "." + missing, Action: create,
	}
	if u.Inactive || u.MaxWait > 0 {
		p.Severity = Critical
	}
	s.add(p)
}
