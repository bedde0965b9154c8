package sim

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/protocol/api"
)

// fleet is a few MQTT devices that send each other messages and move between the servers. These
// promises hold:
//
//   - a session is never lost;
//   - every acknowledged message reaches its device, and one with QoS 2 does so once;
//   - while the network between the servers is sound, no server publishes a will of a device that
//     is connected to another one, or ends a device's newest connection for an older one;
//   - the will of a device that vanishes is published.
type fleet struct {
	world   *world
	devices []*device
	begin   sync.Once
	retired context.Context // is canceled when the devices must stop connecting
	retire  context.CancelFunc

	mu       sync.Mutex
	messages map[string]*deviceMessage // by their text
	wills    []heardWill
}

// heardWill is a will that a NATS client has received.
type heardWill struct {
	link     string // the name of the will's connection
	on       *node
	at       time.Time
	stopping bool // the server was shutting down
}

func newFleet(w *world) side {
	f := &fleet{world: w, messages: map[string]*deviceMessage{}}
	f.retired, f.retire = context.WithCancel(w.over)
	for i, version := range []packet.Version{packet.Version311, packet.Version5, packet.Version311, packet.Version5} {
		id := fmt.Sprint("d", i+1)
		f.devices = append(f.devices, &device{
			fleet: f, id: id, version: version, rand: w.newRand(), unreleased: map[uint16]bool{},
			host: w.network.NewHost(id, netip.AddrFrom4([4]byte{10, 0, 1, byte(i + 1)})),
		})
	}
	// The servers create these streams themselves. Their replicas are compared like all others.
	w.streams = append(w.streams, "$MQTT_sess", "$MQTT_msgs", "$MQTT_rmsgs", "$MQTT_qos2in", "$MQTT_out")
	return f
}

func (*fleet) streams() []api.StreamConfig   { return nil }
func (*fleet) heard(*life, string, *message) {}

// attach has a client of each server listen for wills.
func (f *fleet) attach(l *life) {
	l.client.subscribe("will.*", func(m *message) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.wills = append(f.wills, heardWill{string(m.Payload), l.node, now(), l.ending.Load()})
	})
}

func (f *fleet) step(*node) {
	w := f.world
	f.begin.Do(func() {
		for _, d := range f.devices {
			w.background.Go(d.run)
		}
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	d := f.devices[w.rand.IntN(len(f.devices))]
	for range w.rand.IntN(4) {
		if to := f.devices[w.rand.IntN(len(f.devices))]; to.subscribed {
			m := &deviceMessage{text: fmt.Sprint(d.id, "-", len(f.messages)), to: to, qos: byte(1 + w.rand.IntN(2))}
			f.messages[m.text] = m
			d.publish(m)
		}
	}
	if w.chance(15) { // any device moves, while these messages are under way
		mover, closes := f.devices[w.rand.IntN(len(f.devices))], w.chance(50)
		after := w.between(0, 20*time.Millisecond)
		w.background.Go(func() {
			sleep(after)
			f.mu.Lock()
			defer f.mu.Unlock()
			if link := mover.online(); link != nil {
				mover.leave(link, closes, "it moves")
			}
		})
	}
}

// received takes a message that a device hands to its application. The caller holds mu.
func (f *fleet) received(d *device, link *deviceLink, p *packet.Publish) {
	m := f.messages[string(p.Payload)]
	if m == nil || m.to != d || m.qos != p.QoS {
		f.world.fail("%s receives %q with QoS %d, which was not sent to it so", link.name, p.Payload, p.QoS)
		return
	}
	if f.world.options.Debug {
		f.world.logf("%s receives %s with QoS %d and identifier %d", link.name, m.text, p.QoS, p.ID)
	}
	m.received++
	if m.qos == 2 && m.received > 1 {
		f.world.fail("%s receives %s with QoS 2 again, with identifier %d", link.name, m.text, p.ID)
	}
}

func (f *fleet) unsettled(*node) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, d := range f.devices {
		switch {
		case d.online() == nil || !d.subscribed:
			return d.id + " is not connected and subscribed"
		case len(d.unfinished) > 0:
			return fmt.Sprintf("%d messages of %s are not acknowledged, %s for one", len(d.unfinished), d.id, d.unfinished[0].text)
		case len(d.unreleased) > 0:
			return fmt.Sprintf("%s waits for PUBREL of %v", d.id, d.unreleased)
		}
	}
	for _, m := range f.messages {
		if m.received == 0 {
			return fmt.Sprintf("%s was acknowledged with QoS %d, and %s has not received it", m.text, m.qos, m.to.id)
		}
	}
	return ""
}

func (f *fleet) check() {
	f.vanish()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.world.logf("devices have sent %d messages, and servers' clients have received %d wills", len(f.messages), len(f.wills))
	if !f.world.options.SoundNetwork {
		return // a server that is cut off cannot know where the devices are
	}
	for _, d := range f.devices {
		for i, link := range d.links {
			f.judgeTakeover(link, d.links[:i])
			f.judgeWill(link, d.links[i+1:])
		}
	}
}

// vanish makes all devices fall silent, and waits for their wills.
func (f *fleet) vanish() {
	f.retire()
	f.mu.Lock()
	var last []*deviceLink
	for _, d := range f.devices {
		if link := d.online(); link != nil {
			last = append(last, link)
			d.leave(link, false, "it vanishes")
		}
	}
	f.mu.Unlock()
	sleep(2 * keepAlive)
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, link := range last {
		heard := slices.DeleteFunc(slices.Clone(f.wills), func(w heardWill) bool { return w.link != link.name })
		if servers := len(f.world.servers()); len(heard) != servers {
			f.world.fail("the will of %s is received %d times on %d servers", link.name, len(heard), servers)
		}
	}
}

// questionTime is how long a server may take to ask the other servers whether a device is connected
// to them. Servers do not wait for a server that has just failed to answer, so that server may
// publish a will up to this long after the device's next connection.
const questionTime = 2 * time.Second

// judgeTakeover fails if a server has ended an established connection in favour of an earlier
// connection of the same device. There is one excuse: a suspended server may read a CONNECT late,
// and cannot know that it is old if its connection is still open.
func (f *fleet) judgeTakeover(link *deviceLink, earlier []*deviceLink) {
	seemsNew := func(l *deviceLink) bool { return l.accepted.IsZero() && !l.closed }
	if link.takenOver && !link.accepted.IsZero() && link.ended.Sub(link.accepted) > questionTime && !slices.ContainsFunc(earlier, seemsNew) {
		f.world.fail("%s ends %s at %v for an older connection", link.node.name, link.name, link.ended.Sub(f.world.began))
	}
}

// judgeWill fails if the server of a connection has published its will while the device had one of
// the later connections. A server that stops need not ask, and a server that is absent cannot
// answer. The caller holds mu.
func (f *fleet) judgeWill(link *deviceLink, later []*deviceLink) {
	for _, will := range f.wills {
		if will.link != link.name || will.on != link.node || will.stopping {
			continue
		}
		for _, next := range later {
			connected := !next.accepted.IsZero() && will.at.Sub(next.accepted) > questionTime && (next.ended.IsZero() || next.ended.After(will.at))
			if connected && !next.node.absences.overlap(will.at.Add(-questionTime), will.at) {
				f.world.fail("%s publishes the will of %s at %v, and %s is connected to %s since %v", link.node.name, link.name,
					will.at.Sub(f.world.began), next.name, next.node.name, next.accepted.Sub(f.world.began))
			}
		}
	}
}

// TestDevices runs schedules with MQTT devices, in which servers are suspended for long. For odd
// seeds the network is sound, and wills are judged.
func TestDevices(t *testing.T) {
	basetest.Slow(t)
	runSchedules(t, func(o *Options) { o.Devices, o.Suspending, o.SoundNetwork, o.Steps = true, true, o.Seed%2 == 1, 200 })
}
