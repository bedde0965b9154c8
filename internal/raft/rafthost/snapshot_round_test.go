package rafthost

import (
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
)

// rounds has the machines of a cluster catch up in rounds, and records the offers that they get.
type rounds struct {
	mayFinish atomic.Bool
	search    time.Duration // how long a sender has nothing to write
	padding   int           // bytes that a sender writes before the snapshot
	ask       func(*Offer) io.Reader

	mu      sync.Mutex
	history []byte // of the first offer
	offers  []judgement
}

// judgement is what an offer says of the receiver's state, and of the snapshot of the first offer.
type judgement struct{ continues, includesFirst bool }

type roundMachine struct {
	*machine
	*rounds
}

type roundImage struct {
	Snapshot
	*rounds
}

func (m roundMachine) Snapshot() (Snapshot, error) {
	image, err := m.machine.Snapshot()
	return roundImage{image, m.rounds}, err
}

func (i roundImage) WriteRound(w io.Writer, request []byte, _ func() bool) error {
	if string(request) != "request" {
		return fmt.Errorf("the request is %q", request)
	}
	time.Sleep(i.search)
	if _, err := w.Write(make([]byte, i.padding)); err != nil {
		return err
	}
	_, err := i.WriteTo(w)
	return err
}

func (m roundMachine) CatchUp(offer *Offer) (bool, error) {
	m.note(offer)
	in := m.ask(offer)
	if !m.mayFinish.Load() {
		_, err := io.Copy(io.Discard, in)
		return false, err
	}
	err := m.Restore(offer.Index, in)
	return err == nil, err
}

func (r *rounds) note(offer *Offer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.history == nil {
		r.history = offer.History
	}
	r.offers = append(r.offers, judgement{offer.Continues, offer.Includes(r.history)})
}

func (r *rounds) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.offers)
}

// wantOffers checks the offers since the last call, and returns their number.
func (r *rounds) wantOffers(t *testing.T, want judgement) int {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	offers := r.offers
	r.offers = nil
	for _, got := range offers {
		if got != want {
			t.Fatalf("an offer has %+v, want %+v", got, want)
		}
	}
	return len(offers)
}

// openInRounds opens group 7 on three nodes.
func (c *cluster) openInRounds(r *rounds) {
	if r.ask == nil {
		r.ask = func(o *Offer) io.Reader { return o.Ask([]byte("request")) }
	}
	c.wrap = func(m *machine) Machine { return roundMachine{m, r} }
	c.openAll(7, 1, 2, 3)
	c.putMany(7, 5)
	c.converged(7, 1, 2, 3)
}

// leaveThirdBehind kills node 3, and has the others drop the entries that it needs.
func (c *cluster) leaveThirdBehind() {
	c.machine(3, 7).checkpoint()
	c.kill(3)
	c.putMany(7, 20)
	c.compact(7)
	c.put(7, "behind the image")
}

// TestOfferOfAnotherHistory sets a majority back while the third replica catches up. That replica
// returns after more elections than logs remember, so it follows the new leader. Only the offer
// then tells its machine that neither its state nor its earlier rounds fit the snapshot.
func TestOfferOfAnotherHistory(t *testing.T) {
	simulate(t, 3, func(c *cluster) {
		r := new(rounds)
		c.openInRounds(r)
		time.Sleep(time.Second)
		disks := map[base.NodeID]*vfs.MemFS{}
		for id := base.NodeID(1); id <= 2; id++ {
			disks[id] = c.nodes[id].fs.CrashClone(vfs.CrashCloneCfg{})
		}
		c.putMany(7, 5)
		c.converged(7, 1, 2, 3)
		c.leaveThirdBehind()
		c.revive(3)
		c.until("a round", func() bool { return r.count() > 0 })
		c.put(7, "between the rounds")
		before := r.count()
		c.until("later rounds", func() bool { return r.count() > before+1 })
		c.kill(3)
		r.wantOffers(t, judgement{true, true})

		for id := range disks {
			c.kill(id)
		}
		for id, disk := range disks {
			c.nodes[id].fs, c.nodes[id].machines[7] = disk, newMachine()
			c.revive(id)
		}
		c.putMany(7, 40)
		for range maxReigns + 1 {
			lead := c.leader(7)
			c.must(c.group(lead, 7).TransferLeader(replica(7, 3-lead).ID))
			c.until("the next leader", func() bool { return c.machine(3-lead, 7).lead().Ready })
		}
		c.compact(7)
		c.put(7, "behind the image")
		r.mayFinish.Store(true)
		c.revive(3)
		c.until("the other history", func() bool { return c.machine(3, 7).get().Hash == c.machine(1, 7).get().Hash })
		if r.wantOffers(t, judgement{false, false}) == 0 {
			t.Error("the replica has caught up without an offer")
		}
	})
}

// One round is enough although the receiver's request is lost, or the sender searches for longer
// than a transfer may be silent.
func TestRoundOutlastsSilence(t *testing.T) {
	for name, disturb := range map[string]func(*cluster, *rounds){
		"a long search": func(_ *cluster, r *rounds) { r.search = 3 * snapshotTimeout },
		"a lost request": func(c *cluster, r *rounds) {
			r.ask = func(o *Offer) io.Reader {
				c.net.mute(3, o.s.peer, true)
				defer c.net.mute(3, o.s.peer, false)
				return o.Ask([]byte("request"))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, func(c *cluster) {
				r := new(rounds)
				r.mayFinish.Store(true)
				disturb(c, r)
				c.openInRounds(r)
				c.leaveThirdBehind()
				c.revive(3)
				c.converged(7, 1, 2, 3)
				if n := r.wantOffers(t, judgement{true, true}); n != 1 {
					t.Errorf("%d rounds", n)
				}
			})
		})
	}
}
