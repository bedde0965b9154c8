package jobs

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
)

// Clear answers ADMIN.CLEAR. It deletes the unfinished jobs of a tenant or of all. With a state, it
// deletes only those, and perhaps only a page of them.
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
	case req.Kind != "" || req.Subject != "":
		return nil, invalid("a clear takes the jobs of all kinds")
	}
	if err := q.may(api.PurgeStream, q.Stream); err != nil {
		return nil, err
	}
	tenant := "." + cmp.Or(token(req.Tenant), "*")
	parents := []string{q.flowPrefix(parkedParents) + tenant + ".>"}
	delayed := []string{q.Layout.Later + tenant + ".*.>"}
	repeats := []string{q.Layout.Later + tenant + ".*"}
	due := []string{q.Layout.Jobs + tenant + ".>", q.Layout.Jobs + tenant}
	var steps [][]string
	switch req.State {
	case "":
		// Jobs only move on to the last of these, so this order leaves none behind.
		steps = [][]string{slices.Concat(parents, delayed), due}
	case api.JobWaitingForChildren:
		steps = [][]string{parents}
	case api.JobDelayed:
		steps = [][]string{delayed}
	case api.JobRepeats:
		steps = [][]string{repeats}
	case api.JobWaiting, api.JobRunning, api.JobRetrying, api.JobGivenUp:
		return q.clearPage(ctx, id, req)
	default:
		return nil, invalid("cannot clear the state %.40q: choose waiting, delayed, waiting_for_children, running, retrying, given_up or dead", req.State)
	}
	if req.Repeats && req.State != api.JobRepeats {
		steps[0] = slices.Concat(steps[0], repeats)
	}
	var o outcome
	for i, filters := range steps {
		purged, err := q.purge(ctx, id+" step "+strconv.Itoa(i), filters...)
		if err != nil {
			return nil, err
		}
		o.Changed += purged
	}
	o, err = q.decide(ctx, id, o, nil)
	q.afterClear(ctx, o.Changed)
	return &api.JobResponse{Changed: o.Changed}, err
}

func (q *Queue) afterClear(ctx context.Context, cleared int) {
	q.awaitRunners(ctx)
	if cleared > 0 {
		q.tellCleared()
	}
}

// clearPage deletes a page of the jobs in a state that no subject shows. A job that a worker has
// got meanwhile stays, unless the state is running.
func (q *Queue) clearPage(ctx context.Context, id string, req *api.JobRequest) (*api.JobResponse, error) {
	l := &lister{Queue: q, state: req.State}
	if err := cmp.Or(l.choose(req), q.current(ctx)); err != nil {
		return nil, err
	}
	l.Limit = maxPage
	l.Room = maxStuck
	if l.UpTo == 0 { // a job that is added after the request is not meant
		end, err := q.decide(ctx, id+" last", outcome{Seq: q.replica.Store().Reader().State().LastSeq}, nil)
		if err != nil {
			return nil, err
		}
		l.UpTo = end.Seq
	}
	if err := l.list(ctx); err != nil {
		return nil, err
	}
	var seqs []uint64
	for _, job := range l.page.Jobs {
		if job.Seq <= l.UpTo {
			seqs = append(seqs, job.Seq)
		}
	}
	if l.page.Next > l.UpTo {
		l.page.Next = 0
	}
	cleared, err := q.outwaitHolds(ctx, func(sparesHeld bool) (int, bool, error) {
		change := &groupstate.ChangeJob{Consumer: q.consumerID, Delete: seqs}
		switch {
		case req.State == api.JobWaiting || req.State == api.JobRetrying:
			change.Spares = groupstate.SparesRunning
		case sparesHeld:
			change.Spares = groupstate.SparesHeld
		}
		d, err := propose(ctx, q.replica, change)
		seqs = slices.DeleteFunc(seqs, func(seq uint64) bool {
			has, err := q.replica.Store().Reader().Has(seq)
			return !has && err == nil
		})
		return d.Deleted, len(seqs) == 0 || change.Spares == groupstate.SparesRunning, err
	})
	q.afterClear(ctx, cleared)
	return &api.JobResponse{Changed: cleared, Next: cursor(l.page.Next, l.UpTo)}, err
}

// purge deletes the messages that filters match, and counts them. The log remembers where the
// stream ended, so that a repeat spares later jobs.
func (q *Queue) purge(ctx context.Context, id string, filters ...string) (int, error) {
	if err := q.committed(ctx); err != nil {
		return 0, err
	}
	end, err := q.decide(ctx, id, outcome{Seq: q.replica.Store().Reader().State().LastSeq}, nil)
	if err != nil || end.Seq == 0 {
		return 0, err
	}
	return q.outwaitHolds(ctx, func(sparesHeld bool) (purged int, isOver bool, _ error) {
		isOver = true
		for _, filter := range filters {
			d, err := decisionOf(q.replica.Propose(ctx, &groupstate.Purge{Filter: filter, UpTo: end.Seq, SparesHeld: sparesHeld}))
			if err != nil {
				return purged, false, err
			}
			purged += d.Deleted
			var first msg.Message
			has, err := q.replica.Store().Reader().Next(1, subject.NewFilter(filter), &first, nil)
			if err != nil {
				return purged, false, err
			}
			isOver = isOver && (!has || first.Seq > end.Seq)
		}
		return purged, isOver, nil
	})
}

// holdTime is how long a clear waits for the publishes that hold jobs. One that takes longer has
// lost its stream, and nothing can tell whether that has the result.
const holdTime = 3 * time.Second

// outwaitHolds repeats a step that deletes jobs until it has left none, and counts them. A job
// whose result or dead letter is being stored has ended, so only a step after holdTime deletes it.
func (q *Queue) outwaitHolds(ctx context.Context, step func(sparesHeld bool) (deleted int, isOver bool, _ error)) (total int, _ error) {
	var limit time.Time
	for {
		sparesHeld := limit.IsZero() || q.Clock.Now().Before(limit)
		deleted, isOver, err := step(sparesHeld)
		total += deleted
		if err != nil || isOver || !sparesHeld {
			return total, err
		}
		if limit.IsZero() {
			limit = q.Clock.Now().Add(holdTime)
		}
		if err := q.pause(ctx); err != nil {
			return total, err
		}
	}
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
	switch {
	case req.Until.After(forEver) || (!req.Paused && !req.Until.IsZero()):
		return nil, invalid("only a pause has an end, which is before the year %d", forEver.Year())
	case !req.Until.IsZero():
		command.Until = &req.Until
	case req.Paused:
		command.Until = &forEver
	}
	if _, err := decisionOf(q.replica.Propose(ctx, command)); err != nil {
		return nil, err
	}
	q.replica.AwaitRunner(q.replica.RunnerOf(q.Consumer))
	return new(api.JobResponse), nil
}
