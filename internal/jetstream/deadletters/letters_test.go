package deadletters

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/ackpublish"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
	"weir/internal/state/stream/storetest"
)

// world simulates a stream with one consumer, and a dead letter stream that can refuse letters.
type world struct {
	t        *testing.T
	mu       sync.Mutex
	machine  *groupstate.Machine
	index    uint64
	refuses  func(seq uint64) bool
	stored   []uint64
	letter   []byte // headers of the last letter
	tries    int
	told     []string
	messages *storetest.Store
	// No test calls the other methods of these interfaces.
	Publisher
	Replica
}

func (w *world) apply(c groupstate.Command) {
	w.index++
	if err := w.machine.Apply(w.index, groupstate.Append(nil, groupstate.Origin{}, c), &groupstate.Effects{}); err != nil {
		w.t.Fatal(err)
	}
}

// newWorld creates a world whose consumer has given up the given number of messages.
func newWorld(t *testing.T, dead int) (w *world, l *Letters, end func()) {
	w = &world{t: t}
	store := storetest.New()
	var err error
	w.machine, err = groupstate.New(store, 1)
	if err != nil {
		t.Fatal(err)
	}
	cfg, refused := stream.Check(api.StreamConfig{Name: "S", Subjects: []string{"s"}, Retention: api.WorkQueueRetention}, stream.Limits{}, false)
	if refused != nil {
		t.Fatal(refused)
	}
	w.apply(&groupstate.Init{Config: cfg, Created: 1})
	w.apply(&groupstate.ConsumerCreate{Time: 1, Options: true, Runner: 1, Config: api.ConsumerConfig{
		Durable: "c", AckPolicy: api.AckExplicit, Metadata: map[string]string{consumer.DeadLetterOption: "letters"},
	}})
	publish, ops := groupstate.AppendPublish(nil, groupstate.Origin{}, 1), consumer.Ops{}
	var seqs []uint64
	for i := range dead {
		publish = groupstate.AppendMessage(publish, "s", nil, fmt.Append(nil, i))
		seqs = append(seqs, uint64(i+1))
	}
	w.index++
	if err := w.machine.Apply(w.index, publish, &groupstate.Effects{}); err != nil {
		t.Fatal(err)
	}
	ops.Deliver(1, 1, seqs)
	for _, seq := range seqs {
		ops.GiveUp(seq, consumer.Dead{Time: 1, Reason: "max_deliver"})
	}
	c := w.machine.Consumer("c")
	w.apply(&groupstate.Deltas{Time: 1, List: []groupstate.Delta{{Consumer: c.ID, Epoch: c.Epoch, Ticket: 1, Ops: ops.Bytes()}}})
	w.messages = store
	tasks := base.NewTasks(t.Context(), base.SystemClock)
	l = New(Env{Stream: "S", Group: 1, Tasks: tasks, Publisher: w, Replica: w})
	l.StoreWaiting(c.ID)
	return w, l, tasks.Stop
}

func (w *world) View(read func(*groupstate.Machine)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	read(w.machine)
}
func (w *world) Reader() Reader                       { return reader{w.messages, &w.mu} }
func (w *world) Runs(uint64) bool                     { return true }
func (w *world) Taking(string) (base.GroupID, string) { return 2, "LETTERS" }
func (w *world) Failed(_ uint64, why string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.told = append(w.told, why)
}

// reader reads the stream under the mutex that excludes apply. These tests return no letters.
type reader struct {
	*storetest.Store
	mu *sync.Mutex
}

func (r reader) Load(seq uint64, m *msg.Message, buf []byte) (bool, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.Store.Load(seq, m, buf)
}

func (reader) Next(uint64, subject.Filter, *msg.Message, []byte) (bool, error) { return false, nil }

// Store plays the dead letter stream, which stores or refuses the letter.
func (w *world) Store(_ context.Context, _ base.GroupID, p *ackpublish.Publish) (stream.Published, error) {
	time.Sleep(time.Millisecond)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tries++
	if w.refuses != nil && w.refuses(p.Moves.Seq) {
		return stream.Published{Err: apierr.JSStreamStoreFailedF("maximum messages exceeded")}, nil
	}
	groupstate.MapHeaders(p.Body, func(header []byte) []byte { w.letter = header; return header })
	by := consumer.Holder{Group: 2, Term: 1, Number: p.Moves.Seq}
	w.apply(&groupstate.Take{Consumer: p.Moves.Consumer, Seq: p.Moves.Seq, By: by})
	w.apply(&groupstate.Settle{Time: 1, List: []groupstate.Settled{{Consumer: p.Moves.Consumer, Seq: p.Moves.Seq, By: by, Stored: true}}})
	w.stored = append(w.stored, p.Moves.Seq)
	return stream.Published{Seq: uint64(len(w.stored)), Stored: true}, nil
}

// TestRefusedLettersDoNotHoldUpOthers checks that letters are stored although earlier letters are
// refused, and that the refused letters are stored once the stream accepts them.
func TestRefusedLettersDoNotHoldUpOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const dead, bad = 200, 50
		w, l, end := newWorld(t, dead)
		defer end()
		w.mu.Lock()
		id := w.machine.Consumer("c").ID
		w.refuses = func(seq uint64) bool { return seq <= bad }
		w.mu.Unlock()
		time.Sleep(10 * time.Second)
		w.mu.Lock()
		if n := len(w.stored); n != dead-bad {
			t.Errorf("%d letters are stored", n)
		}
		if len(w.told) != 1 || !strings.Contains(w.told[0], "LETTERS: maximum messages exceeded") {
			t.Errorf("told %q", w.told)
		}
		w.tries = 0
		w.mu.Unlock()
		if l.Failure(id) == nil {
			t.Error("the consumer has no failure")
		}
		time.Sleep(time.Minute)
		w.mu.Lock()
		if w.tries > 15*(maxFailed+maxUnderWay) {
			t.Errorf("%d attempts in a minute", w.tries)
		}
		w.refuses = nil
		w.mu.Unlock()
		time.Sleep(2 * maxRetry)
		w.mu.Lock()
		defer w.mu.Unlock()
		slices.Sort(w.stored)
		if n := len(slices.Compact(w.stored)); n != dead || l.Failure(id) != nil {
			t.Errorf("%d letters are stored, failure %q", n, l.Failure(id))
		}
		if reason, _ := wire.GetHeader(w.letter, deadReason); string(reason) != "max_deliver" {
			t.Errorf("headers %q", w.letter)
		}
	})
}
