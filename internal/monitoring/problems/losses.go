package problems

import (
	"fmt"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// Losses counts the messages that went away before a consumer had finished them, since it was
// created. Consumers.Judge fills in Total and Last.
type Losses struct {
	Limit      uint64    `json:"limit,omitempty"`       // deleted by a limit of messages or bytes before their delivery
	Expired    uint64    `json:"expired,omitempty"`     // expired before their delivery
	Unacked    uint64    `json:"unacked,omitempty"`     // deleted in either way after their delivery, and never acknowledged
	MaxDeliver uint64    `json:"max_deliver,omitempty"` // given up without a dead letter
	Terminated uint64    `json:"terminated,omitempty"`  // likewise
	Total      uint64    `json:"total"`
	Last       time.Time `json:"last"`

	// These are the times of the last loss by the first three causes, and by each of the others.
	LastDeleted, LastExceeded, LastTerminated time.Time `json:"-"`
	// These are the highest sequences that the last two causes have hit.
	ExceededSeq, TerminatedSeq uint64 `json:"-"`
	// Unsettled means that the first three counts may be too high for a moment, because a deletion
	// has overtaken a delivery or an ack.
	Unsettled bool `json:"-"`
	// AtStart means that a new consumer has only missed a few of a full stream's oldest messages.
	AtStart bool `json:"-"`
	// Deliveries counts all deliveries of the consumer.
	Deliveries uint64 `json:"-"`
}

func (l *Losses) deleted() uint64 { return l.Limit + l.Expired + l.Unacked }

// LostTime is how long a loss stays a problem.
const LostTime = 10 * time.Minute

// lossHistory is what is remembered of a consumer's losses.
type lossHistory struct {
	last, confirmed Losses // as the last survey saw them, and as it showed them
	// since is when the present run of deletions began, and before how many preceded it.
	since  time.Time
	before uint64
	summed Losses // what seriesLosses has taken of a direct consumer
}

// noteLosses replaces a consumer's losses by the confirmed ones, which fall only by acks after
// max_deliver. An unsettled count is confirmed when two surveys in a row have seen it.
func (h *history) noteLosses(c *Consumer, now time.Time) {
	if c.Lost == nil && h.losses == nil {
		return
	}
	if h.losses == nil {
		h.losses = new(lossHistory)
	}
	l, seen := h.losses, Losses{}
	if c.Lost != nil {
		seen = *c.Lost
	}
	if !seen.Unsettled {
		l.last = seen
	}
	was, is := l.confirmed, seen
	is.Limit = max(was.Limit, min(l.last.Limit, seen.Limit))
	is.Expired = max(was.Expired, min(l.last.Expired, seen.Expired))
	is.Unacked = max(was.Unacked, min(l.last.Unacked, seen.Unacked))
	switch {
	case is.deleted() == was.deleted():
		is.LastDeleted = was.LastDeleted
	case !h.marks[0].at.IsZero(): // an ack may have been awaited for long, and a mirror has old times
		is.LastDeleted = now
	}
	if is.deleted() > was.deleted() && now.Sub(was.LastDeleted) >= LostTime {
		l.since, l.before = is.LastDeleted, was.deleted()
	}
	is.Total, is.Last = is.deleted()+is.MaxDeliver+is.Terminated, later(is.LastDeleted, later(is.LastExceeded, is.LastTerminated)).UTC()
	l.last, l.confirmed, c.Lost = seen, is, nil
	if is.Total > 0 {
		c.Lost, c.losingSince, c.lostBefore = new(is), l.since, l.before
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// NumLost returns how many messages a judged consumer has lost.
func (c *Consumer) NumLost() uint64 {
	if c.Lost == nil {
		return 0
	}
	return c.Lost.Total
}

// isLosing reports whether the stream has lately deleted messages that the consumer needed.
func (c *Consumer) isLosing(now time.Time) bool {
	isLeftBehind := c.Ephemeral && c.NumWaiting == 0 && !c.PushBound && c.LastUsed.Before(c.losingSince)
	return c.Lost != nil && !c.MaySkip && !isLeftBehind && !c.Lost.AtStart && now.Sub(c.Lost.LastDeleted) < LostTime
}

// hasExceeded reports whether a message has lately reached max_deliver without a dead letter.
func (c *Consumer) hasExceeded(now time.Time) bool {
	return c.Lost != nil && !c.MaySkip && c.State != GivingUp && c.Lost.MaxDeliver > 0 && now.Sub(c.Lost.LastExceeded) < LostTime
}

// gaveUpBeforeMove reports whether a consumer that is new on this server has lately given up
// messages, and has lost too many that way in its life. Its totals here cannot show that yet.
func (c *Consumer) gaveUpBeforeMove(now time.Time) bool {
	l := c.Lost
	if l == nil || c.MaySkip || now.Sub(c.Began) >= givenUpTime || now.Sub(later(l.LastExceeded, l.LastTerminated)) >= givenUpTime {
		return false
	}
	n := l.MaxDeliver + l.Terminated
	return n >= manyGivenUp && n*lostShare >= l.Deliveries
}

func (c *Consumer) lossProblem(now time.Time) Problem {
	l := c.Lost
	var causes []string
	if l.Limit > 0 {
		causes = append(causes, fmt.Sprintf("The stream deleted %s before their delivery%s.", number(l.Limit), sizeLimits(c.StreamConfig)))
	}
	if l.Expired > 0 {
		causes = append(causes, fmt.Sprintf("%s expired before their delivery%s.", number(l.Expired), ageLimits(c.StreamConfig)))
	}
	if l.Unacked > 0 {
		causes = append(causes, fmt.Sprintf("The stream's limits deleted %s that waited for an ack.", number(l.Unacked)))
	}
	if c.lostBefore > 0 {
		causes = append(causes, counted(l.deleted()-c.lostBefore, "of these losses is new.", "of these losses are new."))
	}
	if ago := now.Sub(l.LastDeleted); ago >= time.Minute {
		causes = append(causes, "The last loss was "+Duration(ago)+" ago.")
	}
	causes = append(causes, "The problem clears "+Duration(LostTime)+" after the last loss.")
	if c.Mirror != nil {
		return c.mirrorLossProblem(strings.Join(causes, " "))
	}
	action := "Raise the stream's limits, or give the consumer more or faster clients."
	if c.Session != "" {
		action = "Raise the limits of the stream " + c.Stream + "."
	} else if !c.hasClient(now) {
		action = "Start the program that reads the consumer, raise the stream's limits, or delete the consumer if it is unused."
	}
	return c.problem(MessagesLost, Critical, c.losingSince, "has lost "+counted(l.deleted(), "message", "messages"), strings.Join(causes, " "), action).unlessMaySkip()
}

func (c *Consumer) exceededProblem() Problem {
	return c.problem(MessagesGivenUp, Warning, c.Lost.LastExceeded, "has given up "+counted(c.Lost.MaxDeliver, "message", "messages"),
		"No client acknowledged them within max_deliver deliveries, and no dead letters keep them."+newestGivenUp(c.Lost.ExceededSeq),
		"Read the clients' logs, and let the application set weir.dead_letter.").unlessMaySkip()
}

// newestGivenUp returns a space and a sentence that names a message, or "" for 0. The sequence has
// no commas, so that it can be pasted into a command.
func newestGivenUp(seq uint64) string {
	if seq == 0 {
		return ""
	}
	return fmt.Sprintf(" The newest message that it gave up has sequence %d.", seq)
}

// sizeLimits names a stream's limits of messages and bytes, after a space and in brackets.
func sizeLimits(cfg *api.StreamConfig) string {
	var list []string
	if cfg.MaxMsgs > 0 {
		list = append(list, "max_msgs: "+number(cfg.MaxMsgs))
	}
	if cfg.MaxBytes > 0 {
		list = append(list, "max_bytes: "+base.Size(cfg.MaxBytes))
	}
	if cfg.MaxMsgsPer > 1 {
		list = append(list, "max_msgs_per_subject: "+number(cfg.MaxMsgsPer))
	}
	return strings.Replace(bracketed(list), "(", "(now ", 1) // an operator may have raised them
}

// ageLimits is sizeLimits for the limits of time.
func ageLimits(cfg *api.StreamConfig) string {
	var list []string
	if cfg.MaxAge > 0 {
		list = append(list, "max_age: "+cfg.MaxAge.String())
	}
	if cfg.AllowMsgTTL {
		list = append(list, "the header Nats-TTL")
	}
	return bracketed(list)
}

func bracketed(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return " (" + strings.Join(list, ", or ") + ")"
}
