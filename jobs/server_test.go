package jobs

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
)

// fakeServer speaks enough of the protocol for one stock client. It uses pipes, because virtual
// time stands still while a goroutine waits for a socket.
type fakeServer struct {
	t      *testing.T
	answer func(*nats.Msg) (text string, ok bool)
	isDeaf atomic.Bool // it leaves pings unanswered

	mu       sync.Mutex
	down     bool
	conn     net.Conn
	out      chan string       // a write to a pipe waits for its reader, so a goroutine does that
	subs     map[string]string // the subject of each subscription's number
	received []*nats.Msg
}

// withServer runs a test in virtual time. No test of the package may be parallel.
func withServer(t *testing.T, test func(*testing.T, *fakeServer)) {
	t.Helper()
	// The client keeps timers in a pool, and one from another test's time ends the process.
	emptyPools := func() {
		runtime.GC()
		runtime.GC()
	}
	emptyPools()
	defer emptyPools()
	defer func(real time.Time) { epoch = real }(epoch)
	synctest.Test(t, func(t *testing.T) {
		epoch = time.Now()
		test(t, &fakeServer{t: t})
	})
}

// connect returns a client whose messages the server passes to answer.
func (s *fakeServer) connect(answer func(*nats.Msg) (string, bool), options ...nats.Option) *nats.Conn {
	s.t.Helper()
	s.answer = answer
	nc, err := nats.Connect("", append(options, nats.InProcessServer(s), nats.MaxReconnects(-1))...)
	check(s.t, err)
	s.t.Cleanup(nc.Close)
	return nc
}

// InProcessConn is how the client dials.
func (s *fakeServer) InProcessConn() (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.down {
		return nil, errors.New("the server is down")
	}
	client, conn := net.Pipe()
	out := make(chan string, 4096)
	s.conn, s.out, s.subs = conn, out, map[string]string{}
	out <- `INFO {"headers":true,"max_payload":1048576,"proto":1}` + "\r\n"
	go func() {
		for text := range out {
			_, _ = io.WriteString(conn, text) // the client may have left
		}
	}()
	go func() {
		defer close(out)
		for in := bufio.NewReader(conn); s.serve(in, out) == nil; {
		}
	}()
	return client, nil
}

// serve handles one operation of the client.
func (s *fakeServer) serve(in *bufio.Reader, out chan<- string) error {
	line, err := in.ReadString('\n')
	if err != nil {
		return err
	}
	words := strings.Fields(line)
	switch words[0] {
	case "PING":
		if !s.isDeaf.Load() {
			out <- "PONG\r\n"
		}
	case "SUB":
		s.mu.Lock()
		defer s.mu.Unlock()
		s.subs[words[2]] = words[1]
	case "PUB", "HPUB":
		m, err := readMessage(in, words)
		if err != nil {
			return err
		}
		s.mu.Lock()
		s.received = append(s.received, m)
		s.mu.Unlock()
		text, ok := s.answer(m)
		if ok {
			s.deliver(m.Reply, m.Reply, "", text)
		}
	}
	return nil
}

// readMessage reads what follows the line of a publish.
func readMessage(in io.Reader, words []string) (m *nats.Msg, err error) {
	popNumber := func() int {
		n, _ := strconv.Atoi(words[len(words)-1]) // the client writes a number
		words = words[:len(words)-1]
		return n
	}
	size, headerSize := popNumber(), 0
	if words[0] == "HPUB" {
		headerSize = popNumber()
	}
	body := make([]byte, size+len("\r\n"))
	_, err = io.ReadFull(in, body)
	m = &nats.Msg{Subject: words[1], Reply: strings.Join(words[2:], ""), Data: body[headerSize:size]}
	if err == nil && headerSize > 0 {
		m.Header, err = nats.DecodeHeadersMsg(body[:headerSize])
	}
	return m, err
}

// deliver sends a message to the subscription of an inbox. The client has to be connected.
func (s *fakeServer) deliver(inbox, subject, reply, data string) {
	s.deliverWith(inbox, subject, reply, "", data)
}

// deliverWith also sends the lines of a header.
func (s *fakeServer) deliverWith(inbox, subject, reply, header, data string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	verb, sizes := "MSG", strconv.Itoa(len(data))
	if header != "" {
		header = "NATS/1.0\r\n" + header + "\r\n"
		verb, sizes = "HMSG", fmt.Sprint(len(header), len(header+data))
	}
	for number, filter := range s.subs {
		if covers(filter, inbox) {
			s.out <- fmt.Sprintf("%s %s %s %s %s\r\n%s\r\n", verb, subject, number, reply, sizes, header+data)
		}
	}
}

// setDown ends the connection and refuses new ones, or accepts them again.
func (s *fakeServer) setDown(down bool) {
	s.mu.Lock()
	s.down = down
	if down && s.conn != nil {
		s.conn.Close()
	}
	s.mu.Unlock()
	synctest.Wait()
}

// messages returns all that the client has published, once nothing more happens.
func (s *fakeServer) messages() []*nats.Msg {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.received)
}
