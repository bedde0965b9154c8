package backups

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/store/bucket"
	"weir/internal/store/offsite"
)

// restoreJob restores the streams of one request.
type restoreJob struct {
	*Restorer
	from *offsite.Store
	req  Request

	// The following fields are set before the first stream is restored.
	cluster  string // the ID of this cluster
	contents *offsite.Contents
	copied   func() map[name]uint64 // see copiedFrom

	mu        sync.Mutex
	followers []Answer
	count     api.BackupsRestoreResponse // the totals, without details of single streams
	ended     []*api.RestoredStream
	running   []*api.RestoredStream
}

const (
	reportInterval = 2 * time.Second
	// maxFollowers limits how many clients get the answers, because clients do not report when they
	// stop listening.
	maxFollowers = 16
	// lookAtOnce is how many backups are inspected concurrently before the first stream is
	// restored.
	lookAtOnce = 16
	// attempts is how often the restore of a stream is started if it keeps being interrupted.
	attempts     = 3
	attemptPause = 5 * time.Second
	// othersPause is how often the job checks whether other restores of its streams have ended.
	othersPause = time.Second
)

func (j *restoreJob) run(ctx context.Context) {
	ended := make(chan struct{})
	var reports sync.WaitGroup
	reports.Go(func() { base.Every(j.cfg.Clock, reportInterval, ended, func(time.Time) { j.tell(nil) }) })
	err := j.restoreAll(ctx)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	close(ended)
	reports.Wait()
	j.forget(j)
	j.mu.Lock()
	defer j.mu.Unlock()
	if err != nil {
		j.cfg.Logger.Errorf("Restore from the bucket: %s", strings.ReplaceAll(err.Error(), "\n   ", ""))
		j.count.Error = apierr.WeirBackups(j.req.shown(err))
	}
	j.count.Done = err == nil
	j.tellLocked(nil)
	j.followers = nil
	j.cfg.Logger.Noticef("Restore from the bucket: %s restored, %s, %d failed", base.Counted(j.count.Restored, "stream"), base.Counted(j.count.Existing, "exists", "exist"), j.count.Failed)
}

// follow sends all past and future answers of this job to a client. It returns false if the job is
// for a different request.
func (j *restoreJob) follow(req *Request, to Answer) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !reflect.DeepEqual(&j.req, req) {
		return false
	}
	for _, s := range j.ended {
		now := j.count
		now.Stream = s
		to(&now)
	}
	if len(j.followers) == maxFollowers {
		j.followers = j.followers[1:]
	}
	j.followers = append(j.followers, to)
	return true
}

// tell sends the current progress to all followers. about is a stream that was just finished, or
// nil.
func (j *restoreJob) tell(about *api.RestoredStream) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.tellLocked(about)
}

func (j *restoreJob) tellLocked(about *api.RestoredStream) {
	doc := j.count
	doc.Stream = about
	for _, s := range j.running {
		doc.Running = append(doc.Running, *s)
	}
	for _, answer := range j.followers {
		answer(&doc)
	}
}

func (j *restoreJob) restoreAll(ctx context.Context) error {
	all, err := j.choose(ctx)
	if err != nil {
		return err
	}
	j.copied = sync.OnceValue(func() map[name]uint64 { return j.copiedFrom(ctx, all) })
	for list := all; len(list) > 0; {
		if list = j.pass(ctx, list); len(list) > 0 {
			base.Sleep(j.cfg.Clock, othersPause, ctx.Done())
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	var chosen []*offsite.Choice
	for _, w := range all {
		if !w.named && w.from != nil {
			chosen = append(chosen, w.from)
		}
	}
	return j.contents.CheckShared(ctx, chosen)
}

// pass restores the streams in list. It returns those that another client is restoring at the
// moment. That client may be gone, in which case the streams soon become free again.
func (j *restoreJob) pass(ctx context.Context, list []wanted) (others []wanted) {
	var mu sync.Mutex
	base.Parallel(atOnce, len(list), func(i int) {
		w := &list[i]
		select {
		case j.slots <- struct{}{}:
			defer func() { <-j.slots }()
		case <-ctx.Done():
			return
		}
		switch live := j.assignment(w.name); {
		case w.err != nil:
			j.end(&api.RestoredStream{Account: w.account, Name: w.stream}, bucketError{w.err})
		case live != nil && j.isBeingRestored(live):
			mu.Lock()
			defer mu.Unlock()
			others = append(others, *w)
		case live != nil && !live.Restoring:
			j.endExisting(ctx, w, live)
		default:
			j.restore(ctx, w)
		}
	})
	return others
}

// restore restores one stream, and retries if the restore is interrupted.
func (j *restoreJob) restore(ctx context.Context, w *wanted) {
	now := &api.RestoredStream{Account: w.account, Name: w.stream, Time: w.from.Time}
	if w.from.Cluster != j.cluster {
		now.Cluster = offsite.ShortID(w.from.Cluster)
	}
	j.mu.Lock()
	j.running = append(j.running, now)
	j.mu.Unlock()
	acc, err := j.account(ctx, w.account)
	if err == nil {
		err = j.attempt(ctx, acc, w, now)
	}
	for n := 1; n < attempts && err != nil && mayPass(err); n++ {
		j.cfg.Logger.Warnf("Restore of stream %v begins again: %v", w.name, err)
		if !base.Sleep(j.cfg.Clock, time.Duration(n)*attemptPause, ctx.Done()) {
			return
		}
		err = j.attempt(ctx, acc, w, now)
	}
	if ctx.Err() != nil {
		return
	}
	j.mu.Lock()
	j.running = slices.DeleteFunc(j.running, func(other *api.RestoredStream) bool { return other == now })
	j.mu.Unlock()
	if live := j.assignment(w.name); live != nil && errors.Is(err, apierr.JSStreamNameExistRestoreFailedErr) {
		j.endExisting(ctx, w, live) // a client created it meanwhile
		return
	}
	if err == nil && now.Skipped == 0 && now.MaxAge == 0 {
		j.settle(ctx, w)
	}
	j.end(now, err)
}

// settle notes in the bucket that messages which this cluster had lost are back. A restore into
// another cluster may be a rehearsal, and settles nothing.
func (j *restoreJob) settle(ctx context.Context, w *wanted) {
	var err error
	switch live := j.assignment(name{w.account, w.saved.Stream}); {
	case w.from.Cluster != j.cluster:
	case w.from.HasLost:
		err = j.from.Settle(ctx, w.from.Entry)
	case j.req.As != "" && live != nil && uint64(live.Group) != w.from.Group && w.from.IsLastUndeleted():
		// The cluster has forgotten this stream, and another one has its name now.
		id := j.idOf(live)
		id.Group = w.from.Group
		err = j.from.MarkDeleted(ctx, id, j.cfg.Clock.Now())
	}
	if err != nil && !errors.Is(err, bucket.ErrReadOnly) {
		j.cfg.Logger.Warnf("Restore of stream %v is not noted in the bucket, so its messages still count as lost: %v", w.name, err)
	}
}

// end records the outcome for a stream. failure is the reason why it cannot be restored, or nil.
func (j *restoreJob) end(s *api.RestoredStream, failure error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.ended = append(j.ended, s)
	switch {
	case failure != nil:
		j.cfg.Logger.Errorf("Stream %v cannot be restored from the bucket: %v", name{s.Account, s.Name}, failure)
		s.Error = j.req.shown(failure).Error()
		j.count.Failed++
	case s.Existing:
		j.count.Existing++
	default:
		j.count.Restored++
	}
	j.tellLocked(s)
}

// accountPatience is how long to wait for the settings of an account that comes from an operator's
// resolver rather than from the configuration.
const accountPatience = 10 * time.Second

func (j *restoreJob) account(ctx context.Context, name string) (*account.Account, error) {
	late, timer := base.Due(j.cfg.Clock, accountPatience)
	defer timer.Stop()
	find := j.cfg.Accounts.Expect
	if api.CheckName("an account", name) != nil { // a resolver would put the name into a subject, URL or path
		find = j.cfg.Accounts.Account
	}
	for {
		switch acc := find(name); {
		case acc == nil || acc.Pending() && base.IsClosed(late):
			return nil, finalError{fmt.Errorf("account %s does not exist here", name)}
		case acc.JetStream() != nil:
			return acc, nil
		case !acc.Pending():
			return nil, finalError{fmt.Errorf("account %s has no JetStream here", name)}
		}
		if !base.Sleep(j.cfg.Clock, 100*time.Millisecond, ctx.Done()) {
			return nil, context.Cause(ctx)
		}
	}
}
