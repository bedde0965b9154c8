package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/internal/protocol/wire"
	"weir/internal/state/msg"
)

// jobRules are the options of a consumer that hands out jobs. A limit or rate of 0 is not set.
type jobRules struct {
	ackWait, afterDisconnect       time.Duration
	retryAfter                     []time.Duration
	maxDeliver                     int
	workerInFlight, tenantInFlight int
	perSecond, tenantPerSecond     int
	fair, priorities               bool
}

// retryTime returns how long a job waits after the delivery with a number has failed.
func (r *jobRules) retryTime(number int) time.Duration {
	return r.retryAfter[min(number, len(r.retryAfter))-1]
}

// jobHistory is what the clients of a job queue have seen. Its times count from the start of the
// run. A client knows only that the server sent a message between its pull and its arrival, and
// that an answer takes effect some time after it was sent, if ever. So each check takes the bound
// that favours the server, and holds however long a fault delays a message.
type jobHistory struct {
	world *world
	jobRules

	jobs      []job
	attempts  []*attempt      // the deliveries to workers
	others    []*attempt      // the deliveries of the second consumer
	closed    []time.Duration // by connection: when its worker closed it; not when its server ended
	sightings []sighting
	// seenLetters has the headers of letters, including those that were sent back since.
	seenLetters [][]byte
}

// notYet is the time of an event that has not happened.
const notYet = 1000 * time.Hour

type job struct {
	tenant, rank int
	published    time.Duration // when it was sent first
	seq          uint64        // 0 until the publish is acknowledged
}

// attempt is a delivery of a job, and the worker's answer to it.
type attempt struct {
	job        int
	seq, order uint64 // the stream and consumer sequences
	number     int    // counts the deliveries of the message from 1
	returned   bool   // the message is a letter that was sent back
	reply      string
	worker     string
	conns      []int // the connection that received it, and those that reported progress

	pulled, at          time.Duration
	word                string        // the answer, as a letter names it; empty without an answer
	delay               time.Duration // how long the job has to wait after a nak
	answered, confirmed time.Duration

	// judge derives these fields.
	sent                  time.Duration // the earliest time at which the server can have sent it
	firstEpoch, lastEpoch uint64        // the range of the runners that can have sent it
}

// sighting is the state of the consumer on some replica at some time.
type sighting struct{ epoch, delivered uint64 }

func (a *attempt) String() string {
	text := fmt.Sprintf("[delivery %d of job %d, sequences %d/%d, epochs %d to %d, to %s over %v, pulled %v, received %v",
		a.number, a.job, a.seq, a.order, a.firstEpoch, a.lastEpoch, a.worker, a.conns, a.pulled, a.at)
	if a.word != "" {
		text += fmt.Sprintf(", %s at %v", a.word, a.answered)
	}
	return text + "]"
}

func (h *jobHistory) now() time.Duration { return now().Sub(h.world.began) }

func (h *jobHistory) fail(format string, args ...any) { h.world.fail("jobs: "+format, args...) }

// judge checks the history. letters has the dead letters of each replica.
func (h *jobHistory) judge(letters [][]msg.Message, hasOther bool) {
	h.derive()
	bySeq := map[uint64][]*attempt{}
	for _, a := range h.attempts {
		bySeq[a.seq] = append(bySeq[a.seq], a)
	}
	for i, a := range h.attempts {
		h.checkRepetition(a, bySeq[a.seq])
		h.checkOrder(a, h.attempts[:i])
		h.checkInFlight(a, h.attempts[:i], bySeq)
		h.checkRate("the rate", h.perSecond, h.attempts[:i+1], func(*attempt) bool { return true })
		h.checkRate("the tenant's rate", h.tenantPerSecond, h.attempts[:i+1], func(b *attempt) bool { return h.sameTenant(a, b) })
	}
	for _, list := range letters {
		h.checkEnds(list, bySeq)
	}
	for _, header := range h.seenLetters {
		h.checkLetter(header, bySeq)
	}
	if hasOther {
		h.checkOthers()
	}
	h.checkCoverage(bySeq)
}

// derive sorts the deliveries into the order in which the runners decided on them, and finds the
// bounds of their times and epochs. The consumer sends a message only after its delivery is
// committed, so each consumer sequence is used once.
func (h *jobHistory) derive() {
	slices.SortFunc(h.attempts, func(a, b *attempt) int { return cmp.Compare(a.order, b.order) })
	var sent time.Duration
	for i, a := range h.attempts {
		if i > 0 && h.attempts[i-1].order == a.order {
			h.fail("a consumer sequence is used twice: %v and %v", h.attempts[i-1], a)
		}
		sent = max(sent, a.pulled, h.jobs[a.job].published)
		a.sent, a.lastEpoch = sent, 1<<32
		for _, s := range h.sightings {
			if s.delivered < a.order {
				a.firstEpoch = max(a.firstEpoch, s.epoch)
			} else {
				a.lastEpoch = min(a.lastEpoch, s.epoch)
			}
		}
	}
}

// clockError is how much too early wrong clocks can end a wait. Deadlines are wall-clock times. A
// runner shifts them when its clock jumps, and its successor reads them by another clock.
func (h *jobHistory) clockError() time.Duration {
	if h.world.options.RightClocks {
		return 0
	}
	return 4 * maxClockJump
}

// dropped returns when a worker first closed a connection that had a job.
func (h *jobHistory) dropped(a *attempt) time.Duration {
	at := notYet
	for _, id := range a.conns {
		at = min(at, h.closed[id])
	}
	return at
}

// timeout returns the earliest time at which a delivery fails without an answer.
func (h *jobHistory) timeout(a *attempt) time.Duration {
	return min(a.sent+h.ackWait, h.dropped(a)+h.afterDisconnect) - h.clockError()
}

// checkRepetition compares a delivery with the other deliveries of its message.
func (h *jobHistory) checkRepetition(a *attempt, all []*attempt) {
	if a.number > h.maxDeliver {
		h.fail("max_deliver is exceeded: %v", a)
	}
	for _, b := range all {
		if b.confirmed < a.sent {
			h.fail("a job comes again whose ack was confirmed at %v: %v, then %v", b.confirmed, b, a)
		}
		if b.order >= a.order {
			continue
		}
		failed, due := h.timeout(b), h.timeout(b)+h.retryTime(b.number)
		if b.word == "nak" {
			failed, due = min(failed, b.answered), min(due, b.answered+b.delay-h.clockError())
		}
		switch {
		case b.number >= a.number:
			h.fail("deliveries are not counted: %v, then %v", b, a)
		case a.at < failed:
			h.fail("a job is taken from its worker before %v: %v, then %v", failed, b, a)
		case a.at < due:
			h.fail("a retry comes before %v: %v, then %v", due, b, a)
		}
	}
}

func (h *jobHistory) sameTenant(a, b *attempt) bool {
	return !h.fair || h.jobs[a.job].tenant == h.jobs[b.job].tenant
}

// checkOrder checks that no later job of the same tenant has overtaken a first delivery, unless it
// is more urgent.
func (h *jobHistory) checkOrder(a *attempt, before []*attempt) {
	for _, b := range before {
		urgent := h.priorities && h.jobs[b.job].rank < h.jobs[a.job].rank
		if a.number == 1 && b.number == 1 && b.seq > a.seq && h.sameTenant(a, b) && !urgent {
			h.fail("first deliveries are out of order: %v of %+v, then %v of %+v", b, h.jobs[b.job], a, h.jobs[a.job])
		}
	}
}

// checkInFlight counts the jobs that were certainly in flight when a delivery was sent.
func (h *jobHistory) checkInFlight(a *attempt, before []*attempt, bySeq map[uint64][]*attempt) {
	var ofWorker, ofTenant []*attempt
	for _, b := range before {
		// An ack or a termination of any delivery ends a message. A nak ends only its own delivery.
		ended := slices.ContainsFunc(bySeq[b.seq], func(c *attempt) bool { return c.answered <= a.at && (c == b || c.word != "nak") && c != a })
		if ended || h.timeout(b) <= a.at {
			continue
		}
		if h.sameTenant(a, b) {
			ofTenant = append(ofTenant, b)
		}
		if a.conns[0] == b.conns[0] && h.knowsHolder(b, a) {
			ofWorker = append(ofWorker, b)
		}
	}
	if h.workerInFlight > 0 && len(ofWorker) >= h.workerInFlight {
		h.fail("worker_in_flight is exceeded: %v beside %v", a, ofWorker)
	}
	if h.tenantInFlight > 0 && len(ofTenant) >= h.tenantInFlight {
		h.fail("tenant_in_flight is exceeded: %v beside %v", a, ofTenant)
	}
}

// knowsHolder reports whether the runner that sent a later delivery had to know which connection
// has an earlier delivery. It need not after a move that a fault may have caused, or after a link
// between servers was lost.
func (h *jobHistory) knowsHolder(earlier, later *attempt) bool {
	w := h.world
	return !w.options.Faults || earlier.firstEpoch == later.lastEpoch &&
		!w.routeChanges.between(w.began.Add(min(earlier.pulled, later.pulled)), w.began.Add(later.at))
}

// checkRate checks each run of deliveries that ends with the last of list. Every runner begins with
// a tenth of a second's worth, or one message.
func (h *jobHistory) checkRate(name string, perSecond int, list []*attempt, counts func(*attempt) bool) {
	if perSecond == 0 {
		return
	}
	last, count := list[len(list)-1], 0
	for _, first := range slices.Backward(list) {
		if !counts(first) {
			continue
		}
		count++
		saved := max(perSecond/10, 1) * int(last.lastEpoch-first.firstEpoch+1)
		if earned := int((last.at - first.sent) * time.Duration(perSecond) / time.Second); count > saved+earned {
			h.fail("%s is exceeded: %d deliveries from %v to %v", name, count, first, last)
			return
		}
	}
}

// checkEnds checks that each job has one end. A job that was sent back has several sequences, and
// only the last one can have ended with an ack.
func (h *jobHistory) checkEnds(letters []msg.Message, bySeq map[uint64][]*attempt) {
	ends, last := make([]int, len(h.jobs)), make([]uint64, len(h.jobs))
	for _, m := range letters {
		number, err := strconv.Atoi(string(m.Data))
		if err != nil || number >= len(h.jobs) {
			h.fail("letter %d is %q with %q", m.Seq, m.Data, m.Header)
			return
		}
		ends[number]++
		h.checkLetter(m.Header, bySeq)
	}
	for _, a := range h.attempts {
		last[a.job] = max(last[a.job], a.seq)
	}
	for _, list := range bySeq {
		if a := list[0]; slices.ContainsFunc(list, func(a *attempt) bool { return a.confirmed != notYet }) {
			ends[a.job]++
			if a.seq != last[a.job] {
				h.fail("a job is sent back whose ack was confirmed: %v", list)
			}
		}
	}
	for number, count := range ends {
		list := bySeq[last[number]]
		if count > 1 || count == 0 && !slices.ContainsFunc(list, func(a *attempt) bool { return a.word == "ack" }) {
			h.fail("job %d has %d letters and confirmed acks: %+v, %v", number, count, h.jobs[number], list)
		}
	}
}

// checkLetter compares the attempts that a letter lists with the deliveries of its message. Under
// faults a letter may lack attempts, and may have some that reached no worker.
func (h *jobHistory) checkLetter(header []byte, bySeq map[uint64][]*attempt) {
	value, _ := wire.GetHeader(header, "Weir-Dead-Sequence")
	seq, err := strconv.ParseUint(string(value), 10, 64)
	if err != nil {
		h.fail("a letter has no sequence: %q", header)
	}
	list, previous := bySeq[seq], 0
	for line := range strings.Lines(string(header)) {
		text, ok := strings.CutPrefix(line, "Weir-Dead-Attempt:")
		if !ok {
			continue
		}
		var told struct {
			Delivery      int
			Client, Ended string
		}
		ok = json.Unmarshal([]byte(text), &told) == nil && told.Delivery > previous && told.Delivery <= h.maxDeliver
		previous = told.Delivery
		for _, a := range list {
			if a.number != told.Delivery {
				continue
			}
			ok = ok && (told.Client == "" || told.Client == a.worker)
			switch told.Ended {
			case "ack_wait":
			case "disconnect":
				ok = ok && h.dropped(a) != notYet
			case "nak":
				ok = ok && a.word == "nak"
			default: // the termination of an earlier delivery ends the message too
				ok = ok && slices.ContainsFunc(list, func(b *attempt) bool { return b.word == told.Ended })
			}
		}
		if !ok {
			h.fail("the letter of %d has the wrong attempt %s: %v", seq, strings.TrimSpace(text), list)
		}
	}
	if previous == 0 && !h.world.options.Faults {
		h.fail("the letter of %d has no attempts: %v", seq, list)
	}
}

// checkOthers checks that the second consumer has received each job, and only as it was published.
func (h *jobHistory) checkOthers() {
	got := make([]bool, len(h.jobs))
	for _, a := range h.others {
		got[a.job] = true
		if a.returned || a.seq != h.jobs[a.job].seq {
			h.fail("the second consumer gets a letter that was sent back: %v of %+v", a, h.jobs[a.job])
		}
	}
	if number := slices.Index(got, false); number >= 0 {
		h.fail("the second consumer lacks job %d: %+v", number, h.jobs[number])
	}
}

// checkCoverage logs what the run has exercised. A run without faults must have had retries, and
// letters that were sent back.
func (h *jobHistory) checkCoverage(bySeq map[uint64][]*attempt) {
	var retries, returned, dropped, early int
	for _, list := range bySeq {
		retries += len(list) - 1
		if list[0].returned {
			returned++
		}
		for i, a := range list[:len(list)-1] {
			if a.word == "" && len(a.conns) == 1 && h.dropped(a) < a.at+h.ackWait/4 {
				dropped++
				if list[i+1].at < a.at+h.ackWait {
					early++
				}
			}
		}
	}
	h.world.logf("jobs: %d jobs, %d deliveries, %d retries, %d sent back; %d of %d came back early after a disconnect",
		len(h.jobs), len(h.attempts), retries, returned, early, dropped)
	if !h.world.options.Faults && (retries == 0 || returned == 0) {
		h.fail("the run had %d retries, and %d letters came back", retries, returned)
	}
}
