package offsite

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/protocol/api"
	"weir/internal/state/msg"
	"weir/internal/store/backup"
	"weir/internal/store/bucket"
	"weir/internal/store/bucket/buckettest"
)

// TestRandom lets three servers save a stream that changes at random, in virtual time. Leaders
// change, also during a backup, so two servers write and clean at once. Servers crash at any
// request, clocks differ, and requests fail, hang, or are carried out long after they failed.
// Sometimes the log is rolled back. Every backup in the bucket must match the stream as it was when
// the backup was taken.
func TestRandom(t *testing.T) {
	backups := basetest.Size(500, 2600)
	eachSeed(t, 2, func(t *testing.T, seed uint64) { newWorld(t, seed).run(backups) })
}

// eachSeed runs a test in virtual time with several seeds, each in a parallel subtest.
func eachSeed(t *testing.T, rounds int, test func(t *testing.T, seed uint64)) {
	t.Parallel()
	for seed := range uint64(basetest.Rounds(rounds)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { test(t, seed) })
		})
	}
}

// image is a stream after one entry of its log. It never changes.
type image struct {
	index    uint64
	msgs     []item
	last     uint64
	lastTime int64
	erased   []erasure
}

type item struct {
	seq  uint64
	time int64
	text string // unique among all messages
}

type erasure struct{ index, seq uint64 }

// add appends messages to a copy of an image.
func (m *image) add(w *world, n int) {
	now := time.Now().UnixNano()
	m.msgs = m.msgs[:len(m.msgs):len(m.msgs)]
	for range n {
		w.texts++
		m.last++
		m.msgs = append(m.msgs, item{m.last, now, strconv.Itoa(w.texts) + strings.Repeat("x", w.random.IntN(20))})
	}
	m.lastTime = now
}

func (m *image) first() uint64 {
	if len(m.msgs) == 0 {
		return m.last + 1
	}
	return m.msgs[0].seq
}

func (m *image) Deleted(visit func(first, last uint64) bool) error {
	if len(m.msgs) == 0 {
		return nil
	}
	next := m.first()
	for _, x := range m.msgs {
		if x.seq > next && !visit(next, x.seq-1) {
			return nil
		}
		next = x.seq + 1
	}
	if next <= m.last {
		visit(next, m.last)
	}
	return nil
}

func (m *image) MessagesFrom(first uint64, visit func(*msg.Message) error) error {
	for _, x := range m.msgs {
		if x.seq < first {
			continue
		}
		if err := visit(&msg.Message{Seq: x.seq, Time: x.time, Subject: "a", Data: []byte(x.text)}); err != nil {
			return err
		}
	}
	return nil
}

func (m *image) ErasedSince(index uint64, visit func(uint64)) error {
	for _, e := range m.erased {
		if e.index > index {
			visit(e.seq)
		}
	}
	return nil
}

func (m *image) Close() error { return nil }

func (m *image) source(label int) *Source {
	state := api.StreamState{Msgs: uint64(len(m.msgs)), FirstSeq: m.first(), LastSeq: m.last, LastTime: time.Unix(0, m.lastTime)}
	return &Source{Config: api.StreamConfig{Name: "S", Description: strconv.Itoa(label)}, State: state, Index: m.index, Image: m, Head: func(w io.Writer) error {
		out := backup.NewWriter(w, m.lastTime)
		if err := out.State(&backup.State{StreamState: state}); err != nil {
			return err
		}
		return out.EndPart()
	}}
}

// world is a stream, the servers that save it, and the bucket.
type world struct {
	t      *testing.T
	seed   uint64
	random *rand.Rand
	bucket *buckettest.Bucket
	ctx    context.Context

	stream *image
	recent []*image // recent states of the stream, the newest last
	texts  int
	leader int
	term   int
	taken  []*image // the states that were saved, by label
	life   int      // counts rollbacks of the log, in which servers that were ahead are lost
	puts   int      // Put requests in progress
	// wentBack is true if the log was rolled back and no backup has been checked since.
	wentBack bool
	saved    int
	newest   int // label of the newest backup that was completed
	stop     bool
	late     sync.WaitGroup // writes that failed and are carried out all the same
	turn     sync.Mutex     // held by the one goroutine that runs; see away

	checked map[string]*checked // by name
	losses  map[string]bool     // the backups that had lost messages at any check
}

const servers = 3

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, seed: seed, random: rand.New(rand.NewPCG(seed, 1)), bucket: buckettest.New(base.SystemClock, seed), ctx: t.Context()}
	w.stream, w.checked = &image{}, map[string]*checked{}
	return w
}

func (w *world) chance(share float64) bool { return w.random.Float64() < share }

func (w *world) upTo(d time.Duration) time.Duration {
	return time.Duration(w.random.Int64N(int64(d))) + 1
}

// away calls f, which may block, and lets the other goroutines run meanwhile.
func (w *world) away(f func() error) error {
	w.turn.Unlock()
	defer w.turn.Lock()
	return f()
}

func (w *world) sleep(d time.Duration) {
	w.turn.Unlock()
	defer w.turn.Lock()
	time.Sleep(d)
}

// run continues until the given number of backups is complete.
func (w *world) run(backups int) {
	w.turn.Lock()
	defer w.turn.Unlock()
	w.faults()
	var all sync.WaitGroup
	for i := range servers {
		all.Go(func() {
			w.turn.Lock()
			defer w.turn.Unlock()
			w.serve(i)
		})
	}
	checked, then := time.Now(), 0
	for w.saved < backups && !w.t.Failed() {
		w.sleep(w.upTo(10 * time.Minute))
		w.change()
		if w.chance(0.01) {
			w.faults()
		}
		if w.chance(0.02) {
			w.leader, w.term = w.random.IntN(servers), w.term+1
		}
		if !w.wentBack && w.chance(0.003) {
			w.goBack()
			then = w.saved
		}
		if time.Since(checked) > 20*time.Hour || w.wentBack && w.saved > then {
			w.check()
			checked, w.wentBack = time.Now(), false
		}
	}
	w.stop = true
	_ = w.away(func() error {
		all.Wait()
		w.late.Wait()
		return nil
	})
	w.check()
}

func (w *world) faults() {
	f := buckettest.Faults{Slow: time.Second}
	if w.chance(0.3) {
		f = buckettest.Faults{Fail: 0.1, Hang: 0.02, Slow: time.Minute}
	}
	if w.chance(0.1) {
		f.Slow = 15 * time.Minute
	}
	if w.chance(0.05) {
		f.Fail = 1
	}
	w.bucket.SetFaults(f)
}

// change applies one entry to the stream.
func (w *world) change() {
	was := w.stream
	next := *was
	next.index++
	remove := func(gone func(i int) bool) {
		next.msgs = nil
		for i, x := range was.msgs {
			if !gone(i) {
				next.msgs = append(next.msgs, x)
			}
		}
	}
	n := len(was.msgs)
	switch k := w.random.IntN(100); {
	case k < 30:
	case k < 60:
		next.add(w, 1+w.random.IntN(10))
	case k < 62 && n > 0: // erase
		i := w.random.IntN(n)
		next.erased = append(next.erased[:len(next.erased):len(next.erased)], erasure{next.index, was.msgs[i].seq})
		remove(func(at int) bool { return at == i })
	case k < 75:
		share := w.random.Float64() * 0.1
		remove(func(int) bool { return w.chance(share) })
	case k < 85 && n > 150: // a limit removes the oldest messages
		remove(func(i int) bool { return i < n-150 })
	case k < 90 && n > 0: // a message replaces another one
		i := w.random.IntN(n)
		remove(func(at int) bool { return at == i })
		next.add(w, 1)
	case k < 91: // a purge
		upTo := w.random.IntN(n + 1)
		remove(func(i int) bool { return i < upTo })
	case k < 92 && w.chance(0.2):
		next.msgs = nil
	case k < 93: // a message that was given a sequence and not kept
		next.last++
	}
	w.stream = &next
	w.recent = append(w.recent, &next)
	if len(w.recent) > 100 {
		w.recent = w.recent[1:]
	}
}

// goBack rolls the stream back to an earlier state, as when a group continues from a replica that
// was behind.
func (w *world) goBack() {
	if len(w.recent) == 0 || w.puts > 0 {
		return
	}
	i := w.random.IntN(len(w.recent))
	if w.chance(0.5) {
		i = max(len(w.recent)-1-w.random.IntN(5), 0)
	}
	w.stream, w.recent = w.recent[i], w.recent[:i+1]
	w.leader, w.term = w.random.IntN(servers), w.term+1
	w.life++
	w.wentBack = true
}

// process is the bucket as seen by a server that crashes at one of its requests.
type process struct {
	*buckettest.Bucket
	w        *world
	life     int
	requests int // requests left until the crash
}

var errCrashed = errors.New("the server has crashed")

func (p *process) request() error {
	p.requests--
	if p.requests < 0 || p.life != p.w.life {
		return errCrashed
	}
	return nil
}

func (p *process) Put(ctx context.Context, name string, data []byte) error {
	err := p.request()
	if err != nil && (p.requests < -1 || p.life != p.w.life) {
		return err
	}
	p.w.puts++
	defer func() { p.w.puts-- }()
	if err != nil || p.w.chance(0.02) { // the request is carried out later, or never
		data = slices.Clone(data)
		wait := p.w.upTo(time.Hour)
		if p.w.chance(0.7) {
			p.w.late.Go(func() {
				time.Sleep(wait)
				p.w.turn.Lock()
				defer p.w.turn.Unlock()
				if p.life != p.w.life {
					return
				}
				p.w.puts++
				defer func() { p.w.puts-- }()
				_ = p.w.away(func() error { return p.Bucket.Put(context.Background(), name, data) })
			})
		}
		return buckettest.ErrFault
	}
	return p.w.away(func() error { return p.Bucket.Put(ctx, name, data) })
}

func (p *process) Get(ctx context.Context, name string) (data []byte, err error) {
	if err := p.request(); err != nil {
		return nil, err
	}
	err = p.w.away(func() error {
		data, err = p.Bucket.Get(ctx, name)
		return err
	})
	return data, err
}

func (p *process) List(ctx context.Context, prefix string, visit func(bucket.Object) error) error {
	if err := p.request(); err != nil {
		return err
	}
	return p.w.away(func() error { return p.Bucket.List(ctx, prefix, visit) })
}

func (p *process) Delete(ctx context.Context, name string) error {
	if err := p.request(); err != nil {
		return err
	}
	return p.w.away(func() error { return p.Bucket.Delete(ctx, name) })
}

// skewed is a server's clock, which is off by a fixed duration.
type skewed struct {
	base.Clock
	by time.Duration
}

func (c skewed) Now() time.Time { return c.Clock.Now().Add(c.by) }

func (w *world) store(b bucket.Bucket) *Store {
	s, err := Open(b, "")
	if err != nil {
		w.t.Fatal(err)
	}
	s.partSize, s.imageBytes = 1000, 5000
	if w.seed%2 == 0 {
		s.walkObjects = 10 // so that streams are listed again
	}
	return s
}

var testID = ID{Account: "A", Stream: "S", Cluster: "C", Group: 7}

// serve runs a server, and restarts it after each crash.
func (w *world) serve(self int) {
	clock := skewed{base.SystemClock, w.upTo(5*time.Hour) - 150*time.Minute}
	for !w.stop {
		p := &process{Bucket: w.bucket, w: w, life: w.life, requests: w.random.IntN(2000)}
		w.live(self, w.store(p), clock, p)
		w.sleep(w.upTo(20 * time.Minute))
	}
}

func (w *world) live(self int, store *Store, clock base.Clock, p *process) {
	var series *Series
	term, cleanAt := 0, time.Now().Add(w.upTo(day))
	for !w.stop && p.requests >= 0 && p.life == w.life {
		if w.leader != self || w.term != term {
			series, term = nil, w.term
		}
		if w.leader != self {
			w.sleep(w.upTo(10 * time.Minute))
			continue
		}
		if series == nil {
			series = store.Series(testID, clock, testLogger{})
		}
		label := 0
		complete, err := series.Save(w.ctx, func() (*Source, error) {
			if w.leader != self || w.term != term {
				return nil, errors.New("another server leads")
			}
			label = len(w.taken)
			w.taken = append(w.taken, w.stream)
			return w.stream.source(label), nil
		})
		if complete && err == nil {
			w.saved++
			w.newest = max(w.newest, label)
		}
		if err == nil && time.Now().After(cleanAt) {
			_ = series.Clean(w.ctx, testKeep) // a failed Clean is retried within a day
			cleanAt = time.Now().Add(w.upTo(day))
		}
		if complete || err != nil {
			w.sleep(w.upTo(30 * time.Minute))
		}
	}
}

const testKeep = 7 * 24 * time.Hour

type testLogger struct{ base.Logger }

func (testLogger) Debugf(string, ...any) {}
func (testLogger) Warnf(string, ...any)  {}

// check fetches every backup and compares it with the stream. No time passes meanwhile. Objects
// never change, so for a backup that was verified before, it only checks that the parts still
// exist.
func (w *world) check() {
	w.bucket.SetFaults(buckettest.Faults{})
	defer w.faults()
	s := w.store(w.bucket)
	newest := -1
	there := map[string]bool{}
	for _, name := range w.bucket.Names() {
		there[name] = true
	}
	err := s.Catalog(w.ctx, "", "", func(saved *Saved) error {
		for _, e := range saved.Backups {
			c := w.checked[e.name]
			if c == nil {
				var err error
				if c, err = w.checkOne(s, e); err != nil {
					return fmt.Errorf("%s: %w", e.name, err)
				}
				w.checked[e.name] = c
			}
			for _, part := range c.parts {
				if !there[part] {
					return fmt.Errorf("%s: its part %s is gone", e.name, part)
				}
			}
			if e.HasLost && w.life == 0 {
				return fmt.Errorf("%s has lost messages, but the log never went back", e.name)
			}
			if e.HasLost {
				base.Put(&w.losses, e.name, true)
			}
			if newest < 0 {
				newest = c.label
			}
		}
		return nil
	})
	if err != nil {
		w.t.Errorf("seed %d, after %d backups: %v", w.seed, w.saved, err)
	}
	for name := range w.losses {
		if !there[name] {
			w.t.Errorf("seed %d: %s had lost messages, and is gone", w.seed, name)
		}
	}
	if newest < w.newest {
		w.t.Errorf("seed %d: the newest backup is %d, but %d was complete", w.seed, newest, w.newest)
	}
}

// checked is a backup that has been verified.
type checked struct {
	label int
	parts []string
}

func (w *world) checkOne(s *Store, e Entry) (*checked, error) {
	b, err := s.Read(w.ctx, e)
	if err != nil {
		return nil, err
	}
	label, err := strconv.Atoi(b.Config.Description)
	if err != nil {
		return nil, err
	}
	var archive bytes.Buffer
	if err := s.Fetch(w.ctx, b, &archive); err != nil {
		return nil, err
	}
	in, err := backup.Open(&archive, nil)
	if err != nil {
		return nil, err
	}
	want := w.taken[label]
	found := &checked{label: label}
	for i := range b.Parts {
		found.parts = append(found.parts, b.dir+b.Parts[i].name())
	}
	state, err := in.State()
	if err != nil {
		return nil, err
	}
	if state.LastSeq != want.last || b.Index != want.index {
		return nil, fmt.Errorf("last sequence %d at index %d, want %d at %d", state.LastSeq, b.Index, want.last, want.index)
	}
	if _, err := in.Consumer(); err != nil {
		return nil, err
	}
	var m msg.Message
	for i := 0; ; i++ {
		ok, err := in.Message(&m)
		switch {
		case err != nil:
			return nil, err
		case !ok && i == len(want.msgs):
			return found, nil
		case !ok || i == len(want.msgs):
			return nil, fmt.Errorf("%d messages, want %d", i, len(want.msgs))
		}
		if got := (item{m.Seq, m.Time, string(m.Data)}); got != want.msgs[i] {
			return nil, fmt.Errorf("message %v, want %v", got, want.msgs[i])
		}
	}
}
