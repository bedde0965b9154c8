package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/state/msg"
)

// A world may have a leaf node, for which the cluster is the hub. Each has its own JetStream
// domain. The clients of all workloads also connect to the leaf node, and use the hub's streams
// from there.
const (
	hubDomain  = "hub"
	edgeDomain = "edge"
)

// domainPrefix begins the subjects of the JetStream API of a domain.
func domainPrefix(domain string) string { return "$JS." + domain + ".API" }

func (n *node) isLeaf() bool { return n == n.world.leaf }

// leafFault injects or repairs a fault of the leaf node or its link. The leaf node's disk has the
// only copy of its streams, and is never lost or damaged.
func (w *world) leafFault() {
	n := w.leaf
	switch p := w.rand.IntN(100); {
	case !n.up():
		w.logf("start %s", n.name)
		w.startNode(n)
	case p < 15:
		w.crash(n)
	case p < 20:
		w.logf("stop %s", n.name)
		n.disk.hang.end()
		n.stop()
	case p < 35:
		w.partition(n)
	case p < 55:
		w.suspendForAWhile(n)
	case p < 70:
		w.slowDown(n)
	default:
		w.mend(n)
	}
}

// edge has streams that are copied over the leaf node's link, in both directions. The hub collects
// the leaf node's sales, as a mirror or as the source of a work queue, and the leaf node mirrors
// the hub's prices. Each acknowledged message reaches the copy, once and in order, and the work
// queue keeps nothing.
type edge struct {
	world               *world
	sales, localPrices  api.StreamConfig // on the leaf node
	prices, allSales    api.StreamConfig // on the hub
	seller, priceSetter publisher
}

func newEdge(w *world) side {
	e := &edge{
		world: w, sales: plainStream("SALES", "sales.>", 1), prices: plainStream("PRICES", "prices.>", 3),
		allSales: plainStream("ALL_SALES", "", 3), localPrices: plainStream("LOCAL_PRICES", "", 1),
		seller:      publisher{world: w, inbox: "edge.sale.", subjects: "sales.", letter: "s"},
		priceSetter: publisher{world: w, inbox: "edge.price.", subjects: "prices.", letter: "p"},
	}
	from := func(domain, name string) *api.StreamSource {
		return &api.StreamSource{Name: name, External: &api.ExternalStream{APIPrefix: domainPrefix(domain)}}
	}
	e.localPrices.Subjects, e.localPrices.Mirror = nil, from(hubDomain, e.prices.Name)
	e.allSales.Subjects = nil
	if w.chance(50) {
		e.sales.Retention, e.allSales.Sources = api.WorkQueueRetention, []*api.StreamSource{from(edgeDomain, e.sales.Name)}
	} else {
		e.allSales.Mirror = from(edgeDomain, e.sales.Name)
	}
	for _, cfg := range []api.StreamConfig{e.sales, e.localPrices} {
		w.history.asks = append(w.history.asks, &ask{domain: edgeDomain, subject: "STREAM.CREATE." + cfg.Name, body: cfg})
	}
	return e
}

func (e *edge) streams() []api.StreamConfig { return []api.StreamConfig{e.prices, e.allSales} }

func (e *edge) step(n *node) {
	u := &e.priceSetter
	if e.world.chance(60) {
		u = &e.seller
		if e.world.leaf.runs() {
			n = e.world.leaf
		}
	}
	u.retry(n)
	for range e.world.rand.IntN(6) {
		u.publish(n)
	}
}

func (e *edge) heard(_ *life, rest string, m *message) {
	switch kind, id, _ := strings.Cut(rest, "."); kind {
	case "sale":
		e.seller.answered(id, m.Payload)
	case "price":
		e.priceSetter.answered(id, m.Payload)
	}
}

func (e *edge) unsettled(n *node) (left string) {
	e.seller.retry(n)
	e.priceSetter.retry(n)
	if list := append(e.seller.unacknowledged(), e.priceSetter.unacknowledged()...); len(list) > 0 {
		return fmt.Sprintf("%d publishes are not acknowledged, %s for one", len(list), list[0].id)
	}
	e.compare(func(format string, args ...any) { left = fmt.Sprintf(format, args...) })
	return left
}

func (e *edge) check() { e.compare(e.world.fail) }

// compare calls fail for each stream that lacks replicas or does not hold the expected messages.
func (e *edge) compare(fail func(string, ...any)) {
	holds := func(cfg api.StreamConfig, want []*publication) {
		slices.SortFunc(want, func(a, b *publication) int { return int(a.seq) - int(b.seq) })
		replicas := 0
		e.world.eachReplica(cfg.Name, func(*node, *replica.Stream) { replicas++ })
		if replicas != cfg.Replicas {
			fail("%s has %d replicas, not %d", cfg.Name, replicas, cfg.Replicas)
		}
		e.world.eachContent(cfg.Name, func(n *node, _ *replica.Stream, list []msg.Message) {
			same := func(m msg.Message, p *publication) bool {
				return string(m.Data) == p.id && (m.Seq == p.seq || cfg.Sources != nil)
			}
			if !slices.EqualFunc(list, want, same) {
				fail("%s on %s has %d messages, which differ from the %d that it should have", cfg.Name, n.name, len(list), len(want))
			}
		})
	}
	holds(e.prices, e.priceSetter.acknowledged())
	holds(e.localPrices, e.priceSetter.acknowledged())
	holds(e.allSales, e.seller.acknowledged())
	if e.sales.Retention == api.WorkQueueRetention {
		holds(e.sales, nil)
	} else {
		holds(e.sales, e.seller.acknowledged())
	}
}

// TestLeafNode runs schedules with a leaf node, in which servers are suspended for long.
func TestLeafNode(t *testing.T) {
	runSchedules(t, func(o *Options) { o.Nodes, o.Leaf, o.Suspending, o.Steps = 3, true, true, 200 })
}
