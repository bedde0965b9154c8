//go:build linux

package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// The options of the consumer of jobs.
const (
	jobAckWait             = 2 * time.Second
	afterDisconnect        = 300 * time.Millisecond
	firstRetry, laterRetry = 500 * time.Millisecond, 1500 * time.Millisecond
	workerInFlight         = 3
	tenantInFlight         = 4
	jobRate, tenantRate    = 70, 30 // per second
)

const (
	// drift is how much the servers' wall clock may be slewed against the clients' monotonic clock
	// during a wait. All run on one machine.
	drift = 10 * time.Millisecond
	// aroundUnrest is how far a move or a lost route may be from its advisory or log line.
	aroundUnrest = time.Second
)

func retryTime(number int) time.Duration {
	if number == 1 {
		return firstRetry
	}
	return laterRetry
}

// jobHistory is what the clients of jobs have seen. A client knows only that the server sent a
// message between its pull and its arrival, and that an answer takes effect some time after it was
// sent, if ever. So each check takes the bound that favours the server, and holds however long a
// fault or a busy machine delays anything. A time of 0 means never.
type jobHistory struct {
	Published map[string]outcome
	Attempts  []*jobAttempt // the deliveries to workers
	Others    []*jobAttempt // the deliveries of the second consumer
	// Letters are those that are left in the end. SeenLetters also has letters that were sent back.
	Letters, SeenLetters []jobLetter
	// Unrest has the times at which the consumer may have moved, or a route may have been lost.
	// After that a worker may get more than its limit, and the rates begin again.
	Unrest  []time.Duration
	Audited bool // there is a second consumer
	Whole   bool // the consumers have finished all jobs
}

// jobAttempt is a delivery of a job, and the worker's answer to it.
type jobAttempt struct {
	Job, Tenant, Priority string // a lower priority is more urgent
	Seq, Order            uint64 // the stream and consumer sequences
	Number                int    // counts the deliveries of the message from 1
	Returned              bool   // the message is a letter that was sent back
	Conn                  *workerConn

	Pulled, At          time.Duration
	Word                string        // the answer, as a letter names it; empty without an answer
	Delay               time.Duration // how long the job has to wait after a nak
	Answered, Confirmed time.Duration

	sent time.Duration // the earliest time at which the server can have sent it; judge sets it
}

type workerConn struct {
	Name   string
	Server int
	Closed time.Duration // when the client closed it; 0 if its server ended it
}

type jobLetter struct {
	Job      string
	Seq      uint64 // of the job in its stream
	Attempts []string
}

func (a *jobAttempt) String() string {
	return fmt.Sprintf("[delivery %d of %s, sequences %d/%d, %+v, pulled %v, received %v, %q at %v]",
		a.Number, a.Job, a.Seq, a.Order, a.Conn, a.Pulled, a.At, a.Word, a.Answered)
}

// timeout returns the earliest time at which a delivery fails without an answer.
func (a *jobAttempt) timeout() time.Duration {
	if a.Conn.Closed != 0 {
		return min(a.sent+jobAckWait, a.Conn.Closed+afterDisconnect) - drift
	}
	return a.sent + jobAckWait - drift
}

// judge checks the history. The consumer sends a message only after its delivery is committed, so
// the consumer sequences are the order in which the server decided on the deliveries.
func (h *jobHistory) judge(r *run) {
	slices.SortFunc(h.Attempts, func(a, b *jobAttempt) int { return cmp.Compare(a.Order, b.Order) })
	slices.Sort(h.Unrest)
	bySeq, sent := map[uint64][]*jobAttempt{}, time.Duration(0)
	for _, a := range h.Attempts {
		sent = max(sent, a.Pulled)
		a.sent, bySeq[a.Seq] = sent, append(bySeq[a.Seq], a)
	}
	for i, a := range h.Attempts {
		checkRepetition(r, a, bySeq[a.Seq])
		checkOrder(r, a, h.Attempts[:i])
		h.checkInFlight(r, a, h.Attempts[:i], bySeq)
		h.checkRate(r, "weir.rate", jobRate, h.Attempts[:i+1], func(*jobAttempt) bool { return true })
		h.checkRate(r, "weir.tenant_rate", tenantRate, h.Attempts[:i+1], func(b *jobAttempt) bool { return b.Tenant == a.Tenant })
	}
	for _, l := range slices.Concat(h.Letters, h.SeenLetters) {
		checkLetter(r, l, bySeq[l.Seq])
	}
	h.checkEnds(r, bySeq)
	h.checkOthers(r)
}

// isCalm reports whether one server ran the consumer, with the same routes, from one time to
// another.
func (h *jobHistory) isCalm(from, to time.Duration) bool {
	i, _ := slices.BinarySearch(h.Unrest, from-aroundUnrest)
	return i == len(h.Unrest) || h.Unrest[i] > to+aroundUnrest
}

// checkRepetition compares a delivery with the other deliveries of its message.
func checkRepetition(r *run, a *jobAttempt, all []*jobAttempt) {
	if a.Number > maxDeliver {
		r.bad("delivered more often than max_deliver", "%v", a)
	}
	for _, b := range all {
		if b.Confirmed != 0 && b.Confirmed < a.sent {
			r.bad("job delivered after its ack was confirmed", "%v, then %v", b, a)
		}
		if b == a || b.Order > a.Order {
			continue
		}
		failed, due := b.timeout(), b.timeout()+retryTime(b.Number)
		if b.Word == "nak" {
			failed, due = min(failed, b.Answered), min(due, b.Answered+b.Delay-drift)
		}
		switch {
		case b.Number >= a.Number:
			r.bad("a delivery is not counted", "%v, then %v", b, a)
		case a.At < failed:
			r.bad("job taken from its worker", "before %v: %v, then %v", failed, b, a)
		case a.At < due:
			r.bad("early retry", "before %v: %v, then %v", due, b, a)
		}
	}
}

// checkOrder checks that no later job of the same tenant has overtaken a first delivery, unless it
// is more urgent.
func checkOrder(r *run, a *jobAttempt, before []*jobAttempt) {
	for _, b := range before {
		if a.Number == 1 && b.Number == 1 && b.Seq > a.Seq && b.Tenant == a.Tenant && b.Priority >= a.Priority {
			r.bad("first deliveries out of order", "%v, then %v", b, a)
			return
		}
	}
}

// checkInFlight counts the jobs that were certainly in flight when a delivery was sent.
func (h *jobHistory) checkInFlight(r *run, a *jobAttempt, before []*jobAttempt, bySeq map[uint64][]*jobAttempt) {
	var ofWorker, ofTenant []*jobAttempt
	for _, b := range before {
		// An ack or a termination of any delivery ends a message. A nak ends only its own delivery.
		ends := func(c *jobAttempt) bool { return c.Word != "" && c.Answered <= a.At && (c == b || c.Word != "nak") }
		if b.timeout() <= a.At || slices.ContainsFunc(bySeq[b.Seq], ends) {
			continue
		}
		if b.Tenant == a.Tenant {
			ofTenant = append(ofTenant, b)
		}
		if b.Conn == a.Conn && h.isCalm(b.Pulled, a.At) {
			ofWorker = append(ofWorker, b)
		}
	}
	if len(ofWorker) >= workerInFlight {
		r.bad("weir.worker_in_flight exceeded", "%v beside %v", a, ofWorker)
	}
	if len(ofTenant) >= tenantInFlight {
		r.bad("weir.tenant_in_flight exceeded", "%v beside %v", a, ofTenant)
	}
}

// checkRate checks each run of deliveries that ends with the last of list, back to the last unrest.
// A rate saves up a tenth of a second's worth.
func (h *jobHistory) checkRate(r *run, option string, perSecond int, list []*jobAttempt, counts func(*jobAttempt) bool) {
	last, count := list[len(list)-1], 0
	for _, first := range slices.Backward(list) {
		if !h.isCalm(first.sent, last.At) {
			return
		}
		if !counts(first) {
			continue
		}
		count++
		if count > perSecond/10+int((last.At-first.sent)*time.Duration(perSecond)/time.Second) {
			r.bad(option+" exceeded", "%d deliveries from %v to %v", count, first, last)
			return
		}
	}
}

// checkLetter compares the attempts that a letter lists with the deliveries of its message. A
// letter may lack attempts, and may have some that reached no worker.
func checkLetter(r *run, l jobLetter, list []*jobAttempt) {
	previous := 0
	for _, text := range l.Attempts {
		var told struct {
			Delivery      int
			Client, Ended string
		}
		ok := json.Unmarshal([]byte(text), &told) == nil && told.Delivery > previous && told.Delivery <= maxDeliver
		previous = told.Delivery
		for _, a := range list {
			if a.Number != told.Delivery {
				continue
			}
			ok = ok && (told.Client == "" || told.Client == a.Conn.Name)
			switch told.Ended {
			case "ack_wait":
			case "disconnect":
				ok = ok && a.Conn.Closed != 0
			case "nak":
				ok = ok && a.Word == "nak"
			default: // the termination of an earlier delivery ends the message too
				ok = ok && slices.ContainsFunc(list, func(b *jobAttempt) bool { return b.Word == told.Ended })
			}
		}
		if !ok {
			r.bad("letter with a wrong attempt", "%s: %v", text, list)
		}
	}
}

// checkEnds checks that each job has one end. A job that was sent back has several sequences, and
// only the last one can have ended with an ack.
func (h *jobHistory) checkEnds(r *run, bySeq map[uint64][]*jobAttempt) {
	ends, last := map[string]int{}, map[string]uint64{}
	for _, l := range h.Letters {
		ends[l.Job]++
	}
	for _, a := range h.Attempts {
		last[a.Job] = max(last[a.Job], a.Seq)
	}
	for seq, list := range bySeq {
		job := list[0].Job
		if slices.ContainsFunc(list, func(a *jobAttempt) bool { return a.Confirmed != 0 }) {
			ends[job]++
			if seq != last[job] {
				r.bad("job sent back after its ack was confirmed", "%v", list)
			}
		}
	}
	for job, result := range h.Published {
		list := bySeq[last[job]]
		switch stored := result == acked || len(list) > 0; {
		case ends[job] > 1:
			r.bad("job has several ends", "%s has %d letters and confirmed acks: %v", job, ends[job], list)
		case h.Whole && stored && ends[job] == 0 && !slices.ContainsFunc(list, func(a *jobAttempt) bool { return a.Word == "ack" }):
			r.bad("job lost", "%s: %v", job, list)
		}
	}
}

// checkOthers checks that the second consumer has received each job, and only as it was published.
func (h *jobHistory) checkOthers(r *run) {
	seqs := map[string]uint64{}
	for _, a := range h.Others {
		if seq, again := seqs[a.Job]; a.Returned || again && seq != a.Seq {
			r.bad("letter sent back to another consumer", "%v", a)
		}
		seqs[a.Job] = a.Seq
	}
	for job, result := range h.Published {
		if h.Audited && h.Whole && result == acked && seqs[job] == 0 {
			r.bad("the second consumer lacks a job", "%s", job)
		}
	}
}

// summary says what the run has exercised.
func (h *jobHistory) summary() string {
	var retries, returned, calm int
	for _, a := range h.Attempts {
		if a.Number > 1 {
			retries++
		} else if a.Returned {
			returned++
		}
		if h.isCalm(a.Pulled, a.At) {
			calm++
		}
	}
	return fmt.Sprintf("%d jobs, %d deliveries (%d in calm times), %d retries, %d sent back, %d letters seen, %d left",
		len(h.Published), len(h.Attempts), calm, retries, returned, len(h.SeenLetters), len(h.Letters))
}
