package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// jobQueue sends the requests of docs/developers/job-requests.md about one queue.
type jobQueue struct {
	*session
	stream, consumer string
	layout           nats.Header // nil for the usual prefixes
}

// askJobs sends a request such as READ.GET. It repeats it for as long as a consumer that has moved
// may need.
func (q jobQueue) askJobs(verb string, req api.JobRequest) (*api.JobResponse, error) {
	role, _, _ := strings.Cut(verb, ".")
	if role == "ADMIN" {
		req.ID = rand.Text()
	}
	end := clock.Now().Add(runner.InheritTime + 5*time.Second)
	for attempt := 0; ; attempt++ {
		answer := new(api.JobResponse)
		err := q.askWith(q.layout, "JOB."+verb+"."+q.stream+"."+q.consumer, req, answer)
		mayPass := errors.Is(err, apierr.JSClusterNotAvailErr) || errors.Is(err, apierr.JSStreamTooManyRequests)
		if !mayPass || clock.Now().After(end) {
			return answer, q.explain(role, err)
		}
		if attempt == 0 && role == "ADMIN" && (q.terminal || !q.json) {
			fmt.Fprintln(q.stderr, "Waiting, because the queue has just moved, or is busy.")
		}
		if !base.Sleep(clock, 500*time.Millisecond, q.ctx.Done()) {
			return answer, err
		}
	}
}

// explain adds to the error of a request what the user can do about it.
func (q jobQueue) explain(role string, err error) error {
	isSilent := errors.Is(err, errNoAnswer) || errors.Is(err, errNoJetStream)
	switch {
	case isRefusal(err):
		return fmt.Errorf("%w. This needs the permission to publish to %s", err, q.login.apiSubject("JOB."+role+".*."+q.stream+"."+q.consumer))
	case isSilent:
		if role == "ADMIN" && errors.Is(err, errNoAnswer) {
			err = fmt.Errorf("%w, so the outcome is unknown", err)
		}
		// compat(0.10.0)
		return fmt.Errorf("%w. Servers before 0.11.0 answer no requests about jobs: upgrade them, or use the program of their release", err)
	}
	return err
}

// isForbidden reports whether the user may not send a request, or may not have what it does.
func isForbidden(err error) bool {
	return isRefusal(err) || errors.Is(err, apierr.WeirForbidden("", ""))
}

// eachJob visits the jobs that a request lists, until visit returns an error.
func (q jobQueue) eachJob(req api.JobRequest, visit func(*api.Job) error) error {
	for {
		page, err := q.askJobs("READ.LIST", req)
		if err != nil {
			return err
		}
		for _, job := range page.Jobs {
			if err := visit(job); err != nil {
				return err
			}
		}
		if page.Next == "" {
			return nil
		}
		req.From = page.Next
	}
}

func (q jobQueue) askConsumer(request string, body, answer any) error {
	return q.ask("CONSUMER."+request+"."+q.stream+"."+q.consumer, body, answer)
}
