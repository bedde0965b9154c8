package offsite

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
)

// TestWhatIsALoss saves a stream of ten messages at index 5, and then what has become of it.
func TestWhatIsALoss(t *testing.T) {
	for _, c := range []struct {
		what                string
		index, kept, added  int
		isConsumed          bool
		identity, ancestors string
		want                bool
	}{
		{"continued", 9, 10, 5, false, "a", "", false},
		{"continued and consumed", 9, 10, 5, true, "a", "", false},
		{"set back with all messages", 4, 10, 5, false, "a", "", false},
		{"set back", 4, 8, 0, false, "a", "", true},
		{"set back and grown beyond the backup", 9, 8, 5, false, "a", "", true},
		{"a new life with all messages", 9, 10, 5, true, "b", "a@10", false},
		{"a new life with some messages", 9, 8, 5, true, "b", "a@8", true},
		{"begun again and consumed", 9, 0, 20, true, "b", "", true},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 1)
			isLoss := func(index int, identity, ancestors string) bool {
				series, src := w.store(w.bucket).Series(testID, base.SystemClock, testLogger{}), w.stream.source(0)
				src.Index, src.Identity, src.Ancestors = uint64(index), identity, ancestors
				if _, err := series.Save(w.ctx, func() (*Source, error) { return src, nil }); err != nil {
					t.Fatal(err)
				}
				return !series.Lost().IsZero()
			}
			w.publish(10)
			isLoss(5, "a", "")
			time.Sleep(time.Minute)
			w.stream = &image{msgs: w.stream.msgs[:c.kept], last: uint64(c.kept)}
			w.publish(c.added)
			if c.isConsumed {
				w.stream.msgs = nil
			}
			if got := isLoss(c.index, c.identity, c.ancestors); got != c.want {
				t.Errorf("%s: a loss: %v", c.what, got)
			}
		})
	}
}

// A backup with lost messages outlasts the time to keep, even if its stream is deleted. Once it is
// settled, it stays for that time.
func TestLossIsKeptUntilSettled(t *testing.T) {
	for _, exists := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 1)
			s := w.store(w.bucket)
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			w.publish(10)
			w.save(s.Series(testID, base.SystemClock, testLogger{}))
			lost := Entry{name: w.objects()[kindBackup][0].Name}
			w.stream = &image{}
			series := s.Series(testID, base.SystemClock, testLogger{})
			w.save(series)
			isKeptFor := func(d time.Duration) bool {
				for range d / day {
					time.Sleep(day)
					if exists {
						w.save(series)
						must(series.Clean(w.ctx, testKeep))
					}
					_, err := s.Signer().Sign(w.ctx, &Sign{Cluster: testID.Cluster, Server: "n1"})
					must(err)
					must(s.Sweep(w.ctx, testID.Cluster, time.Now(), testKeep, func(uint64) bool { return exists }))
				}
				return slices.Contains(w.bucket.Names(), lost.name)
			}
			isKeptFor(3 * testKeep)
			_, err := w.checkOne(s, lost)
			must(err)
			must(s.Settle(w.ctx, lost))
			if !isKeptFor(testKeep) || isKeptFor(day) {
				t.Errorf("the stream exists: %v. The settled backup is not removed at its time", exists)
			}
		})
	}
}
