package ackpublish

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

// TestCrashAtEveryStep publishes one result, without retries, and crashes the leaders at each step
// of the publish. Afterwards the result is stored if and only if its task is acknowledged.
func TestCrashAtEveryStep(t *testing.T) {
	for _, c := range []struct {
		name  string
		input int
		crash []int
	}{
		{"output", 1, []int{0}},
		{"input", 1, []int{1}},
		{"both", 1, []int{0, 1}},
		{"one stream", 0, []int{0}},
	} {
		t.Run(c.name, func(t *testing.T) {
			stored, not := 0, 0
			for at, steps := 0, 0; at <= steps; at++ { // the first run has no crash
				for seed := range uint64(basetest.Rounds(2)) {
					synctest.Test(t, func(t *testing.T) {
						w := newWorld(t, seed, 2)
						defer w.stop()
						out, in := w.groups[0], w.groups[c.input]
						in.fill(1)
						ack, seq, _ := in.deliver(0)
						w.crashAt = at
						for _, i := range c.crash {
							w.crashing = append(w.crashing, w.groups[i])
						}
						answer, err := out.send(result(out.id, in.id, ack, seq, false))
						w.settled(time.Second)
						steps = max(steps, w.stepsSoFar())
						_, pending := in.machine.Consumer("c").PendingOf(seq)
						results := out.results(in.id)[seq]
						if results > 1 || (results == 1) == pending {
							t.Errorf("crash before step %d, seed %d: %d results, pending %t", at, seed, results, pending)
						}
						if err == nil && (answer.Err == nil) != (results == 1) {
							t.Errorf("crash before step %d, seed %d: answered %+v, %d results", at, seed, answer, results)
						}
						if results == 1 {
							stored++
						} else {
							not++
						}
					})
				}
			}
			// The output stream waits for the next leader of the input stream, so the result may be
			// stored in every run unless the output's leader crashes.
			if stored == 0 || not == 0 && c.crash[0] == 0 {
				t.Errorf("%d times stored, %d times not: the crashes miss one of the two", stored, not)
			}
		})
	}
}

// TestSequelComesWithTheAck crashes the output's leader at each step, on slow lines, so that the
// input's question sometimes comes before the output's payment.
func TestSequelComesWithTheAck(t *testing.T) {
	sequel := groupstate.EncodeSequel(&groupstate.ChangeJob{Request: "end", Send: []groupstate.Outgoing{{Kind: groupstate.Record}}})
	for seed := range uint64(200) {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, seed, 2)
			defer w.stop()
			out, in := w.groups[0], w.groups[1]
			in.fill(1)
			ack, seq, _ := in.deliver(0)
			w.slow = true
			w.crashAt = int(seed % 10)
			w.crashing = w.groups[:1]
			records := 0
			w.applied = func() {
				_, isPending := in.machine.Consumer("c").PendingOf(seq)
				outbox, _ := in.machine.Outbox()
				records = len(outbox)
				if records > 1 || isPending == (records == 1) {
					t.Errorf("seed %d: %d records, pending %t", seed, records, isPending)
				}
			}
			p := result(out.id, in.id, ack, seq, false)
			p.Sequel = sequel
			_, _ = out.send(p) // the publish may get no answer
			w.settled(time.Minute)
			if results := out.results(in.id)[seq]; results != records {
				t.Errorf("seed %d: %d results and %d records", seed, results, records)
			}
		})
	}
}

// TestSequelOfAPurgedJob lets a repeat of the job's end be decided before the sequel arrives.
func TestSequelOfAPurgedJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, 1)
		defer w.stop()
		in := w.groups[0]
		end := &groupstate.ChangeJob{Request: "end", Outcome: []byte("done"), Send: []groupstate.Outgoing{{Kind: groupstate.Record}}}
		w.mu.Lock()
		defer w.mu.Unlock()
		in.apply(&groupstate.Raise{Level: groupstate.SafeChangeLevel}, in.term)
		in.apply(&groupstate.ChangeJob{Request: "end", Outcome: []byte("no job")}, in.term)
		in.apply(&groupstate.Settle{List: []groupstate.Settled{{Consumer: 1, Seq: 1, Stored: true, Sequel: groupstate.EncodeSequel(end)}}}, in.term)
		if outbox, _ := in.machine.Outbox(); len(outbox) != 1 {
			t.Errorf("the result is stored with %d records", len(outbox))
		}
	})
}

// TestDeletedStreams deletes one of the two streams at each step of a publish. The remaining stream
// must not keep any held deliveries or owed acks.
func TestDeletedStreams(t *testing.T) {
	for deleted := range 2 {
		for at, steps := 0, 0; at <= steps; at++ { // the first run deletes no stream
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, uint64(at), 2)
				defer w.stop()
				out, in := w.groups[0], w.groups[1]
				in.fill(1)
				ack, seq, _ := in.deliver(0)
				w.crashAt, w.crashing, w.deletes = at, w.groups[deleted:deleted+1], true
				_, _ = out.send(result(out.id, in.id, ack, seq, false)) // the publish may get no answer
				w.settled(time.Second)
				steps = max(steps, w.stepsSoFar())
			})
		}
	}
}

// TestSameDeliveriesTwice publishes a result twice concurrently, with the same deliveries in
// opposite orders. The two publishes must not wait for each other.
func TestSameDeliveriesTwice(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, seed, 2)
			defer w.stop()
			out, in := w.groups[0], w.groups[1]
			in.fill(8)
			ack, seq, _ := in.deliver(0)
			one := result(out.id, in.id, ack, seq, true)
			for range 7 {
				ack, _, _ = in.deliver(0)
				one.Acks = append(one.Acks, ack)
			}
			two := *one
			two.Acks = slices.Clone(one.Acks)
			slices.Reverse(two.Acks)
			answers := make(chan stream.Published, 2)
			begin := time.Now()
			for _, p := range []*Publish{one, &two} {
				w.wg.Go(func() {
					answer, err := out.send(p)
					if err != nil || answer.Err != nil {
						t.Errorf("seed %d: %+v, %v", seed, answer, err)
					}
					answers <- answer
				})
			}
			if a, b := <-answers, <-answers; a.Duplicate == b.Duplicate || time.Since(begin) > time.Second {
				t.Errorf("seed %d: answers %+v and %+v after %s", seed, a, b, time.Since(begin))
			}
			w.settled(time.Second)
		})
	}
}

// TestSomeSameDeliveries publishes two results at once that share some of their deliveries. One of
// them is stored at once, whichever delivery each of them holds first.
func TestSomeSameDeliveries(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, seed, 2)
			defer w.stop()
			out, in := w.groups[0], w.groups[1]
			in.fill(9)
			var acks []string
			for range 9 {
				ack, _, _ := in.deliver(0)
				acks = append(acks, ack)
			}
			answers := make(chan stream.Published, 2)
			begin := time.Now()
			for i, own := range [][]string{acks[:7], acks[2:]} {
				w.wg.Go(func() {
					p := result(out.id, in.id, "", uint64(i), false)
					p.Acks = own
					answer, err := out.send(p)
					if err != nil {
						t.Errorf("seed %d: %v", seed, err)
					}
					answers <- answer
				})
			}
			if a, b := <-answers, <-answers; (a.Err == nil) == (b.Err == nil) || time.Since(begin) > time.Second {
				t.Errorf("seed %d: answers %+v and %+v after %s", seed, a, b, time.Since(begin))
			}
			w.settled(time.Second)
		})
	}
}

// TestDeliveriesUnderWayAreBounded checks the limit on the number of deliveries in unfinished
// publishes, and that finished publishes do not count toward it.
func TestDeliveriesUnderWayAreBounded(t *testing.T) {
	w := newWorld(t, 1, 1)
	defer w.stop()
	p := w.groups[0].party
	var under []consumer.Holder
	for range 20 {
		if by, ok := p.begin(1000); ok {
			under = append(under, by)
		}
	}
	if len(under) != 8 {
		t.Errorf("%d publishes of 1000 deliveries are under way", len(under))
	}
	for _, by := range under {
		p.end(by)
	}
	if _, ok := p.begin(maxOpen); !ok {
		t.Error("those that ended still count")
	}
}

// TestWorkers lets workers process the tasks of two streams until no task is left. The workers take
// tasks from each other and repeat unanswered publishes, and all leaders crash occasionally. Each
// task must have exactly one result.
func TestWorkers(t *testing.T) {
	const tasks = 15
	for seed := range uint64(30) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, seed, 3)
				w.slow = seed%2 == 0
				defer w.stop()
				out := w.groups[0]
				for _, in := range w.groups[1:] {
					in.fill(tasks)
				}
				done := make(chan struct{}, 4)
				for worker := range 4 {
					w.wg.Go(func() {
						work(w, out, w.groups[1+worker%2], worker)
						done <- struct{}{}
					})
				}
				for left := 4; left > 0; {
					select {
					case <-done:
						left--
					case <-time.After(300 * time.Millisecond):
						w.mu.Lock()
						w.groups[w.rand.IntN(3)].crash()
						w.mu.Unlock()
					}
				}
				w.settled(20 * time.Second)
				for _, in := range w.groups[1:] {
					results := out.results(in.id)
					for seq := range uint64(tasks) {
						if n := results[seq+1]; n != 1 {
							t.Errorf("task %d of stream %d has %d results", seq+1, in.id, n)
						}
					}
				}
			})
		})
	}
}

// work takes tasks until none is left.
func work(w *world, out, in *group, worker int) {
	for {
		ack, seq, ok := in.deliver(worker)
		if !ok {
			w.mu.Lock()
			over := in.life != nil && in.store.State().Msgs == 0
			w.mu.Unlock()
			if over {
				return
			}
			base.Sleep(base.SystemClock, 20*time.Millisecond, nil)
			continue
		}
		p := result(out.id, in.id, ack, seq, seq%2 == 0)
		for range 3 {
			if _, err := out.send(p); err == nil {
				break
			}
			base.Sleep(base.SystemClock, 50*time.Millisecond, nil)
		}
	}
}

// deposed is a leader that has not heard of its successor, nor of the entries since.
type deposed struct {
	leadership
	machine *groupstate.Machine
}

func (deposed) Confirm(context.Context) error         { return ErrNotLeader }
func (d deposed) View(read func(*groupstate.Machine)) { read(d.machine) }

// TestRepeatAtDeposedLeader: a publisher takes a lost delivery to mean that its result is not
// stored, and that another worker has done the task.
func TestRepeatAtDeposedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, 3)
		defer w.stop()
		out, in, empty := w.groups[0], w.groups[1], w.groups[2]
		in.fill(1)
		ack, seq, _ := in.deliver(0)
		p := result(out.id, in.id, ack, seq, true)
		if answer, err := out.send(p); err != nil || answer.Err != nil {
			t.Fatal(answer, err)
		}
		w.settled(time.Second)
		env := out.party.env
		env.Replica = deposed{leadership{out, out.life, out.term}, empty.machine}
		if answer, err := New(env, 1<<20).Store(t.Context(), p); err != nil || answer.Err != apierr.WeirAckTimeout {
			t.Errorf("the repeat gets %+v, %v", answer, err)
		}
	})
}
