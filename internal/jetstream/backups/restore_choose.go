package backups

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"weir/internal/state/meta"
	"weir/internal/store/offsite"
)

// wanted is a stream that the request asks for, under the name that it will be restored as.
type wanted struct {
	name
	saved *offsite.Saved
	from  *offsite.Choice // may be nil if there is an err
	err   error           // why no backup can be restored
	note  string          // tells the user about the choice
	named bool            // the request names the stream explicitly
}

// choose lists the bucket, and finds the backup for each stream of the request. Nothing is restored
// if the user has to choose a cluster for any of them.
func (j *restoreJob) choose(ctx context.Context) (list []wanted, err error) {
	j.cfg.View(func(st *meta.State) { j.cluster = strings.ToLower(st.ClusterID()) })
	q := offsite.Query{Account: j.req.Account, Own: j.cluster, Cluster: j.req.Cluster, Tenant: !j.req.Operator}
	if j.req.Before != nil {
		q.Before = *j.req.Before
	}
	j.contents, err = j.from.Contents(ctx, q)
	if err != nil {
		return nil, bucketError{err}
	}
	for _, stream := range j.req.Streams {
		if err := j.contents.CheckPurged(stream); err != nil {
			list = append(list, wanted{name: name{j.req.Account, cmp.Or(j.req.As, stream)}, err: err, named: true})
		}
	}
	deleted := 0
	for _, s := range j.contents.Streams {
		w := wanted{name: name{s.Account, cmp.Or(j.req.As, s.Stream)}, saved: s, named: slices.Contains(j.req.Streams, s.Stream)}
		if len(j.req.Streams) > 0 && !w.named {
			continue
		}
		live := j.assignment(name{s.Account, s.Stream})
		w.from, err = j.contents.Choose(ctx, s, isRestored(live))
		if err != nil {
			return nil, err
		}
		isAbsent := w.from == nil || w.from.Deleted && !w.named && live == nil
		if !isAbsent {
			j.refine(ctx, &w, live)
		} else if live == nil || w.named {
			w.err = j.contents.CheckAbsent(ctx, s, w.from)
		}
		if !isAbsent || w.err != nil {
			w.err = cmp.Or(s.Err, w.err)
			list = append(list, w)
		} else if w.from != nil {
			deleted++
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.count.Total, j.count.Deleted = len(list), deleted
	return list, nil
}

// refine looks for a better backup than the newest one, if the stream is going to be restored.
func (j *restoreJob) refine(ctx context.Context, w *wanted, live *meta.Assignment) {
	if live != nil && !live.Restoring && j.req.As == "" {
		return
	}
	w.err = j.contents.CheckCertain(ctx, w.from)
	if w.err != nil {
		return
	}
	if w.named {
		w.from = j.passOverEmpty(ctx, w.from)
	}
	w.from, w.note, w.err = j.contents.ChooseHistory(ctx, w.from, w.named)
}

// passOverEmpty returns the backup of the most recent stream of that name that had messages.
// Applications recreate a stream as soon as it is deleted, and the user does not want that empty
// stream.
func (j *restoreJob) passOverEmpty(ctx context.Context, from *offsite.Choice) *offsite.Choice {
	if !from.Deleted && from.Cluster != j.cluster {
		return from
	}
	for c := from; c != nil; c = c.Former {
		if b, err := j.from.Read(ctx, c.Entry); err != nil || b.State.LastSeq > 0 || len(c.Losses()) > 0 {
			return c
		}
	}
	return from
}

func (j *restoreJob) assignment(n name) (a *meta.Assignment) {
	j.cfg.View(func(st *meta.State) { a = st.Stream(n.account, n.stream) })
	return a
}

// isRestored reports whether a stream was created by a restore, from the bucket or with the nats
// command.
func isRestored(a *meta.Assignment) bool {
	return a != nil && a.Request != nil && strings.HasSuffix(a.Request.Subject, ".STREAM.RESTORE."+a.Name)
}

// isBeingRestored reports whether another client is restoring a stream. If no majority of the
// stream's servers is online, that restore is lost and this job starts a new one.
func (j *restoreJob) isBeingRestored(a *meta.Assignment) bool { return a.Restoring && j.isOnline(a) }

// isOnline reports whether a majority of a stream's servers is online.
func (j *restoreJob) isOnline(a *meta.Assignment) bool {
	online := 0
	for _, r := range a.Replicas {
		if j.cfg.Linked(r.Node) {
			online++
		}
	}
	return 2*online > len(a.Replicas)
}

func (j *restoreJob) idOf(a *meta.Assignment) offsite.ID {
	return offsite.ID{Account: a.Account, Stream: a.Name, Cluster: j.cluster, Group: uint64(a.Group)}
}
