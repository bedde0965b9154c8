package runner

import (
	"fmt"
	"testing"
	"time"

	"weir/internal/protocol/api"
)

func ackingAll(maxDeliver int) api.ConsumerConfig {
	return api.ConsumerConfig{AckPolicy: api.AckAll, MaxDeliver: maxDeliver}
}

// loseAfterCommit loses the runner between the commit of a pull's deliveries and their sending.
func (w *world) loseAfterCommit(batch string) {
	w.set(func() { w.stalled = true })
	w.pull("a", batch)
	w.run.Close(CloseSilent)
	w.settle()
	w.resume()
	w.takeOver()
}

// Deliveries in doubt come before new messages, however often the runner is lost. They count for
// max_deliver, except for the last one.
func TestDeliveriesInDoubtComeFirst(t *testing.T) {
	for limit, number := range map[int]int{1: 1, 2: 2, 5: 3} {
		bubble(t, ackingAll(limit), func(w *world) {
			w.publish("s", "x", "y", "z")
			w.sentOf(1)
			w.after(time.Second)
			w.loseAfterCommit("1")
			w.loseAfterCommit("1")
			w.pull("a", "2")
			w.want(fmt.Sprintf("1000 a s %d.2.4.T.1 y", number), "1000 a s 1.3.5.T.0 z")
		})
	}
}

func TestNothingOvertakesWithdrawnDelivery(t *testing.T) {
	ordered := explicit()
	ordered.Metadata = map[string]string{"weir.order_by": "subject", "weir.order_in_flight": "2"}
	for _, cfg := range []api.ConsumerConfig{ackingAll(1), ordered, withOption("retry_after", "1h")} {
		bubble(t, cfg, func(w *world) {
			w.publish("s", "x", "y")
			w.set(func() { w.stalled = true })
			w.pull("a", "1")
			w.pull("a", "1")
			w.set(func() { w.deaf["a"] = true })
			w.commitN(1)
			w.settle()
			w.set(func() { w.deaf["a"] = false })
			w.resume()
			w.after(returnGrace)
			w.want("0 a s 1.1.3.T.0 x", "500 a s 1.2.4.T.0 y")
		})
	}
}

func TestNothingOvertakesWhenMaxDeliverIsRemoved(t *testing.T) {
	bubble(t, ackingAll(5), func(w *world) {
		w.publish("s", "x", "y")
		w.set(func() { w.stalled = true })
		w.pull("a", "1")
		cfg := w.cfg
		cfg.MaxDeliver = -1
		w.run.Update(&cfg, nil)
		w.pull("a", "1")
		w.resume()
		w.want("0 a s 1.1.1.T.1 x", "0 a s 1.2.2.T.0 y")
	})
}

func TestInheritedReservationWithAckAll(t *testing.T) {
	bubble(t, ackingAll(5), func(w *world) {
		w.publish("s", "x", "y", "z")
		w.set(func() { w.state.Reserved = 2 })
		w.takeOver()
		w.takeOver()
		w.pull("a", "3")
		w.want("0 a s 2.1.3.T.1 x", "0 a s 2.2.4.T.1 y", "0 a s 1.3.5.T.0 z")
	})
}

// A withdrawn delivery comes before later messages that were due already.
func TestWithdrawnDeliveryKeepsItsPlace(t *testing.T) {
	bubble(t, ackingAll(5), func(w *world) {
		w.publish("s", "x", "y")
		w.loseAfterCommit("2")
		w.set(func() { w.stalled = true })
		w.pull("a", "1")
		w.set(func() { w.deaf["a"] = true })
		w.resume()
		w.pull("b", "2")
		w.want("0 b s 2.1.4.T.0 x", "0 b s 2.2.5.T.0 y")
	})
}

// A client whose pulls never outlast a commit does not keep messages from a patient one.
func TestLeavingClientStarvesNoOther(t *testing.T) {
	bubble(t, withOption("retry_after", "1h"), func(w *world) {
		w.publish("s", "x", "y", "z")
		w.set(func() { w.stalled = true })
		w.pull("hasty1", "1")
		w.pull("patient", "2")
		w.pull("hasty2", "1")
		for _, inbox := range []string{"hasty1", "hasty2"} {
			w.set(func() { w.deaf[inbox] = true })
			w.commit()
			w.settle()
		}
		w.want("0 patient s 1.1.4.T.0 x", "0 patient s 1.2.5.T.0 y")
	})
}

// A pull that expires while its deliveries are withdrawn gets one status with all that it lacks.
// Clients pull again by that count.
func TestExpiredPullLearnsOfWithdrawnDeliveries(t *testing.T) {
	for _, batch := range []int{2, 3} {
		bubble(t, ackingAll(5), func(w *world) {
			w.set(func() { w.stalled = true })
			w.pull("gone", "1")
			w.pull("a", fmt.Sprintf(`{"batch":%d,"expires":1000000000}`, batch))
			for range 3 {
				w.publish("s", "x")
			}
			w.after(time.Second)
			w.set(func() { w.deaf["gone"] = true })
			w.commitN(2)
			w.settle()
			w.resume()
			w.want(fmt.Sprintf("1000 a  NATS/1.0 408 Request Timeout|Nats-Pending-Messages: %d|Nats-Pending-Bytes: 0|", batch))
		})
	}
}

// A delivery that commits during a halt waits for its end, and is still the first one.
func TestHaltWithdrawsGatedDelivery(t *testing.T) {
	for _, deliverSubject := range []string{"", "a"} {
		cfg := ackingAll(1)
		cfg.DeliverSubject = deliverSubject
		bubble(t, cfg, func(w *world) {
			if deliverSubject == "" {
				w.pull("a", "1")
			}
			w.settle()
			w.set(func() { w.stalled = true })
			w.publish("s", "x")
			w.set(func() { w.halted = true })
			w.resume()
			w.want()
			w.set(func() { w.halted = false })
			w.after(congestionPause)
			w.want(fmt.Sprintf("%d a s 1.1.2.T.0 x", congestionPause.Milliseconds()))
		})
	}
}

// The status that ends a pull counts the delivery that was at the gate when the halt began.
func TestEndPullsWaitsForGatedDeliveries(t *testing.T) {
	bubble(t, ackingAll(1), func(w *world) {
		w.publish("s", "x")
		w.set(func() { w.stalled = true })
		w.pull("a", "1")
		w.set(func() { w.halted = true })
		w.run.EndPulls(func() {})
		w.want()
		w.resume()
		w.want("0 a  NATS/1.0 409 Server Shutdown|Nats-Pending-Messages: 1|Nats-Pending-Bytes: 0|")
	})
}
