package sockets

import (
	"errors"
	"net"
	"os"
	"time"
)

// Ahead is a connection of which some bytes were read already, to see what the peer speaks. They
// are read again.
type Ahead struct {
	net.Conn
	Unread []byte
}

// Read returns the bytes that were read ahead, and then reads from the connection.
func (a *Ahead) Read(b []byte) (int, error) {
	if len(a.Unread) == 0 {
		return a.Conn.Read(b)
	}
	n := copy(b, a.Unread)
	a.Unread = a.Unread[n:]
	return n, nil
}

// Speaks reports whether the peer sends a byte before the time until. The byte stays unread.
// Afterwards the connection's read deadline is set to deadline.
func (a *Ahead) Speaks(until, deadline time.Time) (bool, error) {
	if len(a.Unread) > 0 {
		return true, nil
	}
	a.SetReadDeadline(until)
	defer a.SetReadDeadline(deadline)
	buf := make([]byte, 1)
	n, err := a.Conn.Read(buf)
	a.Unread = buf[:n]
	if n > 0 {
		return true, nil
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = nil
	}
	return false, err
}

// NetConn is the connection below, as for a tls.Conn.
func (a *Ahead) NetConn() net.Conn { return a.Conn }

// lowest is the connection below all layers. Closing it never waits, while a TLS connection first
// sends an alert, for up to 5 s.
func lowest(conn net.Conn) net.Conn {
	for {
		layer, ok := conn.(interface{ NetConn() net.Conn })
		if !ok {
			return conn
		}
		conn = layer.NetConn()
	}
}

// CloseWrite closes the writing half of the connection.
func (a *Ahead) CloseWrite() error { return CloseWrite(a.Conn) }

// CloseWrite closes the writing half of a connection, or returns errors.ErrUnsupported if the
// connection cannot do that.
func CloseWrite(conn net.Conn) error {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
