package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"

	"weir/jobs"
)

type Email struct{ To string }

const email jobs.Kind[Email] = "email"

// The examples that need a server use the queue that the first one declares.
var (
	ctx  = context.Background()
	mail *jobs.Queue
)

// A program declares its queue, adds a job, and works until it is told to stop.
func Example() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	nc, err := jobs.Connect(ctx, nats.DefaultURL)
	if err != nil {
		log.Fatal(err)
	}
	defer nc.Close()
	mail, err := jobs.Declare(ctx, nc, "mail", jobs.Settings{Attempts: 3, Rate: "200/s"})
	if err != nil {
		log.Fatal(err)
	}
	_, err = email.Add(ctx, mail, Email{To: "ada@example.com"}, jobs.AddOptions{})
	if err != nil {
		log.Fatal(err)
	}
	send := email.Handle(func(_ context.Context, job *jobs.Job[Email]) error {
		log.Print("sending to ", job.Data.To)
		return nil
	})
	if err := mail.Work(ctx, jobs.WorkOptions{Concurrency: 8, StopTimeout: 20 * time.Second}, send); err != nil {
		log.Fatal(err)
	}
}

// With an id, a call whose outcome is unknown can be repeated.
func ExampleKind_Add() {
	data, o := Email{To: "ada@example.com"}, jobs.AddOptions{IdempotencyKey: "order-17", Delay: time.Hour}
	added, err := email.Add(ctx, mail, data, o)
	if errors.Is(err, jobs.ErrUnknownOutcome) {
		added, err = email.Add(ctx, mail, data, o)
	}
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(added.Ref, added.Duplicate)
}

func ExampleKind_AddMany() {
	items := []jobs.Item[Email]{
		{Data: Email{To: "ada@example.com"}},
		{Data: Email{To: "bob@example.com"}, Options: jobs.AddOptions{Priority: "low"}},
	}
	outcomes, err := email.AddMany(ctx, mail, items)
	if err == nil {
		return
	}
	for i, outcome := range outcomes {
		if outcome.Err != nil {
			log.Printf("no e-mail to %s: %v", items[i].Data.To, outcome.Err)
		}
	}
}

func ExampleKind_Repeat() {
	o := jobs.RepeatOptions{Cron: "0 9 * * 1", Zone: "Europe/Berlin", SkipUnfinished: true}
	if err := email.Repeat(ctx, mail, "weekly report", Email{To: "team@example.com"}, o); err != nil {
		log.Fatal(err)
	}
}

// A program can name a job with a key or an id without having added it.
func ExampleKind_Ref() {
	fmt.Println(email.Ref(jobs.AddOptions{Tenant: "example.com", Key: "welcome"}))
	fmt.Println(email.Ref(jobs.AddOptions{IdempotencyKey: "order-17"}))
	// Output:
	// example%2Ecom.email.welcome
	// default.email.~order-17
}

func ExampleQueue_Wait() {
	added, err := email.Add(ctx, mail, Email{To: "ada@example.com"}, jobs.AddOptions{Track: true})
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var receipt string
	if err := mail.Wait(ctx, added.Ref, &receipt); err != nil {
		log.Fatal(err)
	}
	fmt.Println(receipt)
}

func ExampleQueue_Cancel() {
	found, err := mail.Cancel(ctx, email.Ref(jobs.AddOptions{IdempotencyKey: "order-17"}))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("there was such a job:", found)
}

func ExampleQueue_Count() {
	counts, err := mail.Count(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%d waiting, %d running, %d dead\n", counts.Waiting, counts.Running, counts.Dead)
}

func ExampleQueue_List() {
	for o := (jobs.ListOptions{}); ; {
		page, err := mail.List(ctx, jobs.Dead, o)
		if err != nil {
			log.Fatal(err)
		}
		for _, job := range page.Jobs {
			fmt.Println(job.Ref, job.Reason)
		}
		if page.Next == "" {
			return
		}
		o.From = page.Next
	}
}

func ExampleQueue_WithAddHook() {
	mail := mail.WithAddHook(func(ctx context.Context, job *jobs.Adding, next func(context.Context) (jobs.Added, error)) (jobs.Added, error) {
		job.Headers.Set("release", "2.4")
		return next(ctx)
	})
	_, err := email.Add(ctx, mail, Email{To: "ada@example.com"}, jobs.AddOptions{})
	if err != nil {
		log.Fatal(err)
	}
}

// A test runs a handler without a server, and reads what it has left.
func ExampleHandler_Try() {
	send := email.Handle(func(_ context.Context, job *jobs.Job[Email]) error {
		job.SetOutput("sent in " + job.Headers().Get("locale"))
		job.SetResult("sent."+jobs.Token(job.Data.To), true)
		return job.SetProgress(100)
	})
	got := send.Try(ctx, Email{To: "ada@example.com"}, jobs.TryOptions{Headers: jobs.Headers{"locale": "de"}})
	fmt.Printf("%s, with the progress %s and the output %s\n", got.End, got.Progress, got.Output)
	fmt.Printf("%s: %s\n", got.ResultSubject, got.Result)
	// Output:
	// done, with the progress 100 and the output "sent in de"
	// sent.ada%40example%2Ecom: true
}

func ExampleHandler_With() {
	send := email.Handle(func(context.Context, *jobs.Job[Email]) error {
		return errors.New("the mail server is down")
	}).With(jobs.KindOptions{Attempts: 3, RetryAfter: []time.Duration{time.Minute, time.Hour}})
	for attempt := 1; attempt <= 3; attempt++ {
		got := send.Try(ctx, Email{}, jobs.TryOptions{Attempt: attempt})
		fmt.Println(got.End, got.Delay)
	}
	// Output:
	// retry 1m0s
	// retry 1h0m0s
	// given_up 0s
}

func ExamplePermanent() {
	send := email.Handle(func(_ context.Context, job *jobs.Job[Email]) error {
		if !strings.Contains(job.Data.To, "@") {
			return jobs.Permanent(fmt.Errorf("%q is no address", job.Data.To))
		}
		return nil
	})
	got := send.Try(ctx, Email{To: "ada"}, jobs.TryOptions{})
	fmt.Println(got.End, got.Err)
	// Output: given_up "ada" is no address
}

func ExampleRetryAfter() {
	send := email.Handle(func(context.Context, *jobs.Job[Email]) error {
		return jobs.RetryAfter(5*time.Minute, errors.New("the mailbox is full"))
	})
	got := send.Try(ctx, Email{}, jobs.TryOptions{})
	fmt.Println(got.End, got.Delay)
	// Output: retry 5m0s
}

// A long handler returns its job when the worker stops. Even its last attempt is kept.
func ExamplePutOff() {
	send := email.Handle(func(_ context.Context, job *jobs.Job[Email]) error {
		select {
		case <-job.Stopping():
			return jobs.PutOff(0, nil)
		case <-time.After(time.Minute): // stands for the work
			return nil
		}
	})
	fmt.Println(send.Try(ctx, Email{}, jobs.TryOptions{Attempt: 5, Stopping: true}).End)
	// Output: put_off
}

func ExampleToken() {
	fmt.Println("results." + jobs.Token("example.com/*"))
	// Output: results.example%2Ecom%2F%2A
}
