package backups

import (
	"context"
	"errors"
	"io"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/protocol/api"
	"weir/internal/state/msg"
	"weir/internal/store/bucket"
	"weir/internal/store/bucket/buckettest"
	"weir/internal/store/offsite"
)

// fakeStream has one small message, which every change replaces.
type fakeStream struct {
	name    string
	group   uint64
	created time.Time
	deleted atomic.Uint64 // the sequence up to which HasDeleted reports true
	term    atomic.Uint64 // 0 if another server leads the stream
	changes atomic.Uint64
	taken   atomic.Int64
	stored  atomic.Int64 // time of the stream's message in Unix seconds; 0 if unknown
}

func newStream(n int) *fakeStream {
	s := &fakeStream{name: "S" + strconv.Itoa(n), group: uint64(n), created: time.Now()}
	s.term.Store(1)
	s.changes.Store(1)
	return s
}

func (s *fakeStream) ID() offsite.ID {
	return offsite.ID{Account: "A", Stream: s.name, Cluster: "C", Group: s.group}
}

func (s *fakeStream) Term() uint64           { return s.term.Load() }
func (s *fakeStream) Applied() uint64        { return s.changes.Load() }
func (s *fakeStream) ReportCorruption(error) {}

func (s *fakeStream) Leadership() offsite.Leader { return offsite.Leader{} }

func (s *fakeStream) Created() time.Time         { return s.created }
func (s *fakeStream) HasDeleted(seq uint64) bool { return seq <= s.deleted.Load() }

func (s *fakeStream) StoredAfter(seq uint64) time.Time {
	if at := s.stored.Load(); at > 0 && seq < s.changes.Load() {
		return time.Unix(at, 0)
	}
	return time.Time{}
}

func (s *fakeStream) Take(term uint64) (*offsite.Source, error) {
	if s.term.Load() != term {
		return nil, errNotLeading
	}
	s.taken.Add(1)
	n := s.changes.Load()
	return &offsite.Source{
		Config: api.StreamConfig{Name: s.name}, State: api.StreamState{Msgs: 1, FirstSeq: n, LastSeq: n},
		Index: n, Image: image(n), Head: func(io.Writer) error { return nil },
	}, nil
}

type image uint64

func (m image) Deleted(func(first, last uint64) bool) error { return nil }
func (m image) ErasedSince(uint64, func(seq uint64)) error  { return nil }
func (m image) Close() error                                { return nil }
func (m image) MessagesFrom(_ uint64, visit func(*msg.Message) error) error {
	return visit(&msg.Message{Seq: uint64(m), Time: int64(m), Subject: "a", Data: make([]byte, 100)})
}

type world struct {
	t       *testing.T
	bucket  *buckettest.Bucket
	streams []*fakeStream
	service *Saver
	sweeps  atomic.Int64
	deleted atomic.Uint64 // the group of the stream that counts as deleted
	differs error
	errors  atomic.Int64 // number of logged errors
}

func start(t *testing.T, streams int, in bucket.Bucket) *world {
	w := &world{t: t}
	w.start(streams, in)
	return w
}

func (w *world) start(streams int, in bucket.Bucket) {
	if in == nil {
		w.bucket = buckettest.New(base.SystemClock, 1)
		in = w.bucket
	}
	for i := range streams {
		w.streams = append(w.streams, newStream(i))
	}
	store, err := offsite.Open(in, "")
	if err != nil {
		w.t.Fatal(err)
	}
	w.service = StartSaver(SaverConfig{
		Clock: base.SystemClock, Stamps: base.SystemClock, Logger: errorCount{count: &w.errors},
		Settings: func() (Settings, error) { return Settings{Store: store, Every: 10 * time.Minute, Keep: 7 * day}, nil },
		Streams: func(visit func(Stream)) {
			for _, s := range w.streams {
				if s.term.Load() > 0 {
					visit(s)
				}
			}
		},
		Sign: func() *offsite.Sign { return new(offsite.Sign) }, Signed: func(bool, error) {},
		Compare: func(string) error { return w.differs },
		Exists:  func(id offsite.ID) bool { return id.Group != w.deleted.Load() },
		Sweeps:  func() bool { return true },
		Sweep: func(context.Context, Settings) error {
			w.sweeps.Add(1)
			return nil
		},
	})
}

// errorCount is a log that counts errors.
type errorCount struct {
	base.NopLogger
	count *atomic.Int64
}

func (l errorCount) Errorf(string, ...any) { l.count.Add(1) }

// TestOtherBackupsBlock checks that a server logs one error if another server does not save its
// streams in the same place. The error is delayed to leave time for reloading the other server.
func TestOtherBackupsBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, differs: errors.New("server n3 has no backups block")}
		w.start(0, nil)
		defer w.service.Stop()
		for after, want := range []int64{0, 1, 1} {
			if n := w.errors.Load(); n != want {
				t.Errorf("%d errors after %d times 3 minutes", n, after)
			}
			time.Sleep(3 * time.Minute)
		}
	})
}

// taken returns how often streams were saved since the last call.
func (w *world) taken() (n int64) {
	for _, s := range w.streams {
		n += s.taken.Swap(0)
	}
	return n
}

func (w *world) expect(what string, least, most int64) {
	w.t.Helper()
	if n := w.taken(); n < least || n > most {
		w.t.Errorf("%s: %d backups, want %d to %d", what, n, least, most)
	}
}

func (w *world) state(i int) State {
	w.t.Helper()
	state, ok, err := w.service.State(w.streams[i].ID())
	if err != nil || !ok {
		w.t.Fatalf("stream %d: %v, %v", i, ok, err)
	}
	return state
}

func TestStreamsAreSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := start(t, 20, nil)
		defer w.service.Stop()
		time.Sleep(11 * time.Minute)
		w.expect("the first interval", 20, 20)
		time.Sleep(6 * time.Hour)
		w.expect("without a change", 0, 0)

		w.streams[3].changes.Add(1)
		time.Sleep(11 * time.Minute)
		w.expect("after one change", 1, 1)
		if s := w.state(0); !s.Unsaved.IsZero() || s.Err != nil || s.Newest.IsZero() {
			t.Errorf("a stream that was saved is %+v", s)
		}
		time.Sleep(25 * time.Hour)
		w.expect("a day later", 20, 20)
		if w.sweeps.Load() == 0 {
			t.Error("deleted streams were not looked for")
		}

		for _, s := range w.streams[:10] { // another server leads them
			s.term.Store(0)
			s.changes.Add(1)
		}
		time.Sleep(time.Hour)
		w.expect("on another server", 0, 0)
		w.streams[0].term.Store(3)
		time.Sleep(11 * time.Minute)
		w.expect("leading again", 1, 1)
	})
}

// TestDeleted checks that the catalog marks a deleted stream, and only that stream, as deleted. A
// restore of all streams skips such a stream.
func TestDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := start(t, 3, nil)
		defer w.service.Stop()
		time.Sleep(11 * time.Minute)
		w.deleted.Store(1)
		w.streams[1].term.Store(0)
		w.streams[2].term.Store(0)
		time.Sleep(time.Minute)
		settings, err := w.service.cfg.Settings()
		if err != nil {
			t.Fatal(err)
		}
		err = settings.Store.Catalog(t.Context(), "", "", func(s *offsite.Saved) error {
			if s.Deleted != (s.Stream == "S1") {
				t.Errorf("stream %s is deleted: %v", s.Stream, s.Deleted)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// TestBucketAway lets the bucket fail or hang for hours. The streams report the error, and all of
// them are saved after the bucket recovers.
func TestBucketAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := start(t, 100, nil)
		defer w.service.Stop()
		time.Sleep(11 * time.Minute)
		w.taken()
		for name, faults := range map[string]buckettest.Faults{"failing": {Fail: 1}, "hanging": {Hang: 1}} {
			w.bucket.SetFaults(faults)
			for _, s := range w.streams {
				s.changes.Add(1)
			}
			time.Sleep(8 * time.Hour)
			if s := w.state(0); s.Unsaved.IsZero() || !errors.Is(s.Err, buckettest.ErrFault) {
				t.Errorf("%s: %+v", name, s)
			}
			w.bucket.SetFaults(buckettest.Faults{})
			time.Sleep(20 * time.Minute)
			for i := range w.streams {
				if s := w.state(i); !s.Unsaved.IsZero() || s.Err != nil {
					t.Errorf("after the bucket was %s: %+v", name, s)
				}
			}
		}
	})
}

// TestAgeOutlastsRestart: a restart does not make unsaved messages look new, whether the bucket
// answers or not. Messages that are in a backup do not count.
func TestAgeOutlastsRestart(t *testing.T) {
	for _, fail := range []float64{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			w := start(t, 2, nil)
			w.streams[1].stored.Store(time.Now().Unix())
			time.Sleep(11 * time.Minute)
			w.bucket.SetFaults(buckettest.Faults{Fail: 1})
			changed := time.Now()
			w.streams[0].changes.Add(1)
			w.streams[0].stored.Store(changed.Unix())
			time.Sleep(3 * time.Hour)
			w.service.Stop()
			w.bucket.SetFaults(buckettest.Faults{Fail: fail})
			w.start(0, w.bucket)
			defer w.service.Stop()
			synctest.Wait()
			if since := w.state(0).Unsaved; !since.Equal(changed) {
				t.Errorf("unsaved since %v, want %v", since, changed)
			}
			if since := w.state(1).Unsaved; fail == 0 && time.Since(since) > time.Minute {
				t.Errorf("a stream that was saved is unsaved since %v", since)
			}
		})
	}
}

// A stream with a short retention has only young messages when its leader changes. The new leader
// knows the newest backup all the same, and for how long backups have failed.
func TestNewLeaderOfStreamWithShortRetention(t *testing.T) {
	for _, fail := range []float64{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			w := start(t, 1, nil)
			time.Sleep(11 * time.Minute)
			newest := w.state(0).Newest
			w.service.Stop()
			time.Sleep(3 * time.Hour)
			s := w.streams[0]
			s.deleted.Store(s.changes.Add(100) - 1)
			s.stored.Store(time.Now().Unix())
			w.bucket.SetFaults(buckettest.Faults{Fail: fail})
			w.start(0, w.bucket)
			defer w.service.Stop()
			synctest.Wait()
			if got := w.state(0); fail == 0 && (got.Newest.Sub(newest).Abs() > time.Second || time.Since(got.Unsaved) > time.Minute) {
				t.Errorf("%+v, want the backup of %v and no alarm", got, newest)
			}
			w.bucket.SetFaults(buckettest.Faults{Fail: 1})
			time.Sleep(20 * time.Minute)
			if got := w.state(0); time.Since(got.Unsaved) < 3*time.Hour || got.Unread {
				t.Errorf("after three hours without a backup: %+v", got)
			}
		})
	}
}

// A server that runs for a quarter of an hour each day still frees its bucket.
func TestCleaningWithShortRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const days = 20
		w := &world{t: t, bucket: buckettest.New(base.SystemClock, 1), streams: []*fakeStream{newStream(1)}}
		for range days {
			w.streams[0].changes.Add(1)
			w.start(0, w.bucket)
			time.Sleep(15 * time.Minute)
			w.service.Stop()
			time.Sleep(day)
		}
		if objects := len(w.bucket.Names()); objects > 2*10 || w.sweeps.Load() != days {
			t.Errorf("%d objects, and %d sweeps", objects, w.sweeps.Load())
		}
	})
}

// TestStopDuringUpload: a server does not wait for a bucket that hangs.
func TestStopDuringUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := start(t, 100, nil)
		w.bucket.SetFaults(buckettest.Faults{Hang: 1})
		time.Sleep(11 * time.Minute)
		began := time.Now()
		w.service.Stop()
		if time.Since(began) > time.Second {
			t.Errorf("it took %v", time.Since(began))
		}
	})
}

// nowhere is a bucket that keeps nothing.
type nowhere struct{ bucket.Bucket }

func (nowhere) Put(context.Context, string, []byte) error                     { return nil }
func (nowhere) List(context.Context, string, func(bucket.Object) error) error { return nil }

// TestMemory bounds the memory per stream of a server that saves many changing streams.
func TestMemory(t *testing.T) {
	basetest.Long(t)
	const most = 2000
	streams := basetest.Size[int64](2000, 10000)
	synctest.Test(t, func(t *testing.T) {
		before := heap()
		w := start(t, int(streams), nowhere{})
		defer w.service.Stop()
		for range 2 {
			for _, s := range w.streams {
				s.changes.Add(1)
			}
			time.Sleep(11 * time.Minute)
			w.expect("each interval", streams, streams)
		}
		n := (heap() - before) / streams
		t.Logf("%d bytes for each stream", n)
		if n > most {
			t.Errorf("%d bytes for each stream, more than %d", n, most)
		}
	})
}

func heap() int64 {
	runtime.GC()
	runtime.GC() // the first collection keeps the contents of pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
