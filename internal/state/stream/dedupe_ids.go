package stream

import (
	"cmp"
	"hash/maphash"
	"iter"
	"slices"
)

// dedupeIDs holds the message IDs of the duplicate window, in the order of their messages. The
// store's keys hold the same IDs. An ID counts until its window ends, and later commands then
// remove the expired IDs a few at a time.
//
// There may be millions of IDs, and a stream applies nothing else while one is added. So no
// structure here grows by being copied as a whole, and the entries have no pointers for the garbage
// collector to follow: the IDs are stored in blocks, and a table maps an ID's hash to its place.
type dedupeIDs struct {
	seed maphash.Seed
	// newest maps a hash to the place of the newest ID with that hash. placedID.older links to the
	// others.
	newest map[uint64]place
	blocks []*idBlock
	// begin is the place of the oldest ID, and end is the place that the next ID will get.
	begin, end place
}

// dedupeEntry identifies the message that had an ID.
type dedupeEntry struct {
	seq  uint64
	time int64 // Unix nanoseconds
}

// place is the position of an ID, counted since the list was last empty. Places in the same block
// differ only in their low blockBits bits. No ID has the place 0.
type place uint64

const (
	blockBits = 10
	blockSize = 1 << blockBits
)

// idBlock holds up to blockSize consecutive IDs.
type idBlock struct {
	text []byte
	ids  []placedID
}

type placedID struct {
	dedupeEntry       // seq is 0 once the ID was reused or dropped
	end         int   // end of the ID in text; it starts where the previous ID ends
	older       place // place of an older ID with the same hash, or 0
}

func newDedupeIDs() dedupeIDs { return emptyDedupeIDs(maphash.MakeSeed()) }

func emptyDedupeIDs(seed maphash.Seed) dedupeIDs {
	return dedupeIDs{seed: seed, newest: map[uint64]place{}, begin: blockSize, end: blockSize}
}

// find returns the message that had an ID. Its seq is 0 if there is none.
func (d *dedupeIDs) find(id string) dedupeEntry {
	for p := d.newest[d.hash(id)]; p != 0; p = d.at(p).older {
		if string(d.id(p)) == id {
			return d.at(p).dedupeEntry
		}
	}
	return dedupeEntry{}
}

// add remembers the id of a message that is newer than all others. An id that was used before
// counts as new again.
func (d *dedupeIDs) add(id string, used dedupeEntry) {
	hash := d.hash(id)
	for p := d.newest[hash]; p != 0; p = d.at(p).older {
		if string(d.id(p)) == id {
			d.drop(hash, p)
			break
		}
	}
	d.link(hash, []byte(id), used)
}

// link appends an ID and adds it to the hash table.
func (d *dedupeIDs) link(hash uint64, id []byte, used dedupeEntry) {
	older := d.newest[hash]
	d.newest[hash] = d.end
	d.put(id, used, older)
}

// put appends an ID without adding it to the hash table.
func (d *dedupeIDs) put(id []byte, used dedupeEntry, older place) {
	n := len(d.blocks)
	if n == 0 {
		d.blocks = append(d.blocks, &idBlock{})
	} else if full := d.blocks[n-1]; len(full.ids) == blockSize { // expect the next block to be as large
		d.blocks = append(d.blocks, &idBlock{make([]byte, 0, len(full.text)), make([]placedID, 0, blockSize)})
	}
	b := d.blocks[len(d.blocks)-1]
	b.text = append(b.text, id...)
	b.ids = append(b.ids, placedID{dedupeEntry: used, end: len(b.text), older: older})
	d.end++
}

// sorted returns a new list with the IDs that put has added, in the order of their messages.
func (d *dedupeIDs) sorted() dedupeIDs {
	type ordered struct {
		seq uint64
		at  place
	}
	order := make([]ordered, 0, d.end-d.begin)
	for p := d.begin; p != d.end; p++ {
		order = append(order, ordered{d.at(p).seq, p})
	}
	slices.SortFunc(order, func(a, b ordered) int { return cmp.Compare(a.seq, b.seq) })
	all := emptyDedupeIDs(d.seed)
	all.newest = make(map[uint64]place, len(order))
	for _, x := range order {
		id := d.id(x.at)
		all.link(maphash.Bytes(d.seed, id), id, d.at(x.at).dedupeEntry)
	}
	return all
}

// first returns the oldest ID. The slice is valid until an ID is added or dropped.
func (d *dedupeIDs) first() (id []byte, used dedupeEntry, ok bool) {
	if d.begin == d.end {
		return nil, dedupeEntry{}, false
	}
	return d.id(d.begin), d.at(d.begin).dedupeEntry, true
}

// last returns the message of the newest ID. The list must not be empty.
func (d *dedupeIDs) last() dedupeEntry { return d.at(d.end - 1).dedupeEntry }

func (d *dedupeIDs) dropFirst() { d.drop(maphash.Bytes(d.seed, d.id(d.begin)), d.begin) }

// all iterates over the IDs, oldest first.
func (d *dedupeIDs) all() iter.Seq2[[]byte, dedupeEntry] {
	return func(yield func([]byte, dedupeEntry) bool) {
		for p := d.begin; p != d.end; p++ {
			if x := d.at(p); x.seq != 0 && !yield(d.id(p), x.dedupeEntry) {
				return
			}
		}
	}
}

func (d *dedupeIDs) hash(id string) uint64 { return maphash.String(d.seed, id) }

func (d *dedupeIDs) at(p place) *placedID {
	return &d.blocks[p>>blockBits-d.begin>>blockBits].ids[p%blockSize]
}

func (d *dedupeIDs) id(p place) []byte {
	b := d.blocks[p>>blockBits-d.begin>>blockBits]
	from := 0
	if i := p % blockSize; i > 0 {
		from = b.ids[i-1].end
	}
	return b.text[from:b.ids[p%blockSize].end]
}

// drop removes the ID at p. Memory is freed only from the oldest block on.
func (d *dedupeIDs) drop(hash uint64, p place) {
	older := d.at(p).older
	switch newer := d.newest[hash]; {
	case newer != p:
		for d.at(newer).older != p {
			newer = d.at(newer).older
		}
		d.at(newer).older = older
	case older != 0:
		d.newest[hash] = older
	default:
		delete(d.newest, hash)
	}
	d.at(p).seq = 0
	for d.begin != d.end && d.at(d.begin).seq == 0 {
		d.begin++
		if d.begin%blockSize == 0 {
			d.blocks[0] = nil
			d.blocks = d.blocks[1:]
		}
	}
	if d.begin == d.end {
		*d = emptyDedupeIDs(d.seed)
	}
}
