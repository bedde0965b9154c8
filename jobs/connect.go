package jobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// pingInterval makes the client leave a silent server within 12 seconds.
	pingInterval = 4 * time.Second
	// A server counts as silent if it does not take a piece of a write within stallAfter.
	stallAfter = 4 * time.Second
	pieceBytes = 64 << 10
)

// Connect is [nats.Connect] with the settings that jobs need: the connection leaves a silent server
// within 20 seconds, and never stops reconnecting. url may list servers with commas, and is this
// machine's if it is empty. The options override those settings.
//
// While no server can be reached, Connect logs that once and waits until ctx ends. It fails at once
// for other errors, such as a wrong password. The end of ctx does not close the connection.
func Connect(ctx context.Context, url string, options ...nats.Option) (*nats.Conn, error) {
	settings := []nats.Option{nats.MaxReconnects(-1), nats.IgnoreAuthErrorAbort(), nats.PingInterval(pingInterval)}
	options = slices.Concat(settings, options, []nats.Option{watchWrites})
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

// watchWrites wraps whichever dialer the other options have chosen.
func watchWrites(o *nats.Options) error {
	d := watchingDialer{o.CustomDialer}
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

type watchingDialer struct{ nats.CustomDialer }

func (d watchingDialer) Dial(network, address string) (net.Conn, error) {
	conn, err := d.CustomDialer.Dial(network, address)
	if err != nil {
		return nil, err
	}
	return watchedConn{conn}, nil
}

// SkipTLSHandshake is an optional method of the client's dialers.
func (d watchingDialer) SkipTLSHandshake() bool {
	inner, ok := d.CustomDialer.(interface{ SkipTLSHandshake() bool })
	return ok && inner.SkipTLSHandshake()
}

// watchedConn closes itself when a write stalls. The client writes while it holds its lock, so with
// a full socket it cannot notice that its pings are unanswered. Its own FlusherTimeout bounds a
// whole write, which on a thin line would end a connection that works.
type watchedConn struct{ net.Conn }

func (c watchedConn) Write(data []byte) (written int, _ error) {
	for piece := range slices.Chunk(data, pieceBytes) {
		_ = c.SetWriteDeadline(time.Now().Add(stallAfter)) // if it is closed, the write fails too
		n, err := c.Conn.Write(piece)
		written += n
		if err != nil {
			_ = c.Close() // the client's reader then reconnects
			return written, err
		}
	}
	return written, nil
}
