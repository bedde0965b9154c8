package sim

import (
	"testing"
	"time"

	"weir/internal/protocol/api"
)

// Of the consumers without a durable name, only those with acks and a long threshold are copied.
func TestPodsKeepLastingConsumers(t *testing.T) {
	playPods(t, 3, func(p *pods) {
		n := p.nodes[0]
		for _, other := range p.nodes[1:] {
			p.network.SetDelay(n.name, other.name, 50*time.Millisecond)
		}
		for _, cfg := range []api.ConsumerConfig{
			{Name: "ordered", AckPolicy: api.AckNone, InactiveThreshold: 5 * time.Minute},
			{Name: "brief", AckPolicy: api.AckExplicit, InactiveThreshold: 30 * time.Second},
			{Name: "lasting", AckPolicy: api.AckExplicit, InactiveThreshold: time.Minute},
		} {
			p.must(n, apiPrefix+"CONSUMER.CREATE."+n.name+"."+cfg.Name, api.ConsumerCreateRequest{Stream: n.name, Config: cfg})
		}
		p.consumers[n.name]["lasting"] = ""
		p.wipe(n)
		p.network.Heal()
		p.start(n)
		p.settle(10 * time.Second)
		p.check()
	})
}
