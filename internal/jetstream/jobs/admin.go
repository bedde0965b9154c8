package jobs

import (
	"cmp"
	"context"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/state/groupstate"
)

const defaultTenant = "default"

// Clear answers ADMIN.CLEAR. It deletes the unfinished jobs of a tenant or of all, or a page of the
// dead ones.
func Clear(ctx context.Context, q *Queue) (*api.JobResponse, error) {
	req, err := q.readChange()
	id := "clear " + req.ID
	switch {
	case err != nil:
		return nil, err
	case (req.Tenant != "") == req.AllTenants: // a tenant that is empty by mistake must not mean all
		return nil, invalid("name either a tenant or all tenants")
	case req.State == api.JobDead:
		return q.moveDead(ctx, id, req, true)
	case req.State != "" || req.Kind != "" || req.Subject != "":
		return nil, invalid("a clear takes all unfinished jobs of its tenants, or the dead ones")
	}
	if err := q.may(api.PurgeStream, q.Stream); err != nil {
		return nil, err
	}
	tenant := cmp.Or(token(req.Tenant), "*")
	later := q.Layout.Later + "." + tenant + ".*.>"
	if req.Repeats {
		later = q.Layout.Later + "." + tenant + ".>"
	}
	// Jobs move from later to now, so this order leaves none behind.
	delayed, err := q.purge(ctx, id+" later", later)
	if err != nil {
		return nil, err
	}
	due, err := q.purge(ctx, id+" now", q.Layout.Jobs+"."+tenant+".>", q.Layout.Jobs+"."+tenant)
	if err != nil {
		return nil, err
	}
	o, err := q.decide(ctx, id, outcome{Changed: delayed + due}, nil)
	q.awaitRunners(ctx)
	if o.Changed > 0 {
		q.tellCleared()
	}
	return &api.JobResponse{Changed: o.Changed}, err
}

// purge deletes the messages that filters match, and counts them. The log remembers where the
// stream ended, so that a repeat spares later jobs.
func (q *Queue) purge(ctx context.Context, id string, filters ...string) (purged int, _ error) {
	if err := q.committed(ctx); err != nil {
		return 0, err
	}
	end, err := q.decide(ctx, id, outcome{Seq: q.replica.Store().Reader().State().LastSeq}, nil)
	if err != nil || end.Seq == 0 {
		return 0, err
	}
	for _, filter := range filters {
		d, err := decisionOf(q.replica.Propose(ctx, &groupstate.Purge{Filter: filter, UpTo: end.Seq}))
		if err != nil {
			return 0, err
		}
		purged += d.Deleted
	}
	return purged, nil
}

// forEver is the end of a pause that only a request ends.
var forEver = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// Pause answers ADMIN.PAUSE.
func Pause(ctx context.Context, q *Queue) (*api.JobResponse, error) {
	req, err := q.read()
	if err = cmp.Or(err, q.mayOfConsumer(api.PauseConsumer)); err != nil {
		return nil, err
	}
	command := &groupstate.ConsumerPause{Name: q.Consumer}
	if req.Paused {
		command.Until = &forEver
	}
	if _, err := decisionOf(q.replica.Propose(ctx, command)); err != nil {
		return nil, err
	}
	q.replica.AwaitRunner(q.replica.RunnerOf(q.Consumer))
	return new(api.JobResponse), nil
}
