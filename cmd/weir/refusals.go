package main

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
)

// refusals ends only the requests that a user may not send, for a command that can do without some
// of them. The server's refusal names the subject, and not the request.
type refusals struct {
	mu sync.Mutex
	of map[string]refusable // by subject
}

type refusable struct {
	ctx    context.Context
	refuse context.CancelCauseFunc
}

// surviveRefusals makes ask return the refusal of a request, instead of ending the session.
func (s *session) surviveRefusals() {
	s.refusals = new(refusals)
	s.nc.SetErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
		if !isRefusal(err) || !s.refusals.refuse(err) {
			s.refused(err)
		}
	})
}

// isRefusal reports whether an error says that the user lacks a permission.
func isRefusal(err error) bool { return errors.Is(err, nats.ErrPermissionViolation) }

// unlessRefused returns nil for a refusal, and any other error as it is.
func unlessRefused(err error) error {
	if isRefusal(err) {
		return nil
	}
	return err
}

// contextFor returns the context of the requests on a subject. r may be nil.
func (r *refusals) contextFor(session context.Context, subject string) context.Context {
	if r == nil {
		return session
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	x, ok := r.of[subject]
	if !ok {
		x.ctx, x.refuse = context.WithCancelCause(session)
		base.Put(&r.of, subject, x)
	}
	return x.ctx
}

// refuse ends the requests on the subject that an error names, and reports whether there are any.
func (r *refusals) refuse(err error) bool {
	_, quoted, _ := strings.Cut(err.Error(), "Publish to ")
	subject, _ := strconv.Unquote(quoted) // no request has the empty subject
	r.mu.Lock()
	defer r.mu.Unlock()
	x, ok := r.of[subject]
	if ok {
		x.refuse(err)
	}
	return ok
}
