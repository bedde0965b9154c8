package offsite

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"weir/internal/base"
	"weir/internal/store/bucket"
)

// repeating lists each object twice, as a bucket may while it changes.
type repeating struct{ bucket.Bucket }

func (r repeating) List(ctx context.Context, prefix string, visit func(bucket.Object) error) error {
	return r.Bucket.List(ctx, prefix, func(o bucket.Object) error { return errors.Join(visit(o), visit(o)) })
}

func TestBackupThatIsListedTwiceCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.publish(2)
		w.save(w.store(w.bucket).Series(testID, base.SystemClock, testLogger{}))
		backups := 0
		err := w.store(repeating{w.bucket}).Catalog(t.Context(), "", "", func(s *Saved) error {
			backups += len(s.Backups)
			return nil
		})
		if err != nil || backups != 1 {
			t.Errorf("the catalog has %d backups: %v", backups, err)
		}
	})
}
