package jobs

import (
	"cmp"
	"context"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
)

// A tracked job is done when its result is in its stream, so that whoever hears of its end finds
// the result. Until then the job is finishing: its record stays in the outbox, and reads show it as
// running. The outbox alone says so, and every replica gives the same answer.

// isResult reports whether an entry is the result or the follow-up of a job.
func isResult(o *groupstate.Outgoing) bool { return o.Job != 0 && resultLane.has(o) }

// precedence finds the entries that wait for an earlier one. It must see all entries of an outbox,
// in their order.
type precedence struct {
	flows    map[string]bool // whose parents have not all arrived
	results  map[uint64]bool // by the sequences of their jobs
	subjects map[string]bool // of the records that wait, which later ones must not overtake
}

func (p *precedence) holdsBack(o *groupstate.Outgoing) bool {
	if isResult(o) {
		base.Put(&p.results, o.Job, true)
	}
	switch {
	case o.Kind == groupstate.Parked:
		base.Put(&p.flows, string(o.Header), true)
	case o.Kind == groupstate.Job:
		return p.flows[string(o.Header)]
	case p.isFinishing(o):
		base.Put(&p.subjects, o.Subject, true)
	}
	return recordLane.has(o) && p.subjects[o.Subject]
}

func (p *precedence) isFinishing(o *groupstate.Outgoing) bool {
	return o.Kind == groupstate.Record && p.results[o.Job]
}

// isFinishing reports whether the result of the job with a sequence is in the outbox.
func (q *Queue) isFinishing(seq uint64) bool {
	return len(q.outgoing(func(o *groupstate.Outgoing) bool { return o.Job == seq && isResult(o) })) > 0
}

// awaitResult returns when a job is no longer finishing, or when ctx ends.
func (q *Queue) awaitResult(ctx context.Context, seq uint64) {
	for pause := time.Millisecond; q.isFinishing(seq) && base.Sleep(q.Clock, pause, ctx.Done()); {
		pause = min(pause+pause/2, lookEvery)
	}
}

// finishing returns the records of the chosen jobs that are finishing.
func (q *Queue) finishing(of *choice) []*groupstate.Outgoing {
	var order precedence
	filter := q.endsFilter(of)
	return q.outgoing(func(o *groupstate.Outgoing) bool {
		return order.holdsBack(o) && order.isFinishing(o) && subject.Match(o.Subject, filter)
	})
}

// showAsRunning takes from the record of a finishing job what only an ended one has.
func showAsRunning(job *api.Job) {
	job.State = api.JobRunning
	job.Output = nil
	job.Stream = ""
}

// addFinishing merges the finishing jobs into a page of running ones.
func (l *lister) addFinishing() {
	jobs := l.page.Jobs
	next := l.page.Next
	for _, o := range l.finishing(&l.choice) {
		isListed := slices.ContainsFunc(l.page.Jobs, func(job *api.Job) bool { return job.Seq == o.Job })
		if o.Job < l.From || (next != 0 && o.Job >= next) || isListed {
			continue
		}
		if job := l.describeRecord(&msg.Message{Time: o.Time, Data: o.Data}); job != nil && l.chooses(job.Subject, l.Layout.Jobs) {
			showAsRunning(job)
			jobs = append(jobs, job)
		}
	}
	slices.SortFunc(jobs, func(a, b *api.Job) int { return cmp.Compare(a.Seq, b.Seq) })
	l.page = page{Next: next}
	for _, job := range jobs {
		if !l.page.add(job, job.Seq, l.span) {
			return
		}
	}
}
