package rpc

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"sync"
	"time"

	"weir/internal/base"
)

// Method is an operation that one node calls on another node. Number is part of the wire format and
// is never reused for another method. Byte slices and strings are sent as they are, and None as an
// empty body. All other types are sent as JSON, so that nodes of different releases understand the
// fields that both know.
type Method[Req, Resp any] struct {
	Number byte
	// Limit is how long a call to a near node may take; 0: as long as its context lasts. A far node
	// gets more time: see base.Patience.
	Limit time.Duration
}

// Within returns the method with another Limit.
func (m *Method[Req, Resp]) Within(limit time.Duration) *Method[Req, Resp] {
	return &Method[Req, Resp]{Number: m.Number, Limit: limit}
}

// None is the type of a request or answer that says nothing.
type None struct{}

// Handle registers h to answer calls of the method on this node. h may block. An API error from h
// reaches the caller whole, and any other error as its text.
func (m *Method[Req, Resp]) Handle(e *Endpoint, h func(ctx context.Context, from base.NodeID, req Req) (Resp, error)) {
	e.handle(m.Number, func(ctx context.Context, from base.NodeID, body []byte) (any, error) {
		var req Req
		if err := decode(body, &req); err != nil {
			return nil, err
		}
		return h(ctx, from, req)
	})
}

// Call asks a node and waits for its answer, the end of ctx or the loss of the link.
func (m *Method[Req, Resp]) Call(ctx context.Context, e *Endpoint, to base.NodeID, req Req) (resp Resp, err error) {
	err = e.ask(ctx, m.Limit, to, m.Number, req, &resp)
	return resp, err
}

// ask is Call for any method. It decodes the answer into resp.
func (e *Endpoint) ask(ctx context.Context, limit time.Duration, to base.NodeID, number byte, req, resp any) error {
	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, base.Patience(limit, e.cfg.Distance(to)))
		defer cancel()
	}
	body, err := encode(req)
	if err != nil {
		return err
	}
	if body, err = e.call(ctx, to, number, body); err != nil {
		return err
	}
	return decode(body, resp)
}

// CallAll calls all peers at once. It returns when each call has been answered or has failed, or
// when ctx ends. take receives the results, one at a time.
func (m *Method[Req, Resp]) CallAll(ctx context.Context, e *Endpoint, req Req, take func(from base.NodeID, resp Resp, err error)) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, peer := range e.cfg.Peers() {
		wg.Go(func() {
			resp, err := m.Call(ctx, e, peer, req)
			mu.Lock()
			defer mu.Unlock()
			take(peer, resp, err)
		})
	}
	wg.Wait()
}

func encode(v any) ([]byte, error) {
	switch r := reflect.ValueOf(v); {
	case r.IsValid() && r.Type() == reflect.TypeFor[None]():
		return nil, nil
	case r.Kind() == reflect.String:
		return []byte(r.String()), nil
	case r.Kind() == reflect.Slice && r.Type().Elem().Kind() == reflect.Uint8:
		return r.Bytes(), nil
	}
	return json.Marshal(v)
}

// decode leaves dst as it is if the body is empty.
func decode(body []byte, dst any) error {
	if len(body) == 0 {
		return nil
	}
	switch r := reflect.ValueOf(dst).Elem(); {
	case r.Type() == reflect.TypeFor[None]():
		return nil
	case r.Kind() == reflect.String:
		r.SetString(string(body))
		return nil
	case r.Kind() == reflect.Slice && r.Type().Elem().Kind() == reflect.Uint8:
		r.SetBytes(body)
		return nil
	}
	if err := json.Unmarshal(body, dst); err != nil {
		return fmt.Errorf("malformed %T: %w", dst, err)
	}
	return nil
}
