package weirtest_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/weirtest"
)

// An embedded server has the streams of its configuration when its first client connects.
func TestStreamsOfTheConfiguration(t *testing.T) {
	s := weirtest.NewServer(t, weirtest.Config(`jetstream { streams { JOBS { consumers { workers {} } } }, key_value { settings {} } }`))
	js, err := jetstream.New(s.Connect())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := js.Consumer(t.Context(), "JOBS", "workers"); err != nil {
		t.Error(err)
	}
	if _, err := js.KeyValue(t.Context(), "settings"); err != nil {
		t.Error(err)
	}
}
