package jobs

import (
	"cmp"
	"encoding/json"
	"errors"
)

// AnyJob is a *[Job] with data of any type.
type AnyJob interface{ running() *attempt }

func (j *Job[T]) running() *attempt { return j.attempt }

// FollowUp describes the job that a handler has named with Kind.FollowUp.
type FollowUp struct {
	Queue   *Queue
	Kind    string
	Data    json.RawMessage
	Options AddOptions // with the tenant
}

var errOneResult = errors.New("a job has only one follow-up or result: for more jobs, call Add with an IdempotencyKey")

// FollowUp names a job for a declared queue. If the handler of job returns nil, the server adds it
// in the step that finishes job, and so exactly once. It has the tenant of job by default, has no
// children, and passes no hook. A job has one follow-up or one result.
func (k Kind[T]) FollowUp(job AnyJob, q *Queue, data T, o AddOptions) error {
	a := job.running()
	if a == nil {
		return nil
	}
	payload, err := json.Marshal(data)
	if a.worker != nil {
		err = cmp.Or(err, a.worker.checkReaches(q))
	}
	switch {
	case err != nil:
		return err
	case o.Children != nil:
		return errChildren
	case a.followUp != nil:
		return errOneResult
	}
	o.Tenant = cmp.Or(o.Tenant, a.tenant, defaultTenant)
	a.followUp = &FollowUp{Queue: q, Kind: string(k), Data: payload, Options: o}
	return nil
}

// place returns the value of headerFollowUp.
func (f *FollowUp) place() string { return Token(f.Queue.name) + tokens(f.Options.Tenant, f.Kind) }
