package stream

import (
	"errors"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
	"weir/internal/state/stream/storetest"
)

var errDisk = errors.New("disk on fire")

// failingStore is a store whose nth call fails. All other calls succeed.
type failingStore struct {
	*storetest.Store
	n int
}

func (s *failingStore) fails() error {
	s.n--
	if s.n == 0 {
		return errDisk
	}
	return nil
}

func (s *failingStore) Append(m *msg.Message) error {
	return errors.Join(s.fails(), s.Store.Append(m))
}

func (s *failingStore) Delete(seq uint64, erase bool) (msg.Info, bool, error) {
	if err := s.fails(); err != nil {
		return msg.Info{}, false, err
	}
	return s.Store.Delete(seq, erase)
}

func (s *failingStore) DeleteOf(_ string, seq uint64) (msg.Info, bool, error) {
	return s.Delete(seq, false)
}

func (s *failingStore) Purge(below uint64, most int) (uint64, bool, error) {
	if err := s.fails(); err != nil {
		return 0, false, err
	}
	return s.Store.Purge(below, most)
}

func (s *failingStore) PurgeMatching(pattern, from string, below, keep uint64, most int, spares func(seq uint64) bool, leaving func(seq uint64) error, removed func(msg.Info)) (string, error) {
	next, err := s.Store.PurgeMatching(pattern, from, below, keep, most, spares, leaving, removed)
	return next, errors.Join(s.fails(), err)
}

func (s *failingStore) Info(seq uint64) (msg.Info, bool, error) {
	if err := s.fails(); err != nil {
		return msg.Info{}, false, err
	}
	return s.Store.Info(seq)
}

func (s *failingStore) NextInfo(from uint64) (msg.Info, bool, error) {
	if err := s.fails(); err != nil {
		return msg.Info{}, false, err
	}
	return s.Store.NextInfo(from)
}

func (s *failingStore) Load(seq uint64, m *msg.Message, buf []byte) (bool, error) {
	if err := s.fails(); err != nil {
		return false, err
	}
	return s.Store.Load(seq, m, buf)
}

func (s *failingStore) found(seq uint64, ok bool, err error) (uint64, bool, error) {
	if err := s.fails(); err != nil {
		return 0, false, err
	}
	return seq, ok, err
}

func (s *failingStore) FirstFor(literal string) (uint64, bool, error) {
	return s.found(s.Store.FirstFor(literal))
}

func (s *failingStore) LastFor(literal string) (uint64, bool, error) {
	return s.found(s.Store.LastFor(literal))
}

func (s *failingStore) LastMatching(f subject.Filter, upTo uint64) (uint64, bool, error) {
	return s.found(s.Store.LastMatching(f, upTo))
}

func (s *failingStore) NthLast(f subject.Filter, upTo, n uint64) (uint64, bool, error) {
	return s.found(s.Store.NthLast(f, upTo, n))
}

func (s *failingStore) CountFor(literal string) (uint64, error) {
	n, err := s.Store.CountFor(literal)
	return n, errors.Join(s.fails(), err)
}

func (s *failingStore) Get(key []byte) ([]byte, bool, error) {
	if err := s.fails(); err != nil {
		return nil, false, err
	}
	return s.Store.Get(key)
}

func (s *failingStore) ScanKeys(prefix []byte, visit func(key, value []byte) bool) error {
	return s.ScanKeysFrom(prefix, nil, visit)
}

func (s *failingStore) ScanKeysFrom(prefix, from []byte, visit func(key, value []byte) bool) error {
	if err := s.fails(); err != nil {
		return err
	}
	return s.Store.ScanKeysFrom(prefix, from, visit)
}

// history runs a sequence of operations on a stream, and stops at the first error.
type history struct {
	t     testing.TB
	store Store
	s     *Stream
	now   int64
	err   error
}

func (h *history) do(ask func()) {
	if h.err != nil {
		return
	}
	ask()
	h.s.Flush()
	h.err = h.s.store.Err()
}

func (h *history) publish(literal string, headers ...string) {
	h.do(func() {
		p := h.s.Publish(h.now, &Pub{Subject: literal, Header: block(headers)}, &msg.Message{})
		h.wantTaken(p.Err)
	})
}

// wantTaken fails the test if an operation was refused although the store has not failed.
func (h *history) wantTaken(refused *apierr.Error) {
	if refused != nil && (h.s == nil || h.s.store.Err() == nil) {
		h.t.Fatal(refused)
	}
}

func block(headers []string) []byte {
	if headers == nil {
		return nil
	}
	b := []byte(emptyHeader)
	for i := 0; i < len(headers); i += 2 {
		b = appendHeader(b, headers[i], headers[i+1])
	}
	return b
}

func (h *history) update(cfg api.StreamConfig) {
	h.do(func() {
		cfg, refused := CheckUpdate(h.s.Config(), cfg, Limits{}, false)
		h.wantTaken(refused)
		h.s.Update(cfg)
	})
}

func (h *history) purge(r PurgeRequest) {
	h.do(func() {
		_, _, refused := h.s.Purge(r)
		h.wantTaken(refused)
	})
}

func (h *history) pass(d time.Duration) {
	h.now += int64(d)
	for range 3 {
		h.do(func() { h.s.Sweep(func(Swept) {}) })
		h.do(func() { h.s.Fire(h.now, nil, func(*msg.Message, uint64) {}) })
		h.do(func() { h.s.Expire(h.now, func(*msg.Message, uint64) {}) })
	}
}

func (h *history) reopen() {
	if h.err == nil {
		h.s, _, h.err = Open(&ApplyStore{Store: h.store})
	}
	if h.err == nil {
		h.s.StepMost = 2
	}
}

// everyKind exercises every kind of operation of a stream.
func (h *history) everyKind() {
	h.fill()
	h.empty()
}

// fill makes the stream store keys of every kind.
func (h *history) fill() {
	cfg := api.StreamConfig{Name: "S", Subjects: []string{"s.>"}, AllowMsgSchedules: true, AllowMsgTTL: true, AllowRollup: true, AllowAtomic: true,
		AllowBatched: true, MaxAge: time.Hour, SubjectDeleteMarkerTTL: time.Minute, Duplicates: time.Minute, RePublish: &api.RePublish{Source: ">", Destination: "r.>"}}
	checked, refused := Check(cfg, Limits{}, false)
	h.wantTaken(refused)
	h.reopen()
	h.do(func() { h.s.Init(checked, h.now) })
	for _, s := range []string{"s.a", "s.b", "s.a", "s.a", "s.c", "s.c"} {
		h.publish(s)
	}
	h.publish("s.a", headerMsgID, "one", headerExpectedSubjectSeq, "4")
	h.publish("s.a", headerExpectedSubjectSeq, "6", headerExpectedSubject, "s.c")
	h.publish("s.ttl", headerTTL, "1s")
	h.publish("s.ever", headerTTL, "never")
	h.publish("s.every", headerSchedule, "@every 1s", headerScheduleTarget, "s.t", headerScheduleSource, "s.a", headerScheduleRollup, "sub")
	h.publish("s.zoned", headerSchedule, "@hourly", headerScheduleTarget, "s.t", ScheduleZoneHeader, "Europe/Berlin")
	h.publish("s.gone", headerSchedule, "@daily", headerScheduleTarget, "s.t")
	h.publish("s.end", headerScheduler, "s.gone", headerScheduleNext, "purge")
	h.publish("s.at", headerSchedule, "@at 2000-01-01T00:00:00Z", headerScheduleTarget, "s.t")
	h.reopen()
	h.batches()
}

// empty removes the stream's messages and keys by expiry, rollups, purges and lower limits.
func (h *history) empty() {
	h.pass(2 * time.Second)
	h.publish("s.a", headerRollup, "sub")
	h.purge(PurgeRequest{Filter: "s.*", Keep: 3, Proposer: 1})
	h.pass(time.Second)
	h.purge(PurgeRequest{Filter: "s.c", Proposer: 1})
	h.publish("s.b")
	h.publish("s.b")
	if h.err != nil {
		return
	}
	cfg := *h.s.Config()
	cfg.MaxMsgsPer, cfg.MaxMsgs = 1, 50
	h.update(cfg)
	h.reopen()
	h.publish("s.b")
	h.pass(2 * time.Minute)
	cfg.MaxMsgs = 1
	h.update(cfg)
	h.publish("s.again", headerRollup, "all")
	h.pass(2 * time.Hour)
	h.reopen()
}

func (h *history) batches() {
	pubs := []Pub{{Subject: "s.x", Header: block([]string{headerMsgID, "two"})},
		{Subject: "s.y", Header: block([]string{headerSchedule, "@daily", headerScheduleTarget, "s.t"})}}
	h.do(func() {
		p := h.s.PublishBatch(h.now, pubs, &msg.Message{}, func(uint64) {})
		h.wantTaken(p.Err)
	})
	for i, op := range []FastOp{FastStart, FastCommit, FastStart} {
		h.do(func() {
			h.s.PublishFast(h.now, second, &FastPart{ID: "f", Seq: uint64(i%2 + 1), Op: op}, &Pub{Subject: "s.f"}, &msg.Message{})
		})
	}
}

// TestStoreErrorsAreTold fails each call of the store in turn, and checks that the stream's
// operation reports the error.
func TestStoreErrorsAreTold(t *testing.T) {
	for n := 1; ; n++ {
		store := &failingStore{storetest.New(), n}
		h := &history{t: t, store: store, now: 1_800_000_000 * second}
		h.everyKind()
		if store.n > 0 {
			t.Logf("%d calls", n-1)
			return
		}
		if !errors.Is(h.err, errDisk) {
			t.Fatalf("call %d fails, and what was told is: %v", n, h.err)
		}
	}
}

// filled returns a store with keys of every kind.
func filled(t testing.TB) *storetest.Store {
	store := storetest.New()
	h := &history{t: t, store: store, now: 1_800_000_000 * second}
	h.fill()
	if h.err != nil {
		t.Fatal(h.err)
	}
	return store
}

// TestDamagedKeysAreNoticed checks that a stream with one damaged key reports corruption.
func TestDamagedKeysAreNoticed(t *testing.T) {
	sound := filled(t)
	for _, damaged := range []struct{ key, value string }{
		{"s", ""}, {"s", "\x09{}"}, {"s", "\x01{"}, {"s", "\x01" + `{"config":{"subject_transform":{"src":"a","dest":"b.{{wildcard(9)}}"}}}`},
		{"dx", ""}, {"dx", "\x01"}, {"dx", "\xff"},
		{"t", ""}, {"t\xff234567", ""},
		{"o", ""}, {"oorigin", "\xff"},
		{"a", ""},
		{"b", "12345678"}, {"b\x00\x00\x00\x00\x00\x00\x00\x01", "1"},
		{"z", "\x01zone\x00pattern"}, {"z12345678", "\x01zone"}, {"z12345678", ""},
		{"w", "{}"}, {"w12345678", "{"},
		{"fbatch", "\x01"}, {"fbatch", ""},
	} {
		store := sound.Clone()
		store.Set([]byte(damaged.key), []byte(damaged.value))
		s, _, err := Open(&ApplyStore{Store: store})
		if err == nil {
			s.schedules.unplanBelow(1000)
			s.expireTTLs(1_900_000_000*second, func(*msg.Message, uint64) {})
			err = s.store.Err()
		}
		if !base.IsCorrupt(err) {
			t.Errorf("%q = %q: %v", damaged.key, damaged.value, err)
		}
	}
}

// FuzzOpen overwrites a key in a stream's store. Opening must either succeed or report corruption.
func FuzzOpen(f *testing.F) {
	sound := filled(f)
	f.Add([]byte("s"), []byte{headerFormat})
	f.Add([]byte{keyZoned, 0, 0, 0, 0, 0, 0, 0, 9}, []byte("\x02Europe/Berlin\x00@hourly"))
	f.Add([]byte{keySweep, 0, 0, 0, 0, 0, 0, 0, 1}, []byte(`{"below":5}`))
	f.Add([]byte("fbatch"), []byte{1, 2, 3})
	f.Add([]byte("oorigin"), []byte("\x05identity"))
	if err := sound.ScanKeys(nil, func(key, value []byte) bool {
		f.Add(key, value)
		return true
	}); err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, key, value []byte) {
		store := sound.Clone()
		store.Set(key, value)
		s, ok, err := Open(&ApplyStore{Store: store})
		if err != nil {
			if !base.IsCorrupt(err) {
				t.Fatal(err)
			}
			return
		}
		if !ok {
			return
		}
		s.Hash()
		s.NextExpiry()
		s.schedules.unplanBelow(1000)
		if err := s.store.Err(); err != nil && !base.IsCorrupt(err) {
			t.Fatal(err)
		}
	})
}
