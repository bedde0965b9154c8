package jsapi

import (
	"encoding/json"
	"errors"
	"maps"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/raft/rafthost"
	"weir/internal/router"
	"weir/internal/state/groupstate"
)

// answer sends a successful response. Like all methods that answer, it returns nil, which the
// handler can return directly.
func (c *call) answer(doc any) *apierr.Error {
	c.svc.stats.of(c.Account).total.Add(1)
	c.respond(doc)
	return nil
}

// fail sends err as a response of the endpoint's type. It does nothing if err is nil.
func (c *call) fail(err *apierr.Error) {
	if err == nil {
		return
	}
	if c.endpoint.response == "" {
		c.failStatus(err)
		return
	}
	if !c.InDoubt { // most such requests have succeeded before
		c.countFailure()
	}
	// When a restored stream refuses a source, the source needs this header to find where to
	// continue.
	if _, isRestored := wire.GetHeader(c.replyHeader, api.StreamAncestorsHeader); !isRestored {
		c.replyHeader = nil
	}
	r := api.Response{Type: c.endpoint.response, Error: err}
	if c.acc.IsSystem() && err == apierr.JSNotEnabledForAccountErr && c.endpoint.subject != "INFO" {
		r.Type = systemResponseType
		c.respond(r)
		return
	}
	if c.endpoint.failure == nil {
		c.respond(api.SuccessResponse{Response: r})
		return
	}
	c.respond(c.endpoint.failure(r))
}

func (c *call) countFailure() {
	counts := c.svc.stats.of(c.Account)
	counts.total.Add(1)
	counts.errors.Add(1)
}

// systemResponseType is the type of answers to the system account, which has no streams.
const systemResponseType = "io.nats.jetstream.api.v1.system_response"

// failStatus answers a direct get that failed before its handler ran.
func (c *call) failStatus(err *apierr.Error) {
	if err == apierr.JSRequiredApiLevelErr {
		c.status(412, "Required Api Level")
		return
	}
	c.svc.requests.NoResponders(c.Request)
}

func (c *call) status(code int, text string, pairs ...string) *apierr.Error {
	c.svc.requests.Status(c.Request, wire.StatusBlock(code, text, pairs...))
	return nil
}

// ok answers a request whose only result is success.
func (c *call) ok() *apierr.Error {
	return c.answer(api.SuccessResponse{Response: c.response(), Success: true})
}

func (c *call) response() api.Response { return api.Response{Type: c.endpoint.response} }

func (c *call) respond(doc any) {
	body, err := json.Marshal(doc)
	if err != nil {
		c.svc.cfg.Logger.Errorf("JetStream API: answer to %s cannot be encoded: %v", c.Subject, err)
		return
	}
	c.publish(c.replyHeader, body)
	c.svc.stats.took(c.endpoint, c.svc.cfg.Clock.Now().Sub(c.begun))
	c.audit(body)
}

func (c *call) publish(header, body []byte) {
	if c.Reply == "" {
		return
	}
	c.svc.cfg.Router.Publish(c.acc, router.Internal, &router.Msg{Subject: []byte(c.Reply), Header: header, Payload: body})
}

// applied is the done callback of propose for a request whose only result is success.
func (c *call) applied(groupstate.Reply) *apierr.Error { return c.ok() }

// propose proposes a command to the stream's group. If the command succeeds, done runs on a worker
// and answers. If the command certainly was not accepted, the call is retried on the leader. If the
// outcome is unknown, there is no answer and the client has to repeat the request.
func (c *call) propose(st *replica.Stream, cmd groupstate.Command, done func(groupstate.Reply) *apierr.Error) *apierr.Error {
	return c.proposeTurn(st, cmd, nil, done, func() {})
}

// proposeTurn is like propose, with two more callbacks. settle, if not nil, runs after the command
// is applied and before done; it may wait for other nodes. over runs last, whatever the outcome.
func (c *call) proposeTurn(st *replica.Stream, cmd groupstate.Command, settle func(), done func(groupstate.Reply) *apierr.Error, over func()) *apierr.Error {
	err := st.ProposeFunc(cmd, func(r groupstate.Reply, err error) {
		if err != nil {
			c.fail(c.notDone(err))
			c.svc.laterFor(c.Account, over)
			return
		}
		answer := func() {
			c.contain(func() *apierr.Error {
				if r.Err != nil {
					return r.Err
				}
				return done(r)
			})
			over()
		}
		if settle == nil || r.Err != nil {
			c.svc.laterFor(c.Account, answer)
			return
		}
		c.svc.whenSettled(c.Account, func() {
			settle()
			answer()
		})
	})
	if err != nil {
		c.fail(c.notDone(err))
		over()
	}
	return nil
}

// proposeChange is proposeTurn for a command that changes a consumer. If the consumer exists, the
// answer waits until its runner knows of the change, so that a pull sent after the answer sees the
// change.
func (c *call) proposeChange(st *replica.Stream, consumer string, cmd groupstate.Command, done func(groupstate.Reply) *apierr.Error, over func()) *apierr.Error {
	var settle func()
	if st.NeedsCopies(consumer, cmd) { // the only replica is the runner
		settle = st.AwaitCopies
	} else if runner := st.RunnerOf(consumer); runner != 0 {
		settle = func() { st.AwaitRunner(runner) }
	}
	return c.proposeTurn(st, cmd, settle, done, over)
}

// proposeRemoval is propose for a command that removes messages. The answer waits until all runners
// know of that, so that none delivers such a message afterwards. done must not block.
func (c *call) proposeRemoval(st *replica.Stream, cmd groupstate.Command, done func(groupstate.Reply) *apierr.Error) *apierr.Error {
	return c.propose(st, cmd, func(r groupstate.Reply) *apierr.Error {
		st.AfterRunners(func() { c.contain(func() *apierr.Error { return done(r) }) })
		return nil
	})
}

// notDone handles a call whose only action was to propose a command, when the command was not
// applied or may not have been. It returns the error to answer with, or nil if the call must not be
// answered now.
func (c *call) notDone(err error) *apierr.Error {
	c.svc.cfg.Logger.Debugf("JetStream API: %s: %v", c.Subject, err)
	switch {
	case errors.Is(err, rafthost.ErrOverloaded):
		return apierr.JSStreamTooManyRequests
	case errors.Is(err, rafthost.ErrTooLarge):
		return apierr.JSBadRequestErr
	case errors.Is(err, rafthost.ErrNotTaken):
		c.svc.requests.Hold(c.Request)
	}
	return nil
}

// withVersion returns a copy of the metadata with the server's version and API level. These keys
// appear in answers but are never stored.
func withVersion(from map[string]string) map[string]string {
	m := maps.Clone(from)
	base.Put(&m, api.MetadataLevel, strconv.Itoa(api.Level))
	m[api.MetadataVersion] = wire.ServerVersion
	return m
}

// stats counts this node's answers per account and measures how long they took.
type stats struct {
	mu            sync.Mutex
	accounts      map[string]*counts
	reads, writes base.Histogram
}

func (s *stats) took(e *endpoint, d time.Duration) {
	if e.writes {
		s.writes.Observe(d)
	} else {
		s.reads.Observe(d)
	}
}

// Durations returns histograms of the time from a request's arrival at this node to its answer, for
// requests that only read and for requests that change something.
func (s *Service) Durations() (reads, writes *base.Histogram) { return &s.stats.reads, &s.stats.writes }

type counts struct{ total, errors atomic.Uint64 }

func (s *stats) of(account string) *counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.accounts[account]
	if c == nil {
		c = new(counts)
		base.Put(&s.accounts, account, c)
	}
	return c
}

// Stats returns how many requests this node has answered for an account, or for all accounts if
// account is "".
func (s *Service) Stats(account string) api.APIStats {
	sum := api.APIStats{Level: api.Level}
	s.stats.mu.Lock()
	defer s.stats.mu.Unlock()
	for name, c := range s.stats.accounts {
		if account == "" || account == name {
			sum.Total += c.total.Load()
			sum.Errors += c.errors.Load()
		}
	}
	return sum
}

// Answered returns the counts of Stats for one account, to be sent to other nodes.
func (s *Service) Answered(account string) (requests, failed uint64) {
	c := s.stats.of(account)
	return c.total.Load(), c.errors.Load()
}
