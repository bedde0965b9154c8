package pulls

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/hostfs"
)

// restart gives the world a new Tracker, with its journal on a disk. stop ends the journal.
func (w *world) restart(fs vfs.FS) (stop func()) {
	tasks := base.NewTasks(w.t.Context(), base.SystemClock)
	w.Tracker = NewTracker(w.cfg)
	w.KeepIn(fs, "pulls", tasks, base.NopLogger{})
	w.t.Cleanup(tasks.Stop)
	return tasks.Stop
}

func waitsFor(messages int, d time.Duration) note {
	return note{reply: "_INBOX.a", open: Count{int64(messages), 0}, until: time.Now().Add(d)}
}

var inboxA = noteKey{"A", "_INBOX.a"}

func TestJournalStaysSmall(t *testing.T) {
	run(t, "java", "a", func(w *world) {
		fs := vfs.NewMem()
		stop := w.restart(fs)
		w.share(inboxA, waitsFor(7, time.Hour))
		w.share(noteKey{inbox: "expires"}, waitsFor(1, time.Minute))
		busy := noteKey{inbox: strings.Repeat("x", journalSlack/20)}
		for open := 50; open >= 0; open-- {
			time.Sleep(2 * journalPause)
			w.share(busy, waitsFor(open, time.Hour))
		}
		stop()
		time.Sleep(time.Minute)
		w.restart(fs)
		if data, err := hostfs.ReadFile(fs, "pulls/notes"); err != nil || len(data) > journalSlack || len(w.notes) != 1 {
			t.Errorf("%d bytes for %d notes: %v", len(data), len(w.notes), err)
		}
		w.connect("java", "a")
		w.want("a 408 {7 0}")
	})
}

func TestJournalIsWrittenAfterAFailure(t *testing.T) {
	run(t, "java", "a", func(w *world) {
		fs := vfs.NewMem()
		if err := hostfs.WriteFile(fs, "pulls", nil); err != nil { // in the way of the directory
			t.Fatal(err)
		}
		w.restart(fs)
		w.share(inboxA, waitsFor(7, time.Hour))
		time.Sleep(time.Second)
		if err := fs.Remove("pulls"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(journalRetry)
		w.restart(fs)
		w.connect("java", "a")
		w.want("a 408 {7 0}")
	})
}

// A crash may cut or damage the file at any byte. Exactly the earlier records count.
func TestDamagedJournal(t *testing.T) {
	data := []byte{journalVersion}
	for whole := range 3 {
		begin := len(data)
		data = appendRecords(data, map[noteKey]note{{inbox: fmt.Sprint(whole)}: waitsFor(1, time.Hour)})
		for at := begin; at < len(data); at++ {
			data[at] ^= 4
			if cut, damaged := decodeJournal(data[:at]), decodeJournal(data); len(cut) != whole || len(damaged) != whole {
				t.Errorf("at byte %d: %v and %v, want %d notes", at, cut, damaged, whole)
			}
			data[at] ^= 4
		}
	}
}

func TestNewerNoteReplacesARestoredOne(t *testing.T) {
	for lasts, want := range map[time.Duration]string{time.Minute: "a 408 {7 0}", 2 * time.Hour: "a 408 {9 0}"} {
		run(t, "java", "b", func(w *world) {
			fs := vfs.NewMem()
			stop := w.restart(fs)
			w.share(inboxA, waitsFor(7, time.Hour))
			stop()
			w.restart(fs)
			w.HandleFrame(2, FrameKind, appendNote([]byte{keptNote}, inboxA, waitsFor(9, lasts), time.Now()))
			w.connect("java", "a")
			w.want(want)
		})
	}
}

// FuzzJournal checks that a note that decodes is found again in a journal, whatever follows it.
func FuzzJournal(f *testing.F) {
	epoch := time.UnixMilli(0)
	f.Add(appendNote(nil, inboxA, note{reply: "_INBOX.a", open: Count{7, 0}, until: epoch.Add(time.Hour)}, epoch), []byte{3, 1})
	f.Fuzz(func(t *testing.T, block, rest []byte) {
		key, n, ok := decodeNote(block, epoch)
		if !ok {
			return
		}
		notes := decodeJournal(append(appendRecords([]byte{journalVersion}, map[noteKey]note{key: n}), rest...))
		if got, found := notes[key]; !found || got.reply != n.reply || got.open != n.open {
			t.Fatalf("%+v reads back as %+v, %v", n, got, found)
		}
	})
}
