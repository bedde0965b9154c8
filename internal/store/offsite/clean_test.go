package offsite

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/store/bucket"
	"weir/internal/store/bucket/buckettest"
)

// objects lists the bucket by kind.
func (w *world) objects() map[string][]bucket.Object {
	w.t.Helper()
	w.bucket.SetFaults(buckettest.Faults{})
	found := map[string][]bucket.Object{}
	objects, err := w.store(w.bucket).list(w.ctx, "")
	if err != nil {
		w.t.Fatal(err)
	}
	for _, o := range objects {
		found[kindOf(&o)] = append(found[kindOf(&o)], o)
	}
	return found
}

// TestClean saves a stream for ten days and cleans each day. All backups of the retention period
// are kept, including the last backup before a purge, and earlier backups are removed.
func TestClean(t *testing.T) {
	basetest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		series := w.store(w.bucket).Series(testID, base.SystemClock, testLogger{})
		const pause = 20 * time.Minute
		for range 10 {
			for range day / pause {
				time.Sleep(pause)
				w.change()
				w.publish(1)
				for complete := false; !complete; {
					complete = w.step(series)
				}
			}
			if err := series.Clean(w.ctx, testKeep); err != nil {
				t.Fatal(err)
			}
		}
		w.check()
		found := w.objects()
		before := time.Now().Add(-testKeep)
		for _, o := range found[kindBackup] {
			age := time.Since(o.Modified)
			if gap := o.Modified.Sub(before); gap > pause {
				t.Errorf("no backup for %v, %v ago", gap, age)
			}
			before = o.Modified
			if age > testKeep+time.Hour {
				t.Errorf("a backup is %v old", age)
			}
		}
		if n, most := len(found[kindBackup]), int(testKeep/pause)+2; n > most {
			t.Errorf("%d backups, more than %d", n, most)
		}
		w.checkGarbage()
	})
}

// step is one call of Save.
func (w *world) step(series *Series) (complete bool) {
	w.t.Helper()
	complete, err := series.Save(w.ctx, func() (*Source, error) {
		w.taken = append(w.taken, w.stream)
		return w.stream.source(len(w.taken) - 1), nil
	})
	if err != nil {
		w.t.Fatal(err)
	}
	return complete
}

// checkGarbage looks for parts that are older than a day and that no backup names.
func (w *world) checkGarbage() {
	w.t.Helper()
	var named []string
	for _, c := range w.checked {
		named = append(named, c.parts...)
	}
	for _, o := range w.objects()[kindPart] {
		if age := time.Since(o.Modified); age > day && !slices.Contains(named, o.Name) {
			w.t.Errorf("no backup needs %s, which is %v old", o.Name, age)
		}
	}
}

// TestCleanOfBegun checks that an incomplete backup does not replace the previous backup, and is
// removed once a newer backup exists.
func TestCleanOfBegun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		series := w.store(w.bucket).Series(testID, base.SystemClock, testLogger{})
		expect := func(backups, begun int) {
			t.Helper()
			if err := series.Clean(w.ctx, testKeep); err != nil {
				t.Fatal(err)
			}
			if found := w.objects(); len(found[kindBackup]) != backups || len(found[kindBegun]) != begun {
				t.Errorf("%d backups, want %d, and %d that were begun, want %d", len(found[kindBackup]), backups, len(found[kindBegun]), begun)
			}
		}
		w.publish(10)
		w.save(series)
		w.publish(1000)
		for range 3 {
			time.Sleep(2 * testKeep)
			if w.step(series) {
				t.Fatal("it is complete too early")
			}
		}
		expect(1, 2) // the last begun backup, and the one its writer may rely on
		for !w.step(series) {
			time.Sleep(time.Minute)
		}
		time.Sleep(2 * day)
		w.publish(1)
		w.save(series)
		expect(3, 0)
		w.newest = len(w.taken) - 1
		w.check()
	})
}

// TestPartsGone removes parts that a server relies on, as a lifecycle rule of the bucket might.
// After the next Clean the server uploads their messages again, although it has cached its newest
// backup.
func TestPartsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		store := w.store(w.bucket)
		series := store.Series(testID, base.SystemClock, testLogger{})
		w.publish(100)
		w.save(series)
		for _, name := range w.bucket.Names() {
			if strings.Contains(name, "/"+kindPart+"-") {
				if err := w.bucket.Delete(w.ctx, name); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := series.Clean(w.ctx, testKeep); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Minute)
		w.publish(1)
		w.save(series)
		err := store.Catalog(w.ctx, "A", "S", func(saved *Saved) error {
			_, err := w.checkOne(store, saved.Backups[0])
			return err
		})
		if err != nil {
			t.Error(err)
		}
	})
}
