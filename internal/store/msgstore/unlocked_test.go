package msgstore

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"weir/internal/base/basetest"
)

// watchedIndex is an index that calls before for each new iterator.
type watchedIndex struct {
	*pebble.DB
	before func()
}

func (w watchedIndex) NewIter(o *pebble.IterOptions) (*pebble.Iterator, error) {
	w.before()
	return w.DB.NewIter(o)
}

// The compactor can lock the store while the apply side searches the index.
func TestSearchOfApplySideLeavesStoreUnlocked(t *testing.T) {
	k := newKeyStore(t, 9000, 9000, 0)
	k.forget()
	v, err := k.s.applying()
	k.must(err)
	defer k.s.mu.RUnlock()
	searched := false
	v.index = watchedIndex{pebbleOf(k.s.db), func() {
		basetest.Until(t, "the store is unlocked", k.s.mu.TryLock)
		k.s.mu.Unlock()
		searched = true
	}}
	last, err := k.s.lastMatching(v, "key.*.7")
	if last != 7 || err != nil || !searched {
		t.Errorf("found %d, %v; searched the index: %v", last, err, searched)
	}
}
