package textlink

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"weir/internal/links/sockets"
	"weir/internal/protocol/wire"
)

// Setup is a connection during its handshake. It is read line by line. The bytes after a line stay
// available to a layer that is put on top, such as a TLS connection, and for that purpose a Setup
// is a net.Conn itself.
type Setup struct{ sockets.Ahead }

// NewSetup begins on a connection that was dialled or accepted, or on a layer over a Setup.
func NewSetup(conn net.Conn) *Setup { return &Setup{sockets.Ahead{Conn: conn}} }

// withoutSetup returns the connection below a Setup. A link writes to that connection directly,
// because only reading needs the Setup.
func withoutSetup(conn net.Conn) net.Conn {
	if setup, ok := conn.(*Setup); ok {
		return setup.Conn
	}
	return conn
}

// Line is one line of a peer: an operation in upper case and what follows it.
type Line struct {
	Verb string
	Args []byte
}

// maxLine is how long INFO and CONNECT may be. They have tokens and lists of addresses in them.
const maxLine = 256 << 10

var errNoLine = errors.New("the peer does not speak the protocol of servers")

// ReadLine reads the next line. Deadlines are up to the caller.
func (s *Setup) ReadLine() (Line, error) {
	for searched := 0; ; {
		if end := bytes.IndexByte(s.Unread[searched:], '\n'); end >= 0 {
			line := bytes.TrimRight(s.Unread[:searched+end], "\r")
			s.Unread = s.Unread[searched+end+1:]
			verb, args, _ := bytes.Cut(line, []byte{' '})
			return Line{strings.ToUpper(string(verb)), bytes.TrimSpace(args)}, nil
		}
		searched = len(s.Unread)
		if searched > maxLine || searched > 0 && !beginsLine(s.Unread[0]) {
			return Line{}, errNoLine
		}
		if err := s.readMore(max(1024, searched)); err != nil {
			return Line{}, err
		}
	}
}

// BeginsWith reports whether the peer begins with the given bytes, which stay to be read.
func (s *Setup) BeginsWith(want string) (bool, error) {
	for {
		if n := min(len(s.Unread), len(want)); n == len(want) || string(s.Unread[:n]) != want[:n] {
			return string(s.Unread[:n]) == want, nil
		}
		if err := s.readMore(1024); err != nil {
			return false, err
		}
	}
}

// readMore adds up to size bytes to Unread.
func (s *Setup) readMore(size int) error {
	buf := make([]byte, size)
	n, err := s.Conn.Read(buf)
	s.Unread = append(s.Unread, buf[:n]...)
	if n > 0 {
		return nil
	}
	return err
}

// beginsLine tells operations from a TLS handshake and other binary protocols, which may never
// send a line end.
func beginsLine(c byte) bool {
	return c == '+' || c == '-' || c == '\r' || 'A' <= c && c <= 'Z' || 'a' <= c && c <= 'z'
}

// WriteLine writes one operation, with a JSON document or nothing after it.
func (s *Setup) WriteLine(verb string, document []byte) error {
	line := make([]byte, 0, len(verb)+len(document)+3)
	line = append(line, verb...)
	if len(document) > 0 {
		line = append(append(line, ' '), document...)
	}
	if _, err := s.Conn.Write(append(line, "\r\n"...)); err != nil {
		return fmt.Errorf("sending %s: %w", verb, err)
	}
	return nil
}

// Refuse sends the peer the reason and closes the connection. It waits until the peer has read
// that, but not longer than until.
func (s *Setup) Refuse(text string, until time.Time) {
	defer s.Conn.Close()
	s.Conn.SetDeadline(until)
	if _, err := s.Conn.Write(wire.AppendErr(nil, text)); err != nil || s.CloseWrite() != nil {
		return
	}
	_, _ = io.Copy(io.Discard, s.Conn) // until the peer has read it, and closes its side
}
