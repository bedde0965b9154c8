package sim

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"weir/internal/base"
)

// message is a message as a client receives it.
type message struct {
	Subject, Reply, Header, Payload []byte
}

// connection is a NATS client's connection to a server. Unlike a stock client, it never reconnects,
// repeats or times out, so the workloads decide all of that.
type connection struct {
	conn net.Conn
	// outgoing has the commands that are not written yet. Handlers publish while they hold locks,
	// and virtual time would stand still if they waited for the server then.
	outgoing *base.Queue[[]byte]
	closed   atomic.Bool

	mu       sync.Mutex
	handlers map[string]func(*message) // by the subject of a subscription, which is also its id
}

// connect logs in over conn, as user unless that name is empty. The run fails if the server reports
// an error, or if it ends the connection while mayEnd is false.
func (w *world) connect(conn net.Conn, user string, mayEnd func() bool) *connection {
	options := map[string]any{}
	if user != "" {
		options["user"], options["pass"] = user, user
	}
	return w.connectWith(conn, options, mayEnd)
}

// connectWith is connect with any fields of CONNECT.
func (w *world) connectWith(conn net.Conn, options map[string]any, mayEnd func() bool) *connection {
	c := &connection{conn: conn, outgoing: base.NewQueue[[]byte](), handlers: map[string]func(*message){}}
	options["verbose"], options["headers"], options["protocol"] = false, true, 1
	c.send("CONNECT %s\r\n", base.JSON(options))
	w.background.Go(c.write)
	w.background.Go(func() {
		err := c.read()
		if !c.closed.Load() && !mayEnd() {
			w.fail("a client's connection ends: %v", err)
		}
		c.close()
	})
	return c
}

// close ends the connection. No handler is called after that.
func (c *connection) close() {
	c.closed.Store(true)
	c.outgoing.Close()
	c.conn.Close()
}

func (c *connection) send(format string, args ...any) {
	c.outgoing.Push(fmt.Appendf(nil, format, args...))
}

func (c *connection) publish(subject, reply string, header, payload []byte) {
	if len(header) == 0 {
		c.send("PUB %s %s %d\r\n%s\r\n", subject, reply, len(payload), payload)
		return
	}
	c.send("HPUB %s %s %d %d\r\n%s%s\r\n", subject, reply, len(header), len(header)+len(payload), header, payload)
}

// subscribe calls handle for each message to a subject. It does nothing if the subject already has
// a handler.
func (c *connection) subscribe(subject string, handle func(*message)) {
	c.subscribeInGroup(subject, "", handle)
}

// subscribeInGroup is subscribe for a member of a queue group, unless the group is empty.
func (c *connection) subscribeInGroup(subject, group string, handle func(*message)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.handlers[subject] == nil {
		c.handlers[subject] = handle
		c.send("SUB %s %s %[1]s\r\n", subject, group)
	}
}

func (c *connection) unsubscribe(subject string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.handlers, subject)
	c.send("UNSUB %s\r\n", subject)
}

// write sends each command by itself, so that the server may or may not read several together.
func (c *connection) write() {
	for {
		next, ok := c.outgoing.Pop(nil, 1)
		if !ok {
			return
		}
		if _, err := c.conn.Write(next[0]); err != nil {
			return // read reports the end
		}
	}
}

// read handles what the server sends, and returns why the connection has ended.
func (c *connection) read() error {
	r := bufio.NewReader(c.conn)
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			return err
		}
		switch verb, rest, _ := strings.Cut(strings.TrimSpace(line), " "); verb {
		case "INFO":
		case "PING":
			c.send("PONG\r\n")
		case "MSG", "HMSG":
			if err := c.receive(r, strings.Fields(rest), verb == "HMSG"); err != nil {
				return fmt.Errorf("%q: %w", line, err)
			}
		default:
			return errors.New(line)
		}
	}
}

// receive reads the message whose line had these arguments, and calls its handler.
func (c *connection) receive(r io.Reader, args []string, hasHeader bool) error {
	size, err := strconv.Atoi(args[len(args)-1])
	args = args[:len(args)-1]
	headerSize := 0
	if hasHeader && err == nil {
		headerSize, err = strconv.Atoi(args[len(args)-1])
		args = args[:len(args)-1]
	}
	if err != nil {
		return err
	}
	body := make([]byte, size+len("\r\n"))
	if _, err := io.ReadFull(r, body); err != nil {
		return err
	}
	m := &message{Subject: []byte(args[0]), Header: body[:headerSize], Payload: body[headerSize:size]}
	if len(args) > 2 {
		m.Reply = []byte(args[2])
	}
	c.mu.Lock()
	handle := c.handlers[args[1]]
	c.mu.Unlock()
	if handle != nil && !c.closed.Load() {
		handle(m)
	}
	return nil
}
