package problems

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"weir/internal/protocol/api"
)

// State says in one word whether a consumer makes progress.
type State string

// The states of a consumer. The first description that fits counts; see Consumer.judge.
const (
	NoLeader       State = "no_leader"       // its stream has no leader, which is the stream's problem
	Losing         State = "losing"          // its stream has lately deleted messages that it had not finished
	Late           State = "late"            // a message is unprocessed for longer than weir.max_wait
	Paused         State = "paused"          // nothing is delivered before a time that an operator set
	LettersWaiting State = "letters_waiting" // its dead letters cannot be stored
	GivingUp       State = "giving_up"       // it gives up many of its messages
	NoClient       State = "no_client"       // messages wait, and for a while no client has asked
	AcksFull       State = "acks_full"       // max_ack_pending is reached, and no ack arrives
	Blocked        State = "keys_blocked"    // messages have long waited for an earlier one of their key
	Redelivering   State = "redelivering"    // an unacknowledged message was delivered many times
	FallingBehind  State = "falling_behind"  // its backlog has grown for minutes, or will miss weir.max_wait
	Active         State = "active"          // messages wait for delivery, for their ack or for a retry
	CaughtUp       State = "caught_up"       // nothing is left to do
)

// States lists the states that a consumer can be in.
var States = []State{Paused, AcksFull, Redelivering, NoClient, Active, CaughtUp, LettersWaiting, GivingUp, Blocked, FallingBehind, NoLeader, Losing, Late}

// IsStuck reports whether the state needs an operator's attention.
func (s State) IsStuck() bool { return s != Paused && s != Active && s != CaughtUp && s != NoLeader }

const (
	// oftenDelivered is the number of deliveries of one message that suggests that no client can
	// process it.
	oftenDelivered = 5
	// lonelyTime is how long a consumer with messages may be without clients.
	lonelyTime = time.Minute
	// A consumer's clients may take its ack wait for a message, within these bounds, before the
	// consumer counts as stalled or the message's key as blocked.
	leastWorkTime, mostWorkTime = 30 * time.Second, 5 * time.Minute
	// A backlog is a problem when it has grown for growthTime, and its oldest message is older than
	// lateAge.
	growthTime, lateAge = 3 * time.Minute, time.Minute
)

// Consumer is the progress of a consumer that this server runs. The caller fills in the facts, and
// Consumers.Judge the fields State, AwaitsClient, OldestAge, Rates and CatchUp.
type Consumer struct {
	Account        string `json:"account"`
	Stream         string `json:"stream"`
	Name           string `json:"name"`
	State          State  `json:"state"`
	NumPending     uint64 `json:"num_pending"`
	NumAckPending  int    `json:"num_ack_pending"`
	MaxAckPending  int    `json:"max_ack_pending,omitempty"` // 0 or less means no limit
	NumRedelivered int    `json:"num_redelivered"`
	NumDue         int    `json:"num_due,omitempty"`  // messages that are due for redelivery, retries included
	NumHeld        int    `json:"num_held,omitempty"` // deliveries that wait for a publish with Weir-Ack
	NumWaiting     int    `json:"num_waiting"`        // waiting pull requests
	PushBound      bool   `json:"push_bound,omitempty"`
	// AwaitsClient means that an Active consumer has messages to deliver, and no sign of a client.
	// That is no problem yet.
	AwaitsClient bool `json:"awaits_client,omitempty"`
	// LastUsed is when a client last pulled, got a message, acknowledged one or listened. After the
	// consumer has moved to another server, it is the time of the last delivery or ack until the
	// consumer is used again.
	LastUsed   time.Time  `json:"last_used"`
	PauseUntil *time.Time `json:"pause_until,omitempty"`
	// MostDelivered is the unacknowledged message with the most deliveries. It is nil if no such
	// message was delivered twice.
	MostDelivered *DeliveredMessage `json:"most_delivered,omitempty"`
	// DeadLetters is set for a consumer that stores the messages which it gives up; see
	// api.ConsumerInfo.
	DeadLetters *api.ConsumerDeadLetters `json:"dead_letters,omitempty"`
	// DeadLetter is the subject for the messages that the consumer gives up. It is empty if they
	// are not stored.
	DeadLetter string `json:"dead_letter,omitempty"`
	// Order is set for a consumer that delivers in order by key; see api.ConsumerInfo.
	Order *api.ConsumerOrder `json:"order,omitempty"`
	// Jobs is set for a consumer with options for jobs; see api.ConsumerInfo.
	Jobs *api.ConsumerJobs `json:"jobs,omitempty"`
	// Lost is nil if the consumer has lost no message. MaySkip means that losses are no problem.
	Lost    *Losses `json:"lost,omitempty"`
	MaySkip bool    `json:"may_skip,omitempty"`
	// MaxWait is how long a message may stay unprocessed, or 0 if the operator has not said.
	MaxWait time.Duration `json:"max_wait,omitempty"`

	// OldestSeq is the oldest message that waits for its delivery, ack or retry, or 0 if none does.
	// OldestAge is the time since the stream stored that message.
	OldestSeq uint64        `json:"oldest_seq,omitempty"`
	OldestAge time.Duration `json:"oldest_age,omitempty"`
	// Rates is nil while the consumer is not used, and until it was surveyed twice.
	Rates *Rates `json:"rates,omitempty"`
	// CatchUp is how long the backlog lasts at these rates. It is 0 if the backlog does not shrink.
	CatchUp time.Duration `json:"catch_up,omitempty"`

	OldestTime time.Time     `json:"-"` // when the stream stored the message OldestSeq
	LastAcked  time.Time     `json:"-"` // zero before the first ack
	AckWait    time.Duration `json:"-"`
	Leaderless bool          `json:"-"` // its stream has no leader
	// Watcher means that the consumer ends with its client, and takes no acks.
	Watcher      bool              `json:"-"`
	StreamConfig *api.StreamConfig `json:"-"` // read-only
	// LastProgress is when a client last sent "in progress". AwaitedActive is when the ack wait of
	// Order.Longest.WaitsFor last began. Both may be zero.
	LastProgress, AwaitedActive time.Time `json:"-"`
	// Refused says why the server does not let its next delivery through, or is empty.
	Refused   string    `json:"-"`
	Created   time.Time `json:"-"`
	Ephemeral bool      `json:"-"`
	// Session names the MQTT client that the consumer belongs to, or is empty.
	Session string `json:"-"`
	// Mirror is nil unless a mirror or source has created the consumer.
	Mirror *Mirror `json:"-"`
	// Reason and Keyless are those of runner.Status. OrderBy is the value of weir.order_by, and
	// MissingToken an option that names a token which the subjects lack.
	Reason, OrderBy, MissingToken string `json:"-"`
	Keyless                       int    `json:"-"`
	// Failure is how the last attempt of the oldest message that has failed ended, or empty.
	Failure string `json:"-"`
	PutOff  PutOff `json:"-"`
	// LettersLeft returns nil if that is not known. It may be nil itself. It costs a request, so it
	// is called only while the dead letters would be a problem.
	LettersLeft func() *LettersLeft `json:"-"`
	// Plan is set together with Jobs.
	Plan *JobPlan `json:"-"`
	// Began is when this server began to run the consumer. Totals count from then on.
	Began  time.Time `json:"-"`
	Totals Totals    `json:"-"`

	since time.Time // when the consumer entered its state, if that is a stuck one
	// limit is the value that Jobs.HeldBack had in most of the last surveys.
	limit api.HeldBack
	// flow is the state without regard to MaxWait and losses.
	flow State
	// finishRate is forecast.rate.
	finishRate float64
	// losingSince and lostBefore are as in lossHistory.
	losingSince time.Time
	lostBefore  uint64
	// failsSince is since when many deliveries have failed without an ack, or zero.
	failsSince time.Time
	// putOffSince is since when workers have put one job off again and again, or zero.
	putOffSince time.Time
	// newLetters counts the dead letters since lettersSince, if they are enough for a warning.
	newLetters   uint64
	lettersSince time.Time
}

// DeliveredMessage is a message of a stream that waits for its ack.
type DeliveredMessage struct {
	Seq        uint64 `json:"seq"`
	Deliveries uint64 `json:"deliveries"`
}

// Totals count what has become of a consumer's messages.
type Totals struct{ Acked, Redelivered, GivenUp uint64 }

// Rates are messages per second, over about the last minute.
type Rates struct {
	Acked       float64 `json:"acked"`
	Redelivered float64 `json:"redelivered"`
	GivenUp     float64 `json:"given_up"`
	Backlog     float64 `json:"backlog"` // how fast the backlog grows; negative while it shrinks
}

// backlog counts the messages that wait for their delivery, their ack or their retry.
func (c *Consumer) backlog() uint64 {
	return c.NumPending + uint64(c.NumAckPending+c.Jobs.NumRetries())
}

// lacksAcks reports whether the consumer is at max_ack_pending and receives no acks. The limit
// alone says little: clients with large buffers keep a consumer there all the time.
func (c *Consumer) lacksAcks(now time.Time) bool {
	return c.MaxAckPending > 0 && c.NumAckPending-c.Jobs.NumDueRetries() >= c.MaxAckPending && !c.isAtWork(now)
}

// isAtWork reports whether clients have lately acknowledged a message, or reported progress.
func (c *Consumer) isAtWork(now time.Time) bool {
	return now.Sub(c.LastAcked) < c.workTime() || c.isFresh(c.LastProgress, now)
}

// isFresh reports whether a report of progress still counts. It does so for one ack wait.
func (c *Consumer) isFresh(progress, now time.Time) bool {
	return !progress.After(now.Add(moment)) && now.Sub(progress) < max(c.AckWait, leastWorkTime)
}

// isAwaitedInProgress reports whether a client works on the message for which its key waits.
func (c *Consumer) isAwaitedInProgress(now time.Time) bool {
	return c.isFresh(c.LastProgress, now) && c.isFresh(c.AwaitedActive, now) && c.Order.Longest.Deliveries < oftenDelivered
}

// redelivers reports whether a message has failed so often that no client seems able to process it.
func (c *Consumer) redelivers() bool {
	return c.MostDelivered != nil && c.MostDelivered.Deliveries >= oftenDelivered && !c.hasRetries()
}

func (c *Consumer) hasClient(now time.Time) bool {
	return c.NumWaiting > 0 || c.PushBound || now.Sub(c.LastUsed) < lonelyTime || c.isFresh(c.LastProgress, now)
}

// isLonely reports whether the consumer has had no client for a while. After a move, LastUsed lacks
// the pulls that got no message.
func (c *Consumer) isLonely(now time.Time) bool {
	return !c.hasClient(now) && now.Sub(c.Began) >= lonelyTime
}

// lacksClient reports whether messages could be delivered, and no client has asked for a while.
func (c *Consumer) lacksClient(now time.Time) bool {
	maySleep := c.Session != "" || c.Watcher
	return c.isLonely(now) && !maySleep && (c.NumPending > 0 || c.NumDue > 0)
}

// awaitsClient is the value of AwaitsClient, once the state is judged.
func (c *Consumer) awaitsClient(now time.Time) bool {
	hasWork := c.State == Active && (c.NumPending > 0 || c.NumDue > 0)
	isAsked := c.NumWaiting > 0 || c.PushBound
	wasUsedHere := c.LastUsed.After(later(c.Began, c.Created)) || c.NumAckPending > c.NumDue
	return hasWork && !isAsked && (!wasUsedHere || c.isLonely(now))
}

// hidesLackOfClients reports whether the state names failures of clients that have left since.
func (c *Consumer) hidesLackOfClients(now time.Time) bool {
	namesFailure := c.State == GivingUp || c.State == LettersWaiting || c.State == AcksFull || c.State == Blocked || c.State == Redelivering
	return namesFailure && c.MaxWait == 0 && c.lacksClient(now)
}

// unusedProblem describes the lack of clients, whatever the consumer's state is.
func (c *Consumer) unusedProblem(now time.Time) Problem {
	cause := counted(c.NumPending, "message is", "messages are") + " waiting."
	if c.NumDue > 0 {
		cause = counted(c.NumDue, "message", "messages") + " will be delivered again. " + cause
	}
	what := "has had no clients for "
	action := "Start the program that reads it, or delete it if it is unused. If its messages may wait, say how long with weir.max_wait."
	if c.Queue() != "" {
		what = "has had no workers for "
		action = "Start its workers. If its jobs may wait, say how long with weir.max_wait."
	}
	p := c.problem(ConsumerUnused, Warning, c.LastUsed, what+Duration(now.Sub(c.LastUsed)), cause+c.mostDelivered(), action)
	return p.withAlarms(fmt.Sprintf("--max-wait %dd", (c.OldestAge+12*time.Hour)/(24*time.Hour)+1))
}

func (c *Consumer) workTime() time.Duration { return min(max(c.AckWait, leastWorkTime), mostWorkTime) }

// judge returns the consumer's state, and since when it has been in it if the facts tell. h is its
// history, which is empty for a consumer that is not used.
func (c *Consumer) judge(now time.Time, h *history) (State, time.Time) {
	state, since := c.judgeFlow(now, h)
	c.flow, c.finishRate = state, h.forecast.rate
	switch {
	case c.MaxWait == 0, state == NoLeader, state == LettersWaiting, state == GivingUp:
	case min(c.OldestAge, now.Sub(c.Created)) > c.MaxWait:
		return Late, time.Time{}
	case h.forecast.isCertain:
		return FallingBehind, h.forecast.missesSince
	case state.IsStuck():
		return Active, time.Time{}
	}
	return state, since
}

// judgeFlow is judge for a consumer without MaxWait.
func (c *Consumer) judgeFlow(now time.Time, h *history) (State, time.Time) {
	lonely := c.isLonely(now)
	switch {
	case c.Leaderless:
		return NoLeader, time.Time{}
	case c.PauseUntil != nil && now.Before(*c.PauseUntil):
		return Paused, time.Time{}
	case c.DeadLetters != nil && c.DeadLetters.Error != "":
		return LettersWaiting, time.Time{}
	case h.givesUp(c, now), c.gaveUpBeforeMove(now):
		return GivingUp, time.Time{}
	case c.Session != "" && !c.PushBound && c.backlog() > 0: // a device may sleep for long
		return Active, time.Time{}
	case lonely && c.Watcher && c.NumPending > 0: // its inactive threshold will end it
		return Active, time.Time{}
	case lonely && c.NumDue > 0 && !c.redelivers(): // even if max_ack_pending is reached
		return NoClient, c.LastUsed
	case c.limit == api.HeldByTooManyRetries, c.Jobs == nil && c.lacksAcks(now):
		return AcksFull, time.Time{}
	// Rates and retries leave long gaps between acks, so the time at the limit counts.
	case c.lacksAcks(now) && now.Sub(h.lacksAcksSince) >= c.workTime():
		return AcksFull, h.lacksAcksSince
	case h.awaited != 0 && c.isKeyBlocked(now.Sub(h.awaitedSince)):
		return Blocked, h.awaitedSince
	case c.redelivers():
		return Redelivering, time.Time{}
	case lonely && c.NumPending > 0:
		return NoClient, c.LastUsed
	case !h.growsSince.IsZero() && now.Sub(h.growsSince) >= growthTime && c.OldestAge >= lateAge:
		return FallingBehind, h.growsSince
	case c.backlog() > 0:
		return Active, time.Time{}
	}
	return CaughtUp, time.Time{}
}

// kindAt returns the kind of problem that a judged consumer has, or "" if it has none.
func (c *Consumer) kindAt(now time.Time) Kind {
	if c.Refused != "" {
		return ConsumerStalled
	}
	switch c.State {
	case Late:
		return MessagesLate
	case LettersWaiting:
		return LettersNotStored
	case GivingUp:
		return MessagesGivenUp
	case Blocked:
		return KeysBlocked
	case FallingBehind:
		return BacklogGrows
	case NoClient:
		return ConsumerUnused
	case Redelivering:
		return ConsumerStalled
	case Active:
		if c.limit == api.HeldByTooManyTenants {
			return TooManyTenants
		}
	case AcksFull:
		// The first messages after a quiet time reach the limit before any ack can arrive.
		if now.Sub(c.since) >= c.workTime() {
			return ConsumerStalled
		}
	}
	return ""
}

// Problem returns the gravest problem of a judged consumer, or nil if it has none.
func (c *Consumer) Problem(now time.Time) *Problem {
	switch kind := c.kindAt(now); {
	case c.State == Losing:
		return new(c.lossProblem(now))
	case c.Refused != "":
		return new(c.problem(kind, Critical, c.since, "cannot deliver", sentence(c.Refused),
			"Import that subject as a service, too, or copy the messages with a source. The consumer tries again by itself."))
	case kind == ConsumerUnused:
		return new(c.unusedProblem(now))
	case kind != "":
		severity := Critical
		if c.isWarning(now) {
			severity = Warning
		}
		what, cause, action := c.describe(now)
		p := c.problem(kind, severity, c.since, what, cause, action)
		switch {
		case kind == MessagesGivenUp && c.DeadLetter != "":
			p = p.withJobs("dead")
		case c.limit == api.HeldByRetries, c.limit == api.HeldByTooManyRetries:
			p = p.withJobs("retrying")
		}
		return &p
	case !c.failsSince.IsZero():
		return new(c.failingProblem())
	case !c.putOffSince.IsZero():
		return new(c.putOffProblem())
	case c.hasExceeded(now):
		return new(c.exceededProblem())
	case c.hasMistake():
		return new(c.mistakeProblem())
	case c.newLetters > 0:
		return new(c.lettersProblem())
	}
	return nil
}

// problem returns a problem of the consumer. what is the end of its title. Texts of clients belong
// in cause, in quotation marks; see WithoutQuote.
func (c *Consumer) problem(kind Kind, severity Severity, since time.Time, what, cause, action string) Problem {
	return Problem{
		Kind: kind, Severity: severity, Subject: Subject{Account: c.Account, Stream: c.Stream, Consumer: c.Name}, Since: since.UTC(),
		Title: cmp.Or(c.Session, titledConsumer(c.Stream, c.Name)) + " " + what, Cause: cause, Action: action,
	}
}

// isWarning reports whether the consumer's problem lets messages get through.
func (c *Consumer) isWarning(now time.Time) bool {
	switch c.State {
	case Active, FallingBehind: // only MaxWait tells an import from a fault
		return true
	case Redelivering: // one bad message does not stop the others
		return c.isAtWork(now) || c.keepsToRate() || c.backlog() == 1
	}
	return false
}

// describe returns the end of the title, the cause and the action for a stuck consumer.
func (c *Consumer) describe(now time.Time) (what, cause, action string) {
	switch c.State {
	case Late:
		cause, action = c.describeLate(now)
		return "is late", cause, action
	case LettersWaiting:
		return "cannot store " + counted(c.DeadLetters.Waiting, "dead letter", "dead letters"),
			sentence(c.DeadLetters.Error) + " " + c.effectOfWaitingLetters(),
			adviceForLetters(c.DeadLetters.Cause) + " The consumer tries again by itself."
	case GivingUp:
		fate := "No dead letters keep them: let the application set weir.dead_letter."
		if c.DeadLetter != "" {
			fate = "Their dead letters go to " + c.DeadLetter + "." + c.frequentReason()
		} else if l := c.Lost; l != nil {
			fate = "It has given up " + number(l.MaxDeliver+l.Terminated) + " so far." + newestGivenUp(max(l.ExceededSeq, l.TerminatedSeq)) + " " + fate
		}
		if c.isLonely(now) {
			fate += " No client has asked for " + Duration(now.Sub(c.LastUsed)) + "."
		}
		return "gives up its messages", "Many messages reach max_deliver, or clients terminate them. " + fate, c.adviceForGivingUp()
	case Blocked:
		w := c.Order.Longest
		return "has blocked keys",
			fmt.Sprintf("%s for an earlier message. Key %q has waited %s for message %s, which was delivered %s and is not acknowledged.",
				counted(c.Order.KeysWaiting, "key waits", "keys wait"), w.Key, Duration(now.Sub(c.since)), number(w.WaitsFor), oneOr(w.Deliveries, "once", number(w.Deliveries)+" times")),
			"Look at that message, and at what the client logs about it. Skip it, or let the application set max_deliver and weir.dead_letter."
	case FallingBehind:
		cause = fmt.Sprintf("%s unprocessed, the oldest for %s.", counted(c.backlog(), "message is", "messages are"), Duration(c.OldestAge))
		if c.MaxWait > 0 {
			cause, action = c.addObstacle(cause+c.describeForecast(), now)
			return "will be late", cause, action
		}
		if r := c.Rates; r != nil && r.Backlog > 0 {
			cause += fmt.Sprintf(" Each second %s arrive, and clients finish %s.", decimal(r.Acked+r.GivenUp+r.Backlog), decimal(r.Acked+r.GivenUp))
		}
		if why, action := c.describeLimit(); why != "" {
			return "falls behind", cause + " " + why, action
		}
		return "falls behind", cause, "Start more clients, or make them faster. With many clients, raise max_ack_pending, too."
	case Active:
		cause, action = c.describeLimit()
		return "has too many tenants", cause, action
	case AcksFull:
		if c.limit == api.HeldByTooManyRetries {
			cause, action = c.describeLimit()
			return "is stalled", cause, action
		}
		return "is stalled", counted(c.NumAckPending, "message is", "messages are") + " unacknowledged, which is the limit (max_ack_pending), and no ack arrives." + c.mostDelivered(),
			"Check that its clients are running and acknowledge each message."
	}
	return "is stalled", strings.TrimSpace(c.mostDelivered()), "Look at the message, and at what the client logs about it."
}

// mostDelivered returns a space and a sentence about MostDelivered, or "".
func (c *Consumer) mostDelivered() string {
	if c.MostDelivered == nil {
		return ""
	}
	return fmt.Sprintf(" Message %s was delivered %s times and never acknowledged.", number(c.MostDelivered.Seq), number(c.MostDelivered.Deliveries))
}

// describeLate returns the cause and the action for a late consumer.
func (c *Consumer) describeLate(now time.Time) (cause, action string) {
	cause = fmt.Sprintf("%s unprocessed. Message %s has waited %s, and weir.max_wait allows %s.",
		counted(c.backlog(), "message is", "messages are"), number(c.OldestSeq), Duration(c.OldestAge), Duration(c.MaxWait))
	return c.addObstacle(cause, now)
}

// addObstacle adds to a cause what keeps a consumer from its deadline, and returns the action.
func (c *Consumer) addObstacle(cause string, now time.Time) (fullCause, action string) {
	cause += c.mostDelivered()
	switch why, help := c.describeLimit(); {
	case c.flow == Paused:
		return cause + " The consumer is paused.", "Resume it, or raise weir.max_wait."
	case c.flow == Blocked, c.flow == Redelivering, c.flow == AcksFull:
		return cause, "Clients do not acknowledge the message. Look at it, and at what they log about it."
	case c.flow == NoClient:
		return cause + " No client has asked for " + Duration(now.Sub(c.LastUsed)) + ".", "Start the program that reads it."
	case why != "":
		return cause + " " + why, help
	}
	return cause, "Check that its clients are running. Start more of them, or make them faster."
}
