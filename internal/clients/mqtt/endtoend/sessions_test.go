package endtoend

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual/virtualtest"
)

func wantPresent(t *testing.T, s *mqttServer, connect mqtttest.Connect, present bool) *mqtttest.Client {
	t.Helper()
	c := mqtttest.Dial(t, s.MQTTAddr()).Connect(connect)
	if got := c.Next(); !strings.HasPrefix(got, "CONNACK 0") || strings.Contains(got, "present") != present {
		t.Fatalf("got %s, want the session present: %v", got, present)
	}
	return c
}

// A client resumes its session unless it asks for a new one. The settings of the later connection
// decide how long the session and its consumers are kept afterwards.
func TestSessionsThatAreResumed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		expires := func(seconds uint32) mqtttest.Connect {
			return mqtttest.Connect{V5: true, Properties: packet.Properties{{ID: packet.SessionExpiry, Number: seconds}}}
		}
		const grace, forEver = 5 * time.Minute, 0
		for i, c := range []struct {
			name          string
			first, second mqtttest.Connect
			resumed       bool          // the second connection resumes the session
			kept          bool          // the session outlives the second connection
			stay          time.Duration // the consumers' inactive threshold during the second connection
		}{
			{"kept, kept", kept, kept, true, true, forEver},
			{"kept, clean", kept, clean, false, false, 0},
			{"clean, kept", clean, kept, false, true, 0},
			{"kept, no expiry", kept, resumes5, true, false, grace},
			{"expiry, no expiry", kept5, resumes5, true, false, grace},
			{"no expiry, no expiry", resumes5, resumes5, false, false, 0},
			{"kept, expiry", kept, expires(100), true, true, 100*time.Second + grace},
			{"expiry, longer", expires(100), expires(1000), true, true, 1000*time.Second + grace},
			{"expiry, shorter", expires(1000), expires(100), true, true, 100*time.Second + grace},
			{"expiry, for ever", expires(100), expires(1<<32 - 1), true, true, forEver},
			{"expiry, kept", expires(100), kept, true, true, forEver},
			{"expiry, new", kept5, starts5, false, true, 0},
		} {
			virtualtest.Step(t, c.name, func() {
				id := fmt.Sprintf("client%d", i)
				d := mqtttest.Login(t, s.MQTTAddr(), named(c.first, id))
				d.Subscribe(1, "1"+id, "2"+id+"/#").Want("SUBACK 1 [1 2]").Disconnect()
				p := mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{Clean: true})
				p.Pub(id, "waits", 1).Want("PUBACK 1")
				d = wantPresent(t, s, named(c.second, id), c.resumed)
				if c.resumed {
					l := &mqttListener{t, d}
					l.want("waits")
					for _, stream := range []string{"$MQTT_msgs", "$MQTT_out"} {
						for _, cfg := range s.consumers(stream) {
							if (strings.Contains(cfg.FilterSubject+strings.Join(cfg.FilterSubjects, ""), id) || stream == "$MQTT_out") && cfg.InactiveThreshold != c.stay {
								t.Errorf("consumer %s stays for %v, want %v", cfg.Name, cfg.InactiveThreshold, c.stay)
							}
						}
					}
				}
				d.Disconnect()
				wantPresent(t, s, named(resumes5, id), c.kept).Disconnect()
				basetest.Until(t, "nothing is left of the session", func() bool { return len(s.consumers("$MQTT_msgs"))+len(s.consumers("$MQTT_out")) == 0 })
			})
		}
	})
}

func (s *mqttServer) consumers(stream string) (all []jetstream.ConsumerConfig) {
	s.t.Helper()
	js := s.connect()
	defer js.Conn().Close()
	st, err := js.Stream(context.Background(), stream)
	if err != nil {
		s.t.Fatal(err)
	}
	list := st.ListConsumers(context.Background())
	for info := range list.Info() {
		all = append(all, info.Config)
	}
	if list.Err() != nil {
		s.t.Fatal(list.Err())
	}
	return all
}

// TestLargeSession checks that a session can be created, resumed and changed even if it has more
// subscriptions than JetStream's request queues hold.
func TestLargeSession(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		// One stream gets a quarter of the limit.
		s := startMQTTWith(t, "request_queue_limit: 600, info_queue_limit: 150")
		const count = 1000
		var filters []string
		for i := range count {
			filters = append(filters, fmt.Sprintf("1a/%d", i))
		}
		granted := strings.TrimSuffix(strings.Repeat("1 ", count), " ")
		device := mqtttest.Connect{ID: "device", V5: true, Clean: true}
		for expiry := uint32(1000); expiry < 1003; expiry++ {
			device.Properties = packet.Properties{{ID: packet.SessionExpiry, Number: expiry}}
			c := mqtttest.Dial(t, s.MQTTAddr()).Connect(device)
			if got := c.Next(); !strings.HasPrefix(got, "CONNACK 0") || strings.Contains(got, "present") == device.Clean {
				t.Fatalf("with the expiry %d: %s", expiry, got)
			}
			if device.Clean {
				c.Subscribe(1, filters...).Want("SUBACK 1 [" + granted + "]")
				device.Clean = false
			}
			mqtttest.Login(t, s.MQTTAddr(), clean).Pub(filters[count-1][1:], "x", 1).Want("PUBACK 1")
			if got := c.Next(); !strings.HasPrefix(got, "PUBLISH a/999 ") {
				t.Fatal(got)
			}
			c.Close()
		}
	})
}

// TestClientsWithOneID checks that two clients with the same ID that keep replacing each other are
// delayed, on whichever servers they connect.
func TestClientsWithOneID(t *testing.T) {
	for _, n := range []int{1, 3} {
		virtualtest.Case(t, fmt.Sprint(n), func(t *testing.T) {
			used := startCluster(t).Servers[:n]
			const rivals = 2 // connections that have to wait for a second each
			var began time.Time
			for i := range len(used) + 1 + rivals {
				if i == len(used) {
					began = time.Now()
				}
				mqtttest.Login(t, used[i%len(used)].MQTTAddr(), named(clean, "twin"))
			}
			if took := time.Since(began); took < rivals*time.Second {
				t.Errorf("%d connections were accepted within %v", rivals, took)
			}
		})
	}
}
