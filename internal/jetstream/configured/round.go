package configured

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/takeover"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/router"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
)

// round is one look at all streams and consumers of a plan.
type round struct {
	*Service
	plan *plan

	// These are asked for at most once in a round, when a stream is missing.
	leftovers *takeover.Leftovers
	bucketErr error
	// silent is set when a request got no answer. The round then creates no more streams.
	silent bool
}

// requestTime is how long the API or the meta group may take to answer.
const requestTime = 10 * time.Second

var (
	errNoAnswer = errors.New("the request got no answer")
	errSealed   = errors.New(`it is sealed. Restore it, or add "sealed: false" to its block to create it empty`)
)

func (r *round) run() {
	// The meta state of a server that starts may still list a stream that was deleted.
	if slices.ContainsFunc(r.plan.streams, func(e *streamEntry) bool { return !e.seen }) {
		ctx, cancel := r.within(requestTime)
		defer cancel()
		if r.cfg.Node.Meta().Confirm(ctx) != nil {
			return // the problems of the meta group have a report of their own
		}
	}
	// All streams come first, because a consumer needs the stream for its dead letters.
	for _, step := range []func(*streamEntry){r.stream, r.consumers, r.finish} {
		for _, e := range r.plan.streams {
			if base.IsClosed(r.plan.replaced) {
				return
			}
			step(e)
		}
	}
	var all []Finding
	for _, e := range r.plan.streams {
		all = e.appendTo(all, "")
		for _, c := range e.consumers {
			all = c.appendTo(all, e.meanwhile())
		}
	}
	r.findings.Store(&all)
}

// assignment returns the stream of an entry, or nil, and remembers the first one that it finds.
func (r *round) assignment(e *streamEntry) (a *meta.Assignment) {
	r.cfg.Node.View(func(s *meta.State) { a = s.Stream(e.name.Account, e.name.Stream) })
	if a != nil && !a.Restoring && e.created == 0 {
		e.created = a.Created
	}
	return a
}

func (r *round) stream(e *streamEntry) {
	switch a := r.assignment(e); {
	case a != nil && (a.Restoring || a.Config == nil): // a restore may yet fail, and begin again
		e.finding = nil
	case a != nil:
		e.seen = true
		f, _ := e.compare(a.Config, resetsNone)
		r.note(&e.entry, f)
	case e.file.Sealed:
		r.note(&e.entry, e.missing(Refused, errSealed))
	case e.unknown != nil:
		r.note(&e.entry, e.missing(Refused, e.unknown))
	case e.seen:
		e.creation = streamRequest("CREATE", e.file) // this plan will not finish another stream
		r.note(&e.entry, e.missing(Deleted, nil))
	case !r.silent:
		must := e.mustAwait()
		must.Messages = must.Messages || e.invalid == nil && r.awaitsReader(e)
		e.creation = streamRequest("CREATE", e.file.WithAwaiting(must))
		if why, err := r.hold(e); why != "" {
			r.note(&e.entry, e.missing(why, err))
		} else {
			r.create(&e.entry)
		}
	}
}

func (r *round) consumers(of *streamEntry) {
	a := r.assignment(of)
	for _, e := range of.consumers {
		if a == nil || a.Restoring || a.Config == nil {
			e.finding = nil
			continue
		}
		have, err := r.consumer(e)
		switch {
		case err != nil:
			return // a stream that does not answer has a report of its own
		case have != nil:
			e.seen, e.have = true, have
			r.note(&e.entry, e.compare(have, a.Config, resetsNone))
		case e.seen:
			r.note(&e.entry, e.missing(Deleted, nil))
		default:
			r.create(&e.entry)
		}
	}
}

// consumer returns the configuration of a consumer, or nil if it does not exist. Requests wake
// streams and appear in advisories, so it sends none about a consumer that was as it should be. The
// servers with a replica notice when that changes.
func (r *round) consumer(e *consumerEntry) (have *api.ConsumerConfig, err error) {
	st := r.cfg.Node.Stream(e.name.Account, e.name.Stream)
	if st != nil {
		st.View(func(m *groupstate.Machine) {
			if c := m.Consumer(e.name.Consumer); c != nil {
				have = new(*c.Config)
			}
		})
	}
	switch {
	case st != nil && (st.Ready() || e.seen && have != nil):
		return have, nil
	case st == nil && e.have != nil && e.finding == nil:
		return e.have, nil
	}
	var info api.ConsumerInfo
	err = r.request(e.name.Account, api.Prefix+"CONSUMER.INFO."+e.name.Stream+"."+e.name.Consumer, nil, &info)
	if errors.Is(err, apierr.JSConsumerNotFoundErr) {
		return nil, nil
	}
	return info.Config, err
}

func (r *round) create(e *entry) {
	err := e.invalid // its name may be unfit for a subject
	if err == nil {
		err = r.request(e.name.Account, e.creation.Subject, []byte(e.creation.Body), &struct{}{})
	}
	switch {
	case err == nil:
		e.seen, e.finding = true, nil
		r.created.Add(1)
		r.cfg.Logger.Noticef("%s of the configuration exists now", e.name)
	case errors.Is(err, apierr.JSStreamNameExistErr), errors.Is(err, apierr.JSConsumerAlreadyExists):
		e.finding = nil // another server or a client was faster, and the next round compares
	case r.ctx.Err() == nil:
		r.note(e, e.missing(Refused, err))
	}
}

// note records the finding about an entry, which may be nil, and logs it if it is new.
func (r *round) note(e *entry, f *Finding) {
	if f != nil && (e.finding == nil || e.finding.String() != f.String()) {
		r.cfg.Logger.Warnf("%s. See weir status", f)
	}
	e.finding = f
}

// Advisories show the service as a client of this name and kind.
const clientName, clientKind = "configuration", "JetStream"

// requester describes the service to the API. Like a client, it gets its streams placed in the
// cluster of its own server.
func requester(account string) router.Source {
	return router.RequestingAs(&router.ClientInfo{Account: account, Name: clientName, Kind: clientKind})
}

// request sends a request to the API, and decodes the answer into doc.
func (r *round) request(account, subject string, body []byte, doc any) error {
	acc := r.cfg.Accounts.Account(account)
	if acc == nil { // a reload is removing it
		return fmt.Errorf("account %s does not exist", account)
	}
	q, err := r.cfg.Router.NewRequester(acc, "")
	if err != nil {
		return err
	}
	defer q.Close()
	ctx, cancel := r.within(requestTime)
	defer cancel()
	answer, err := q.Request(ctx, requester(account), &router.Msg{Subject: []byte(subject), Payload: body})
	if err != nil {
		r.silent = true
		return errNoAnswer
	}
	var failed api.Response
	if err := errors.Join(json.Unmarshal(answer.Payload, &failed), json.Unmarshal(answer.Payload, doc)); err != nil || failed.Error == nil {
		return err
	}
	return failed.Error
}

// within returns a context that ends after a time on the server's clock.
func (r *round) within(limit time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancel(r.ctx)
	timer := r.cfg.Clock.AfterFunc(limit, cancel)
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}
