package bucket

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"time"
)

const (
	// checkPrefix is the prefix of the objects that Check writes. All other objects are in folders.
	checkPrefix = "check-"
	checkTime   = time.Minute
)

// Check writes, lists, reads and deletes a small object. It returns within a minute. The error
// names the first operation that the bucket refused, with the bucket's own answer.
func Check(ctx context.Context, b Bucket) error {
	ctx, cancel := context.WithTimeoutCause(ctx, checkTime, fmt.Errorf("no answer for %s", checkTime))
	defer cancel()
	name, data := checkPrefix+rand.Text(), []byte("Weir tries whether it can use this place for backups.\n")
	if err := b.Put(ctx, name, data); err != nil {
		return fmt.Errorf("cannot write: %w", err)
	}
	found := false
	err := b.List(ctx, name, func(o Object) error {
		found = found || o.Name == name
		return nil
	})
	if err == nil && !found {
		err = fmt.Errorf("%s is not in the list", name)
	}
	if err != nil {
		return fmt.Errorf("cannot list: %w", err)
	}
	got, err := b.Get(ctx, name)
	if err == nil && !bytes.Equal(got, data) {
		err = fmt.Errorf("%s has changed", name)
	}
	if err != nil {
		return fmt.Errorf("cannot read: %w", err)
	}
	if err := b.Delete(ctx, name); err != nil {
		return fmt.Errorf("cannot delete, so old backups would stay: %w", err)
	}
	return nil
}
