package dataset

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
)

// Sight is a stream as a client sees it: its configuration, state, messages and consumers.
type Sight struct {
	config    string
	State     jetstream.StreamState
	Messages  map[uint64]string
	consumers map[string]string
}

// Names lists the streams, origins before the streams that copy them.
func (s *Side) Names(ctx context.Context, t *testing.T) (names []string) {
	t.Helper()
	list := s.JS.StreamNames(ctx)
	for name := range list.Name() {
		names = append(names, name)
	}
	if err := list.Err(); err != nil {
		t.Fatal(err)
	}
	slices.Sort(names)
	// Origins come first, so that their copies find them when they are created in this order.
	slices.SortStableFunc(names, func(a, b string) int { return rank(a) - rank(b) })
	return names
}

func rank(name string) int {
	if name == "COPY" || name == "SUM" {
		return 1
	}
	return 0
}

// Look reads all streams, with their messages and consumers.
func (s *Side) Look(ctx context.Context, t *testing.T) map[string]*Sight {
	t.Helper()
	all := map[string]*Sight{}
	for _, name := range s.Names(ctx, t) {
		st, err := s.JS.Stream(ctx, name)
		if err != nil {
			t.Fatal(err)
		}
		info := st.CachedInfo()
		x := &Sight{State: info.State, consumers: map[string]string{}}
		cfg := info.Config
		cfg.Replicas, cfg.Placement = 0, nil
		for key := range cfg.Metadata {
			if strings.HasPrefix(key, "_nats.") {
				delete(cfg.Metadata, key)
			}
		}
		doc, err := json.Marshal(cfg)
		if err != nil {
			t.Fatal(err)
		}
		x.config = string(doc)
		x.Messages = readMessages(ctx, t, st)
		consumers := st.ListConsumers(ctx)
		for c := range consumers.Info() {
			cc := c.Config
			x.consumers[c.Name] = fmt.Sprintf("%v %v %v %v delivered %d/%d floor %d/%d pending %d redelivered %d waiting %d", cc.AckPolicy,
				cc.DeliverPolicy, cc.FilterSubjects, cc.DeliverSubject, c.Delivered.Consumer, c.Delivered.Stream, c.AckFloor.Consumer,
				c.AckFloor.Stream, c.NumAckPending, c.NumRedelivered, c.NumPending)
		}
		if err := consumers.Err(); err != nil {
			t.Fatal(err)
		}
		all[name] = x
	}
	return all
}

// readMessages describes each message of a stream, by its sequence. It repeats a read that gets
// error 10008, as a leader may change on a busy machine.
func readMessages(ctx context.Context, t *testing.T, st jetstream.Stream) map[uint64]string {
	t.Helper()
	state, messages := st.CachedInfo().State, map[uint64]string{}
	if state.Msgs == 0 {
		return messages
	}
	var mu sync.Mutex
	var failed error
	var found atomic.Uint64
	skipsEnd := state.NumDeleted >= 10_000 // a restore has left a gap there, which is slow to read
	trial.InParallel(32, int(state.LastSeq-state.FirstSeq+1), func(i int) {
		if skipsEnd && found.Load() == state.Msgs {
			return
		}
		m, err := st.GetMsg(ctx, state.FirstSeq+uint64(i))
		for isUnavailable(err) {
			trial.Pause(ctx)
			m, err = st.GetMsg(ctx, state.FirstSeq+uint64(i))
		}
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			found.Add(1)
			messages[m.Sequence] = fmt.Sprintf("%s %v %v %x", m.Subject, m.Time.UnixNano(), m.Header, sha256.Sum256(m.Data))
		} else if !errors.Is(err, jetstream.ErrMsgNotFound) {
			failed = err
		}
	})
	if failed != nil {
		t.Fatalf("read %s: %v", st.CachedInfo().Config.Name, failed)
	}
	return messages
}

func isUnavailable(err error) bool {
	api, ok := errors.AsType[*jetstream.APIError](err)
	return ok && api.ErrorCode == 10008
}

// Differ fails the test where a stream is not as it was seen before.
func (x *Sight) Differ(t *testing.T, name string, got *Sight) {
	t.Helper()
	if got.config != x.config {
		t.Errorf("%s: configuration\n%s\nof\n%s", name, got.config, x.config)
	}
	want, have := x.State, got.State
	if x.Messages[want.LastSeq] == "" { // the time of a deleted message is in no backup
		want.LastTime, have.LastTime = time.Time{}, time.Time{}
	}
	if !reflect.DeepEqual(have, want) {
		t.Errorf("%s: state %+v of %+v", name, have, want)
	}
	wrong := 0
	for seq, m := range x.Messages {
		if got.Messages[seq] != m {
			wrong++
			if wrong < 5 {
				t.Errorf("%s: message %d is %q of %q", name, seq, got.Messages[seq], m)
			}
		}
	}
	if len(got.Messages) != len(x.Messages) || wrong > 0 {
		t.Errorf("%s: %d messages of %d, %d are wrong", name, len(got.Messages), len(x.Messages), wrong)
	}
	for consumer, c := range x.consumers {
		if got.consumers[consumer] != c {
			t.Errorf("%s > %s: %s\nof %s", name, consumer, got.consumers[consumer], c)
		}
	}
	if len(got.consumers) != len(x.consumers) {
		t.Errorf("%s: %d consumers of %d", name, len(got.consumers), len(x.consumers))
	}
}

// DifferButForGap is like Differ, but the stream may have skipped sequences after its last message.
func (x *Sight) DifferButForGap(t *testing.T, name string, got *Sight) {
	t.Helper()
	want := *x
	gap := got.State.LastSeq - min(x.State.LastSeq, got.State.LastSeq)
	want.State.LastSeq += gap
	if x.State.Msgs > 0 {
		want.State.NumDeleted += int(gap)
	} else if gap > 0 {
		want.State.FirstSeq = want.State.LastSeq + 1
	}
	want.Differ(t, name, got)
}

// GoOn checks that the streams, consumers and buckets of Fill still work. It can run on either side
// of a migration.
func (s *Side) GoOn(ctx context.Context, t *testing.T) {
	t.Helper()
	s.GoOnAt(ctx, t, migratedMsgs+1)
}

// GoOnAt is like GoOn, for a stream ORDERS that continues at the sequence next.
func (s *Side) GoOnAt(ctx context.Context, t *testing.T, next uint64) {
	t.Helper()
	ack, err := s.JS.Publish(ctx, "orders.3", []byte("after"))
	if err != nil || ack.Sequence != next {
		t.Errorf("published as %+v: %v", ack, err)
	}
	fresh, err := s.JS.Consumer(ctx, "ORDERS", "fresh")
	if err != nil {
		t.Fatal(err)
	}
	if m := s.Fetch(ctx, t, fresh, 1)[0]; string(m.Data()) != "after" {
		t.Errorf("a consumer of new messages gets %q", m.Data())
	}
	for _, name := range []string{"COPY", "SUM"} {
		s.Until(ctx, t, name+" has it", func() bool {
			st, err := s.JS.Stream(ctx, name)
			if err != nil {
				return false
			}
			m, err := st.GetLastMsgForSubject(ctx, "orders.3")
			return err == nil && string(m.Data) == "after"
		})
	}
	s.goOnBuckets(ctx, t)
}

func (s *Side) goOnBuckets(ctx context.Context, t *testing.T) {
	t.Helper()
	kv, err := s.JS.KeyValue(ctx, "CONF")
	if err != nil {
		t.Fatal(err)
	}
	entry, err := kv.Get(ctx, "key.2")
	if err != nil || string(entry.Value()) != "value 56" {
		t.Fatalf("%v: %v", entry, err)
	}
	if _, err := kv.Update(ctx, "key.2", []byte("new"), entry.Revision()); err != nil {
		t.Error(err)
	}
	if _, err := kv.Update(ctx, "key.2", []byte("newer"), entry.Revision()); err == nil {
		t.Error("an update with an old revision was taken")
	}
	if _, err := kv.Get(ctx, "key.3"); err == nil {
		t.Error("a deleted key is back")
	}
	if history, err := kv.History(ctx, "key.8"); err != nil || len(history) != 5 {
		t.Errorf("%d revisions: %v", len(history), err)
	}
	files, err := s.JS.ObjectStore(ctx, "FILES")
	if err != nil {
		t.Fatal(err)
	}
	if b, err := files.GetBytes(ctx, "big"); err != nil || !bytes.Equal(b, object()) {
		t.Errorf("an object of %d bytes: %v", len(b), err)
	}
	if list, err := files.List(ctx); err != nil || len(list) != 1 {
		t.Errorf("objects %v: %v", list, err)
	}
}
