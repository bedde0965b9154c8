package jobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// A server that works answers pings at this interval, unless its answers wait behind other
	// bytes. So it counts as silent after silentLooks looks, a second apart, without a sign of
	// life.
	pingInterval = 4 * time.Second
	silentLooks  = 10
	pieceBytes   = 64 << 10
	// A write that has taken this long has waited for the server to take earlier bytes.
	blockedWrite = 100 * time.Millisecond
)

// Connect is [nats.Connect] with the settings that jobs need: the connection leaves a silent server
// within 20 seconds, and never stops reconnecting. url may list servers with commas, and is this
// machine's if it is empty. The options override those settings.
//
// While no server can be reached, Connect logs that once and waits until ctx ends. It fails at once
// for other errors, such as a wrong password. The end of ctx does not close the connection.
func Connect(ctx context.Context, url string, options ...nats.Option) (*nats.Conn, error) {
	settings := []nats.Option{
		nats.MaxReconnects(-1), nats.IgnoreAuthErrorAbort(), nats.PingInterval(pingInterval), nats.MaxPingsOutstanding(math.MaxInt32),
	}
	options = slices.Concat(settings, options, []nats.Option{watchSockets})
	for isFirst := true; ; isFirst = false {
		nc, err := withDeadline(ctx, func() (*nats.Conn, error) {
			nc, err := nats.Connect(url, options...)
			if err == nil && ctx.Err() != nil { // the caller has left
				nc.Close()
				return nil, ctx.Err()
			}
			return nc, err
		})
		isUnreachable := errors.Is(err, nats.ErrNoServers) || errors.Is(err, io.EOF) || isOfSocket(err)
		if !isUnreachable {
			return nc, err
		}
		if isFirst {
			log.Printf("jobs: waiting for a server: %v", err)
		}
		if !sleep(ctx, time.Second) {
			return nil, fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}

// isOfSocket reports whether the network has failed. TLS reports a peer's refusal with the same
// type, and another operation.
func isOfSocket(err error) bool {
	failed, ok := errors.AsType[*net.OpError](err)
	return ok && slices.Contains([]string{"dial", "read", "write"}, failed.Op)
}

// watchSockets wraps whichever dialer the other options have chosen.
func watchSockets(o *nats.Options) error {
	if o.PingInterval <= 0 { // an idle server would count as silent
		return nil
	}
	d := watchingDialer{o.CustomDialer, max(silentLooks, int(silentLooks*o.PingInterval/pingInterval))}
	switch {
	case o.CustomDialer != nil:
	case o.Dialer != nil:
		d.CustomDialer = o.Dialer
	default:
		d.CustomDialer = &net.Dialer{Timeout: o.Timeout}
	}
	o.CustomDialer = d
	return nil
}

type watchingDialer struct {
	nats.CustomDialer
	looks int
}

func (d watchingDialer) Dial(network, address string) (net.Conn, error) {
	conn, err := d.CustomDialer.Dial(network, address)
	if err != nil {
		return nil, err
	}
	c := &watchedConn{Conn: conn, closed: make(chan struct{})}
	go c.watch(d.looks)
	return c, nil
}

// SkipTLSHandshake is an optional method of the client's dialers.
func (d watchingDialer) SkipTLSHandshake() bool {
	inner, ok := d.CustomDialer.(interface{ SkipTLSHandshake() bool })
	return ok && inner.SkipTLSHandshake()
}

// watchedConn closes itself when its server is silent. The client's own count of pings cannot do
// that: it stands still while a write to a full socket holds the client's lock, and on a thin line
// it runs out while deliveries arrive.
type watchedConn struct {
	net.Conn
	isAlive atomic.Bool // since the last look
	closed  chan struct{}
	closing sync.Once
}

// watch counts looks and not time, so that a pause of this program is no silence.
func (c *watchedConn) watch(looks int) {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for quiet := 0; quiet < looks; quiet++ {
		select {
		case <-c.closed:
			return
		case <-ticker.C:
		}
		if c.isAlive.Swap(false) {
			quiet = -1
		}
	}
	_ = c.Close() // the client's reader then reconnects
}

func (c *watchedConn) Close() error {
	c.closing.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

func (c *watchedConn) Read(data []byte) (int, error) {
	n, err := c.Conn.Read(data)
	c.isAlive.Store(true)
	return n, err
}

func (c *watchedConn) Write(data []byte) (written int, _ error) {
	for piece := range slices.Chunk(data, pieceBytes) {
		began := time.Now()
		n, err := c.Conn.Write(piece)
		written += n
		if err != nil {
			return written, err
		}
		if time.Since(began) > blockedWrite {
			c.isAlive.Store(true)
		}
	}
	return written, nil
}
