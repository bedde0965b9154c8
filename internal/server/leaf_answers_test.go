package server_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// A message within max_payload makes an answer beyond it. The client gets an error that says so,
// and the link stays.
func TestLargeAnswerEndsNoLeafLink(t *testing.T) {
	const limit, store = "max_payload: 4096\n", "jetstream { domain: far, store_dir: /store }"
	for name, more := range map[string][2]string{"hub": {store, ""}, "leaf": {"", store}} {
		virtualtest.Case(t, "stream at the "+name, func(t *testing.T) {
			hub := startHub(t, "", limit+more[0])
			leaf := startLeaf(t, "leaf", hub, "", limit+more[1])
			linked(t, 1, hub, leaf)
			near, far := servertest.Connect(t, leaf, ""), servertest.Connect(t, hub, "")
			if name == "leaf" {
				near, far = far, near
			}
			js, err := jetstream.NewWithDomain(near, "far")
			if err != nil {
				t.Fatal(err)
			}
			reaches(t, near, "sync", servertest.Subscribe(t, far, "sync", ""))
			for name, direct := range map[string]bool{"API": false, "DIRECT": true} {
				s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, AllowDirect: direct})
				if err != nil {
					t.Fatal(err)
				}
				if _, err := js.Publish(t.Context(), name, make([]byte, 4090)); err != nil {
					t.Fatal(err)
				}
				if _, err := s.GetMsg(t.Context(), 1); err == nil || !strings.Contains(err.Error(), "leaf node link is 4096") {
					t.Errorf("%s: got %v", name, err)
				}
			}
		})
	}
}
