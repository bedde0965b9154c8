package endtoend

import (
	"fmt"
	"strings"
	"testing"

	"weir/internal/base/basetest"
	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual/virtualtest"
)

// A client receives a retained message that is published on another server of the cluster at the
// same moment as the client subscribes.
func TestMQTTRetainedWhileSubscribing(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := startCluster(t)
		var clients []*mqtttest.Client
		for _, s := range c.Servers {
			clients = append(clients, mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{Clean: true}))
		}
		subscriber, copies := make(map[string]*mqtttest.Client), make(map[string]int)
		for i := range max(100, basetest.Rounds(500)) {
			from, to := clients[i%3], clients[(i+1+i/3%2)%3]
			topic := fmt.Sprintf("r/%d", i)
			said := make(chan struct{})
			go func() {
				defer close(said)
				from.Publish(packet.Publish{Topic: []byte(topic), Payload: []byte("x"), Retain: true})
			}()
			subscriber[topic] = to
			to.Subscribe(1, "0"+topic)
			for answered := false; !answered || copies[topic] == 0; { // the message may come first
				got := to.Next()
				if got == "SUBACK 1 [0]" && !answered {
					answered = true
					continue
				}
				// The message may arrive twice, as a retained and as a live message. The second
				// copy can arrive after the next SUBSCRIBE.
				text := strings.Fields(got)
				if len(text) < 4 || text[0] != "PUBLISH" || text[2] != `"x"` || text[3] != "q0" || subscriber[text[1]] != to {
					t.Fatalf("%d: %s", i, got)
				}
				copies[text[1]]++
				if copies[text[1]] > 2 {
					t.Fatalf("%d: %s comes again and again", i, got)
				}
			}
			<-said
		}
	})
}

// When retained messages are set and deleted in quick succession, as when devices are renamed, the
// last operation on each topic wins.
func TestMQTTRetainedSetAndDeleted(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startListening(t, "")
		p := mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{Clean: true})
		say := func(topic, payload string, qos byte) {
			p.Publish(packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: qos, ID: uint16(qos), Retain: true})
		}
		for i := range 100 {
			topic := fmt.Sprintf("old/%d", i)
			say(topic, "x", 0)
			say(topic, "", 0)
			say("new", "", 0)
			say("new", fmt.Sprint(i), 0)
		}
		say("end", "", 1)
		p.Want("PUBACK 1")
		p.Subscribe(1, "0#").Want("SUBACK 1 [0]", `PUBLISH new "99" q0 retain`)
		p.Ping().Want("PINGRESP")
	})
}
