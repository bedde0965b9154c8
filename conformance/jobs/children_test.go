package jobs

import (
	"context"
	"slices"
	"sync"
	"testing"

	"weir/conformance/internal/trial"
	"weir/jobs"
)

// What a parent knows of its children goes with its end. Its handler, and a client that looks at
// it, must not take the children for gone then. This needs a server with real threads.
func TestChildrenAreReadWhileTheirParentEnds(t *testing.T) {
	t.Parallel()
	const part, whole = jobs.Kind[int]("part"), jobs.Kind[int]("whole")
	s := newScene(t, golang, setup{named: true})
	q := trial.Must(jobs.Declare(s.ctx, s.nc, "mail", jobs.Settings{}))
	areDone := func(call string, children []jobs.ChildInfo) bool {
		i := slices.IndexFunc(children, func(c jobs.ChildInfo) bool { return c.State != jobs.Done })
		if i >= 0 {
			t.Errorf("%s says that child %d is %s", call, i, children[i].State)
		}
		return len(children) > 0 && i < 0
	}
	running := make(chan *jobs.Job[int])
	ctx, stop := context.WithCancel(s.ctx)
	var worker sync.WaitGroup
	defer worker.Wait()
	defer stop()
	worker.Go(func() {
		err := q.Work(ctx, jobs.WorkOptions{Concurrency: 50},
			part.Handle(func(context.Context, *jobs.Job[int]) error { return nil }),
			whole.Handle(func(ctx context.Context, job *jobs.Job[int]) error {
				running <- job
				<-running
				return nil
			}))
		if err != nil && ctx.Err() == nil {
			t.Error(err)
		}
	})
	for range 8 {
		children := slices.Repeat([]jobs.Child{part.Child(q, 0, jobs.ChildOptions{})}, 400)
		ref := trial.Must(whole.Add(s.ctx, q, 0, jobs.AddOptions{Children: children})).Ref
		var job *jobs.Job[int]
		select {
		case job = <-running:
		case <-s.ctx.Done():
			t.Fatal("the parent has not run")
		}
		get := func() bool { return areDone("Get", trial.Must(q.Get(s.ctx, ref)).Children) }
		read := func() bool {
			list, err := job.Children(s.ctx)
			return err == nil && areDone("Children", list)
		}
		var readers sync.WaitGroup
		for _, again := range []func() bool{get, read, get, read} {
			readers.Go(func() {
				for again() {
				}
			})
		}
		if !get() || !read() {
			t.Error("the running parent has no children")
		}
		trial.Must(q.Cancel(s.ctx, ref))
		readers.Wait()
		running <- nil
	}
}
