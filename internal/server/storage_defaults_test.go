package server_test

import (
	"crypto/rand"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/hostfs"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
	"weir/internal/store/storedir"
)

// sizedDisk is a disk that reports the free bytes that a test sets.
type sizedDisk struct {
	vfs.FS
	free *atomic.Uint64
}

func (d sizedDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.free.Load(), TotalBytes: 1 << 40}, nil
}

// A server that starts on a nearly full disk raises its default storage limit when space is freed
// later.
func TestDefaultStoreGrowsWithTheDisk(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		disk, machine := sizedDisk{vfs.NewMem(), new(atomic.Uint64)}, servertest.Machine(t)
		disk.free.Store(200 << 20)
		machine.Disk = disk
		cfg, err := config.Parse(`listen: "127.0.0.1:-1", jetstream { store_dir: "/store" }`, "test")
		if err != nil {
			t.Fatal(err)
		}
		s, err := server.New(cfg, base.NopLogger{}, machine)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.Shutdown)
		if err := s.Start(); err != nil {
			t.Fatal(err)
		}
		if got := s.Node().Room().MaxStore; got > 150<<20 {
			t.Fatalf("streams may use %d bytes of a full disk", got)
		}
		disk.free.Store(100 << 30)
		basetest.Until(t, "streams may use the new room", func() bool { return s.Node().Room().MaxStore > 70<<30 })
		disk.free.Store(1 << 30)
		time.Sleep(time.Minute)
		if s.Node().Room().MaxStore < 70<<30 {
			t.Errorf("the limit has shrunk to %d", s.Node().Room().MaxStore)
		}
	})
}

// volume is a disk of a fixed size, of which others have taken a part.
type volume struct {
	vfs.FS
	size   uint64
	others atomic.Uint64
	least  atomic.Uint64 // the fewest free bytes that were reported
}

func newVolume(size uint64) *volume {
	v := &volume{FS: vfs.NewMem(), size: size}
	v.least.Store(size)
	return v
}

func (v *volume) GetDiskUsage(string) (vfs.DiskUsage, error) {
	used := v.others.Load() + storedir.Size(v.FS, "/store")
	if _, err := v.Stat("/store/weir/reserve"); err == nil {
		used += v.size / 16 // allocated, but not written
	}
	free := v.size - min(used, v.size)
	v.least.Store(min(v.least.Load(), free))
	return vfs.DiskUsage{AvailBytes: free, TotalBytes: v.size}, nil
}

func (v *volume) start(t *testing.T, keys string) *successor {
	s := &successor{t: t, dir: "/store", disk: v}
	s.start(keys)
	return s
}

func (s *successor) limitStream(maxBytes int64) {
	s.t.Helper()
	if _, err := s.js.CreateOrUpdateStream(s.t.Context(), jetstream.StreamConfig{Name: "S", MaxBytes: maxBytes}); err != nil {
		s.t.Fatal(err)
	}
}

func TestSmallVolumeRefusesNothing(t *testing.T) {
	basetest.Long(t)
	for _, size := range []int{400, 100_000} { // small messages are written to the log, large ones beside it
		virtualtest.Run(t, func(t *testing.T) {
			v := newVolume(32 << 20)
			s := v.start(t, "")
			s.limitStream(20 << 20)
			for range 45 {
				for range 1 << 20 / size {
					if _, err := s.js.PublishAsync("S", make([]byte, size)); err != nil {
						t.Fatal(err)
					}
				}
				<-s.js.PublishAsyncComplete()
				time.Sleep(50 * time.Millisecond)
			}
			stream, err := s.js.Stream(t.Context(), "S")
			if err != nil || stream.CachedInfo().State.LastSeq != uint64(1<<20/size*45) || s.log.HasLevel("WRN", "ERR") {
				t.Errorf("messages of %d bytes were refused, with at least %d bytes free: %v\n%s", size, v.least.Load(), err, s.log.All())
			}
		})
	}
}

// A short message must not keep the room of a long one whose file it has taken over.
func TestSmallVolumeWithMessagesOfTwoSizes(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		s := newVolume(32<<20).start(t, "")
		s.limitStream(20 << 20)
		for _, size := range []int{125_000, 70_000} {
			for range 30 << 20 / size {
				if _, err := s.js.Publish(t.Context(), "S", make([]byte, size)); err != nil {
					t.Fatalf("a message of %d bytes: %v", size, err)
				}
				time.Sleep(10 * time.Millisecond)
			}
		}
	})
}

func TestDefaultStoreAfterARestart(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		v := newVolume(1 << 30)
		for range 2 {
			s := v.start(t, "")
			s.limitStream(700 << 20)
			if got := s.Node().Room().MaxStore; got != 768<<20 {
				t.Errorf("streams may use %d bytes", got)
			}
			s.Shutdown()
		}
	})
}

// The file system's own records grow with the files, and count neither as free nor as stored.
func TestFullStreamOutlastsARestart(t *testing.T) {
	basetest.Long(t)
	for name, others := range map[string]uint64{"own disk": 0, "shared disk": 40 << 20} {
		virtualtest.Case(t, name, func(t *testing.T) {
			v := newVolume(128 << 20)
			v.others.Store(others)
			s := v.start(t, "")
			s.limitStream(s.Node().Room().MaxStore)
			for _, messages := range []int{400, 50} {
				for range messages {
					if _, err := s.js.Publish(t.Context(), "S", make([]byte, 1<<18)); err != nil {
						t.Fatal(err)
					}
					time.Sleep(50 * time.Millisecond)
				}
				s.Shutdown()
				v.others.Store(others + 1<<20)
				s = v.start(t, "")
			}
		})
	}
}

func TestDefaultStoreAfterOthersHaveTakenTheRoom(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		v := newVolume(100 << 30)
		s := v.start(t, "")
		s.limitStream(70 << 30)
		s.Shutdown()
		v.others.Store(50 << 30)
		s = v.start(t, "")
		time.Sleep(time.Minute)
		if got := s.Node().Room().MaxStore; got > int64(v.least.Load()) {
			t.Errorf("streams may use %d MiB, and %d MiB are free", got>>20, v.least.Load()>>20)
		}
	})
}

// The index of many subjects takes room from the streams.
func TestSmallKeysReachTheDefaultLimitFirst(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		s := newVolume(16<<20).start(t, "")
		if _, err := s.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"S.*"}, MaxMsgsPerSubject: 1}); err != nil {
			t.Fatal(err)
		}
		var refusal error
		for refusal == nil {
			for range 1000 {
				if _, err := s.js.PublishAsync("S."+rand.Text(), nil); err != nil {
					t.Fatal(err)
				}
			}
			<-s.js.PublishAsyncComplete()
			time.Sleep(50 * time.Millisecond)
			_, refusal = s.js.Publish(t.Context(), "S."+rand.Text(), nil)
		}
		if s.log.Has("nearly full") {
			t.Errorf("the limit is %d, and the refusal is: %v\n%s", s.Node().Room().MaxStore, refusal, s.log.All())
		}
	})
}

// With a large index, the default falls to what it was in 0.6.0, and no further.
func TestIndexLowersTheDefaultStore(t *testing.T) {
	for index, want := range map[int]int64{4: 38, 20: 11} { // in MiB
		virtualtest.Run(t, func(t *testing.T) {
			v := newVolume(60 << 20)
			s := v.start(t, "")
			if err := hostfs.WriteFile(v, "/store/weir/streams/index/ballast", make([]byte, index<<20)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			if got := s.Node().Room().MaxStore; got>>20 != want {
				t.Errorf("with an index of %d MiB, streams may use %d bytes", index, got)
			}
		})
	}
}

func TestNewDefaultStoreIsNoReload(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		v := newVolume(1 << 30)
		v.others.Store(512 << 20)
		s := v.start(t, ", streams { S {} }")
		basetest.Until(t, "the stream is deleted", func() bool { return s.js.DeleteStream(t.Context(), "S") == nil })
		v.others.Store(0)
		s.until("streams may now use")
		time.Sleep(time.Minute)
		if _, err := s.js.Stream(t.Context(), "S"); err == nil {
			t.Error("the stream is back")
		}
	})
}

func TestRoomThatOthersTakeLaterIsMissed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		v := newVolume(1 << 30)
		s := v.start(t, "")
		v.others.Store(512 << 20)
		s.limitStream(450 << 20)
		s.until("add up to 450 MiB, but this server has room for 328 MiB")
	})
}

func TestLimitsBeyondTheDiskAreReported(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		v := newVolume(1 << 30)
		v.others.Store(512 << 20)
		s := v.start(t, ", max_file_store: 500MB")
		isReported := func() bool {
			answer := httptest.NewRecorder()
			s.Monitor().HandlerWithout().ServeHTTP(answer, httptest.NewRequest("GET", "/healthz?details=1", nil))
			return strings.Contains(answer.Body.String(), `"limits_too_high"`)
		}
		s.until("max_file_store is 500 MiB, but streams can have no more than 328 MiB")
		s.limitStream(320 << 20)
		time.Sleep(time.Minute)
		if isReported() || s.log.Has("max_bytes") {
			t.Fatalf("a limit that fits is reported:\n%s", s.log.All())
		}
		s.limitStream(450 << 20)
		s.until("add up to 450 MiB, but this server has room for 328 MiB")
		basetest.Until(t, "the problem is listed", isReported)
		v.others.Store(300 << 20)
		basetest.Until(t, "the problem has ended", func() bool { return !isReported() })
	})
}
