package raftlog

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/base"
	"weir/internal/base/basetest"
)

// faults returns a filesystem that, while on is true, fails the operations that pick selects.
func faults(fs vfs.FS, on *atomic.Bool, pick func(errorfs.Op) bool, err error) vfs.FS {
	return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if on.Load() && pick(op) {
			return err
		}
		return nil
	}))
}

func TestFailedWriteIsFatal(t *testing.T) {
	for _, kind := range []errorfs.OpKind{errorfs.OpFileWriteAt, errorfs.OpFileSyncData} {
		var on atomic.Bool
		bad := errors.New("disk on fire")
		fs := faults(vfs.NewMem(), &on, func(op errorfs.Op) bool { return op.Kind == kind }, bad)
		l := mustOpen(t, crashOptions(fs))
		if err := appendWait(l, Batch{Group: 1, Replica: 1, Entries: entries(1, 1, "a")}); err != nil {
			t.Fatal(err)
		}
		on.Store(true)
		if err := appendWait(l, Batch{Group: 1, Replica: 1, Entries: entries(2, 1, "b")}); !errors.Is(err, bad) {
			t.Fatalf("append: %v", err)
		}
		<-l.Failed()
		on.Store(false)
		for range 2 {
			if err := appendWait(l, Batch{Group: 2, Replica: 1, Entries: entries(1, 1, "c")}); !errors.Is(err, bad) {
				t.Fatalf("append after failure: %v", err)
			}
		}
		if err := l.Group(1, 1).Remove(); !errors.Is(err, bad) {
			t.Fatalf("remove after failure: %v", err)
		}
		if err := l.Close(); !errors.Is(err, bad) || !errors.Is(l.Err(), bad) {
			t.Fatalf("close: %v, %v", err, l.Err())
		}
	}
}

func TestDiskFull(t *testing.T) {
	var on atomic.Bool
	full := errors.New("no space left on device")
	isNew := func(op errorfs.Op) bool {
		return strings.HasSuffix(op.Path, temporaryName) && op.Kind == errorfs.OpFileWrite
	}
	fs := faults(vfs.NewMem(), &on, isNew, full)
	l := mustOpen(t, crashOptions(fs))
	on.Store(true)
	var err error
	n := uint64(0)
	for err == nil {
		n++
		err = appendWait(l, Batch{Group: 1, Replica: 1, Entries: entries(n, 1, strings.Repeat("x", 500))})
		if early := l.SpaceErr(); early != nil && !errors.Is(early, full) {
			t.Fatal(early)
		}
	}
	if !errors.Is(err, full) || !errors.Is(l.SpaceErr(), full) || n < 15 {
		t.Fatalf("after %d appends: %v, %v", n, err, l.SpaceErr())
	}
	if err := l.Close(); !errors.Is(err, full) {
		t.Fatal(err)
	}
	on.Store(false)
	l = mustOpen(t, crashOptions(fs))
	defer l.Close()
	if last, err := l.Group(1, 1).LastIndex(); last != n-1 || err != nil {
		t.Fatalf("last index %d of %d, %v", last, n-1, err)
	}
	for ; l.currentFile() < 5; n++ {
		if err := appendWait(l, Batch{Group: 1, Replica: 1, Entries: entries(n, 1, strings.Repeat("x", 500))}); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.SpaceErr(); err != nil {
		t.Fatalf("with space again: %v", err)
	}
}

// TestSpaceAgain checks that a log without any appends notices that the disk has space again.
func TestSpaceAgain(t *testing.T) {
	var on atomic.Bool
	isNew := func(op errorfs.Op) bool {
		return strings.HasSuffix(op.Path, temporaryName) && op.Kind == errorfs.OpFileWrite
	}
	o := crashOptions(faults(vfs.NewMem(), &on, isNew, errors.New("no space left on device")))
	o.SegmentSize = 4 << 20
	l := mustOpen(t, o)
	defer l.Close()
	on.Store(true)
	// Append enough that the log starts to prepare its next file.
	if err := appendWait(l, Batch{Group: 1, Replica: 1, Entries: entries(1, 1, strings.Repeat("x", firstSize/2))}); err != nil {
		t.Fatal(err)
	}
	until := func(what string, ok func() bool) {
		for deadline := time.Now().Add(time.Minute); !ok(); l.Trim(0) {
			if time.Now().After(deadline) {
				t.Fatalf("no %s: %v", what, l.SpaceErr())
			}
			runtime.Gosched()
		}
	}
	until("lack of space", func() bool { return l.SpaceErr() != nil })
	on.Store(false)
	until("space again", func() bool { return l.SpaceErr() == nil })
}

func TestInUse(t *testing.T) {
	fs := vfs.NewMem()
	l := mustOpen(t, crashOptions(fs))
	if _, err := Open(crashOptions(fs)); !errors.Is(err, ErrInUse) {
		t.Fatalf("second open: %v", err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if err := appendWait(l, Batch{Group: 1, Replica: 1, Entries: entries(1, 1, "x")}); !errors.Is(err, ErrClosed) {
		t.Fatalf("append after close: %v", err)
	}
	if err := l.Close(); !errors.Is(err, ErrClosed) {
		t.Fatalf("second close: %v", err)
	}
}

func TestUnknownVersionIsRefused(t *testing.T) {
	fs := vfs.NewMem()
	l := mustOpen(t, crashOptions(fs))
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	page := make([]byte, dataStart)
	putSegmentHeader(page, 1, 5)
	page[8], page[dataStart/2+8] = 9, 9
	for _, at := range []int{0, dataStart / 2} {
		sealPage(page[at:])
	}
	overwrite(t, fs, logFiles(t, fs)[0], 0, page)
	if _, err := Open(crashOptions(fs)); err == nil || base.IsCorrupt(err) || !strings.Contains(err.Error(), "version 9") {
		t.Fatalf("open of a newer format: %v", err)
	}
}

// An anchor that refers to entries that were compacted later is replaced before the entries' file
// is removed, even if the anchor's own file stays.
func TestAnchorCountsOnOlderEntries(t *testing.T) {
	fs := vfs.NewCrashableMem()
	o := crashOptions(fs)
	l := mustOpen(t, o)
	fill := func(g base.GroupID, first *uint64, until uint64) {
		for ; l.currentFile() < until; *first++ {
			b := Batch{Group: g, Replica: 1, Entries: entries(*first, 1, strings.Repeat("x", 800))}
			if err := appendWait(l, b); err != nil {
				t.Fatal(err)
			}
		}
	}
	next := uint64(1)
	fill(1, &next, 2)
	middle := next
	fill(1, &next, 5)
	// The first file is released. The anchor is written to the fifth file and refers to the second.
	l.Group(1, 1).Compact(middle + 1)
	if err := appendWait(l, Batch{Group: 2, Replica: 1, Entries: entries(1, 1, "x")}); err != nil {
		t.Fatal(err)
	}
	// Release the other files as well, while the fifth is still the current file.
	l.Group(1, 1).Compact(next - 1)
	if err := appendWait(l, Batch{Group: 2, Replica: 1, Entries: entries(2, 1, "x")}); err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	l = mustOpen(t, o)
	defer l.Close()
	for _, info := range l.Groups() {
		if info.Damaged != nil {
			t.Fatal(info.Damaged)
		}
	}
	if last, err := l.Group(1, 1).LastIndex(); last != next-1 || err != nil {
		t.Fatalf("last index %d, %v", last, err)
	}
}

// A payload that holds the bytes of a record, even from the same file, is never mistaken for a
// record.
func TestForgedRecordInPayload(t *testing.T) {
	fs := vfs.NewCrashableMem()
	o := crashOptions(fs)
	l := mustOpen(t, o)
	if err := appendWait(l, Batch{Group: 1, Replica: 1, Entries: entries(1, 1, "a")}); err != nil {
		t.Fatal(err)
	}
	records := listRecords(t, fs)
	data := readAll(t, fs, records[0].path)
	forged := string(data[records[0].h.at:][:500])
	for i := range uint64(7) {
		b := Batch{Group: 2, Replica: 1, Entries: entries(i+1, 1, strings.Repeat("p", int(i))+forged)}
		if err := appendWait(l, b); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	for _, r := range listRecords(t, fs) {
		bad := fs.CrashClone(vfs.CrashCloneCfg{})
		overwrite(t, bad, r.path, r.h.at, make([]byte, headerSize))
		l := mustOpen(t, o.on(bad))
		for _, info := range l.Groups() {
			if info.Group == 1 && info.Damaged == nil && info.LastIndex != 1 || info.Group > 2 {
				t.Fatalf("%+v", info)
			}
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// A replica is removed while one of its batches is queued and its oldest file is being recycled.
// After a crash it must not appear as damaged.
func TestRemovedWithBatchQueued(t *testing.T) {
	fs := vfs.NewCrashableMem()
	l := mustOpen(t, crashOptions(fs))
	defer l.Close()
	if err := appendWait(l, Batch{Group: 1, Replica: 1, HardState: hard(1, 1, 1), Entries: entries(1, 1, "a")}); err != nil {
		t.Fatal(err)
	}
	l.Group(1, 1).Compact(1)
	next := uint64(1)
	for ; l.currentFile() < 3; next++ {
		if err := appendWait(l, Batch{Group: 2, Replica: 1, Entries: entries(next, 1, strings.Repeat("x", 800))}); err != nil {
			t.Fatal(err)
		}
	}

	busy, free := make(chan struct{}), make(chan struct{})
	l.Append(Batch{Group: 2, Replica: 1, Entries: entries(next, 1, "x")}, func(error) { close(busy); <-free })
	<-busy
	var crashed *vfs.MemFS
	alone := strings.Repeat("y", maxWrite) // so large that the tombstone is not written with it
	l.Append(Batch{Group: 1, Replica: 1, Entries: entries(2, 1, alone)}, func(error) {
		crashed = fs.CrashClone(vfs.CrashCloneCfg{})
	})
	removed := make(chan error, 1)
	go func() { removed <- l.Group(1, 1).Remove() }()
	for l.Group(1, 1).Err() == nil {
		runtime.Gosched()
	}
	l.Group(2, 1).Compact(next - 1)
	close(free)
	if err := <-removed; err != nil {
		t.Fatal(err)
	}

	again := mustOpen(t, crashOptions(crashed))
	defer again.Close()
	for _, info := range again.Groups() {
		if info.Damaged != nil || info.Group != 2 {
			t.Errorf("%+v", info)
		}
	}
}

// awaitFiles waits until the log has prepared its next file, and checks the number of files. A list
// of the directory cannot tell that moment, because a file is named before the directory is synced.
func awaitFiles(t *testing.T, fs vfs.FS, want int) {
	t.Helper()
	synctest.Wait()
	if files := logFiles(t, fs); len(files) != want {
		t.Fatalf("want %d files, have %v", want, files)
	}
}

// A crash that loses all data of the current file, when the next file already exists, leaves two
// empty files. Later files must be numbered without a gap, which would count as a lost file.
func TestTwoEmptyFiles(t *testing.T) { synctest.Test(t, testTwoEmptyFiles) }

func testTwoEmptyFiles(t *testing.T) {
	fs := vfs.NewCrashableMem()
	l := mustOpen(t, crashOptions(fs))
	next := uint64(1)
	// fill appends until the file with the given number is the current file.
	fill := func(number uint64, relaxed bool) {
		t.Helper()
		for ; l.currentFile() < number; next++ {
			b := Batch{Group: 1, Replica: 1, Relaxed: relaxed, Entries: entries(next, 1, strings.Repeat("x", 800))}
			if err := appendWait(l, b); err != nil {
				t.Fatal(err)
			}
		}
	}
	fill(2, true)
	awaitFiles(t, fs, 3)
	crashed := fs.CrashClone(vfs.CrashCloneCfg{})
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	l = mustOpen(t, crashOptions(crashed))
	if l.currentFile() != 1 {
		t.Fatal("the second file is not empty")
	}
	next--
	fill(2, false)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	l = mustOpen(t, crashOptions(crashed))
	defer l.Close()
	for _, info := range l.Groups() {
		if info.Damaged != nil || info.LastIndex != next-1 {
			t.Errorf("%+v", info)
		}
	}
}

// For a while no file can be recycled or deleted, as when the process has too many open files. The
// log keeps working, and no file is removed before an older file, because it may hold the
// tombstones of replicas in the older file.
func TestFreeFilesStay(t *testing.T) {
	for free := uint64(2); free < 5; free++ {
		t.Run(fmt.Sprint(free), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testFreeFilesStay(t, free) })
		})
	}
}

func testFreeFilesStay(t *testing.T, free uint64) {
	var on atomic.Bool
	openDir := func(op errorfs.Op) bool { return op.Kind == errorfs.OpOpenDir }
	mem := vfs.NewMem()
	o := crashOptions(faults(mem, &on, openDir, errors.New("too many open files")))
	l := mustOpen(t, o)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	next := uint64(1)
	fill := func(until uint64) {
		t.Helper()
		for ; l.currentFile() < until; next++ {
			must(appendWait(l, Batch{Group: 2, Replica: 1, Entries: entries(next, 1, strings.Repeat("x", 800))}))
		}
	}
	must(appendWait(l, Batch{Group: 1, Replica: 1, HardState: hard(1, 1, 1), Entries: entries(1, 1, "a")}))
	fill(2)
	must(l.Group(1, 1).Remove())
	fill(1 + free)
	awaitFiles(t, mem, int(free)+2)

	on.Store(true)
	l.Group(2, 1).Compact(next - 1)
	fill(2 + free)
	for l.SpaceErr() == nil {
		must(appendWait(l, Batch{Group: 2, Replica: 1, MustSync: true}))
	}
	on.Store(false)
	fill(3 + free)
	must(l.Close())

	l = mustOpen(t, o)
	defer l.Close()
	if infos := l.Groups(); l.LostUnknown() || len(infos) != 1 || infos[0].Damaged != nil || infos[0].LastIndex != next-1 {
		t.Errorf("lost %v, %+v", l.LostUnknown(), infos)
	}
}

func (o Options) on(fs vfs.FS) Options {
	o.FS = fs
	return o
}

// Many groups append, read and compact at once; batches complete in order.
func TestConcurrentGroups(t *testing.T) {
	fs := vfs.NewMem()
	o := crashOptions(fs)
	o.SegmentSize = 64 << 10
	l := mustOpen(t, o)
	var wg sync.WaitGroup
	const groups, batches = 8, 300
	for id := base.GroupID(1); id <= groups; id++ {
		wg.Go(func() { appendAndRead(t, l, id, batches) })
	}
	stop := make(chan struct{})
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		for {
			select {
			case <-stop:
				return
			default:
				l.Pressure()
				l.Groups()
				l.Stats()
				basetest.Yield()
			}
		}
	}()
	wg.Wait()
	close(stop)
	<-watched
	// Files are recycled between two rounds of the writer.
	for i := range uint64(2) {
		if err := appendWait(l, Batch{Group: 1, Replica: 1, HardState: hard(1, 0, i+1)}); err != nil {
			t.Fatal(err)
		}
	}
	if s := l.Stats(); s.Segments > 2 {
		t.Fatalf("%d files are left of a log that is compacted", s.Segments)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	l = mustOpen(t, o)
	defer l.Close()
	if n := len(l.Groups()); n != groups {
		t.Fatalf("%d groups", n)
	}
	for _, info := range l.Groups() {
		if info.Damaged != nil || info.LastIndex != batches*3 {
			t.Fatalf("%+v", info)
		}
	}
}

// appendAndRead appends batches of three entries each and reads back older ones.
func appendAndRead(t *testing.T, l *Log, id base.GroupID, batches int) {
	rng := rand.New(rand.NewPCG(uint64(id), 0))
	g := l.Group(id, 1)
	var mu sync.Mutex
	completed := 0
	var waits sync.WaitGroup
	for i := range batches {
		first := uint64(i*3 + 1)
		data := fmt.Sprintf("%v %d", id, first)
		waits.Add(1)
		l.Append(Batch{Group: id, Replica: 1, Entries: entries(first, 1, data, data, strings.Repeat("z", rng.IntN(200)))},
			func(err error) {
				defer waits.Done()
				mu.Lock()
				defer mu.Unlock()
				if err != nil || completed != i {
					t.Errorf("batch %d completes after %d: %v", i, completed, err)
				}
				completed++
			})
		lo := uint64(max(0, i-rng.IntN(40))*3 + 1)
		if from, _ := g.FirstIndex(); lo < from {
			lo = from
		}
		es, err := g.Entries(lo, first+1, 1<<20)
		if err != nil || len(es) == 0 {
			t.Errorf("%v: read of [%d, %d]: %d, %v", id, lo, first, len(es), err)
			return
		}
		if lo%3 == 1 && string(es[0].Data) != fmt.Sprintf("%v %d", id, lo) {
			t.Errorf("%v: entry %d is %q", id, lo, es[0].Data)
		}
		if i%16 == 15 {
			g.Compact(first - 60)
		}
	}
	waits.Wait()
	g.Compact(uint64(batches * 3))
}
