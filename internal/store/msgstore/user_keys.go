package msgstore

import (
	"maps"
	"slices"
)

// userKeys are the replicated keys of a store, for the apply side.
type userKeys struct {
	index       *DB
	prefix      []byte              // of the store's keys in the index
	changedKeys map[string]keyValue // since the last Commit
	unsetBytes  int64               // the length of the keys that were removed since then
	scratch     []byte
	// loaded has the store's committed keys until ForgetKeys or the first Commit. If it is nil,
	// they are read from the index.
	loaded *loadedKeys
}

type keyValue struct {
	value   []byte
	present bool
}

func newUserKeys(db *DB, number uint32) userKeys {
	return userKeys{index: db, prefix: slices.Clip(appendPrefix(nil, number, kindUser)), changedKeys: map[string]keyValue{}}
}

// Set gives a replicated key a value. Key and value are copied.
func (u *userKeys) Set(key, value []byte) {
	u.changedKeys[string(key)] = keyValue{value: append([]byte{}, value...), present: true}
}

// Unset removes a replicated key.
func (u *userKeys) Unset(key []byte) {
	u.changedKeys[string(key)] = keyValue{}
	u.unsetBytes += int64(len(key))
}

// Get returns a copy of the value of key; false when it is not set.
func (s *Store) Get(key []byte) ([]byte, bool, error) {
	u := &s.userKeys
	if kv, ok := u.changedKeys[string(key)]; ok {
		return append([]byte{}, kv.value...), kv.present, nil
	}
	if u.loaded != nil {
		value, ok := u.loaded.get(key)
		return append([]byte{}, value...), ok, nil
	}
	if err := s.writeDeferred(); err != nil {
		return nil, false, err
	}
	value, err := u.index.get(append(u.prefix, key...))
	return value, value != nil, err
}

// ScanKeys visits the keys that start with prefix, in order, until visit returns false. Key and
// value are valid only during the call. visit must not change any key.
func (s *Store) ScanKeys(prefix []byte, visit func(key, value []byte) bool) error {
	return s.ScanKeysFrom(prefix, prefix, visit)
}

// ScanKeysFrom is like ScanKeys, but starts at the key from, which must begin with prefix. If keys
// are removed from the front of a range, that avoids a walk over their tombstones in the index.
func (s *Store) ScanKeysFrom(prefix, from []byte, visit func(key, value []byte) bool) error {
	if err := s.writeDeferred(); err != nil {
		return err
	}
	u := &s.userKeys
	var changed []string
	for key := range u.changedKeys {
		if len(key) >= len(prefix) && key[:len(prefix)] == string(prefix) && key >= string(from) {
			changed = append(changed, key)
		}
	}
	slices.Sort(changed)
	stopped := false
	// upTo visits the changed keys below key, or all of them if bound is false.
	upTo := func(key string, bound bool) bool {
		for len(changed) > 0 && (!bound || changed[0] < key) {
			kv := u.changedKeys[changed[0]]
			if kv.present && !visit([]byte(changed[0]), kv.value) {
				stopped = true
				return false
			}
			changed = changed[1:]
		}
		return true
	}
	one := func(key, value []byte) bool {
		if !upTo(string(key), true) {
			return false
		}
		if _, ok := u.changedKeys[string(key)]; ok {
			return true // upTo visits its changed value later
		}
		stopped = !visit(key, value)
		return !stopped
	}
	var err error
	if u.loaded != nil {
		u.loaded.scan(prefix, from, one)
	} else {
		err = scanUserFrom(u.index.p, u.prefix, prefix, from, one)
	}
	if err == nil && !stopped {
		upTo("", false)
	}
	return err
}

// scanUser visits the committed user keys of a store that have a prefix.
func scanUser(r reader, number uint32, prefix []byte, visit func(key, value []byte) bool) error {
	return scanUserFrom(r, appendPrefix(nil, number, kindUser), prefix, prefix, visit)
}

func scanUserFrom(r reader, start, prefix, from []byte, visit func(key, value []byte) bool) error {
	skip := len(start)
	lower, upper := append(start[:skip:skip], from...), upperBound(append(start[:skip:skip], prefix...))
	return scanRange(r, lower, upper, func(key, value []byte) (bool, error) {
		return visit(key[skip:], value), nil
	})
}

// writeKeys moves the changed keys into the batch.
func (u *userKeys) writeKeys(b batch) {
	for _, key := range slices.Sorted(maps.Keys(u.changedKeys)) {
		u.scratch = append(append(u.scratch[:0], u.prefix...), key...)
		if kv := u.changedKeys[key]; kv.present {
			b.set(u.scratch, kv.value)
		} else {
			b.delete(u.scratch)
		}
	}
	u.forgetChanges()
}

func (u *userKeys) forgetChanges() {
	clear(u.changedKeys)
	u.loaded, u.unsetBytes = nil, 0
}
