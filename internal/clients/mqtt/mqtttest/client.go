// Package mqtttest is an MQTT client for tests that look at every packet. Packets from the server
// are lines of text, such as
//
//	CONNACK 0 present
//	PUBLISH a/b "hello" q1 id=7 dup retain
//	SUBACK 1 [0 1 128]
//	closed
package mqtttest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual/virtualtest"
)

// Client is a connection to a server.
type Client struct {
	t       testing.TB
	conn    net.Conn
	version packet.Version
	framer  packet.Framer
	buf     []byte
	packets []string
	ended   bool
}

// Dial connects to a server, as a client that speaks 3.1.1 until Connect says something else.
func Dial(t testing.TB, addr net.Addr) *Client {
	t.Helper()
	nc, err := virtualtest.Dialer(t).Dial(addr.Network(), addr.String())
	if err != nil {
		t.Fatal(err)
	}
	return On(t, nc)
}

// On returns a client that uses an existing connection.
func On(t testing.TB, nc net.Conn) *Client {
	t.Cleanup(func() { nc.Close() })
	return &Client{t: t, conn: nc, version: packet.Version311, framer: packet.Framer{MaxSize: 1 << 28}, buf: make([]byte, 64<<10)}
}

// Connect is a CONNECT packet. The zero value is a client without an id and credentials that speaks
// 3.1.1 and wants a session to be kept.
type Connect struct {
	ID             string
	Clean          bool
	KeepAlive      uint16
	User, Password string
	Will           *packet.Will
	Properties     packet.Properties
	V5, Bridge     bool
}

// Connect sends CONNECT.
func (c *Client) Connect(p Connect) *Client {
	if p.V5 {
		c.version = packet.Version5
	}
	flags := byte(0)
	if p.Clean {
		flags |= 2
	}
	body := append(binary.BigEndian.AppendUint16(nil, p.KeepAlive), c.properties(p.Properties)...)
	body = text(body, p.ID)
	if w := p.Will; w != nil {
		flags |= 4 | w.QoS<<3
		if w.Retain {
			flags |= 1 << 5
		}
		body = text(text(append(body, c.properties(w.Properties)...), w.Topic), string(w.Payload))
	}
	if p.User != "" {
		flags |= 1 << 7
		body = text(body, p.User)
	}
	if p.Password != "" {
		flags |= 1 << 6
		body = text(body, p.Password)
	}
	level := byte(c.version)
	if p.Bridge {
		level |= 1 << 7
	}
	c.send(packet.CONNECT, 0, append(append(text(nil, "MQTT"), level, flags), body...))
	return c
}

// Login connects, and fails the test unless the server accepts that.
func Login(t testing.TB, addr net.Addr, p Connect) *Client {
	t.Helper()
	c := Dial(t, addr).Connect(p)
	if got := c.Next(); !strings.HasPrefix(got, "CONNACK 0") {
		t.Fatalf("client %q: %s", p.ID, got)
	}
	return c
}

func text(dst []byte, s string) []byte {
	return append(binary.BigEndian.AppendUint16(dst, uint16(len(s))), s...)
}

func (c *Client) properties(p packet.Properties) []byte {
	if c.version < packet.Version5 {
		return nil
	}
	return p.Append(nil)
}

func (c *Client) send(t packet.Type, flags byte, body []byte) {
	c.t.Helper()
	p := []byte{byte(t)<<4 | flags}
	n := len(body)
	for ; n >= 0x80; n >>= 7 {
		p = append(p, byte(n)|0x80)
	}
	c.Write(append(append(p, byte(n)), body...))
}

// Write sends bytes as they are.
func (c *Client) Write(b []byte) {
	c.t.Helper()
	if _, err := c.conn.Write(b); err != nil && !errors.Is(err, net.ErrClosed) {
		c.t.Logf("write: %v", err)
	}
}

// Subscribe sends SUBSCRIBE for filters, each with its options as a digit in front, as in "1a/b".
func (c *Client) Subscribe(id uint16, filters ...string) *Client {
	return c.SubscribeWith(id, nil, filters...)
}

// SubscribeWith is Subscribe with properties. The options of version 5 go up to 63, so the leading
// character is '0' plus the value of the options.
func (c *Client) SubscribeWith(id uint16, p packet.Properties, filters ...string) *Client {
	body := append(binary.BigEndian.AppendUint16(nil, id), c.properties(p)...)
	for _, f := range filters {
		body = append(text(body, f[1:]), f[0]-'0')
	}
	c.send(packet.SUBSCRIBE, 2, body)
	return c
}

// Unsubscribe sends UNSUBSCRIBE.
func (c *Client) Unsubscribe(id uint16, filters ...string) *Client {
	body := append(binary.BigEndian.AppendUint16(nil, id), c.properties(nil)...)
	for _, f := range filters {
		body = text(body, f)
	}
	c.send(packet.UNSUBSCRIBE, 2, body)
	return c
}

// Publish sends PUBLISH.
func (c *Client) Publish(p packet.Publish) *Client {
	c.Write(packet.AppendPublish(nil, c.version, &p))
	return c
}

// Pub sends a message with a QoS, which is also its packet id.
func (c *Client) Pub(topic, payload string, qos byte) *Client {
	return c.Publish(packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: qos, ID: uint16(qos)})
}

// Ack sends PUBACK, PUBREC, PUBREL or PUBCOMP.
func (c *Client) Ack(t packet.Type, id uint16) *Client {
	c.Write(packet.AppendAck(nil, c.version, t, id, packet.CodeSuccess))
	return c
}

// Ping sends PINGREQ.
func (c *Client) Ping() *Client {
	c.send(packet.PINGREQ, 0, nil)
	return c
}

// Disconnect sends DISCONNECT and closes the connection.
func (c *Client) Disconnect() {
	c.send(packet.DISCONNECT, 0, nil)
	c.Drain()
	c.conn.Close()
}

// Close closes the connection without DISCONNECT.
func (c *Client) Close() { c.conn.Close() }

// Next returns the next packet, "closed" at the end of the connection.
func (c *Client) Next() string {
	c.t.Helper()
	return c.NextWithin(basetest.Patience)
}

// Quiet is how long Silent waits: nothing should come.
const Quiet = 100 * time.Millisecond

// Silent fails the test if a packet comes.
func (c *Client) Silent() {
	c.t.Helper()
	if got := c.NextWithin(Quiet); got != Nothing {
		c.t.Fatalf("got %s, want nothing", got)
	}
}

// Nothing is the result of NextWithin if no packet comes.
const Nothing = "nothing"

// NextWithin is like Next, with a time limit.
func (c *Client) NextWithin(wait time.Duration) string {
	c.t.Helper()
	c.conn.SetReadDeadline(time.Now().Add(wait))
	for len(c.packets) == 0 && !c.ended {
		n, err := c.conn.Read(c.buf)
		if fault := c.framer.Feed(c.buf[:n], c.take); fault != nil {
			c.t.Fatal(fault)
		}
		switch timeout := net.Error(nil); {
		case err == nil:
		case errors.As(err, &timeout) && timeout.Timeout():
			return Nothing
		default:
			c.ended = true
		}
	}
	if len(c.packets) == 0 {
		return "closed"
	}
	p := c.packets[0]
	c.packets = c.packets[1:]
	return p
}

// Drain reads until the server closes the connection.
func (c *Client) Drain() {
	c.conn.SetReadDeadline(time.Now().Add(basetest.Patience))
	io.Copy(io.Discard, c.conn)
}

// Want fails the test unless these packets come next.
func (c *Client) Want(packets ...string) *Client {
	c.t.Helper()
	for _, want := range packets {
		if got := c.Next(); got != want {
			c.t.Fatalf("got  %s\nwant %s", got, want)
		}
	}
	return c
}

// WantAnyOrder is Want for packets whose order is not defined.
func (c *Client) WantAnyOrder(packets ...string) *Client {
	c.t.Helper()
	for range packets {
		got := c.Next()
		i := slices.Index(packets, got)
		if i < 0 {
			c.t.Fatalf("got %s, want one of %q", got, packets)
		}
		packets = slices.Delete(slices.Clone(packets), i, i+1)
	}
	return c
}

func (c *Client) take(first byte, body []byte) error {
	line, err := describe(c.version, first, body)
	c.packets = append(c.packets, line)
	return err
}

func describe(v packet.Version, first byte, body []byte) (string, error) {
	t, id := packet.Type(first>>4), uint16(0)
	if len(body) >= 2 {
		id = binary.BigEndian.Uint16(body)
	}
	switch t {
	case packet.PUBLISH:
		p, err := packet.ReadPublish(v, first, body)
		return describePublish(&p), err
	case packet.PUBACK, packet.PUBREC, packet.PUBREL, packet.PUBCOMP:
		p, err := packet.ReadAck(v, first, body)
		line := fmt.Sprintf("%s %d", t, p.ID)
		if p.Code != 0 {
			line += fmt.Sprintf(" code=%#x", byte(p.Code))
		}
		return line, err
	case packet.CONNACK:
		line := fmt.Sprintf("CONNACK %d", body[1])
		if body[0] == 1 {
			line += " present"
		}
		props, err := packet.ReadProperties(v, t, body[2:])
		return line + describeProperties(props), err
	case packet.SUBACK, packet.UNSUBACK:
		codes := body[2:]
		if v >= packet.Version5 {
			codes = codes[1:]
		}
		return fmt.Sprintf("%s %d %v", t, id, codes), nil
	case packet.DISCONNECT:
		line := fmt.Sprintf("DISCONNECT %#x", body[0])
		if len(body) == 1 {
			return line, nil
		}
		props, err := packet.ReadProperties(v, t, body[1:])
		return line + describeProperties(props), err
	}
	return t.String(), nil
}

// Payload returns a payload as it is shown in a line. A payload of more than 4 KiB is shown by its
// length and checksum.
func Payload(b []byte) string {
	if len(b) <= 4<<10 {
		return string(b)
	}
	return fmt.Sprintf("%d bytes, checksum %08x", len(b), crc32.ChecksumIEEE(b))
}

func describePublish(p *packet.Publish) string {
	line := fmt.Sprintf("PUBLISH %s %q q%d", p.Topic, Payload(p.Payload), p.QoS)
	if p.ID != 0 {
		line += fmt.Sprintf(" id=%d", p.ID)
	}
	if p.Dup {
		line += " dup"
	}
	if p.Retain {
		line += " retain"
	}
	return line + describeProperties(p.Properties)
}

func describeProperties(props packet.Properties) (line string) {
	for _, p := range props {
		switch {
		case p.ID == packet.UserProperty:
			line += fmt.Sprintf(" %s:%s", p.Name, p.Text)
		case p.Text != "":
			line += fmt.Sprintf(" %d=%s", p.ID, p.Text)
		default:
			line += fmt.Sprintf(" %d=%d", p.ID, p.Number)
		}
	}
	return line
}
