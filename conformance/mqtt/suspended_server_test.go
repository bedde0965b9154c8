package mqtt

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestMQTTDevicesLeaveSuspendedServer moves devices from a suspended server to other servers. When
// the server resumes, it must not publish their wills, even if the other servers have closed their
// routes to it meanwhile. Nor may it end their new connections because of stale CONNECT packets
// that it reads late. It must publish the will of a device that has not reconnected.
func TestMQTTDevicesLeaveSuspendedServer(t *testing.T) {
	for _, linksEnd := range []bool{false, true} {
		t.Run(fmt.Sprintf("links end %t", linksEnd), func(t *testing.T) {
			ctx := trial.Context(t)
			c := trial.StartSpec(ctx, t, procs.Spec{Extra: `mqtt { listen: "127.0.0.1:{mqtt}" }`})
			suspended, urls := c.Nodes[0], trial.MQTTURLs(c)
			const count = 30
			var seen inbox
			listener := newDevice3(ctx, t, urls[1:], "listener", &seen)
			if err := listener.subscribe(ctx, "state/+", 1); err != nil {
				t.Fatal(err)
			}
			var sockets []net.Conn
			var lost atomic.Int64
			// connect has a device connect and say that it is online. Its will says the opposite.
			connect := func(i int, to *url.URL, times string) {
				t.Helper()
				topic := fmt.Sprintf("state/%d", i)
				o := mqtt.NewClientOptions().SetClientID(fmt.Sprintf("device %d", i)).SetCleanSession(i%2 == 0).SetAutoReconnect(false).SetWill(topic, "offline", 1, true)
				o.Servers = []*url.URL{to}
				if to != urls[0] {
					o.SetConnectionLostHandler(func(mqtt.Client, error) { lost.Add(1) })
				}
				o.SetCustomOpenConnectionFn(func(u *url.URL, _ mqtt.ClientOptions) (net.Conn, error) {
					nc, err := net.Dial("tcp", u.Host)
					if err == nil {
						sockets = append(sockets, nc)
					}
					return nc, err
				})
				d := device3{mqtt.NewClient(o)}
				if err := d.wait(ctx, d.Connect()); err != nil {
					t.Fatal(err)
				}
				t.Cleanup(d.close)
				if err := d.wait(ctx, d.Publish(topic, 1, true, "online "+times)); err != nil {
					t.Fatal(err)
				}
			}
			for i := range count + 1 {
				connect(i, urls[0], "once")
			}
			suspended.Pause()
			defer suspended.Resume()
			for _, nc := range sockets {
				nc.Close()
			}
			for i := range count {
				sendConnect(t, urls[0], fmt.Sprintf("device %d", i))
				connect(i, urls[1+i%2], "twice")
			}
			if linksEnd {
				for _, n := range c.Nodes[1:] {
					if err := procs.Until(ctx, n.Name+" has given up the link", func() error { return trial.Logged(n, "Route to "+suspended.Name+" closed", 1) }); err != nil {
						t.Fatal(err)
					}
				}
			}
			suspended.Resume()
			offline := func() (list []string) {
				seen.mu.Lock()
				defer seen.mu.Unlock()
				for _, m := range seen.seen {
					if strings.HasSuffix(m, "offline") {
						list = append(list, m)
					}
				}
				return list
			}
			err := procs.Until(ctx, "the server has noticed that all have left", func() error {
				if len(offline()) > 1 {
					return nil
				}
				if n := countMoved(suspended.Log()); n < count {
					return fmt.Errorf("it knows of %d devices", n)
				}
				return nil
			})
			if err != nil {
				t.Error(err)
			}
			gone := fmt.Sprintf("state/%d offline", count)
			if err := procs.Until(ctx, "the last device is offline", func() error {
				if len(offline()) == 0 {
					return fmt.Errorf("no %q", gone)
				}
				return nil
			}); err != nil {
				t.Error(err)
			}
			if got := offline(); len(got) != 1 || got[0] != gone {
				t.Errorf("reported: %q, want only %q", got, gone)
			}
			if n := lost.Load(); n > 0 {
				t.Errorf("%d devices have lost their new connection", n)
			}
		})
	}
}

var movedLine = regexp.MustCompile(`(?:(\d+) more lines like this one were left out: )?The client is back on another server`)

// countMoved counts the devices that a log reports as back, also those that it sums up.
func countMoved(log string) (n int) {
	for _, m := range movedLine.FindAllStringSubmatch(log, -1) {
		n += trial.Must(strconv.Atoi(cmp.Or(m[1], "1")))
	}
	return n
}

// sendConnect sends CONNECT of a clean session and closes the connection.
func sendConnect(t *testing.T, to *url.URL, id string) {
	t.Helper()
	nc, err := net.Dial("tcp", to.Host)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	body := append([]byte("\x00\x04MQTT\x04\x02\x00\x00\x00"), byte(len(id)))
	if _, err := nc.Write(append([]byte{1 << 4, byte(len(body) + len(id))}, append(body, id...)...)); err != nil {
		t.Fatal(err)
	}
}

// TestMQTTDevicesStayWithSuspendedServer: devices that are still connected when a suspended server
// runs again stay connected, although it has heard nothing of them for longer than their keep alive
// allows.
func TestMQTTDevicesStayWithSuspendedServer(t *testing.T) {
	ctx := trial.Context(t)
	c := trial.StartSpec(ctx, t, procs.Spec{Extra: `mqtt { listen: "127.0.0.1:{mqtt}" }`})
	suspended, urls := c.Nodes[0], trial.MQTTURLs(c)
	var lost atomic.Int64
	var devices []device3
	for i := range 30 {
		o := mqtt.NewClientOptions().SetClientID(fmt.Sprintf("device %d", i)).SetKeepAlive(time.Second).SetPingTimeout(trial.TimeLimit).SetAutoReconnect(false)
		o.Servers = urls[:1]
		o.SetConnectionLostHandler(func(mqtt.Client, error) { lost.Add(1) })
		d := device3{mqtt.NewClient(o)}
		if err := d.wait(ctx, d.Connect()); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(d.close)
		devices = append(devices, d)
	}
	suspended.Pause()
	defer suspended.Resume()
	err := procs.Until(ctx, "another server has noticed", func() error { return trial.Logged(c.Nodes[1], "Route to "+suspended.Name+" closed", 1) })
	if err != nil {
		t.Fatal(err)
	}
	suspended.Resume()
	// For a moment the server still acts as a leader. A publish then fails, which ends a
	// connection.
	err = procs.Until(ctx, "the server stores messages again", func() error {
		probe := device3{mqtt.NewClient(mqtt.NewClientOptions().AddBroker(urls[0].String()).SetAutoReconnect(false))}
		if err := probe.wait(ctx, probe.Connect()); err != nil {
			return err
		}
		defer probe.close()
		return probe.publish(ctx, "a", "b", 1)
	})
	if err != nil {
		t.Fatal(err)
	}
	for i, d := range devices {
		if err := d.publish(ctx, "a", "b", 1); err != nil {
			t.Errorf("device %d: %v", i, err)
		}
	}
	if n := lost.Load(); n > 0 {
		t.Errorf("%d devices lost their connection", n)
	}
}
