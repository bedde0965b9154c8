package router

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"weir/internal/auth/account"
	"weir/internal/base/basetest"
)

// changing is a topology whose links, subscriptions and processes change at random while interest
// updates are in flight.
type changing struct {
	topology
	rand  *rand.Rand
	links []*changingLink
	subs  []*changingSub
	// published is the number of the last message.
	published int
	log       []string // the steps so far
}

// changingLink is a link from a server to one of several others, like a leaf node's link to a hub
// cluster. It connects to one of them at a time.
type changingLink struct {
	from         string
	to           []string
	kindA, kindB Kind
	unlink       func() // nil while the link is down
	now          string
}

type changingSub struct {
	fakeClient
	server, subject, queue string
	sub                    *Sub
}

// changingShapes are lines "NAME CLUSTER" of servers, then "leaf SERVER HUB..." or
// "gateway SERVER SERVER...": the first is linked with one of the others.
var changingShapes = []string{
	"a A, b B, c C, leaf b a, leaf c a",
	"a A, b B, c C, leaf b a, leaf c b",
	"h1 H, h2 H, h3 H, k1 K, k2 K, l L, leaf k1 h1 h2 h3, leaf k2 h1 h2 h3, leaf l h1 h2 h3",
	"e1 E, e2 E, w1 W, w2 W, n N, gateway e1 w1 w2, gateway e2 w1 w2, gateway w1 e1 e2, gateway w2 e1 e2," +
		"gateway e1 n, gateway e2 n, gateway n e1 e2, gateway w1 n, gateway w2 n, gateway n w1 w2",
	"e1 E, e2 E, w W, k1 K, k2 K, l L, gateway e1 w, gateway e2 w, gateway w e1 e2, leaf k1 e1 e2, leaf k2 e1 e2, leaf l w",
}

func newChanging(t *testing.T, shape string, seed uint64) *changing {
	x := &changing{topology: topology{t: t, acc: account.New("A"), servers: map[string]*linkedRouter{}}, rand: rand.New(rand.NewPCG(seed, 0))}
	for part := range strings.SplitSeq(shape, ",") {
		switch words := strings.Fields(part); words[0] {
		case "leaf":
			x.links = append(x.links, &changingLink{from: words[1], to: words[2:], kindA: KindLeaf, kindB: KindHub})
		case "gateway":
			x.links = append(x.links, &changingLink{from: words[1], to: words[2:], kindA: KindGateway, kindB: KindGateway})
		default:
			for _, name := range slices.Sorted(maps.Keys(x.servers)) {
				if x.servers[name].cluster == words[1] {
					x.links = append(x.links, &changingLink{from: words[0], to: []string{name}, kindA: KindRoute, kindB: KindRoute})
				}
			}
			x.servers[words[0]] = &linkedRouter{New(seed), words[0], words[1]}
		}
	}
	x.mend()
	return x
}

func (x *changing) mend() {
	for _, l := range x.links {
		if l.unlink == nil {
			l.now = l.to[x.rand.IntN(len(l.to))]
			l.unlink = x.link(l.from, l.now, l.kindA, l.kindB, false)
		}
	}
}

func (x *changing) cut(l *changingLink) {
	if l.unlink != nil {
		l.unlink()
		l.unlink = nil
	}
}

// restart replaces a server's router with a new one, which drops its links and clients.
func (x *changing) restart(name string) {
	for _, l := range x.links {
		if l.from == name || l.now == name {
			x.cut(l)
		}
	}
	x.servers[name].Router = New(x.rand.Uint64())
	x.subs = slices.DeleteFunc(x.subs, func(s *changingSub) bool { return s.server == name })
}

func (x *changing) one() string {
	names := slices.Sorted(maps.Keys(x.servers))
	name := names[x.rand.IntN(len(names))]
	switch dice := x.rand.IntN(100); {
	case dice < 30:
		s := &changingSub{server: name, subject: x.subject(), queue: []string{"", "q", "r"}[x.rand.IntN(3)]}
		s.sub = mustSubscribe(x.t, x.servers[name].Router, x.acc, s, s.subject, s.queue, "1")
		x.subs = append(x.subs, s)
		return fmt.Sprintf("%s subscribes to %s %s", name, s.subject, s.queue)
	case dice < 55 && len(x.subs) > 0:
		i := x.rand.IntN(len(x.subs))
		s := x.subs[i]
		x.servers[s.server].Unsubscribe(s.sub)
		x.subs = slices.Delete(x.subs, i, i+1)
		return fmt.Sprintf("%s leaves %s %s", s.server, s.subject, s.queue)
	case dice < 65:
		l := x.links[x.rand.IntN(len(x.links))]
		x.cut(l)
		return fmt.Sprintf("%s loses %s", l.from, l.now)
	case dice < 75:
		x.mend()
		return "all links are mended"
	case dice < 77:
		x.restart(name)
		return name + " restarts"
	default:
		for range x.rand.IntN(10) {
			if len(x.tellers) > 0 {
				x.tellers[x.rand.IntN(len(x.tellers))].step()
			}
		}
		return "some interest arrives"
	}
}

func (x *changing) subject() string { return fmt.Sprintf("s.%d", x.rand.IntN(3)) }

// publishes publishes a message on a server and returns an error if a subscriber or queue group
// receives it more than once. If settled is true, each must receive it exactly once.
func (x *changing) publishes(from, subj string, settled bool) error {
	x.published++
	text := fmt.Sprint(x.published)
	x.servers[from].Publish(x.acc, FromClient(&fakeClient{}, false, nil), &Msg{Subject: []byte(subj), Payload: []byte(text)})
	got := map[string]int{}
	for i, s := range x.subs {
		if s.subject != subj {
			continue
		}
		who := "group " + s.queue
		if s.queue == "" {
			who = fmt.Sprintf("client %d on %s", i, s.server)
		}
		got[who] += len(s.got)
		s.got = nil
	}
	for who, n := range got {
		if n > 1 || settled && n != 1 {
			return fmt.Errorf("%s gets a message of %s on %s %d times", who, from, subj, n)
		}
	}
	return nil
}

// check restores all links, lets interest settle, and checks that each message reaches every
// subscriber once.
func (x *changing) check() error {
	x.mend()
	x.settle()
	for i := range 3 {
		for _, name := range slices.Sorted(maps.Keys(x.servers)) {
			for range 3 {
				if err := x.publishes(name, fmt.Sprintf("s.%d", i), true); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (x *changing) leave() error {
	for _, s := range x.subs {
		x.servers[s.server].Unsubscribe(s.sub)
	}
	x.subs = nil
	x.settle()
	for name, r := range x.servers {
		if len(r.interest) > 0 {
			return fmt.Errorf("%s has interest left: %v", name, slices.Collect(maps.Keys(r.interest)))
		}
	}
	return nil
}

// TestChangingLinks changes links and subscriptions at random. No message may arrive twice
// meanwhile, and once interest has settled each message must arrive once.
func TestChangingLinks(t *testing.T) {
	for i, shape := range changingShapes {
		for seed := range uint64(basetest.Rounds(40)) {
			x := newChanging(t, shape, seed)
			var err error
			for step := 0; step < 200 && err == nil; step++ {
				x.log = append(x.log, x.one())
				names := slices.Sorted(maps.Keys(x.servers))
				if x.rand.IntN(3) == 0 {
					err = x.publishes(names[x.rand.IntN(len(names))], x.subject(), false)
				}
				if step%40 == 39 && err == nil {
					x.log = append(x.log, "all is quiet")
					err = x.check()
				}
			}
			if err == nil {
				err = x.leave()
			}
			if err != nil {
				t.Errorf("shape %d, seed %d: %v, after\n%s", i, seed, err, strings.Join(x.log[max(0, len(x.log)-60):], "\n"))
				break
			}
		}
	}
}
