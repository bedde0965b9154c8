package endtoend

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"weir/internal/base/basetest"
	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual/virtualtest"
)

// retain publishes retained messages.
func retain(t *testing.T, s *mqttServer, topics []string, size int, qos func(i int) byte) {
	t.Helper()
	p := mqtttest.Login(t, s.MQTTAddr(), clean)
	payload := []byte(strings.Repeat("x", size))
	for i, topic := range topics {
		p.Publish(packet.Publish{Topic: []byte(topic), Payload: payload, QoS: qos(i), ID: 1, Retain: true})
		if qos(i) > 0 {
			p.Want("PUBACK 1")
		}
	}
	p.Ping().Want("PINGRESP").Disconnect()
}

func always(qos byte) func(int) byte { return func(int) byte { return qos } }

// nextTopic returns the topic of the next PUBLISH, which it acknowledges.
func nextTopic(t *testing.T, c *mqtttest.Client) string {
	t.Helper()
	text := c.Next()
	topic, _, _ := strings.Cut(strings.TrimPrefix(text, "PUBLISH "), " ")
	if _, after, ok := strings.Cut(text, " id="); ok {
		id, _, _ := strings.Cut(after, " ")
		acknowledge(t, c, 1, id)
	}
	return topic
}

// A client that subscribes to many filters and acknowledges nothing does not fill the memory of the
// server. It receives all retained messages once it acknowledges.
func TestRetainedMessagesForManyFilters(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		const count, levels, size = 30, 4, 100 << 10
		topics := make([]string, count)
		for i := range topics {
			topics[i] = fmt.Sprintf("r/%d%s", i, strings.Repeat("/a", levels))
		}
		retain(t, s, topics, size, always(1))
		device := kept5
		device.Properties = append(device.Properties, packet.Property{ID: packet.ReceiveMaximum, Number: 1})
		c := mqtttest.Login(t, s.MQTTAddr(), device)
		before := heap()
		var first string
		for n := range 1 << levels {
			filter := "1r/+"
			for level := range levels {
				filter += [...]string{"/a", "/+"}[n>>level&1]
			}
			c.Subscribe(1, filter).Want("SUBACK 1 [1]")
			if n == 0 {
				first = c.Next()
			}
		}
		c.Ping().Want("PINGRESP")
		if grown := int(heap()-before) >> 20; grown > 16 {
			t.Errorf("%d MB wait for the client", grown)
		}
		_, id, _ := strings.Cut(first, " id=")
		acknowledge(t, c, 1, id)
		got := map[string]int{topics[0]: 1}
		for range count<<levels - 1 {
			got[nextTopic(t, c)]++
		}
		for _, topic := range topics {
			if got[topic] != 1<<levels {
				t.Errorf("%s came %d times", topic, got[topic])
			}
		}
		c.Ping().Want("PINGRESP")
	})
}

func heap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // the first collection keeps the contents of pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// All retained messages arrive in order, even if JetStream returns them in several answers.
func TestLargeRetainedMessages(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		var topics []string
		for i := range 40 {
			topics = append(topics, fmt.Sprintf("r/%d", i))
			if i == 20 {
				topics = append(topics, "r")
			}
		}
		retain(t, s, topics, 900<<10, always(1))
		c := mqtttest.Login(t, s.MQTTAddr(), clean)
		c.Subscribe(1, "1r/#").Want("SUBACK 1 [1]")
		for _, want := range topics {
			if got := nextTopic(t, c); got != want {
				t.Fatalf("got %s, want %s", got, want)
			}
		}
		c.Ping().Want("PINGRESP")
	})
}

// Retained messages that a client received with QoS 0 are not repeated along with its
// unacknowledged retained messages.
func TestRetainedMessagesWithQoS0ComeOnce(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		topics := []string{"r/0", "r/1", "r/2", "r/3", "r/4", "r/5"}
		retain(t, s, topics, 1, func(i int) byte { return byte(i+1) % 2 })
		device := named(kept5, "device")
		device.Properties = append(device.Properties, packet.Property{ID: packet.ReceiveMaximum, Number: 1})
		c := mqtttest.Login(t, s.MQTTAddr(), device)
		c.Subscribe(1, "1r/+").Want("SUBACK 1 [1]")
		for _, want := range []string{"r/1", "r/3", "r/5", "r/0"} {
			if got := c.Next(); !strings.HasPrefix(got, "PUBLISH "+want) {
				t.Fatalf("got %s, want %s", got, want)
			}
		}
		c.Close()
		c = wantPresent(t, s, device, true)
		for _, want := range []string{"r/0", "r/2", "r/4"} {
			if got := nextTopic(t, c); got != want {
				t.Fatalf("got %s, want %s", got, want)
			}
		}
		c.Ping().Want("PINGRESP")
	})
}
