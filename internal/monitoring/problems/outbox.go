package problems

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/groupstate"
)

// OutboxTime is how long a queue may keep what it has decided for another stream.
const OutboxTime = moment

// Outbox describes the entries of one kind that have waited longer; see jobs.Backlog.
type Outbox struct {
	Kind            groupstate.OutgoingKind
	Entries         int
	Since           time.Time
	Subject, Stream string
	Why             error
}

// outbox finds the records, new jobs and notes that do not reach their streams.
func (s *search) outbox(st *Stream) {
	if len(st.Outbox) == 0 {
		return
	}
	var whats, causes, effects, actions []string
	for _, o := range st.Outbox {
		what, effect := o.describe()
		cause, action := o.explain()
		whats = append(whats, what)
		causes = append(causes, cause)
		effects = append(effects, effect)
		actions = append(actions, action)
	}
	noun := "Queue"
	if strings.HasPrefix(st.Name, api.DeadStreamPrefix) { // it tells parents of dead children that were removed
		noun = "Stream"
	}
	s.add(Problem{
		Kind: ResultsNotStored, Severity: Critical, Subject: Subject{Account: st.Account, Stream: st.Name}, Since: st.Outbox[0].Since,
		Title:  fmt.Sprintf("%s cannot store %s", titled(noun, st.Name), strings.Join(whats, " and ")),
		Cause:  strings.Join(slices.Concat(slices.Compact(causes), []string{"They wait in the queue."}, effects), " "),
		Action: strings.Join(slices.Compact(actions), " ") + " The queue tries again by itself.",
	})
}

// describe does not count jobs, because one entry brings all that a flow has for a queue.
func (o *Outbox) describe() (what, effect string) {
	switch o.Kind {
	case groupstate.Job:
		return "new jobs in another queue", "These jobs of flows cannot run before they are stored."
	case groupstate.Note:
		return counted(o.Entries, "outcome of a child", "outcomes of children"), "The parents of these children cannot run meanwhile."
	}
	return counted(o.Entries, "record of a finished job", "records of finished jobs"), "Once it has no room for more records, they are not kept."
}

func (o *Outbox) explain() (cause, action string) {
	if o.Stream == "" && o.Kind == groupstate.Job {
		queue, _, _ := strings.Cut(strings.TrimPrefix(o.Subject, "queue."), ".")
		return "Stream " + api.QueueStreamPrefix + queue + " does not exist.", "Declare that queue again, or restore it."
	}
	if o.Stream == "" {
		return "No stream takes the subject " + o.Subject + ".", "Create a stream for that subject."
	}
	cause = "Stream " + o.Stream + " does not answer."
	if refused := apierr.From(o.Why); refused != nil {
		cause = "Stream " + o.Stream + " refuses them: " + refused.Description + "."
	}
	switch {
	case errors.Is(o.Why, apierr.JSStreamStoreFailedF("")), errors.Is(o.Why, apierr.JSStreamMessageExceedsMaximumErr):
		return cause, "Make room in " + o.Stream + ", or raise its limits."
	case errors.Is(o.Why, apierr.JSAccountResourcesExceededErr), errors.Is(o.Why, apierr.JSInsufficientResourcesErr):
		return cause, "Make room, or raise the storage limits of the account or the servers."
	}
	return cause, "Check that " + o.Stream + " has a leader and accepts messages."
}
