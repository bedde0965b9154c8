package offsite

import (
	"testing"
	"testing/synctest"

	"weir/internal/base"
)

func TestPurgeCoversAFirstBackupThatIsOnItsWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		s := w.store(w.bucket)
		if err := s.MarkPurged(w.ctx, "c", testID.Account, []ID{testID}); err != nil {
			t.Fatal(err)
		}
		w.publish(1)
		w.save(s.Series(testID, base.SystemClock, testLogger{}))
		var purged []bool
		err := s.walk(w.ctx, prefixOf(testID.Account, ""), func(lives []*life) error {
			for _, l := range lives {
				purged = append(purged, l.isPurgedFor("c"))
			}
			return nil
		})
		if err != nil || len(purged) != 1 || !purged[0] {
			t.Errorf("the incarnations are purged: %v, %v", purged, err)
		}
	})
}

func TestPurgeSparesOnlyWhatAnotherClusterRestoresOfItsOwn(t *testing.T) {
	for _, c := range []struct {
		madeBy, restoredBy string
		want               bool
	}{
		{"purging", "purging", true}, {"other", "purging", true}, {"purging", "new", true}, {"other", "new", true},
		{"other", "other", false},
	} {
		l := &life{cluster: c.madeBy, purgedBy: []string{"purging"}}
		if got := l.isPurgedFor(c.restoredBy); got != c.want {
			t.Errorf("%+v: %t", c, got)
		}
	}
}
