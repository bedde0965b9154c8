package msgstore

import (
	"bytes"
	"errors"
	"slices"

	"weir/internal/base"
)

// keyReceiver stores the keys of a last round. The sender names the ranges whose digests differ,
// and then sends all its keys in them, in order. Random message ids change nearly every range,
// although most ids stay. So the receiver compares these keys with its own, and stores each key as
// few times as it can:
//
//   - If the staging is merged, only the differences are stored, as frames of the patch.
//   - If the staging replaces its owner, all keys go straight into the staged store.
type keyReceiver struct {
	r       *roundReader
	inPlace bool // the staging is merged
	hasOld  bool // the owner's keys stay, unless the sender replaces their range

	replaced []keyPair // the first key and the end of each such range that is not passed yet
	from     []byte    // the owner's keys before this one are passed

	// gone is a range of the owner's keys that are all to be removed. It is empty without an end.
	gone keyPair
	// clears and sets are the payloads of the next frames of the patch.
	clears, sets []byte
	// setBytes and goneBytes are the sizes of the keys that the patch adds and removes.
	setBytes, goneBytes uint64
	receivedBytes       uint64 // of all frameKeys
}

// keyPair is an item of a frameKeys or a frameClear.
type keyPair struct{ key, value []byte }

func decodePairs(payload []byte) (list []keyPair, err error) {
	for d := (base.Decoder{Rest: payload}); len(d.Rest) > 0; {
		list = append(list, keyPair{d.Block(), d.Block()})
		if d.Bad {
			return nil, base.Corruptf("keys of a round do not decode")
		}
	}
	return list, nil
}

// beginKeys decides how the catch-up ends, when all messages have arrived. The staged store takes
// the place of its owner, unless that has messages to keep or to erase.
func (r *roundReader) beginKeys() error {
	s, g := r.s, r.g
	k := &keyReceiver{r: r, hasOld: g.continues, inPlace: g.continues && g.store.cur.state.Msgs < g.want.state.Msgs}
	r.keys = k
	err := scanErased(s.db.p, g.number, func(seq, _ uint64) (err error) {
		if !k.inPlace && g.continues {
			k.inPlace, err = s.Has(seq)
		}
		return err
	})
	if err != nil || k.inPlace || !g.continues {
		return err
	}
	// The staging becomes a whole copy before it gets a key. If this round breaks off, the next one
	// then replaces all keys.
	if err := s.db.copyKind(s.number, g.number, kindErased); err != nil {
		return err
	}
	g.continues, g.after, g.keys = false, 0, nil
	return s.saveStaging()
}

// takeKeys stores a frameClear or a frameKeys, or ends the keys at a frameDone.
func (r *roundReader) takeKeys(kind byte, payload []byte) error {
	if r.keys == nil {
		if err := r.beginKeys(); err != nil {
			return err
		}
	}
	k := r.keys
	if kind == frameDone {
		return k.join(nil, nil)
	}
	pairs, err := decodePairs(bytes.Clone(payload))
	if kind == frameClear {
		k.replaced = append(k.replaced, pairs...)
	}
	if kind == frameClear || len(pairs) == 0 {
		return err
	}
	k.receivedBytes += uint64(len(payload))
	return k.join(pairs, keyAfter(pairs[len(pairs)-1].key))
}

func keyAfter(key []byte) []byte { return append(slices.Clip(key), 0) }

// join compares received keys with the owner's keys up to an end, or with all the rest.
func (k *keyReceiver) join(received []keyPair, end []byte) (err error) {
	prefix := k.r.s.prefix
	visit := func(key, value []byte) error {
		key = key[len(prefix):]
		for ; len(received) > 0 && bytes.Compare(received[0].key, key) < 0; received = received[1:] {
			k.set(received[0])
		}
		isReceived := len(received) > 0 && bytes.Equal(received[0].key, key)
		switch {
		case isReceived && bytes.Equal(received[0].value, value):
			received = received[1:]
			k.keep(key, value)
		case k.isReplaced(key):
			k.remove(key, value)
		default:
			k.keep(key, value)
		}
		if len(k.clears)+len(k.sets) < frameTarget {
			return nil
		}
		return k.store()
	}
	if k.hasOld {
		err = scanCopies(k.r.s.db.p, slices.Concat(prefix, k.from), endOfKeys(prefix, end), visit)
	}
	if err != nil {
		return err
	}
	for _, p := range received {
		k.set(p)
	}
	k.from = end
	return k.store()
}

// isReplaced must be asked in the order of the keys.
func (k *keyReceiver) isReplaced(key []byte) bool {
	for len(k.replaced) > 0 && len(k.replaced[0].value) > 0 && bytes.Compare(k.replaced[0].value, key) <= 0 {
		k.replaced = k.replaced[1:]
	}
	return len(k.replaced) > 0 && bytes.Compare(k.replaced[0].key, key) <= 0
}

func (k *keyReceiver) set(p keyPair) {
	k.sets = appendBytes(appendBytes(k.sets, p.key), p.value)
	k.setBytes += uint64(len(p.key) + len(p.value))
}

func (k *keyReceiver) keep(key, value []byte) {
	if k.inPlace {
		k.endGone()
	} else {
		k.set(keyPair{key, value})
	}
}

func (k *keyReceiver) remove(key, value []byte) {
	if !k.inPlace {
		return
	}
	if len(k.gone.value) == 0 {
		k.gone.key = append(k.gone.key[:0], key...)
	}
	k.gone.value = append(append(k.gone.value[:0], key...), 0)
	k.goneBytes += uint64(len(key) + len(value))
}

func (k *keyReceiver) endGone() {
	if len(k.gone.value) > 0 {
		k.clears = appendBytes(appendBytes(k.clears, k.gone.key), k.gone.value)
		k.gone.value = k.gone.value[:0]
	}
}

// store writes what has gathered. A removed range may have new keys, so it comes before them.
func (k *keyReceiver) store() error {
	k.endGone()
	r, clears, sets := k.r, k.clears, k.sets
	k.clears, k.sets = clears[:0], sets[:0]
	var err error
	if k.inPlace {
		err = errors.Join(r.addPatch(frameClear, clears), r.addPatch(frameKeys, sets))
	} else if _, err = r.g.store.fillKeys(sets); err == nil {
		err = r.g.store.commitStaged(0)
	}
	if err != nil {
		return err
	}
	return r.checkRoom()
}

// dropKeys deletes the keys and the patch of a round that was not the last after all.
func (db *DB) dropKeys(g *staging) error {
	return errors.Join(db.deleteKind(g.number, kindUser), db.deleteKind(g.number, kindPatch))
}
