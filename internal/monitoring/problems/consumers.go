package problems

import (
	"cmp"
	"maps"
	"time"

	"weir/internal/protocol/api"
)

// Consumers follows the consumers of one server from survey to survey. A survey is a call of Begin,
// one of Judge for each consumer, and one of End. Surveys must not overlap.
type Consumers struct {
	// histories has an entry for each consumer that is used, has lost messages, or is stuck for
	// another reason than a lack of clients.
	histories map[Subject]*history
	series    map[Subject]*seriesLosses // by Mirror.Series
	survey    uint64                    // the number of the present survey
	now       time.Time
	found     Report
	listed    listing
}

// history is what is remembered of a consumer.
type history struct {
	survey uint64    // the last survey that saw the consumer
	began  time.Time // Consumer.Began; a new runner starts a new history
	// marks are samples at least markEvery apart, the newest first. The older ones may be zero.
	marks [3]mark
	// growsSince is the time since which the backlog has been larger at each mark than two marks
	// before. It is zero if the backlog does not grow.
	growsSince time.Time
	forecast   forecast
	// awaited is the message that has blocked its key for the longest time, or 0.
	awaited      uint64
	awaitedSince time.Time
	// last is the totals at the last survey. givenUpAtAck is Totals.GivenUp at the last survey that
	// saw new acks, and lastGivenUp is when a survey last saw a message given up.
	last         Totals
	givenUpAtAck uint64
	lastGivenUp  time.Time
	// failuresAtAck is Consumer.failures at the last survey that saw new acks.
	failuresAtAck uint64
	failsSince    time.Time
	// putOffSeq is PutOff.Seq, and putOffSince its PutOff.Time at the first survey that saw it.
	putOffSeq   uint64
	putOffSince time.Time
	// beforeGivingUp is the totals before the present run of messages that were given up.
	beforeGivingUp Totals
	givesUpSince   time.Time
	losses         *lossHistory // nil if the consumer has lost nothing
	// lacksAcksSince is the first of the surveys in a row that saw Consumer.lacksAcks, or zero.
	lacksAcksSince time.Time
	// limit has held the consumer back in most of the last surveys, and limitLead counts by how
	// many; see noteLimit.
	limit     api.HeldBack
	limitLead int

	state      State
	stateSince time.Time
}

type mark struct {
	at      time.Time
	totals  Totals
	backlog uint64
	putOff  int // PutOff.Count
}

// load is the backlog without the jobs that are put off, for which more clients would do nothing.
func (m *mark) load() int64 { return int64(m.backlog) - int64(m.putOff) }

const (
	markEvery = 30 * time.Second
	// leastRateTime is the shortest time over which rates are computed.
	leastRateTime = 2 * time.Second
	// manyGivenUp is how many messages a consumer must give up for that to be a problem.
	manyGivenUp = 5
	// Without dead letters it is a problem to give up one message in lostShare, and otherwise half.
	lostShare = 20
	// givenUpTime is how long a consumer that has only given up messages stays a problem while no
	// more arrive.
	givenUpTime = 10 * time.Minute
	// longestTime bounds computed times, so that they fit into a time.Duration.
	longestTime = 100 * 365 * 24 * time.Hour
)

// Begin begins a survey.
func (cs *Consumers) Begin(now time.Time) {
	cs.survey, cs.now, cs.found, cs.listed = cs.survey+1, now, Report{}, listing{}
	if cs.histories == nil {
		cs.histories, cs.series = map[Subject]*history{}, map[Subject]*seriesLosses{}
	}
	maps.DeleteFunc(cs.series, func(_ Subject, sum *seriesLosses) bool { return now.Sub(sum.LastDeleted) >= LostTime })
}

// Judge fills in a consumer's state, age and rates.
func (cs *Consumers) Judge(c *Consumer) {
	now, name := cs.now, Subject{Account: c.Account, Stream: c.Stream, Consumer: c.Name}
	if c.IsHidden() {
		cs.judgeHidden(c, name)
		return
	}
	if c.OldestSeq != 0 {
		c.OldestAge = max(now.Sub(c.OldestTime), 1)
	}
	var h history
	known := cs.histories[name]
	if known != nil && known.began.Equal(c.Began) {
		h = *known
	}
	h.noteLosses(c, now)
	h.note(c, now)
	h.forecast.note(c, now, h.oldest())
	c.limit = h.noteLimit(c.presentLimit())
	c.State, c.since = c.judge(now, &h)
	if c.State != h.state {
		h.state, h.stateSince = c.State, now
	}
	if c.since.IsZero() {
		c.since = h.stateSince
	}
	cs.judgeLetters(c, &h)
	c.AwaitsClient = c.awaitsClient(now)
	if c.hidesLackOfClients(now) {
		cs.found.add(cs.listed, ConsumerUnused, c.Account, func() Problem { return c.unusedProblem(now) })
	}
	if !h.onlyFails(c, now) {
		h.failsSince = time.Time{}
	} else {
		h.failsSince = cmp.Or(h.failsSince, now)
		c.failsSince = h.failsSince
		cs.found.add(cs.listed, MessagesFail, c.Account, c.failingProblem)
	}
	c.putOffSince = h.notePutOff(c)
	if !c.putOffSince.IsZero() && c.failsSince.IsZero() {
		cs.found.add(cs.listed, MessagesFail, c.Account, c.putOffProblem)
	}
	if c.hasMistake() {
		cs.found.add(cs.listed, ConsumerMistake, c.Account, c.mistakeProblem)
	}
	hasLetters := c.DeadLetter != "" && h.givesUpSome(c, now)
	isStuck := c.State.IsStuck() && c.State != NoClient
	if c.hasClient(now) || hasLetters || h.losses != nil || isStuck || c.NumAckPending+c.Jobs.NumRetries() > 0 {
		h.rates(c, now)
		if known == nil {
			known = new(history)
			cs.histories[name] = known
		}
		h.survey, h.began = cs.survey, c.Began
		*known = h
	}
	if kind := c.kindAt(now); kind != "" {
		cs.found.add(cs.listed, kind, c.Account, func() Problem { return *c.Problem(now) })
	}
	if c.hasExceeded(now) {
		cs.found.add(cs.listed, MessagesGivenUp, c.Account, c.exceededProblem)
	}
	// A loss outlasts its cause, so it does not take the place of the other problems.
	if c.isLosing(now) && !c.Leaderless {
		c.State = Losing
		cs.found.add(cs.listed, MessagesLost, c.Account, func() Problem { return c.lossProblem(now) })
	}
}

// judgeLetters reports the new dead letters of a consumer whose state does not tell of them.
func (cs *Consumers) judgeLetters(c *Consumer, h *history) {
	mayWarn := c.DeadLetter != "" && c.State != GivingUp && !c.MaySkip
	if !mayWarn || !h.givesUpSome(c, cs.now) {
		return
	}
	c.newLetters = c.lettersStillStored(c.Totals.givenUpSince(h.beforeGivingUp), cs.now)
	c.lettersSince = h.givesUpSince
	if c.newLetters > 0 {
		cs.found.add(cs.listed, NewLetters, c.Account, c.lettersProblem)
	}
}

// End ends a survey, and returns the problems that it has found.
func (cs *Consumers) End() Report {
	maps.DeleteFunc(cs.histories, func(_ Subject, h *history) bool { return h.survey != cs.survey })
	cs.reportSeries()
	return cs.found
}

// note adds the present state of a consumer to its history.
func (h *history) note(c *Consumer, now time.Time) {
	if c.Totals.Acked != h.last.Acked || h.marks[0].at.IsZero() || c.failures() < h.failuresAtAck {
		h.failuresAtAck = c.failures()
	}
	if h.marks[0].at.IsZero() {
		h.last, h.givenUpAtAck = c.Totals, c.Totals.GivenUp
		if c.Totals.Acked == 0 && now.Sub(c.LastUsed) < givenUpTime {
			h.last.GivenUp, h.givenUpAtAck = 0, 0 // it gave these messages up before its first survey
		} else if now.Sub(c.Began) < givenUpTime {
			h.last = Totals{}
		}
	}
	if c.Totals.Acked != h.last.Acked {
		h.givenUpAtAck = c.Totals.GivenUp
	}
	if c.Totals.GivenUp > h.last.GivenUp {
		if now.Sub(h.lastGivenUp) >= givenUpTime {
			h.beforeGivingUp, h.givesUpSince = h.last, now
		}
		h.lastGivenUp = now
	}
	h.last = c.Totals
	if !c.lacksAcks(now) {
		h.lacksAcksSince = time.Time{}
	} else if h.lacksAcksSince.IsZero() {
		h.lacksAcksSince = now
	}

	awaited := uint64(0)
	if c.Order != nil && c.Order.Longest != nil {
		awaited = c.Order.Longest.WaitsFor
	}
	if awaited != h.awaited || awaited != 0 && c.isAwaitedInProgress(now) {
		h.awaited, h.awaitedSince = awaited, now
	}

	paused := c.PauseUntil != nil && now.Before(*c.PauseUntil)
	if paused || c.backlog() == 0 {
		h.growsSince = time.Time{}
	}
	if paused {
		h.awaitedSince = now
	}
	if now.Sub(h.marks[0].at) < markEvery {
		return
	}
	h.marks = [...]mark{{now, c.Totals, c.backlog(), c.PutOff.Count}, h.marks[0], h.marks[1]}
	switch before := h.oldest(); {
	case paused || h.marks[0].load() <= before.load():
		h.growsSince = time.Time{}
	case h.growsSince.IsZero():
		h.growsSince = h.marks[1].at
	}
}

// oldest returns the oldest mark.
func (h *history) oldest() *mark {
	i := len(h.marks) - 1
	for i > 0 && h.marks[i].at.IsZero() {
		i--
	}
	return &h.marks[i]
}

// givesUp reports whether a consumer gives up too many of its messages. In a declared queue that
// ends when its dead jobs are retried or removed. Other dead letters also leave when a reader takes
// them, which says nothing about the cause.
func (h *history) givesUp(c *Consumer, now time.Time) bool {
	if !h.gaveUpMany(c, now) {
		return false
	}
	wereHandled := c.Queue() != "" && c.lettersStillStored(c.Totals.GivenUp, now) == 0
	return !wereHandled
}

// gaveUpMany looks at the messages since the oldest mark, and at the last ones. If the messages are
// lost, the share since the consumer began to give up counts, too.
func (h *history) gaveUpMany(c *Consumer, now time.Time) bool {
	switch {
	case now.Sub(h.lastGivenUp) >= givenUpTime:
		return false
	case c.Totals.GivenUp-h.givenUpAtAck >= manyGivenUp:
		return true
	case c.DeadLetter != "" || c.MaySkip:
		return c.Totals.isShare(h.oldest().totals, 2)
	}
	return h.givesUpSome(c, now)
}

// givesUpSome reports whether a consumer has lately given up one message in lostShare.
func (h *history) givesUpSome(c *Consumer, now time.Time) bool {
	return now.Sub(h.lastGivenUp) < givenUpTime && (c.Totals.isShare(h.oldest().totals, lostShare) || c.Totals.isShare(h.beforeGivingUp, lostShare))
}

// givenUpSince allows for late acks, which lower GivenUp.
func (t Totals) givenUpSince(from Totals) uint64 { return t.GivenUp - min(from.GivenUp, t.GivenUp) }

func (t Totals) isShare(from Totals, oneIn uint64) bool {
	n := t.givenUpSince(from)
	return n >= manyGivenUp && n*oneIn >= n+t.Acked-from.Acked
}

// rates fills in a consumer's rates since the oldest mark, and the time that it needs to catch up.
func (h *history) rates(c *Consumer, now time.Time) {
	from := h.oldest()
	if now.Sub(from.at) < leastRateTime {
		return
	}
	perSecond := func(n, before uint64) float64 { return (float64(n) - float64(before)) / now.Sub(from.at).Seconds() }
	c.Rates = &Rates{
		Acked:       perSecond(c.Totals.Acked, from.totals.Acked),
		Redelivered: perSecond(c.Totals.Redelivered, from.totals.Redelivered),
		GivenUp:     perSecond(c.Totals.givenUpSince(from.totals), 0),
		Backlog:     perSecond(c.backlog(), from.backlog),
	}
	// A backlog that shrinks by less than a twentieth of the work only wavers. If it shrinks by
	// more than the work, messages were deleted, which says nothing about the rest.
	work := c.Rates.Acked + c.Rates.GivenUp
	if shrinks := min(-c.Rates.Backlog, work); shrinks > work/20 {
		c.CatchUp = time.Duration(min(float64(c.backlog())/shrinks, longestTime.Seconds()) * float64(time.Second))
	}
}
