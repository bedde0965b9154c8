package textlink

import (
	"errors"
	"io"
	"os"
	"time"

	"weir/internal/base/panics"
	"weir/internal/links/sockets"
	"weir/internal/protocol/wire"
)

const (
	minReadBuffer = 2 << 10 // the initial size of the read buffer
	// maxStall is the longest that reading pauses after the peer sent messages for a stream that
	// has a backlog to store. The pause makes the peer slow down its clients.
	maxStall = 10 * time.Millisecond
)

// Run passes the peer's operations to h until the link ends, and returns the reason. An *End that h
// returns is the reason, and any other error is a protocol violation. When Run returns, the
// connection is closed and no goroutine of the link is left.
func (l *Link) Run(h Handler) *End {
	go l.out.Run(withoutSetup(l.conn))
	l.keepAlive(l.cfg.FirstPing)
	l.Contain(func() { l.read(h) })
	l.batch.Flush()
	<-l.out.Done()
	l.conn.Close()
	l.out.Lock()
	defer l.out.Unlock()
	return l.end
}

// Contain calls f, which serves this link alone, and ends the link if f panics.
func (l *Link) Contain(f func()) {
	if panics.Contain(l.cfg.Log, func() error {
		f()
		return nil
	}) != nil {
		l.Close(&End{Reason: ReasonInternalError})
	}
}

func (l *Link) read(h Handler) {
	parser, ops := l.cfg.Protocol.NewParser(l.cfg.Limits), &operations{h, l}
	err := sockets.Read(l.conn, minReadBuffer, func(data []byte) (rest []byte, ok bool) {
		if l.Ended() {
			return nil, false
		}
		now, msgs := int64(l.cfg.Clock.Elapsed()), l.stats.inMsgs.Load()
		l.stats.lastRead.Store(now)
		fault := parser.Parse(data, ops)
		if slow := l.batch.Flush(); slow.Stream != nil {
			l.out.Await(slow.Stream, maxStall)
		}
		if l.stats.inMsgs.Load() != msgs {
			l.stats.lastActivity.Store(now)
		}
		if fault != nil {
			l.Close(asEnd(fault))
		}
		return nil, fault == nil
	})
	switch {
	case err == nil:
		l.out.Linger(l.conn, nil)
	case errors.Is(err, io.EOF):
		l.Close(&End{Reason: ReasonClosed, Cause: err})
	default:
		l.Close(&End{Reason: ReasonReadError, Cause: err})
	}
}

func (l *Link) writeFailed(err error) {
	reason := ReasonWriteError
	if errors.Is(err, os.ErrDeadlineExceeded) {
		reason = ReasonSlowWrite
	}
	l.Close(&End{Reason: reason, Cause: err})
	l.out.Abort()
}

// operations adds to a Handler the handling that all links share: pings, pongs and counters.
type operations struct {
	Handler
	link *Link
}

func (o *operations) Ping() error {
	o.link.Send([]byte(wire.Pong))
	return nil
}
func (o *operations) Pong() error {
	o.link.answered()
	return nil
}
func (o *operations) OK() error { return nil }

func (o *operations) Message(account []byte, m *wire.Msg, queues [][]byte) error {
	o.link.stats.inMsgs.Add(1)
	o.link.stats.inBytes.Add(int64(len(m.Header) + len(m.Payload)))
	return o.Handler.Message(account, m, queues)
}
