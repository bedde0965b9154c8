package msgstore

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"weir/internal/base"
)

// get returns a copy of the value of key, nil when there is none.
func (db *DB) get(key []byte) ([]byte, error) {
	value, closer, err := db.p.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, indexError("read index", err)
	}
	defer closer.Close()
	return append([]byte{}, value...), nil
}

// set writes one key.
func (db *DB) set(key, value []byte) error {
	b := newBatch(db)
	defer b.Close()
	b.set(key, value)
	db.unflushed.Add(int64(b.Len()))
	return errors.Join(b.commit(), db.awaitFlush(), db.checkFlushRoom())
}

// deleteKind deletes a store's keys of one kind.
func (db *DB) deleteKind(store uint32, kind byte) error {
	prefix := appendPrefix(nil, store, kind)
	return pebbleOf(db).DeleteRange(prefix, upperBound(prefix), pebble.NoSync)
}

// copyKind copies the keys of one kind from one store to another.
func (db *DB) copyKind(from, to uint32, kind byte) error {
	prefix := appendPrefix(nil, from, kind)
	return scan(db.p, prefix, func(key, value []byte) (bool, error) {
		return true, db.set(append(appendPrefix(nil, to, kind), key[len(prefix):]...), value)
	})
}

// scan visits the keys that start with prefix, in order.
func scan(r reader, prefix []byte, visit func(key, value []byte) (bool, error)) error {
	return scanRange(r, prefix, upperBound(prefix), visit)
}

func scanRange(r reader, lower, upper []byte, visit func(key, value []byte) (bool, error)) error {
	it, err := newIter(r, &pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return indexError("scanning index", err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			return indexError("scanning index", err)
		}
		if more, err := visit(it.Key(), value); err != nil || !more {
			return err
		}
	}
	if err := it.Error(); err != nil {
		return indexError("scanning index", err)
	}
	return nil
}

// indexError wraps an error of Pebble's and keeps its mark of corruption.
func indexError(doing string, err error) error {
	if pebble.IsCorruptionError(err) {
		return base.Corruptf("%s: %w", doing, err)
	}
	return fmt.Errorf("%s: %w", doing, err)
}
