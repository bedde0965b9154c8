package runner

import (
	"fmt"
	"testing"
	"time"

	"weir/internal/protocol/api"
)

// rushing runs f with a consumer that has max_deliver, and has delivered 21 of 1,000 messages so
// fast that it may reserve 20 more. From then on no delta is committed.
func rushing(t *testing.T, change func(*api.ConsumerConfig), f func(w *world)) {
	t.Helper()
	cfg := explicit()
	cfg.MaxDeliver = 2
	change(&cfg)
	bubble(t, cfg, func(w *world) {
		for range 1000 {
			w.store.add("s", "x")
		}
		w.pull("a", "20")
		for seq := range uint64(20) {
			w.ack(1, seq+1, seq+1, "", "")
		}
		w.after(reservePeriod)
		w.pull("a", "1")
		w.lines()
		w.set(func() { w.stalled = true })
		f(w)
	})
}

func unchanged(*api.ConsumerConfig) {}

// sentOf returns how many messages a pull gets.
func (w *world) sentOf(batch int) int {
	w.pull("a", fmt.Sprint(batch))
	return len(w.lines())
}

func (w *world) resume() {
	w.set(func() { w.stalled = false })
	w.commit()
	w.settle()
}

func TestWhatIsReserved(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*api.ConsumerConfig)
		want   int
	}{
		"as many as were just delivered":  {unchanged, 20},
		"half the room for pending acks":  {func(c *api.ConsumerConfig) { c.MaxAckPending = 21 }, 10},
		"nothing with a limit of 1":       {func(c *api.ConsumerConfig) { c.MaxDeliver = 1 }, 0},
		"nothing with the ack policy all": {func(c *api.ConsumerConfig) { c.AckPolicy = api.AckAll }, 0},
		"nothing with dead letters":       {func(c *api.ConsumerConfig) { c.Metadata = map[string]string{"weir.dead_letter": "dead"} }, 0},
	} {
		rushing(t, c.change, func(w *world) {
			if got := w.sentOf(100); got != c.want {
				t.Errorf("%s: %d messages are sent before their commit, want %d", name, got, c.want)
			}
		})
	}
}

// A redelivery waits for its commit, and reserved messages do not overtake it.
func TestRedeliveryIsNotReserved(t *testing.T) {
	rushing(t, unchanged, func(w *world) {
		w.ack(1, 21, 21, "-NAK", "")
		w.pull("a", "2")
		w.want()
		w.resume()
		w.want("50 a s 2.21.22.T.979 x", "50 a s 1.22.23.T.978 x")
	})
}

// The next runner counts all reserved messages as delivered, accepts their acks, and continues
// after them.
func TestReservationIsInherited(t *testing.T) {
	rushing(t, unchanged, func(w *world) {
		w.sentOf(2)
		w.takeOver()
		w.resume()
		w.ack(1, 22, 22, "", "confirm")
		w.pull("a", "1")
		w.want("50 confirm  ", "50 a s 1.42.42.T.958 x")
		w.after(30 * time.Second)
		w.pull("a", "2")
		w.want("30050 a s 2.21.43.T.958 x", "30050 a s 2.23.44.T.958 x")
	})
}

// A consumer that slows down, is updated or is about to move releases its reservation, so that no
// message loses one of its allowed deliveries.
func TestReservationEnds(t *testing.T) {
	for name, end := range map[string]func(*world){
		"idle":    func(w *world) { w.after(2 * reservePeriod) },
		"updated": func(w *world) { w.run.Update(&w.cfg, nil) },
		"drained": func(w *world) { w.run.Drain(DrainTime, func() {}) },
	} {
		rushing(t, unchanged, func(w *world) {
			w.sentOf(2)
			end(w)
			w.resume()
			w.takeOver()
			w.pull("a", "1")
			if got := w.lines(); len(got) != 1 || w.delivered().Stream != 24 {
				t.Errorf("%s: the next runner sends %q", name, got)
			}
		})
	}
}

// A reservation that commits only after it was released permits no deliveries.
func TestLateCommitGrantsNothing(t *testing.T) {
	rushing(t, unchanged, func(w *world) {
		w.sentOf(15) // asks for a longer reservation
		w.run.Update(&w.cfg, nil)
		w.settle()
		w.commitN(1)
		if got := w.sentOf(1); got != 0 {
			t.Errorf("%d messages are sent before their commit", got)
		}
	})
}
