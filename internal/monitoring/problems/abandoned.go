package problems

import (
	"strconv"
	"time"
)

// Abandoned describes the messages of a work queue that match the filter of a consumer, but that it
// will not deliver.
type Abandoned struct {
	Consumer  string
	Count     uint64
	MayBeMore bool
	GivenUp   uint64   // how many of them have reached max_deliver; the consumer has skipped the others
	Seqs      []uint64 // their sequences, in ascending order; read-only
	// Subject and Oldest are the subject of the first message, and when it was stored.
	Subject string
	Oldest  time.Time
	MaxWait time.Duration
}

func (a Abandoned) problem(u *Unclaimed, name Subject, now time.Time) Problem {
	name.Consumer = a.Consumer
	waited, atLeast := now.Sub(a.Oldest), ""
	if a.MayBeMore {
		atLeast = "at least "
	}
	p := Problem{
		Kind: MessagesAbandoned, Severity: Warning, Subject: name,
		Title: titledConsumer(name.Stream, a.Consumer) + " will not deliver " + atLeast + counted(a.Count, "message", "messages"),
		Cause: "The oldest is on " + a.Subject + ", and has been in the work queue for " + Duration(waited) + ".",
	}
	if n := a.Count - a.GivenUp; n > 0 {
		p.Cause += " The consumer passed " + number(n) + " by a reset, or under another filter before the upgrade to 0.11.0 was finished."
	}
	if a.GivenUp > 0 {
		p.Cause += " " + number(a.GivenUp) + " reached max_deliver without a dead letter."
	}
	p.Cause += a.sequences()
	if a.MaxWait > 0 && waited > a.MaxWait {
		p.Severity = Critical
	}
	p.Action = "Reset the consumer to deliver them. It then delivers all its other stored messages again, too: " +
		"those that workers have now may run twice, and failed ones lose their wait and their count of attempts."
	if u.IsCopied {
		p.Action += " Finished messages that a mirror or source has not copied yet run again."
	}
	p.Action += " If they are not needed, delete them instead; weir.may_skip only silences this problem. The command resets the consumer."
	return p.withCommand("nats consumer reset", "--sequence 1 --force")
}

// sequences returns a space and a sentence that names the first messages.
func (a Abandoned) sequences() string {
	const most = 3 // as many as names writes
	var first []string
	for _, seq := range a.Seqs[:min(len(a.Seqs), most)] {
		first = append(first, strconv.FormatUint(seq, 10))
	}
	text := oneOr(len(a.Seqs), " Its sequence is ", " Their sequences are ") + names(first, len(a.Seqs)) + "."
	if len(a.Seqs) > most {
		text += ` "weir jobs list" with --state abandoned lists them.`
	}
	return text
}
