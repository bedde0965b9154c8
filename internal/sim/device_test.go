package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual"
)

// device is an MQTT client with a persistent session and a will, on a host of its own. It follows
// the standard: when it loses its connection, it connects to any server and repeats the packets
// that were not answered. The fleet's lock guards its fields.
type device struct {
	fleet   *fleet
	id      string
	version packet.Version
	host    *virtual.Host
	rand    *rand.Rand

	links      []*deviceLink // all its connections, the newest last
	subscribed bool          // SUBACK came, so later connections must find the session
	lastID     uint16
	unfinished []*deviceMessage // published, and not yet fully acknowledged
	// unreleased has the identifiers of the messages with QoS 2 that it received, until PUBREL.
	unreleased map[uint16]bool
}

// deviceLink is one connection of a device.
type deviceLink struct {
	name   string // also the payload of its will
	node   *node
	conn   net.Conn
	sender *mqtttest.Client
	// accepted is when CONNACK came, and ended when the device gave the connection up.
	accepted, ended time.Time
	closed          bool // the device has closed it, so that the server can know of its end
	takenOver       bool // the server has ended it for another connection with the same id
}

// deviceMessage is a message from one device to another.
type deviceMessage struct {
	text     string
	to       *device
	qos      byte
	id       uint16
	sent     bool
	released bool // PUBREC came
	received int
}

// keepAlive is the keep-alive interval that devices request. Both ends give up a connection that is
// silent for one and a half times that interval.
const keepAlive = 4 * time.Second

// run keeps the device connected until its fleet retires.
func (d *device) run() {
	for pause := time.Duration(0); base.Sleep(base.SystemClock, pause, d.fleet.retired.Done()); {
		nodes := d.fleet.world.nodes
		if link := d.dial(nodes[d.rand.IntN(len(nodes))]); link != nil {
			err := d.serve(link)
			d.fleet.mu.Lock()
			d.leave(link, d.rand.IntN(2) == 0, err.Error())
			d.fleet.mu.Unlock()
		}
		pause = time.Duration(d.rand.Int64N(int64(300 * time.Millisecond)))
	}
}

// dial sends CONNECT to a server. It returns nil if the server is down.
func (d *device) dial(n *node) *deviceLink {
	ctx, cancel := context.WithTimeout(d.fleet.retired, time.Second)
	defer cancel()
	conn, err := d.host.Dial(ctx, fmt.Sprint(n.name, ":", mqttPort))
	if err != nil {
		return nil
	}
	d.fleet.mu.Lock()
	defer d.fleet.mu.Unlock()
	link := &deviceLink{name: fmt.Sprint(d.id, "/", len(d.links)), node: n, conn: conn, sender: mqtttest.On(d.fleet.world.options.T, conn)}
	d.links = append(d.links, link)
	link.sender.Connect(mqtttest.Connect{
		ID: d.id, V5: d.version == packet.Version5, KeepAlive: uint16(keepAlive / time.Second),
		Properties: packet.Properties{{ID: packet.SessionExpiry, Number: 3600}},
		Will:       &packet.Will{Topic: "will/" + d.id, Payload: []byte(link.name), QoS: 1},
	})
	return link
}

// online is the connection that a server has accepted; nil if the device has none.
func (d *device) online() *deviceLink {
	if len(d.links) == 0 {
		return nil
	}
	if link := d.links[len(d.links)-1]; !link.accepted.IsZero() && link.ended.IsZero() {
		return link
	}
	return nil
}

// leave gives a connection up. Unless the device closes it, the server is not told, as when a
// device changes its network.
func (d *device) leave(link *deviceLink, closes bool, why string) {
	if !link.ended.IsZero() {
		return
	}
	d.fleet.world.logf("%s leaves %s, and closes the connection: %t: %s", link.name, link.node.name, closes, why)
	link.ended, link.closed = now(), closes
	link.conn.SetReadDeadline(now())
	if closes {
		link.conn.Close()
	}
}

// serve handles packets and sends pings, and returns why the connection is over.
func (d *device) serve(link *deviceLink) error {
	framer, buf := packet.Framer{MaxSize: 1 << 20}, make([]byte, 1024)
	heard, pinged := now(), now()
	for {
		link.conn.SetReadDeadline(pinged.Add(keepAlive / 2))
		n, err := link.conn.Read(buf)
		d.fleet.mu.Lock()
		switch {
		case !link.ended.IsZero():
			err = net.ErrClosed
		case err == nil:
			heard, err = now(), framer.Feed(buf[:n], func(first byte, body []byte) error { return d.handle(link, first, body) })
		case errors.Is(err, os.ErrDeadlineExceeded) && now().Sub(heard) < keepAlive*3/2:
			pinged, err = now(), nil
			link.sender.Ping()
		}
		d.fleet.mu.Unlock()
		if err != nil {
			return err
		}
	}
}

func (d *device) handle(link *deviceLink, first byte, body []byte) error {
	kind := packet.Type(first >> 4)
	// The steps of an exchange are a millisecond apart, so other faults rarely come between them.
	if kind >= packet.PUBLISH && kind <= packet.PUBCOMP && d.rand.IntN(100) == 0 {
		return fmt.Errorf("its connection breaks before %s", kind)
	}
	switch kind {
	case packet.CONNACK:
		if body[1] != 0 {
			return fmt.Errorf("refused with code %#x", body[1])
		}
		d.resume(link, body[0] == 1)
	case packet.SUBACK:
		if code := body[len(body)-1]; code != 2 {
			return fmt.Errorf("subscription refused with code %#x", code)
		}
		d.subscribed = true
	case packet.PUBLISH:
		p, err := packet.ReadPublish(d.version, first, body)
		if err != nil {
			d.fleet.world.fail("%s: %v", link.name, err)
			return err
		}
		d.receive(link, &p)
	case packet.PUBACK, packet.PUBREC, packet.PUBREL, packet.PUBCOMP:
		ack, err := packet.ReadAck(d.version, first, body)
		if err != nil {
			d.fleet.world.fail("%s: %v", link.name, err)
			return err
		}
		return d.acknowledged(link, kind, ack)
	case packet.DISCONNECT:
		link.takenOver = packet.Code(body[0]) == packet.CodeSessionTakenOver
		return fmt.Errorf("disconnected with code %#x", body[0])
	}
	return nil
}

// resume continues the session on a connection that a server has accepted.
func (d *device) resume(link *deviceLink, present bool) {
	d.fleet.world.logf("%s is connected to %s", link.name, link.node.name)
	link.accepted = now()
	if d.subscribed && !present {
		d.fleet.world.fail("%s: the session is lost", link.name)
	}
	if !d.subscribed {
		const subscribeID = 1<<16 - 1 // no message uses this packet identifier
		link.sender.Subscribe(subscribeID, "2to/"+d.id+"/+")
	}
	for _, m := range d.unfinished {
		d.send(link, m)
	}
}

// publish sends a message, now or when the device is connected.
func (d *device) publish(m *deviceMessage) {
	d.lastID++
	m.id, d.unfinished = d.lastID, append(d.unfinished, m)
	if link := d.online(); link != nil {
		d.send(link, m)
	}
}

// send sends the next packet of a message.
func (d *device) send(link *deviceLink, m *deviceMessage) {
	if m.released {
		link.sender.Ack(packet.PUBREL, m.id)
		return
	}
	link.sender.Publish(packet.Publish{Topic: []byte("to/" + m.to.id + "/" + d.id), Payload: []byte(m.text), QoS: m.qos, ID: m.id, Dup: m.sent})
	m.sent = true
}

func (d *device) receive(link *deviceLink, p *packet.Publish) {
	if p.QoS < 2 || !d.unreleased[p.ID] {
		d.fleet.received(d, link, p)
	}
	switch p.QoS {
	case 1:
		link.sender.Ack(packet.PUBACK, p.ID)
	case 2:
		d.unreleased[p.ID] = true
		link.sender.Ack(packet.PUBREC, p.ID)
	}
}

func (d *device) acknowledged(link *deviceLink, kind packet.Type, ack packet.Ack) error {
	if kind == packet.PUBREL {
		delete(d.unreleased, ack.ID)
		link.sender.Ack(packet.PUBCOMP, ack.ID)
		return nil
	}
	i := slices.IndexFunc(d.unfinished, func(m *deviceMessage) bool { return m.id == ack.ID })
	switch {
	case i < 0:
		d.fleet.world.fail("%s: %s for identifier %d, which no message has", link.name, kind, ack.ID)
	case ack.Code.Failed():
		return fmt.Errorf("%s with code %#x", kind, byte(ack.Code)) // the next connection tries again
	case kind == packet.PUBREC:
		d.unfinished[i].released = true
		d.send(link, d.unfinished[i])
	default:
		d.unfinished = slices.Delete(d.unfinished, i, i+1)
	}
	return nil
}
