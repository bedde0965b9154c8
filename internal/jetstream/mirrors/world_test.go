package mirrors

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/router"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
	"weir/internal/state/stream/storetest"
)

// world holds a copying stream C, which has no Raft group, and its origin O. Time is virtual.
type world struct {
	t       *testing.T
	ctx     context.Context
	env     *Env
	manager *Manager
	origin  *origin
	running sync.WaitGroup
	// badReads is the number of upcoming searches of headers that fail.
	badReads atomic.Int32

	mu        sync.Mutex
	store     *storetest.Store
	state     *groupstate.Machine
	index     uint64
	isLeader  bool
	noOrigin  bool // this node knows of no stream O
	proposals int
	failures  int           // the number of upcoming proposals that are lost
	disk      time.Duration // how long a proposal takes
}

const self = 7

// run creates a stream with the configuration cfg and the manager of its leader, and calls test.
func run(t *testing.T, cfg api.StreamConfig, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		w := &world{t: t, ctx: ctx, store: storetest.New(), isLeader: true}
		w.env = &Env{
			Clock: base.SystemClock, Log: base.NopLogger{}, Router: router.New(1), Spawn: w.running.Go,
			Account: account.New("A"), Stream: "C",
			Replica: w,
		}
		w.origin = newOrigin(w)
		var err error
		w.state, err = groupstate.New(w.store, self)
		if err != nil {
			t.Fatal(err)
		}
		cfg.Name = "C"
		w.apply(&groupstate.Init{Config: checked(t, cfg), Created: time.Now().UnixNano()})
		w.manager = NewManager(ctx, w.env)
		w.manager.Sync()
		synctest.Wait()
		test(w)
		cancel()
		w.running.Wait()
	})
}

func (w *world) Leads() bool { w.mu.Lock(); defer w.mu.Unlock(); return w.isLeader }
func (w *world) View(read func(*stream.Stream)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	read(w.state.Stream())
}
func (w *world) CheckSpace(int) *apierr.Error { return nil }
func (w *world) ClusterID() string            { return "here" }
func (w *world) HasStream(name string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.noOrigin && name == "O"
}

func (w *world) Refuses(p *stream.Pub) *apierr.Error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.state.Stream().RefusesCopy(p)
}

func (w *world) Last() (uint64, int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.store.State().LastSeq, w.store.State().LastTime
}

func (w *world) Headers(visit func([]byte) bool) error {
	if w.badReads.Add(-1) >= 0 {
		return errors.New("input/output error")
	}
	for _, m := range slices.Backward(w.store.Messages()) {
		if !visit(m.Header) {
			break
		}
	}
	return nil
}

func checked(t *testing.T, cfg api.StreamConfig) api.StreamConfig {
	t.Helper()
	cfg, refused := stream.CheckAlone(cfg, stream.Limits{}, false)
	if refused != nil {
		t.Fatal(refused)
	}
	return cfg
}

func (w *world) apply(c groupstate.Command) groupstate.Reply {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.index++
	var out groupstate.Effects
	if err := w.state.Apply(w.index, groupstate.Append(nil, groupstate.Origin{Proposer: self, Seq: w.index}, c), &out); err != nil {
		w.t.Fatal(err)
	}
	if len(out.Replies) != 1 {
		w.t.Fatalf("%T: replies %v", c, out.Replies)
	}
	return out.Replies[0]
}

func (w *world) Propose(_ context.Context, c groupstate.Command) (groupstate.Reply, error) {
	w.mu.Lock()
	w.proposals++
	lost := w.failures > 0
	w.failures = max(w.failures-1, 0)
	disk := w.disk
	w.mu.Unlock()
	time.Sleep(disk)
	if lost {
		return groupstate.Reply{}, context.DeadlineExceeded
	}
	return w.apply(c), nil
}

// update changes the stream's configuration as its reconciler does.
func (w *world) update(change func(*api.StreamConfig)) {
	w.t.Helper()
	var cfg api.StreamConfig
	w.env.View(func(s *stream.Stream) { cfg = *s.Config() })
	change(&cfg)
	if r := w.apply(&groupstate.Update{Time: time.Now().UnixNano(), Config: checked(w.t, cfg)}); r.Err != nil {
		w.t.Fatal(r.Err)
	}
	w.manager.Sync()
	synctest.Wait()
}

// after lets time pass.
func (w *world) after(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// want compares the stream's messages, each as "sequence subject data".
func (w *world) want(want ...string) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	var got []string
	for _, m := range w.store.Messages() {
		got = append(got, fmt.Sprintf("%d %s %s", m.Seq, m.Subject, m.Data))
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("the stream has\n\t%s\nwant\n\t%s", strings.Join(got, "\n\t"), strings.Join(want, "\n\t"))
	}
}

// info describes the first source, or the mirror.
func (w *world) info() api.StreamSourceInfo {
	w.t.Helper()
	var cfg api.StreamConfig
	w.env.View(func(s *stream.Stream) { cfg = *s.Config() })
	mirror, list := w.manager.Info(&cfg)
	if mirror != nil {
		return *mirror
	}
	return list[0]
}

// wantError checks the error in the source's info. A nil want means that there must be no error.
func (w *world) wantError(want *apierr.Error) {
	w.t.Helper()
	if got := w.info().Error; got == nil != (want == nil) || want != nil && got.ErrCode != want.ErrCode {
		w.t.Errorf("info has error %v, want %v", got, want)
	}
}
