package problems

import (
	"errors"
	"fmt"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// adviceForLetters says what to do about the error with which dead letters are not stored.
func adviceForLetters(cause error) string {
	switch {
	case errors.Is(cause, api.ErrNoLetterStream):
		return "Create a stream for the subject of the dead letters."
	case errors.Is(cause, api.ErrLetterUnread):
		return "Check the server's disk and its log."
	case errors.Is(cause, apierr.JSStreamStoreFailedF("")), errors.Is(cause, apierr.JSStreamMessageExceedsMaximumErr):
		return "Make room in the dead-letter stream, or change its limits or retention."
	case errors.Is(cause, apierr.JSAccountResourcesExceededErr), errors.Is(cause, apierr.JSInsufficientResourcesErr):
		return "Make room for the dead letters, or raise the storage limits of the account or the servers."
	}
	return "Check that the dead-letter stream has a leader and accepts messages."
}

// effectOfWaitingLetters says what it means for other messages that dead letters are not stored.
func (c *Consumer) effectOfWaitingLetters() string {
	if c.Jobs != nil && c.Jobs.Retries != nil {
		return "These jobs stay in the queue until their letters are stored, and take no place of max_ack_pending."
	}
	return "The dead letters count as ack pending until they are stored."
}

// LettersLeft describes the dead letters of a consumer that are still stored; see jobs.LettersLeft.
type LettersLeft struct {
	Count  uint64
	Newest time.Time
	MaxAge time.Duration
}

// lettersStillStored lowers a number of new dead letters by those that were sent back or discarded,
// as far as that is known.
func (c *Consumer) lettersStillStored(givenUp uint64, now time.Time) uint64 {
	isStoring := c.DeadLetters != nil && c.DeadLetters.Waiting > 0
	if c.LettersLeft == nil || isStoring {
		return givenUp
	}
	left := c.LettersLeft()
	switch {
	case left == nil:
		return givenUp
	case left.MaxAge > 0 && left.MaxAge < givenUpTime: // a missing letter may have expired unseen
		return givenUp
	case now.Sub(left.Newest) >= givenUpTime:
		return 0
	}
	return min(givenUp, left.Count)
}

// lettersProblem describes a consumer that stores many dead letters, but finishes most messages.
func (c *Consumer) lettersProblem() Problem {
	return c.problem(NewLetters, Warning, c.lettersSince, "has "+counted(c.newLetters, "new dead letter", "new dead letters"), "They go to "+c.DeadLetter+"."+c.frequentReason(),
		"Read them, correct the cause, and send them back with weir letters.").withJobs("dead")
}

// frequentReason returns a space and a sentence about why messages become dead letters, or "".
func (c *Consumer) frequentReason() string {
	if c.Reason == "" {
		return ""
	}
	return fmt.Sprintf(" A frequent reason is %q.", c.Reason)
}

// adviceForGivingUp says what to do about a consumer that gives up many messages.
func (c *Consumer) adviceForGivingUp() string {
	const pause = "Pause the consumer until the cause is corrected, so that no more messages are given up."
	if c.DeadLetter == "" {
		return "Read the clients' logs, and check that ack_wait (" + c.AckWait.String() + ") is long enough. " + pause
	}
	action := pause + " Then send the dead letters back with weir letters."
	if c.Reason == "ack_wait" {
		return "Check that ack_wait (" + c.AckWait.String() + ") is long enough. " + action
	}
	return action
}
