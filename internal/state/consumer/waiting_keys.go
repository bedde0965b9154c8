package consumer

import (
	"cmp"
	"encoding/binary"
	"iter"
	"math"
	"slices"

	"weir/internal/base"
)

// WaitingKey is a key with messages that were passed over.
type WaitingKey struct {
	Key Key `json:"key"`
	// First is the sequence from which the key's messages have not been delivered.
	First uint64 `json:"first"`
	// Count is how many of the key's messages were passed over. It may be too high if messages were
	// deleted since.
	Count uint64 `json:"count"`
	// Last is the sequence of the last message that was passed over. Only wide keys have it. If it
	// is 0 for one, an update has changed which messages are the key's, and the runner counts
	// again.
	Last uint64 `json:"last,omitempty"`
}

// append encodes all but the key.
func (w *WaitingKey) append(dst []byte) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, w.First), w.Count)
	if w.Key.isWide() {
		dst = binary.AppendUvarint(dst, w.Last)
	}
	return dst
}

func decodeWaitingKey(key Key, r *base.Decoder) WaitingKey {
	w := WaitingKey{Key: key, First: r.Uvarint(), Count: r.Uvarint()}
	if key.isWide() {
		w.Last = r.Uvarint()
	}
	return w
}

// waitingKeys holds the keys with messages that were passed over, in pages. The zero value is
// empty.
//
// Nearly every delivery changes a wide key. So a page of them is stored as one value, which makes a
// consumer with 1,000 tenants nearly twice as fast as a value for each key. Release 0.3.0 stores
// each narrow key by itself, and that stays.
type waitingKeys struct {
	places     map[Key]keyPlace
	pages      []keyPage
	hasRoom    int    // all pages before this index are full
	passedOver uint64 // the sum of all WaitingKey.Count
	// first is at most the lowest WaitingKey.First. It is exact unless stale is set.
	first uint64
	stale bool

	changedPages []int32          // since the last flush, if keys are wide
	changedKeys  map[Key]struct{} // otherwise
}

type keyPlace struct{ page, index int32 }

type keyPage struct {
	keys    []WaitingKey
	first   uint64 // the lowest First; 0 if it has to be computed again
	changed bool   // the page is listed in changedPages
}

const keysPerPage = 64

func (k *waitingKeys) len() int { return len(k.places) }

func (k *waitingKeys) get(key Key) (WaitingKey, bool) {
	at, ok := k.places[key]
	if !ok {
		return WaitingKey{}, false
	}
	return k.pages[at.page].keys[at.index], true
}

// all visits the keys in no particular order. Meanwhile they may be changed, but not added or
// removed.
func (k *waitingKeys) all() iter.Seq[WaitingKey] {
	return func(visit func(WaitingKey) bool) {
		for i := range k.pages {
			for _, w := range k.pages[i].keys {
				if !visit(w) {
					return
				}
			}
		}
	}
}

// set replaces the record of a key. A count of 0 removes the record.
func (k *waitingKeys) set(w WaitingKey) {
	at, was := k.places[w.Key]
	switch {
	case was:
	case w.Count == 0:
		return
	default:
		for k.hasRoom < len(k.pages) && len(k.pages[k.hasRoom].keys) == keysPerPage {
			k.hasRoom++
		}
		at = k.add(k.hasRoom, WaitingKey{Key: w.Key})
	}
	page := &k.pages[at.page]
	k.passedOver += w.Count - page.keys[at.index].Count
	page.keys[at.index], page.first, k.stale = w, 0, true
	if w.Count > 0 {
		k.first = min(k.first, w.First)
	} else {
		k.remove(at)
	}
	switch {
	case !w.Key.isWide():
		base.Put(&k.changedKeys, w.Key, struct{}{})
	case !page.changed:
		page.changed, k.changedPages = true, append(k.changedPages, at.page)
	}
}

func (k *waitingKeys) add(page int, w WaitingKey) keyPlace {
	for len(k.pages) <= page {
		k.pages = append(k.pages, keyPage{})
	}
	p := &k.pages[page]
	at := keyPlace{int32(page), int32(len(p.keys))}
	p.keys = append(p.keys, w)
	base.Put(&k.places, w.Key, at)
	return at
}

func (k *waitingKeys) remove(at keyPlace) {
	p := &k.pages[at.page]
	gone, last := p.keys[at.index], len(p.keys)-1
	p.keys[at.index], k.places[p.keys[last].Key] = p.keys[last], at
	delete(k.places, gone.Key)
	p.keys = p.keys[:last]
	if last == 0 {
		p.keys = nil
	}
	k.hasRoom = min(k.hasRoom, int(at.page))
}

// lowest returns the lowest sequence that was passed over, or MaxUint64 if there is none.
func (k *waitingKeys) lowest() uint64 {
	if k.len() == 0 {
		return math.MaxUint64
	}
	if !k.stale {
		return k.first
	}
	k.first, k.stale = math.MaxUint64, false
	for i := range k.pages {
		p := &k.pages[i]
		if p.first == 0 {
			p.first = math.MaxUint64
			for j := range p.keys {
				p.first = min(p.first, p.keys[j].First)
			}
		}
		k.first = min(k.first, p.first)
	}
	return k.first
}

// flush writes what has changed. The store keys begin with prefix.
func (k *waitingKeys) flush(prefix []byte, keys Keys) {
	for key := range k.changedKeys {
		if w, ok := k.get(key); ok {
			keys.Set(key.append(prefix), w.append(nil))
		} else {
			keys.Unset(key.append(prefix))
		}
	}
	clear(k.changedKeys)
	var value []byte
	for _, i := range k.changedPages {
		p, key := &k.pages[i], binary.BigEndian.AppendUint32(prefix, uint32(i))
		p.changed = false
		if len(p.keys) == 0 {
			keys.Unset(key)
			continue
		}
		value = slices.Grow(value[:0], len(p.keys)*pendingSize)
		for j := range p.keys {
			value = p.keys[j].append(p.keys[j].Key.append(value))
		}
		keys.Set(key, value)
	}
	k.changedPages = k.changedPages[:0]
	if k.len() == 0 && len(k.pages) > 1 {
		*k = waitingKeys{} // frees the memory of a large backlog
	}
}

func (k *waitingKeys) erase(prefix []byte, keys Keys) {
	for _, w := range slices.Collect(k.all()) {
		k.set(WaitingKey{Key: w.Key})
	}
	k.flush(prefix, keys)
}

// maxKeyPage bounds the number of a page that is loaded. It is far above the runner's limit of
// keys.
const maxKeyPage = 1 << 20

// load reads one value that flush wrote. rest is the part of its store key after the prefix.
func (k *waitingKeys) load(size keySize, rest, value []byte) (ok bool) {
	if len(rest) != 4 {
		return false
	}
	n, r := binary.BigEndian.Uint32(rest), base.Decoder{Rest: value}
	for count := 0; count == 0 || size == wideKeys && count < keysPerPage && len(r.Rest) > 0; count++ {
		key, page := Key(n), k.len()/keysPerPage
		if size == wideKeys {
			key, page = size.decode(&r), int(min(n, maxKeyPage))
		}
		w := decodeWaitingKey(key, &r)
		if _, twice := k.places[key]; twice || w.Count == 0 || page == maxKeyPage {
			return false
		}
		k.add(page, w)
		k.passedOver, k.stale = k.passedOver+w.Count, true
	}
	return r.Done()
}

// appendTo adds the keys to the bytes that are hashed.
func (k *waitingKeys) appendTo(dst []byte) []byte {
	for _, w := range slices.SortedFunc(k.all(), func(a, b WaitingKey) int { return cmp.Compare(a.Key, b.Key) }) {
		dst = w.append(w.Key.append(dst))
	}
	return dst
}
