package virtual

import (
	"cmp"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// conn is one end of a connection.
type conn struct {
	host    *Host
	addr    netip.AddrPort
	peer    *conn
	in, out *pipe

	readDeadline, writeDeadline time.Time // by the right time, not by the host's clock
	writing                     bool      // a Write is under way, which others must not interleave
	written                     sync.Cond // wakes the next Write
	closed                      bool
}

// connect makes the two ends of a connection.
func connect(a *Host, atA netip.AddrPort, b *Host, atB netip.AddrPort) (endA, endB *conn) {
	n := a.network
	there, back := newPipe(n, direction{a.name, b.name}), newPipe(n, direction{b.name, a.name})
	endA, endB = &conn{host: a, addr: atA, in: back, out: there}, &conn{host: b, addr: atB, in: there, out: back}
	endA.peer, endB.peer = endB, endA
	endA.written.L, endB.written.L = &n.mu, &n.mu
	n.conns[endA], n.conns[endB] = struct{}{}, struct{}{}
	return endA, endB
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.addr) }
func (c *conn) RemoteAddr() net.Addr { return c.peer.LocalAddr() }

// Read waits for data: its latency must be over, its direction not cut, and the host not suspended.
// As with a socket, a deadline that has passed counts even if there is data.
func (c *conn) Read(b []byte) (int, error) {
	mu := &c.host.network.mu
	mu.Lock()
	defer mu.Unlock()
	for {
		c.host.clock.await(mu)
		if err := c.check("read", c.readDeadline); err != nil {
			return 0, err
		}
		if c.in.isReset {
			return 0, c.fail("read", os.NewSyscallError("read", syscall.ECONNRESET))
		}
		if n := c.in.take(b); n > 0 || len(b) == 0 {
			return n, nil
		}
		if c.in.size == 0 && c.in.hasEnded() {
			if c.in.endsWithReset {
				return 0, c.fail("read", os.NewSyscallError("read", syscall.ECONNRESET))
			}
			return 0, io.EOF
		}
		c.in.wait(earlier(c.in.nextArrival(), c.readDeadline))
	}
}

// Write waits while the connection holds as much as it can.
func (c *conn) Write(b []byte) (written int, err error) {
	mu := &c.host.network.mu
	mu.Lock()
	defer mu.Unlock()
	for c.writing {
		c.written.Wait()
	}
	c.writing = true
	defer c.written.Signal()
	defer func() { c.writing = false }()
	for {
		c.host.clock.await(mu)
		if err := c.check("write", c.writeDeadline); err != nil {
			return written, err
		}
		if c.out.isReset || !c.out.endAt.IsZero() || hasPassed(c.out.refusedAt) {
			return written, c.fail("write", os.NewSyscallError("write", syscall.EPIPE))
		}
		written += c.out.put(b[written:])
		c.out.announce()
		if written == len(b) {
			return written, nil
		}
		c.out.wait(earlier(c.out.nextTurn(), earlier(c.out.refusedAt, c.writeDeadline)))
	}
}

// check returns an error if the connection is closed or the deadline has passed.
func (c *conn) check(op string, deadline time.Time) error {
	switch {
	case c.closed:
		return c.fail(op, net.ErrClosed)
	case hasPassed(deadline):
		return c.fail(op, os.ErrDeadlineExceeded)
	}
	return nil
}

func (c *conn) fail(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

// Close ends the connection. The other end reads what was sent, and then io.EOF, or ECONNRESET if
// this end has left data unread.
func (c *conn) Close() error { return c.locked(c.close) }

// CloseWrite closes only the sending direction.
func (c *conn) CloseWrite() error { return c.locked(c.out.end) }

// HasClosed reports whether the other end has closed the connection, although data may be unread.
func (c *conn) HasClosed() bool {
	c.host.network.mu.Lock()
	defer c.host.network.mu.Unlock()
	return c.in.isReset || c.in.hasEnded()
}

func (c *conn) SetDeadline(t time.Time) error {
	return cmp.Or(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error {
	return c.locked(func() {
		c.readDeadline = c.rightTime(t)
		c.in.wakeAt(c.readDeadline)
	})
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	return c.locked(func() {
		c.writeDeadline = c.rightTime(t)
		if c.writing {
			c.out.wakeAt(c.writeDeadline)
		}
	})
}

// rightTime converts a deadline from the host's clock.
func (c *conn) rightTime(t time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	return t.Round(0).Add(-c.host.clock.Ahead())
}

// locked changes an open connection under the network's lock.
func (c *conn) locked(change func()) error {
	c.host.network.mu.Lock()
	defer c.host.network.mu.Unlock()
	if c.closed {
		return c.fail("set", net.ErrClosed)
	}
	change()
	return nil
}

func (c *conn) close() {
	c.closed = true
	if c.out.endAt.IsZero() && c.in.hasUnread() {
		c.out.endsWithReset = true
	}
	c.out.end()
	c.in.abandon(true)
	delete(c.host.network.conns, c)
}

// die is close for a host that has ended: the data that it has under way is lost. The other end
// learns of the end only if tell is set.
func (c *conn) die(tell bool) {
	c.closed = true
	c.out.loseUnderWay()
	if tell {
		c.out.end()
	}
	c.in.abandon(tell)
	delete(c.host.network.conns, c)
}
