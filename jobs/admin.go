package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// ErrRunning is in the error of Remove if a worker has the job.
var ErrRunning = errors.New("a worker has the job: cancel it instead")

// Remove deletes a job, and reports whether there was one. If an unfinished job is removed, no
// worker has it or will get it. A running job stays, and the error is [ErrRunning]. Remove also
// deletes a dead job, and the record of a tracked job that has ended.
func (q *Queue) Remove(ctx context.Context, ref string) (bool, error) {
	return q.remove(ctx, "ADMIN.REMOVE", ref, fields{"ref": ref})
}

// Cancel deletes an unfinished job even if it runs, and reports whether there was one. The context
// of its handler ends with the cause [ErrCancelled], and its result and output are not stored.
func (q *Queue) Cancel(ctx context.Context, ref string) (bool, error) {
	return q.remove(ctx, "ADMIN.CANCEL", ref, fields{"ref": ref})
}

// RemoveOptions are the options of RemoveRepeat and RemoveDelayed.
type RemoveOptions struct {
	Tenant string // "default" by default
}

// RemoveRepeat ends a repeated job, and reports whether there was one. Jobs that it has added still
// run.
func (q *Queue) RemoveRepeat(ctx context.Context, name string, o RemoveOptions) (bool, error) {
	if err := checkSubject(q.config.Later + tokens(o.Tenant, name)); err != nil {
		return false, err
	}
	return q.remove(ctx, "ADMIN.REMOVE", name, fields{"tenant": o.Tenant, "repeat": name})
}

// RemoveDelayed removes the job with a key if it is not due yet, and reports whether there was one.
func (k Kind[T]) RemoveDelayed(ctx context.Context, q *Queue, key string, o RemoveOptions) (bool, error) {
	ref := k.Ref(AddOptions{Tenant: o.Tenant, Key: key})
	if err := checkSubject(ref); err != nil {
		return false, err
	}
	return q.remove(ctx, "ADMIN.REMOVE", ref, fields{"ref": ref, "state": Delayed})
}

func (q *Queue) remove(ctx context.Context, verb, name string, body fields) (bool, error) {
	a, err := q.change(ctx, verb, body)
	switch {
	case code(err) == codeRunning:
		err = fmt.Errorf("%s: %w", name, ErrRunning)
	case code(err) == codeCancelUncertain:
		err = fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	case a.Lost != "":
		err = errors.New("the job is removed, but the record of that is not stored: " + a.Lost)
	}
	return a.Changed > 0, err
}

// Retry ends the wait of a job that is delayed or retrying, or gives a dead job all its attempts
// again. It also runs a parent whose missing children are all gone. It reports whether it has done
// one of these, and fails if another job has taken the key of a dead one.
func (q *Queue) Retry(ctx context.Context, ref string) (bool, error) {
	a, err := q.change(ctx, "ADMIN.RETRY", fields{"ref": ref})
	return a.Changed > 0, err
}

// RetryAll does as Retry with all jobs that are Retrying, or all that are Dead, and counts them.
// Dead jobs whose keys are taken stay where they are. So do those that cannot return for another
// reason, which the error names.
func (q *Queue) RetryAll(ctx context.Context, state State) (int, error) {
	if state == "" { // the request would be about one job
		return 0, errors.New("choose the state retrying or dead")
	}
	returned, err := q.changeAll(ctx, "ADMIN.RETRY", fields{"state": state})
	if err != nil && state == Dead {
		err = fmt.Errorf("only %d dead jobs have returned: %w", returned, err)
	}
	return returned, err
}

// changeAll follows the pages of a request, and counts the jobs that they have changed.
func (q *Queue) changeAll(ctx context.Context, verb string, body fields) (changed int, _ error) {
	for {
		body["id"] = newID()
		r, err := q.request(verb, body)
		if err != nil {
			return changed, err
		}
		r.wait = slowWait
		a, err := q.send(ctx, r)
		changed += a.Changed
		if a.Next == "" || err != nil {
			return changed, err
		}
		body["from"] = a.Next
	}
}

// ClearOptions are the options of Clear. Set either Tenant or AllTenants.
type ClearOptions struct {
	Tenant     string  // the tenant whose jobs go, which may be "default"
	AllTenants bool    // or all
	Repeats    bool    // end the repeats, too
	States     []State // only the jobs in these, which may include Dead; all unfinished ones if it is nil
}

// Clear deletes all unfinished jobs, and counts them. That cancels those that run. Dead jobs stay,
// and so do the repeats unless the options say otherwise. Tracked jobs are forgotten.
func (q *Queue) Clear(ctx context.Context, o ClearOptions) (cleared int, _ error) {
	if o.States == nil {
		return q.changeAll(ctx, "ADMIN.CLEAR", fields{"tenant": o.Tenant, "all_tenants": o.AllTenants, "repeats": o.Repeats})
	}
	if len(o.States) == 0 || slices.Contains(o.States, "") { // that would mean all
		return 0, errors.New("the option States is empty or has an empty state: name some, or leave it nil")
	}
	states := slices.Clone(o.States)
	if o.Repeats {
		states = append(states, "repeats")
	}
	// An unknown state comes first, so the server refuses it before anything is deleted.
	slices.SortFunc(states, func(a, b State) int { return slices.Index(course, a) - slices.Index(course, b) })
	for _, state := range states {
		n, err := q.changeAll(ctx, "ADMIN.CLEAR", fields{"tenant": o.Tenant, "all_tenants": o.AllTenants, "state": state})
		cleared += n
		if err != nil {
			return cleared, err
		}
	}
	return cleared, nil
}

// course has the states in the order in which jobs move on.
var course = []State{"repeats", WaitingForChildren, Delayed, Waiting, Running, Retrying, GivenUp, Dead}

// ClearDeadOptions are the options of ClearDead. Set either Tenant or AllTenants.
type ClearDeadOptions struct {
	Tenant     string // the tenant whose jobs go, which may be "default"
	AllTenants bool   // or all
}

// ClearDead deletes the dead jobs, and counts them.
func (q *Queue) ClearDead(ctx context.Context, o ClearDeadOptions) (cleared int, _ error) {
	return q.changeAll(ctx, "ADMIN.CLEAR", fields{"tenant": o.Tenant, "all_tenants": o.AllTenants, "state": Dead})
}

// PauseOptions are the options of Pause.
type PauseOptions struct {
	Until time.Time // the pause ends by itself then
}

// Pause keeps all workers from getting jobs until Resume is called. Those that they have still run,
// and jobs can still be added.
func (q *Queue) Pause(ctx context.Context, options ...PauseOptions) error {
	o, err := oneOf(options)
	if err != nil {
		return err
	}
	_, err = q.ask(ctx, "ADMIN.PAUSE", fields{"paused": true, "until": o.Until.UTC()})
	return err
}

// Resume ends a pause.
func (q *Queue) Resume(ctx context.Context) error {
	_, err := q.ask(ctx, "ADMIN.PAUSE", nil)
	return err
}
