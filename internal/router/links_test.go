package router

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"weir/internal/auth/account"
	"weir/internal/base"
)

// topology is a set of routers, one per simulated server, with links of every kind between them.
// The transcripts in testdata/links were recorded from nats-server, and these routers must deliver
// the same messages to the same subscribers.
type topology struct {
	t       *testing.T
	acc     *account.Account
	servers map[string]*linkedRouter
	tellers []*teller
	rtt     time.Duration // the last link's round trip; each is longer than the one before
}

type linkedRouter struct {
	*Router
	name, cluster string
}

// linkEnd is a peer as the router on the other end of the link sees it.
type linkEnd struct {
	info PeerInfo
	in   *Inbound // the entry into the peer's router
	msgs int
}

func (e *linkEnd) Info() *PeerInfo        { return &e.info }
func (e *linkEnd) Flush() <-chan struct{} { return nil }
func (e *linkEnd) Deliver(acc string, _ *Batch, m *Msg, queues []string) {
	e.msgs++
	e.in.Deliver([]byte(acc), m, slices.Clone(queues))
}

// routeEnd and gatewayEnd are the ends of routes and gateways, which need more methods than linkEnd
// has.
type (
	routeEnd   struct{ linkEnd }
	gatewayEnd struct {
		linkEnd
		rtt time.Duration
	}
)

func (e *gatewayEnd) RTT() time.Duration { return e.rtt }
func (e *gatewayEnd) CanAnswer() bool    { return true }

// DeliverFromLeaf does not mark the message as coming from a leaf node, because nats-server does
// not either.
func (e *gatewayEnd) DeliverFromLeaf(_, acc string, b *Batch, m *Msg, queues []string) {
	e.Deliver(acc, b, m, queues)
}

func (e *routeEnd) DeliverFromLeaf(cluster, acc string, _ *Batch, m *Msg, queues []string) {
	e.in.DeliverFromLeaf(cluster, []byte(acc), m, slices.Clone(queues))
}
func (e *routeEnd) DeliverToGroups(acc string, _ *Batch, m *Msg, queues []string, attempt int) {
	e.in.DeliverToGroups([]byte(acc), m, slices.Clone(queues), attempt)
}
func (e *routeEnd) Return(acc string, m *Msg, queues []string, attempt int) {
	e.in.Returned([]byte(acc), m, slices.Clone(queues), attempt)
}

// teller queues the interest changes of one router and delivers them to another router later.
type teller struct {
	to  *linkedRouter
	of  Peer
	way []Interest // changes that have not been delivered yet
}

func (l *teller) Interest(i Interest) { l.way = append(l.way, i) }

// step delivers the next change and reports whether there was one.
func (l *teller) step() bool {
	if len(l.way) == 0 {
		return false
	}
	next := l.way[0]
	l.way = l.way[1:]
	l.to.PeerInterest(l.of, next)
	return true
}

// settle lets interest spread until nothing changes.
func (x *topology) settle() {
	for more := true; more; {
		more = false
		for _, l := range x.tellers {
			more = l.step() || more
		}
	}
}

// tell begins to tell one router of the interest of another one.
func (x *topology) tell(to *linkedRouter, of Peer, from *linkedRouter, as Audience) (end func()) {
	l := &teller{to: to, of: of}
	x.tellers = append(x.tellers, l)
	from.AddInterestListener(as, l)
	return func() {
		from.RemoveInterestListener(l)
		x.tellers = slices.DeleteFunc(x.tellers, func(other *teller) bool { return other == l })
		to.PeerGone(of)
	}
}

// link joins two servers until unlink is called. kindA is the kind of a as b sees it, and kindB the
// kind of b as a sees it.
func (x *topology) link(a, b string, kindA, kindB Kind, isolated bool) (unlink func()) {
	from, to := x.servers[a], x.servers[b]
	endOf := func(s *linkedRouter, kind Kind) (Peer, *linkEnd) {
		info := PeerInfo{Kind: kind, Name: s.name}
		switch kind {
		case KindRoute:
			info.Node = base.NodeID(1 + slices.Index(slices.Sorted(maps.Keys(x.servers)), s.name))
			e := &routeEnd{linkEnd: linkEnd{info: info}}
			return e, &e.linkEnd
		case KindGateway:
			x.rtt++
			e := &gatewayEnd{linkEnd{info: info}, x.rtt}
			return e, &e.linkEnd
		case KindLeaf, KindHub:
			info.Cluster = s.cluster
		}
		e := &linkEnd{info: info}
		return e, e
	}
	peerA, endA := endOf(from, kindA)
	peerB, endB := endOf(to, kindB)
	endA.in, endB.in = from.Inbound(peerB, nil), to.Inbound(peerA, nil)
	unlinkA := x.tell(from, peerB, to, Audience{Kind: kindA, Peer: peerA, Isolated: isolated})
	if kindA == KindGateway { // messages go one way, and interest the other way
		return unlinkA
	}
	unlinkB := x.tell(to, peerA, from, Audience{Kind: kindB, Peer: peerB})
	return func() {
		unlinkA()
		unlinkB()
	}
}

// build reads lines "cluster NAME SERVER...", "leaf SERVER HUB...", "isolated SERVER HUB..." for a
// leaf node that requests isolation, and "gateway SERVER SERVER...".
func (x *topology) build(text string) {
	seed := uint64(0)
	add := func(name, cluster string) {
		if x.servers[name] == nil {
			seed++
			x.servers[name] = &linkedRouter{New(seed), name, cluster}
		}
	}
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		switch words[0] {
		case "cluster":
			for i, name := range words[2:] {
				add(name, words[1])
				for _, other := range words[2 : 2+i] {
					x.link(name, other, KindRoute, KindRoute, false)
				}
			}
		case "leaf", "isolated":
			add(words[1], words[1])
			for _, hub := range words[2:] {
				x.link(words[1], hub, KindLeaf, KindHub, words[0] == "isolated")
			}
		case "gateway":
			for _, other := range words[2:] {
				x.link(words[1], other, KindGateway, KindGateway, false)
			}
		default:
			x.t.Fatalf("unknown line %q", line)
		}
	}
	x.settle()
}

// subscriber is a client that a command of the transcript has subscribed at some place.
type subscriber struct {
	fakeClient
	place string
}

// subscribe adds members, given as "SERVER", "SERVER*3" for several of a queue group.
func (x *topology) subscribe(places []string, subj func(place string) string, queue string) (members []*subscriber, end func()) {
	var subs []func()
	for _, place := range places {
		name, n, _ := strings.Cut(place, "*")
		count := 1
		if n != "" {
			if _, err := fmt.Sscan(n, &count); err != nil {
				x.t.Fatal(err)
			}
		}
		for range count {
			c, r := &subscriber{place: place}, x.servers[name]
			s := mustSubscribe(x.t, r.Router, x.acc, c, subj(place), queue, "1")
			members = append(members, c)
			subs = append(subs, func() { r.Unsubscribe(s) })
		}
	}
	x.settle()
	return members, func() {
		for _, unsubscribe := range subs {
			unsubscribe()
		}
		x.settle()
		for _, r := range x.servers {
			for _, p := range r.peers {
				if len(p.interest) > 0 {
					x.t.Errorf("%s still forwards to %s: %v", r.name, p.Info().Name, r.InterestOf(p.Peer))
				}
			}
		}
	}
}

func (x *topology) publish(from, subj string) {
	x.servers[from].Publish(x.acc, FromClient(&fakeClient{}, false, nil), msg(subj))
}

// matrix publishes from each server and shows how often each server received the message. If
// oneSubject is true, all servers subscribe to the same subject. Otherwise each has its own
// subject.
func (x *topology) matrix(oneSubject bool) string {
	names := slices.Sorted(maps.Keys(x.servers))
	subj := func(place string) string { return "of." + place }
	if oneSubject {
		subj = func(string) string { return "of.all" }
	}
	members, end := x.subscribe(names, subj, "")
	defer end()
	var out strings.Builder
	fmt.Fprintf(&out, "from %s\n", strings.Join(names, " "))
	for _, from := range names {
		for _, c := range members {
			c.got = nil
		}
		for _, to := range names {
			x.publish(from, subj(to))
			if oneSubject {
				break
			}
		}
		fmt.Fprintf(&out, "%-4s", from)
		for _, c := range members {
			fmt.Fprintf(&out, " %-*d", len(c.place), len(c.got))
		}
		out.WriteByte('\n')
	}
	return strings.ReplaceAll(out.String(), " \n", "\n")
}

// share publishes to a queue group and shows which part each place with members got.
func (x *topology) share(from string, places []string) string {
	const published = 6000
	members, end := x.subscribe(places, func(string) string { return "jobs" }, "q")
	defer end()
	for range published {
		x.publish(from, "jobs")
	}
	total, got := 0, map[string]int{}
	for _, c := range members {
		got[c.place] += len(c.got)
		total += len(c.got)
	}
	if total != 0 && total != published {
		return fmt.Sprintf("%d messages of %d\n", total, published)
	}
	var parts []string
	for _, place := range places {
		if part := (got[place]*12 + published/2) / published; part > 0 {
			parts = append(parts, fmt.Sprintf("%s %d%%", place, part*100/12))
		}
	}
	if len(parts) == 0 {
		return "nobody\n"
	}
	return strings.Join(parts, ", ") + "\n"
}

func TestLinks(t *testing.T) {
	datadriven.Walk(t, "testdata/links", func(t *testing.T, path string) {
		x := &topology{t: t, acc: account.New("A"), servers: map[string]*linkedRouter{}}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "servers":
				x.build(d.Input)
				return ""
			case "one-subscriber":
				return x.matrix(false)
			case "subscribers-everywhere":
				return x.matrix(true)
			case "queue":
				var out strings.Builder
				for line := range strings.Lines(d.Input) {
					words := strings.Fields(line)
					fmt.Fprintf(&out, "%s: %s", words[0], x.share(words[0], words[1:]))
				}
				return out.String()
			}
			t.Fatalf("unknown command %q", d.Cmd)
			return ""
		})
	})
}
