package mqtt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/autopaho"
	"github.com/eclipse/paho.golang/paho"
	mqtt "github.com/eclipse/paho.mqtt.golang"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// device is a stock MQTT client that connects again by itself, and continues with its session.
type device interface {
	// publish returns when the server has confirmed the message.
	publish(ctx context.Context, topic, payload string, qos byte) error
	subscribe(ctx context.Context, filter string, qos byte) error
	close()
}

// inbox records the messages that a device has received.
type inbox struct {
	mu    sync.Mutex
	times map[string]int // by payload, without redeliveries that the server marked as such
	seen  []string
}

func (in *inbox) add(topic string, payload []byte, again bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.seen = append(in.seen, topic+" "+string(payload))
	if in.times == nil {
		in.times = make(map[string]int)
	}
	if !again || in.times[string(payload)] == 0 {
		in.times[string(payload)]++
	}
}

func (in *inbox) has(payloads []string) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, p := range payloads {
		if in.times[p] == 0 {
			return fmt.Errorf("%s has not come; %d of %d have", p, len(in.times), len(payloads))
		}
	}
	return nil
}

// repeated lists the payloads that came more than once, other than those that are excused.
func (in *inbox) repeated(excused map[string]bool) (all []string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for p, n := range in.times {
		if n > 1 && !excused[p] {
			all = append(all, fmt.Sprintf("%s %d times", p, n))
		}
	}
	return all
}

type device3 struct{ mqtt.Client }

func newDevice3(ctx context.Context, t *testing.T, urls []*url.URL, id string, in *inbox) device {
	return newDevice3On(ctx, t, new(mqttLinks), urls, id, in)
}

func newDevice3On(ctx context.Context, t *testing.T, links *mqttLinks, urls []*url.URL, id string, in *inbox) device {
	t.Helper()
	o := mqtt.NewClientOptions().SetClientID(id).SetCleanSession(false).SetMaxReconnectInterval(200 * time.Millisecond).SetConnectRetry(true).SetConnectRetryInterval(200 * time.Millisecond)
	o.Servers = urls
	o.SetCustomOpenConnectionFn(func(u *url.URL, _ mqtt.ClientOptions) (net.Conn, error) { return links.dial(u) })
	o.SetDefaultPublishHandler(func(_ mqtt.Client, m mqtt.Message) { in.add(m.Topic(), m.Payload(), m.Duplicate()) })
	c := device3{mqtt.NewClient(o)}
	if err := c.wait(ctx, c.Connect()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.close)
	return c
}

func (device3) wait(ctx context.Context, token mqtt.Token) error {
	select {
	case <-token.Done():
		return token.Error()
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c device3) publish(ctx context.Context, topic, payload string, qos byte) error {
	err := c.wait(ctx, c.Publish(topic, qos, false, payload))
	if err != nil && ctx.Err() == nil { // the client resends the message after it reconnects
		return errors.Join(errUnconfirmed, err)
	}
	return err
}

func (c device3) subscribe(ctx context.Context, filter string, qos byte) error {
	return c.wait(ctx, c.Subscribe(filter, qos, nil))
}

func (c device3) close() { c.Disconnect(100) }

type device5 struct{ *autopaho.ConnectionManager }

func newDevice5On(ctx context.Context, t *testing.T, links *mqttLinks, urls []*url.URL, id string, in *inbox) device {
	t.Helper()
	c, err := autopaho.NewConnection(context.Background(), autopaho.ClientConfig{
		ServerUrls: urls, KeepAlive: 30, SessionExpiryInterval: 3600, ReconnectBackoff: func(int) time.Duration { return 100 * time.Millisecond },
		AttemptConnection: func(_ context.Context, _ autopaho.ClientConfig, u *url.URL) (net.Conn, error) { return links.dial(u) },
		ClientConfig: paho.ClientConfig{ClientID: id, OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(p paho.PublishReceived) (bool, error) {
			in.add(p.Packet.Topic, p.Packet.Payload, p.Packet.Duplicate())
			return true, nil
		}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.AwaitConnection(ctx); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(device5{c}.close)
	return device5{c}
}

func (c device5) publish(ctx context.Context, topic, payload string, qos byte) error {
	_, err := c.Publish(ctx, &paho.Publish{Topic: topic, QoS: qos, Payload: []byte(payload)})
	// This client gives up when its connection ends; the message may arrive.
	if err != nil && ctx.Err() == nil {
		return errors.Join(errUnconfirmed, c.AwaitConnection(ctx))
	}
	return err
}

var errUnconfirmed = errors.New("not confirmed")

func (c device5) subscribe(ctx context.Context, filter string, qos byte) error {
	_, err := c.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter, QoS: qos}}})
	return err
}

func (c device5) close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = c.Disconnect(ctx) // the server may be down
}

// mqttLinks tracks the connections of devices, so that a test can cut them. It also records when a
// server refuses a connection.
type mqttLinks struct {
	mu      sync.Mutex
	open    map[*mqttLink]bool
	refused []string
	dialed  atomic.Int64
}

// mqttLink is one connection. It looks at the first packet from the server, which has to be CONNACK
// with code 0.
type mqttLink struct {
	net.Conn
	// The MQTT 5 client writes a packet in pieces, from several goroutines. It keeps packets apart
	// only if the connection is a sync.Locker.
	sync.Mutex
	of   *mqttLinks
	to   string
	seen []byte
}

func (a *mqttLinks) dial(u *url.URL) (net.Conn, error) {
	nc, err := net.DialTimeout("tcp", u.Host, 10*time.Second)
	if err != nil {
		return nil, err
	}
	a.dialed.Add(1)
	r := &mqttLink{Conn: nc, of: a, to: u.Host}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.open == nil {
		a.open = make(map[*mqttLink]bool)
	}
	a.open[r] = true
	return r, nil
}

// codeAt is the offset of the return code in CONNACK, in both versions as long as the packet is
// short.
const codeAt = 3

func (r *mqttLink) Read(b []byte) (int, error) {
	n, err := r.Conn.Read(b)
	if errors.Is(err, net.ErrClosed) {
		err = io.ErrUnexpectedEOF // clients take ErrClosed for their own Close
	}
	if len(r.seen) <= codeAt {
		r.seen = append(r.seen, b[:min(n, codeAt+1-len(r.seen))]...)
		if len(r.seen) > codeAt && r.seen[codeAt] != 0 || err != nil {
			r.of.mu.Lock()
			defer r.of.mu.Unlock()
			r.of.refused = append(r.of.refused, fmt.Sprintf("%s: %x %v", r.to, r.seen, err))
		}
	}
	return n, err
}

func (r *mqttLink) Close() error {
	r.of.mu.Lock()
	delete(r.of.open, r)
	r.of.mu.Unlock()
	return r.Conn.Close()
}

// cut closes about every second connection, without DISCONNECT.
func (a *mqttLinks) cut() {
	a.mu.Lock()
	defer a.mu.Unlock()
	every := false
	for r := range a.open {
		if every = !every; every {
			r.Conn.Close()
		}
	}
}

// refusals returns the connection attempts that got no session since the last call.
func (a *mqttLinks) refusals() (list []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	list, a.refused = a.refused, nil
	return list
}

// TestMQTTDevicePublishesWhileItAcknowledges lets a device publish to itself from many goroutines.
// Every payload must arrive as it was sent.
func TestMQTTDevicePublishesWhileItAcknowledges(t *testing.T) {
	ctx := trial.Context(t)
	c := trial.StartSpec(ctx, t, procs.Spec{Extra: `mqtt { listen: "127.0.0.1:{mqtt}" }`})
	links, in := new(mqttLinks), new(inbox)
	d := newDevice5On(ctx, t, links, trial.MQTTURLs(c), "device", in)
	if err := d.subscribe(ctx, "self", 1); err != nil {
		t.Fatal(err)
	}
	sent := make([]string, 2000)
	trial.InParallel(16, len(sent), func(i int) {
		sent[i] = fmt.Sprint("message ", i)
		if t.Failed() {
			return
		}
		if err := d.publish(ctx, "self", sent[i], 1); err != nil || links.dialed.Load() > 1 {
			t.Errorf("%s: %v, after %d connections", sent[i], err, links.dialed.Load())
		}
	})
	if t.Failed() {
		return
	}
	if err := procs.Until(ctx, "all messages have come", func() error { return in.has(sent) }); err != nil {
		t.Error(err)
	}
}
