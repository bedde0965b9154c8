// Tour makes each call of the Go library, in the roles for which the reference lists rights. It
// prints what it sees, as ../typescript/tour.ts does. Its arguments are a role, a user, and "named"
// or "operator" for the queue.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"

	"weir/jobs"
)

const task jobs.Kind[string] = "task"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	role, user, isNamed := os.Args[1], os.Args[2], os.Args[3] == "named"
	nc := must(nats.Connect(os.Getenv("NATS_URL"), nats.UserInfo(user, "secret")))
	defer nc.Close()
	q := jobs.New(nc, jobs.Config{})
	switch {
	case !isNamed:
	case role == "declare":
		q = must(jobs.Declare(ctx, nc, "mail", jobs.Settings{}))
	case role == "administer":
		q = must(jobs.Declare(ctx, nc, "mail", jobs.Settings{Attempts: 6, MaxBytes: 1 << 20}))
	default:
		q = must(jobs.Open(ctx, nc, "mail", jobs.OpenOptions{}))
	}
	switch role {
	case "add":
		add(ctx, q)
	case "work":
		onError := func(err error, _ *jobs.Job[[]byte]) { fmt.Println("reported:", err) }
		check(q.Work(ctx, jobs.WorkOptions{OnError: onError, Cancellable: true}, task.Handle(run)))
	case "administer":
		follow(ctx, q)
		repair(ctx, q)
	}
}

func run(ctx context.Context, job *jobs.Job[string]) error {
	fmt.Println("began", job.Data)
	job.SetOutput(job.Data)
	switch job.Data {
	case "fail":
		return jobs.Permanent(errors.New("as told"))
	case "put off":
		return jobs.PutOff(time.Hour, nil)
	case "hang":
		<-ctx.Done()
		fmt.Println("aborted")
	}
	return job.SetProgress(1)
}

func add(ctx context.Context, q *jobs.Queue) {
	must(task.Add(ctx, q, "low", jobs.AddOptions{Priority: "low"}))
	must(task.Add(ctx, q, "high", jobs.AddOptions{Priority: "high", Key: "k", Track: true}))
	must(task.AddMany(ctx, q, []jobs.Item[string]{{Data: "normal", Options: jobs.AddOptions{Priority: "normal", IdempotencyKey: "i"}}}))
	must(task.Add(ctx, q, "later", jobs.AddOptions{Key: "later", Delay: time.Hour}))
	check(task.Repeat(ctx, q, "hourly", "hourly", jobs.RepeatOptions{Every: time.Hour, SkipUnfinished: true}))
}

// begin adds a tracked job, and returns its ref when it has a state.
func begin(ctx context.Context, q *jobs.Queue, data string, state jobs.State) string {
	ref := must(task.Add(ctx, q, data, jobs.AddOptions{Track: true})).Ref
	await(ctx, q, ref, state)
	return ref
}

func await(ctx context.Context, q *jobs.Queue, ref string, state jobs.State) {
	for must(q.Get(ctx, ref)).State != state {
		<-time.After(20 * time.Millisecond)
	}
}

func follow(ctx context.Context, q *jobs.Queue) {
	var output string
	done := must(task.Add(ctx, q, "wanted", jobs.AddOptions{Track: true})).Ref
	check(q.Wait(ctx, done, &output))
	fmt.Println("wait", output)
	fmt.Println("remove", must(q.Remove(ctx, done)))
	fmt.Println("cancel", must(q.Cancel(ctx, begin(ctx, q, "hang", jobs.Running))))
	fmt.Println("repeats", len(must(q.Repeats(ctx))))
	fmt.Println("removeRepeat", must(q.RemoveRepeat(ctx, "hourly", jobs.RemoveOptions{})))
	fmt.Println("removeDelayed", must(task.RemoveDelayed(ctx, q, "later", jobs.RemoveOptions{})))
}

func repair(ctx context.Context, q *jobs.Queue) {
	var dead []string
	for range 3 {
		dead = append(dead, begin(ctx, q, "fail", jobs.Dead))
	}
	retrying := begin(ctx, q, "put off", jobs.Retrying)
	check(q.Pause(ctx))
	counts := must(q.Count(ctx))
	fmt.Println("count", counts.Retrying, counts.Dead, counts.Ended, counts.Paused)
	for _, state := range []jobs.State{jobs.Waiting, jobs.Delayed, jobs.Running, jobs.Retrying, jobs.Dead, jobs.Ended} {
		fmt.Println("list", state, len(must(q.List(ctx, state, jobs.ListOptions{})).Jobs))
	}
	fmt.Println("retry", must(q.Retry(ctx, retrying)), must(q.Retry(ctx, dead[0])))
	fmt.Println("remove", must(q.Remove(ctx, dead[1])))
	fmt.Println("clearDead", must(q.ClearDead(ctx, jobs.ClearDeadOptions{AllTenants: true})))
	fmt.Println("retryAll", must(q.RetryAll(ctx, jobs.Dead)))
	fmt.Println("clear", must(q.Clear(ctx, jobs.ClearOptions{AllTenants: true})))
	check(q.Resume(ctx))
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		fmt.Println("failed:", err)
		os.Exit(1)
	}
}
