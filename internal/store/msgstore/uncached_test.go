package msgstore

import (
	"bytes"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/host/faultfs"
	"weir/internal/host/hostfs"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

const coldMessages = 3000

func coldData(seq uint64) []byte { return bytes.Repeat(fmt.Appendf(nil, "%5d", seq), 100) }

// openCold returns a store of many segments with 30 subjects. Reads of their files call miss.
func openCold(t *testing.T, miss func()) (*faultfs.FS, *Store) {
	fs, d := faultfs.New(), &driver{t: t}
	db, err := Open(Options{FS: fs, Dir: "db", SegmentSize: 64 << 10})
	d.must(err)
	t.Cleanup(func() { d.must(db.Close()) })
	s, err := db.Store(1, 1)
	d.must(err)
	for seq := uint64(1); seq <= coldMessages; seq++ {
		d.must(s.Append(&msg.Message{Seq: seq, Time: int64(seq), Subject: fmt.Sprint("s.", seq%30), Data: coldData(seq)}))
	}
	d.must(s.Commit(1))
	d.must(db.files.Sync())
	for _, g := range s.complete() {
		for !s.dropTable(g) { // the compactor has the lock
			runtime.Gosched()
		}
	}
	fs.Evict(func(name string) {
		if strings.HasSuffix(name, ".seg") {
			miss()
		}
	})
	return fs, s
}

func TestQuickReaderFetchesSeveralMessagesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reads atomic.Int64
		_, s := openCold(t, func() {
			reads.Add(1)
			time.Sleep(time.Millisecond)
		})
		begun := time.Now()
		for next := uint64(7); next <= coldMessages; {
			before := reads.Load()
			run, left, err := s.Reader().Quick().ReadRun(next, subject.NewFilter("s.7"), make([]msg.Message, 0, maxRun), make([]byte, 64<<10))
			if reads.Load() != before {
				t.Fatal("a quick reader has waited")
			}
			if miss := missOf(err); miss != nil {
				miss.Fetch(nil)
				continue
			}
			if err != nil || left+uint64(len(run)) != (coldMessages-next)/30+1 {
				t.Fatalf("from %d: %d messages and %d more, %v", next, len(run), left, err)
			}
			for _, m := range run {
				if m.Seq != next || !bytes.Equal(m.Data, coldData(next)) {
					t.Fatalf("message %d in place of %d", m.Seq, next)
				}
				next += 30
			}
		}
		if took := time.Since(begun); took > coldMessages/30*time.Millisecond*2/3 {
			t.Errorf("%d reads of 1 ms took %v", reads.Load(), took)
		}
	})
}

// Linux begins to read the bytes that it refuses to return at once. Syncs wait behind those reads.
func TestFetchAsksForNoBytesBeyondTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, s := openCold(t, func() {})
		for seq := uint64(1); seq <= coldMessages; seq++ { // loads the tables
			if _, err := s.Reader().Has(seq); err != nil {
				t.Fatal(err)
			}
		}
		disk := make(chan struct{})
		defer synctest.Wait() // for the end of the fetch
		defer close(disk)
		fs.Evict(func(string) { <-disk })
		_, _, err := s.Reader().Quick().ReadRun(7, subject.NewFilter("s.7"), make([]msg.Message, 0, maxRun), make([]byte, 64<<10))
		fs.Refused.Store(0)
		go missOf(err).Fetch([]uint64{100, 200, 300, 400})
		synctest.Wait()
		if n := fs.Refused.Load(); n != 1 {
			t.Errorf("%d reads have begun, with a limit of 1", n)
		}
	})
}

func TestNoReaderWaitsWithTheStoreLocked(t *testing.T) {
	var m msg.Message
	seven := subject.NewFilter("*.7")
	for name, read := range map[string]func(Reader) (bool, error){
		"Has":  func(r Reader) (bool, error) { return r.Has(500) },
		"Load": func(r Reader) (bool, error) { return r.Load(500, &m, nil) },
		"Next": func(r Reader) (bool, error) { return r.Next(500, seven, &m, nil) },
		"ReadRun": func(r Reader) (bool, error) {
			run, _, err := r.ReadRun(500, seven, make([]msg.Message, 0, 1), nil)
			return len(run) == 1 && run[0].Seq == 517, err
		},
		"LastMatching": func(r Reader) (bool, error) {
			seq, _, err := r.LastMatching(seven, 500)
			return seq == 487, err
		},
		"SeqAtTime": func(r Reader) (bool, error) {
			seq, err := r.SeqAtTime(500)
			return seq == 500, err
		},
		"SkipWhile": func(r Reader) (bool, error) {
			visited := uint64(0)
			err := r.SkipWhile(1, func(seq uint64, _ string) bool {
				visited++
				return seq == visited
			})
			return visited == coldMessages, err
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var s *Store
			waits := 0
			_, s = openCold(t, func() {
				waits++
				if !s.mu.TryLock() {
					t.Errorf("%s waits with the lock", name)
					return
				}
				s.mu.Unlock()
			})
			synctest.Wait() // for the compactor
			if right, err := read(s.Reader()); !right || err != nil || waits == 0 {
				t.Errorf("%s: %t, %v, after %d waits", name, right, err, waits)
			}
		})
	}
}

// No fetch brings the missing end of a file into the cache.
func TestQuickReaderFindsThatAFileIsCut(t *testing.T) {
	fs, s := openCold(t, func() {})
	d, key := &driver{t: t}, s.file(s.segs[0])
	d.must(s.db.files.Remove(key))
	d.must(hostfs.WriteFile(fs, s.db.files.Path(key), nil))
	var m msg.Message
	_, err := s.Reader().Quick().Load(1, &m, nil)
	missOf(err).Fetch(nil)
	if _, err := s.Reader().Quick().Load(1, &m, nil); !base.IsCorrupt(err) {
		t.Error(err)
	}
}
