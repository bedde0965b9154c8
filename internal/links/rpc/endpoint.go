// Package rpc calls methods of other nodes over the links between them.
//
// A method is declared once, with its number and the types that travel, and both sides use that
// declaration:
//
//	var methodUsage = rpc.Method[string, Usage]{Number: 5}
//
//	methodUsage.Handle(endpoint, func(ctx context.Context, from base.NodeID, account string) (Usage, error) { … })
//	usage, err := methodUsage.Call(ctx, endpoint, node, "A")
//
// A call ends with its answer, with its context, or at once when the link to the node is lost.
package rpc

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/apierr"
)

var (
	// ErrPeerDown ends calls to a node whose link was lost. The node may or may not have handled
	// the call.
	ErrPeerDown = errors.New("the link to that node was lost")
	// ErrFailed wraps the error of the other node's handler: an *apierr.Error, or just the text.
	ErrFailed = errors.New("call failed")

	errUnknownMethod = errors.New("unknown method")
)

// Config configures an Endpoint.
type Config struct {
	// Send puts a frame on the link to a node. Call and Reply are the frame kinds.
	Send        func(to base.NodeID, kind byte, frame []byte) error
	Call, Reply byte
	// Peers are the nodes that CallAll asks.
	Peers func() []base.NodeID
	// Distance, unless nil, returns the distance of a node; see base.Distance.
	Distance func(base.NodeID) time.Duration
	// Spawn runs a handler on a goroutine whose end the node waits for.
	Spawn func(func())
	// Context ends handlers; HandlerTimeout bounds each of them.
	Context        context.Context
	HandlerTimeout time.Duration
	// Errors lists the errors that errors.Is can find in the answers of other nodes. They are
	// recognised by their texts, so these texts are part of the wire format.
	Errors []error
}

// Endpoint is a node's side of all calls: those that it makes and those that it answers.
// Handlers are registered before the first frame arrives. The owner of the links feeds it
// frames, and calls PeerDown when a link is lost. Calls may be made on any goroutine.
type Endpoint struct {
	cfg      Config
	handlers map[byte]handler

	mu    sync.Mutex
	next  uint64
	calls map[uint64]pending
}

// handler answers one call; it may block.
type handler func(ctx context.Context, from base.NodeID, body []byte) (resp any, err error)

// pending is a call that was not answered yet.
type pending struct {
	to     base.NodeID
	result chan result // has a capacity of 1
}

type result struct {
	body []byte
	err  error
}

// NewEndpoint returns an endpoint without handlers.
func NewEndpoint(cfg Config) *Endpoint {
	if cfg.Distance == nil {
		cfg.Distance = func(base.NodeID) time.Duration { return 0 }
	}
	return &Endpoint{cfg: cfg, handlers: make(map[byte]handler), calls: make(map[uint64]pending)}
}

func (e *Endpoint) handle(number byte, h handler) {
	base.Assert(e.handlers[number] == nil, "method %d has two handlers", number)
	e.handlers[number] = h
}

// call asks a node for a method and waits for its answer.
func (e *Endpoint) call(ctx context.Context, to base.NodeID, number byte, body []byte) ([]byte, error) {
	ch := make(chan result, 1)
	e.mu.Lock()
	e.next++
	id := e.next
	e.calls[id] = pending{to, ch}
	e.mu.Unlock()
	defer func() {
		e.mu.Lock()
		delete(e.calls, id)
		e.mu.Unlock()
	}()
	frame := binary.LittleEndian.AppendUint64(make([]byte, 0, headerSize+len(body)), id)
	frame = append(frame, number)
	if err := e.cfg.Send(to, e.cfg.Call, append(frame, body...)); err != nil {
		return nil, err
	}
	select {
	case r := <-ch:
		return r.body, r.err
	case <-ctx.Done():
		return nil, fmt.Errorf("call node %s: %w", to, ctx.Err())
	}
}

// PeerDown ends the calls to a node whose link was lost.
func (e *Endpoint) PeerDown(node base.NodeID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, c := range e.calls {
		if c.to == node {
			c.end(result{err: fmt.Errorf("call node %s: %w", node, ErrPeerDown)})
		}
	}
}

func (c pending) end(r result) {
	select {
	case c.result <- r:
	default: // it has an answer already
	}
}

// A call frame has the id of the call (eight bytes), the number of the method (one byte), and the
// request. An answer frame has the same id, one byte for the kind of its body, and the body.
const headerSize = 9

// These are the kinds of body in an answer frame.
const (
	followsAnswer   = 0
	followsText     = 1 // the text of an error
	followsAPIError = 2 // an apierr.Error as JSON
)

// HandleCall answers a call frame on a goroutine of its own, as a handler may wait.
func (e *Endpoint) HandleCall(from base.NodeID, frame []byte) {
	if len(frame) < headerSize || e.cfg.Context.Err() != nil {
		return
	}
	id, h, body := binary.LittleEndian.Uint64(frame), e.handlers[frame[8]], append([]byte(nil), frame[headerSize:]...)
	e.cfg.Spawn(func() {
		ctx, cancel := context.WithTimeout(e.cfg.Context, e.cfg.HandlerTimeout)
		defer cancel()
		var resp any
		var answer []byte
		err := errUnknownMethod
		if h != nil {
			resp, err = h(ctx, from, body)
		}
		if err == nil {
			answer, err = encode(resp)
		}
		// If the answer cannot be sent, the caller times out.
		_ = e.cfg.Send(from, e.cfg.Reply, encodeReply(id, answer, err))
	})
}

func encodeReply(id uint64, body []byte, err error) []byte {
	frame := binary.LittleEndian.AppendUint64(make([]byte, 0, headerSize+len(body)), id)
	if refused := apierr.From(err); refused != nil {
		return append(append(frame, followsAPIError), base.JSON(refused)...)
	}
	if err != nil {
		return append(append(frame, followsText), err.Error()...)
	}
	return append(append(frame, followsAnswer), body...)
}

// decodeError reads the error of an answer's frame.
func (e *Endpoint) decodeError(follows byte, body []byte) error {
	var refused apierr.Error
	if follows == followsAPIError && json.Unmarshal(body, &refused) == nil {
		return fmt.Errorf("%w: %w", ErrFailed, &refused)
	}
	for _, known := range e.cfg.Errors {
		if before, after, found := bytes.Cut(body, []byte(known.Error())); found {
			return fmt.Errorf("%w: %s%w%s", ErrFailed, before, known, after)
		}
	}
	return fmt.Errorf("%w: %s", ErrFailed, body)
}

// HandleReply hands an answer frame to the call that waits for it.
func (e *Endpoint) HandleReply(frame []byte) {
	if len(frame) < headerSize {
		return
	}
	r := result{body: append([]byte(nil), frame[headerSize:]...)}
	if frame[8] != followsAnswer {
		r = result{err: e.decodeError(frame[8], r.body)}
	}
	e.mu.Lock()
	c, ok := e.calls[binary.LittleEndian.Uint64(frame)]
	e.mu.Unlock()
	if ok {
		c.end(r)
	}
}
