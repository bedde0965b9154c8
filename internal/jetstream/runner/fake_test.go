package runner

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/limits"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/router"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
)

// memStore is a stream's messages in memory.
type memStore struct {
	mu    sync.Mutex
	list  []msg.Message // a message's Seq is its index+1, or 0 if it was removed
	first uint64        // the index in list of the first remaining message
	msgs  uint64
	fail  error
	// failLast is an error that only Lasts returns.
	failLast error
	looked   int // messages that were read or found for last_per_subject
	counts   int // calls of NumPending
	runs     int // calls of ReadRun
	subjects int // for State
	// refuses, if set, says whether a search from a sequence on is too long for a quickStore.
	refuses func(from uint64) bool
	// evicts, if set, says whether a quickStore finds a message missing from the page cache.
	evicts func() bool
}

func (s *memStore) add(subj, data string) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	seq := uint64(len(s.list) + 1)
	s.list = append(s.list, msg.Message{Seq: seq, Time: time.Now().UnixNano(), Subject: subj, Data: []byte(data)})
	s.msgs++
	return seq
}

func (s *memStore) Has(seq uint64) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return seq <= uint64(len(s.list)) && s.list[seq-1].Seq != 0, s.fail
}

func has(s *memStore, seq uint64) bool {
	ok, _ := s.Has(seq)
	return ok
}

func (s *memStore) remove(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.list[seq-1].Seq != 0 {
		s.list[seq-1].Seq = 0
		s.msgs--
	}
}

func (s *memStore) Load(seq uint64, m *msg.Message, buf []byte) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.looked++
	if s.fail != nil || seq == 0 || seq > uint64(len(s.list)) || s.list[seq-1].Seq == 0 {
		return false, s.fail
	}
	from := &s.list[seq-1]
	all := append(append(buf[:0], from.Header...), from.Data...)
	*m = *from
	m.Header, m.Data = nil, all[len(from.Header):]
	if from.Header != nil {
		m.Header = all[:len(from.Header)]
	}
	return true, nil
}

func (s *memStore) Next(from uint64, f subject.Filter, m *msg.Message, buf []byte) (bool, error) {
	s.mu.Lock()
	for ; from <= uint64(len(s.list)); from++ {
		if at := &s.list[max(from, 1)-1]; at.Seq != 0 && f.Match(at.Subject) {
			break
		}
	}
	s.mu.Unlock()
	return s.Load(max(from, 1), m, buf)
}

// ReadRun copies each message into memory of its own.
func (s *memStore) ReadRun(from uint64, f subject.Filter, dst []msg.Message, _ []byte) ([]msg.Message, uint64, error) {
	s.set(func() { s.runs++ })
	for len(dst) < cap(dst) {
		var m msg.Message
		ok, err := s.Next(from, f, &m, nil)
		if err != nil {
			return nil, 0, err
		}
		if !ok {
			return dst, 0, nil
		}
		dst, from = append(dst, m), m.Seq+1
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return dst, s.countLocked(from, f), nil
}

func (s *memStore) ReadListed(seqs []uint64, dst []msg.Message, _ []byte) ([]msg.Message, error) {
	for _, seq := range seqs[:min(len(seqs), cap(dst))] {
		var m msg.Message
		if ok, err := s.Load(seq, &m, nil); err != nil {
			return nil, err
		} else if ok {
			dst = append(dst, m)
		}
	}
	return dst, nil
}

func (s *memStore) set(f func()) { s.mu.Lock(); f(); s.mu.Unlock() }

func (s *memStore) SkipWhile(from uint64, skip func(seq uint64, literal string) bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.list[min(max(from, 1)-1, uint64(len(s.list))):] {
		if m.Seq != 0 && !skip(m.Seq, m.Subject) {
			break
		}
	}
	return s.fail
}

func (s *memStore) NumPending(from uint64, f subject.Filter) (n uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts++
	return s.countLocked(from, f), nil
}

func (s *memStore) countLocked(from uint64, f subject.Filter) (n uint64) {
	if f.All() && s.msgs == uint64(len(s.list)) {
		return uint64(len(s.list)) + 1 - min(max(from, 1), uint64(len(s.list))+1)
	}
	for ; from <= uint64(len(s.list)); from++ {
		if at := &s.list[max(from, 1)-1]; at.Seq != 0 && f.Match(at.Subject) {
			n++
		}
	}
	return n
}

func (s *memStore) Lasts(from, upTo uint64, f subject.Filter, limit int) (seqs []uint64, n uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failLast != nil {
		return nil, 0, s.failLast
	}
	seen := map[string]bool{}
	for seq := min(upTo, uint64(len(s.list))); seq >= max(from, 1); seq-- {
		if at := &s.list[seq-1]; at.Seq != 0 && f.Match(at.Subject) && !seen[at.Subject] {
			seen[at.Subject] = true
			seqs = append(seqs, seq)
		}
	}
	s.looked += len(seen)
	slices.Reverse(seqs)
	return seqs[:min(len(seqs), limit)], uint64(len(seqs)), nil
}

func (s *memStore) State() msg.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := msg.State{Msgs: s.msgs, NumSubjects: s.subjects, FirstSeq: uint64(len(s.list)) + 1, LastSeq: uint64(len(s.list))}
	for s.first < uint64(len(s.list)) && s.list[s.first].Seq == 0 {
		s.first++
	}
	st.FirstSeq = s.first + 1
	return st
}

// world simulates the group around the runner of one consumer. It applies the runner's deltas to
// the consumer's replicated state when the test lets it.
type world struct {
	isWorkQueue bool // see State.RemovesAcked

	t     testing.TB
	store memStore
	clock basetest.Clock
	sched *Scheduler
	run   *Runner
	state *consumer.Consumer
	cfg   api.ConsumerConfig

	mu       sync.Mutex
	start    time.Time
	used     time.Time // when the consumer was last used, for its next runner
	wire     []string  // the lines that were sent to clients; see out
	deaf     map[string]bool
	noGroup  map[string]bool // queue groups without members, as "subject queue"
	stalled  bool            // nothing commits
	patience time.Duration
	dead     bool // the runner's node has lost contact with its group
	unsent   []*Delta
	advised  []Event
	expired  int
	pins     int
	released map[uint64]bool
	keeps    bool // keep given-up messages for late acks, like interest retention
	onMsg    func(to, ack string)
	applied  func(c *consumer.Consumer)
	tune     func(r *Runner) // lowers the limits of each new runner

	isDeclared bool // the next runner belongs to a declared queue

	mark    router.Mark
	flushes int // flushes of the receiver of all deliveries

	congested string // the inbox or deliver subject whose connection does not keep up
	halted    bool   // all deliveries must wait
}

// newWorld creates a world and its runner. It must be called within a synctest bubble.
func newWorld(t testing.TB, cfg api.ConsumerConfig) *world {
	if cfg.Name == "" {
		cfg.Name = "C"
	}
	if cfg.AckPolicy != api.AckNone && cfg.AckWait == 0 {
		cfg.AckWait = 30 * time.Second
	}
	w := &world{t: t, cfg: cfg, clock: basetest.Clock{Clock: base.SystemClock}, start: time.Now(), deaf: map[string]bool{}, noGroup: map[string]bool{}, released: map[uint64]bool{}}
	one := limits.Pool{Size: 1, OfAccount: 1}
	w.sched = NewScheduler(&w.clock, limits.Sizing{Executors: one, Searchers: one, Fetchers: one})
	w.state = consumer.New(1, cfg, time.Now().UnixNano(), 1, consumer.NewSpans())
	options, refused := consumer.ParseOptions(&cfg)
	if refused != nil {
		t.Fatal(refused)
	}
	w.state.SetOptions(options)
	t.Cleanup(w.sched.Stop)
	w.takeOver()
	return w
}

// takeOver appoints a new runner that starts from the replicated state. The old runner's
// uncommitted work is lost.
func (w *world) takeOver() {
	if w.run != nil {
		w.run.Close(CloseSilent)
		w.settle()
	}
	next := w.appoint()
	w.set(func() { w.run = next })
	next.Wake()
	w.settle()
}

// replaceRunner appoints a new runner on the same node.
func (w *world) replaceRunner() {
	old, next := w.run, w.appoint()
	w.set(func() { w.run = next })
	old.ReplaceBy(next)
	w.settle()
}

func (w *world) appoint() *Runner {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unsent = nil
	c := w.state
	c.SetRunner(1)
	st := StateOf(c)
	st.Inherits, st.LastUsed, st.Continues = w.store.State().LastSeq, w.used, true
	st.RemovesAcked = w.isWorkQueue
	id := Identity{Stream: "S", Consumer: c.Name, ID: 1, Epoch: c.Epoch}
	r := New(w.env(), w.sched, id, c.Config, st)
	if w.tune != nil {
		w.tune(r)
	}
	return r
}

func (w *world) env() *Env {
	env := &Env{Clock: &w.clock, Log: base.NopLogger{}, Store: quickStore{&w.store}, SlowStore: &w.store, Clients: w, Group: w}
	env.DeclaredQueue.Store(w.isDeclared)
	env.SafeQueue.Store(w.isDeclared)
	return env
}

func (w *world) Publish(subj, reply string, hdr, payload []byte) {
	w.out(fmt.Sprintf("%s %s %s%s", subj, reply, hdr, payload))
}

func (w *world) Refuses(_, _ string) string { return "" }

func (w *world) Ack(subj, reply string, _, payload []byte) { w.Publish(subj, reply, nil, payload) }

func (w *world) Confirm(replies []string) {
	for _, reply := range replies {
		w.Publish(reply, "", nil, nil)
	}
}

func (w *world) Deliver(b *router.Batch, m *router.Msg) {
	b.Touch(&w.mark, w)
	to, subj, reply, hdr, data := m.To, m.Subject, m.Reply, m.Header, m.Payload
	if w.onMsg != nil {
		w.onMsg(string(to), string(reply))
		return
	}
	w.out(fmt.Sprintf("%s %s %s %s%s", to, subj, strings.TrimPrefix(string(reply), "$JS.ACK.S.C."), hdr, data))
}

func (w *world) Congested(to []byte, _ int, _ func()) (is bool) {
	w.set(func() { is = string(to) == w.congested })
	return is
}

func (w *world) IsHalted([]byte) (is bool) {
	w.set(func() { is = w.halted })
	return is
}

func (w *world) HasInterest(subj string) bool { return w.HasListener(subj, "") }

func (w *world) HasListener(subj, queue string) (has bool) {
	w.set(func() { has = !w.deaf[subj] && (queue == "" || !w.noGroup[subj+" "+queue]) })
	return has
}

func (w *world) Advise(_ Identity, e Event) { w.set(func() { w.advised = append(w.advised, e) }) }

func (w *world) NewPin() (pin string) {
	w.set(func() { w.pins++; pin = fmt.Sprint("pin", w.pins) })
	return pin
}

func (w *world) Send(d *Delta) {
	var stalled bool
	w.set(func() { w.unsent, stalled = append(w.unsent, d), w.stalled })
	if !stalled {
		w.commit()
	}
}

func (w *world) Live() (is bool) {
	w.set(func() { is = !w.dead })
	return is
}

func (w *world) View(_ uint64, read func(*consumer.Consumer)) { w.set(func() { read(w.state) }) }
func (w *world) Patience() time.Duration                      { return w.patience }
func (w *world) Repetition(*api.ConsumerConfig) api.Repetition {
	return api.RepeatedFreely
}

func (w *world) LastLoss() time.Time { return time.Time{} }
func (w *world) Expire(Identity)     { w.set(func() { w.expired++ }) }

func (w *world) Flush() <-chan struct{} { w.set(func() { w.flushes++ }); return nil }

// out records a line, prefixed with the milliseconds since the start. Line ends are shown as "|"
// and message times as "T".
func (w *world) out(line string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	line = strings.TrimSuffix(strings.ReplaceAll(line, "\r\n", "|"), "|")
	f := strings.SplitN(line, " ", 4)
	if len(f) > 2 {
		if n := strings.Split(f[2], "."); len(n) == 5 {
			n[3] = "T"
			f[2] = strings.Join(n, ".")
		}
	}
	w.wire = append(w.wire, fmt.Sprintf("%d %s", time.Since(w.start).Milliseconds(), strings.Join(f, " ")))
}

// commit applies all deltas that were sent.
func (w *world) commit() { w.commitN(1 << 30) }

func (w *world) commitN(n int) {
	w.mu.Lock()
	n = min(n, len(w.unsent))
	list := w.unsent[:n]
	w.unsent = w.unsent[n:]
	var last uint64
	for _, d := range list {
		if err := consumer.CheckOps(d.Ops); err != nil {
			w.t.Errorf("delta %d: %v", d.Ticket, err)
		}
		v, err := w.state.Apply(time.Now().UnixNano(), d.Epoch, d.Ticket, d.Ops, origin{w})
		if err != nil || v != consumer.Applied {
			w.t.Errorf("delta %d of epoch %d: %v, %v", d.Ticket, d.Epoch, v, err)
		}
		last = d.Ticket
		if w.applied != nil {
			w.applied(w.state)
		}
	}
	run := w.run
	w.mu.Unlock()
	if last > 0 {
		run.Committed(last)
	}
}

// origin plays the consumer's stream. It records the messages that the consumer has released.
type origin struct{ w *world }

func (o origin) Released(seq uint64) { o.w.released[seq] = true }
func (o origin) Keeps(uint64) bool   { return o.w.keeps }
func (o origin) Has(seq uint64) bool { return has(&o.w.store, seq) }
func (o origin) TooLate(seq uint64)  { o.w.run.TooLate([]uint64{seq}) }
func (o origin) Lost(seq uint64)     { o.w.run.Gone(seq) }

func (w *world) set(f func()) { w.mu.Lock(); f(); w.mu.Unlock() }

// settle waits until the runner has nothing to do before its next deadline. It then checks the
// runner's parts against each other, unless the stream is so large that this would take long.
func (w *world) settle() {
	synctest.Wait()
	if len(w.store.list) > 3000 {
		return
	}
	if text := w.run.Inconsistency(); text != "" {
		w.t.Fatal(text)
	}
}

// publish stores messages and tells the runner.
func (w *world) publish(subj string, data ...string) {
	for _, d := range data {
		w.store.add(subj, d)
	}
	w.run.Stored()
	w.settle()
}

func (w *world) pull(reply, body string) {
	w.run.Pull(PullRequest{Reply: reply, Body: []byte(body)})
	w.settle()
}

// ack sends an ack of the kind word, such as "-NAK", for a delivery. reply may be empty.
func (w *world) ack(deliveries, seq, cseq uint64, word, reply string) {
	w.run.Ack(Ack{Stream: seq, Consumer: cseq, Deliveries: deliveries, Reply: reply, Payload: []byte(word)})
	w.settle()
}

// after lets time pass.
func (w *world) after(d time.Duration) {
	w.set(func() {}) // orders what the test has read before the turns that timers start
	time.Sleep(d)
	w.settle()
}

// lines returns and clears the lines that were sent since the last call.
func (w *world) lines() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	got := w.wire
	w.wire = nil
	return got
}

// ended returns how often the runner has asked to delete the consumer.
func (w *world) ended() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.expired
}

// delivered is the position in the replicated state.
func (w *world) delivered() consumer.Pair {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.state.Delivered
}

// pin returns the pinned client in the replicated state.
func (w *world) pin() *consumer.Pin {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.state.Pin
}

// events returns and clears the advisories since the last call.
func (w *world) events() []Event {
	w.mu.Lock()
	defer w.mu.Unlock()
	got := w.advised
	w.advised = nil
	return got
}

// want checks the lines that were sent since the last call.
func (w *world) want(lines ...string) {
	w.t.Helper()
	w.settle()
	got := w.lines()
	if strings.Join(got, "\n") != strings.Join(lines, "\n") {
		w.t.Errorf("on the wire:\n  %s\nwant:\n  %s", strings.Join(got, "\n  "), strings.Join(lines, "\n  "))
	}
}

// bubble runs f with a world in virtual time.
func bubble(t *testing.T, cfg api.ConsumerConfig, f func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, cfg)
		f(w)
		w.run.Close(CloseSilent)
		w.settle()
	})
}
