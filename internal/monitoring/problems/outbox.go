package problems

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"weir/internal/protocol/apierr"
)

// OutboxTime is how long the result or the record of a job may wait in its queue.
const OutboxTime = moment

// Outbox describes the results, or the records, that have waited longer; see jobs.Backlog.
type Outbox struct {
	Results         bool
	Entries         int
	Since           time.Time
	Subject, Stream string
	Why             error
}

// outbox finds the results and records of finished jobs that do not reach their streams.
func (s *search) outbox(st *Stream) {
	if len(st.Outbox) == 0 {
		return
	}
	var whats, causes, actions []string
	for _, o := range st.Outbox {
		what := counted(o.Entries, "record", "records")
		if o.Results {
			what = counted(o.Entries, "result", "results")
		}
		cause, action := o.explain()
		whats = append(whats, what)
		causes = append(causes, cause)
		actions = append(actions, action)
	}
	s.add(Problem{
		Kind: ResultsNotStored, Severity: Critical, Subject: Subject{Account: st.Account, Stream: st.Name}, Since: st.Outbox[0].Since,
		Title:  fmt.Sprintf("Queue %s cannot store %s of finished jobs", st.Name, strings.Join(whats, " and ")),
		Cause:  strings.Join(causes, " ") + " They wait in the queue. Once it has no room for more, jobs with a result fail, and records are not kept.",
		Action: strings.Join(actions, " ") + " The queue tries again by itself.",
	})
}

func (o *Outbox) explain() (cause, action string) {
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
