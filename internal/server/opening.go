package server

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream"
)

// A client that reconnects sends at once what it has buffered, and a plain publish gets no answer
// that could say that its stream was not open yet. So a server that starts serves no client and no
// leaf node until the streams that only this server has take messages.

// openingTime is how long a server waits for its streams without progress. In a cluster it bounds
// the whole wait, because the server's clients also use the streams of other servers.
const openingTime = 10 * time.Second

// openGate lets clients and leaf nodes in once the streams are open. In a cluster it does not wait
// for that, because a program may start the other servers only after this one.
func (s *Server) openGate() {
	open := func() {
		s.awaitOpening()
		s.awaitConfigured()
		if !base.IsClosed(s.closing) {
			close(s.opened)
		}
	}
	if s.mesh == nil || s.Node() == nil {
		open()
	} else {
		s.renewing.Go(open)
	}
}

// awaitOpening waits until the streams that only this server has take messages, or until Shutdown.
func (s *Server) awaitOpening() {
	var before jetstream.Opening
	began := s.clock.Elapsed()
	end := began + openingTime
	for node := s.Node(); node != nil; node = s.Node() {
		progress, now := node.Opening(), s.clock.Elapsed()
		switch {
		case progress.Done:
			return
		case progress != before && s.mesh == nil:
			before, end = progress, now+openingTime
		case now >= end:
			s.log.Warnf("JetStream has not opened all streams yet. Clients can connect, and these streams do not store their messages until they are open")
			return
		}
		// The pauses grow, because a look at thousands of streams takes time from opening them.
		pause := min(firstReadyPoll+(now-began)/10, 100*time.Millisecond)
		if !base.Sleep(s.clock, pause, s.closing) {
			return
		}
	}
}

// gatedNetwork is a network that neither accepts nor dials before opened is closed. It listens at
// once, so that a port which is in use fails the start. Early connections wait in the kernel.
type gatedNetwork struct {
	base.Network
	opened <-chan struct{}
}

func (n gatedNetwork) Listen(address string) (net.Listener, error) {
	l, err := n.Network.Listen(address)
	if err != nil {
		return nil, err
	}
	return &gatedListener{Listener: l, opened: n.opened, closed: make(chan struct{})}, nil
}

func (n gatedNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	select {
	case <-n.opened:
		return n.Network.Dial(ctx, address)
	case <-ctx.Done():
		return nil, errors.New("this server is still opening its streams")
	}
}

type gatedListener struct {
	net.Listener
	opened  <-chan struct{}
	closed  chan struct{}
	closing sync.Once
}

func (l *gatedListener) Accept() (net.Conn, error) {
	select {
	case <-l.opened:
		return l.Listener.Accept()
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *gatedListener) Close() error {
	l.closing.Do(func() { close(l.closed) })
	return l.Listener.Close()
}
