package endtoend

import (
	"context"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/host/virtual/virtualtest"
)

func TestClientsConnectWhileNothingCanBeStored(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startMQTTWith(t, "max_file_store: 1MB")
		clean := mqtttest.Connect{Clean: true}
		mqtttest.Login(t, s.MQTTAddr(), clean).Disconnect() // creates the MQTT streams
		js := s.connect()
		defer js.Conn().Close()
		_, err := js.CreateStream(context.Background(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}})
		if err != nil {
			t.Fatal(err)
		}
		for n := 0; err == nil; n++ {
			_, err = js.Publish(context.Background(), "s", make([]byte, 1<<16))
			if n > 100 {
				t.Fatal("the store takes more than it may")
			}
		}
		s.restart()
		mqtttest.Login(t, s.MQTTAddr(), clean).Ping().Want("PINGRESP")
	})
}
