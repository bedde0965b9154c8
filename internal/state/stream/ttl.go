package stream

import (
	"bytes"
	"encoding/binary"
	"time"

	"weir/internal/base"
	"weir/internal/state/msg"
)

// ttls holds the TTLs of single messages. A message that expires has a key under keyExpiry, ordered
// by time. A message that never expires has a key under keyForever. When a message is removed
// early, for example because another message replaces it, its key is left over, because finding the
// key would require reading the message. When most keys are such leftovers, Expire goes through all
// keys to remove them.
type ttls struct {
	store  *ApplyStore
	keyBuf []byte
	// next is no later than the first expiry, or 0 if there is none.
	next int64
	// spared is a sequence up to which all remaining messages never expire.
	spared      uint64
	sparedDirty bool
	// keys is an upper bound on the number of keys. They are recounted during the search for
	// leftovers.
	keys  uint64
	dirty bool
	// at is the key at which the search for leftovers continues, or nil if no search is in
	// progress.
	at []byte
}

// leftOverMost is how many keys may be left over in a stream without messages.
const leftOverMost = 4096

// add notes that a message expires ttl after now, or never.
func (l *ttls) add(seq uint64, now int64, ttl time.Duration) {
	if ttl == 0 {
		return
	}
	if ttl == neverExpires {
		l.keyBuf = appendUint64(append(l.keyBuf[:0], keyForever), seq)
		l.addKey(l.keyBuf)
		return
	}
	due := now + int64(ttl)
	if due < now {
		return // the expiry time overflows
	}
	if l.next == 0 || due < l.next {
		l.next = due
	}
	l.keyBuf = timedKey(l.keyBuf, keyExpiry, due, seq)
	l.addKey(l.keyBuf)
}

func (l *ttls) addKey(key []byte) {
	l.keys++
	l.dirty = true
	l.store.Set(key, nil)
}

func (l *ttls) dropKey(key []byte) {
	l.keys = max(l.keys, 1) - 1
	l.dirty = true
	l.store.Unset(key)
}

func (l *ttls) load() error {
	value, ok := l.store.Get([]byte{keySpared})
	if ok && len(value) != 8 {
		return base.Corruptf("the sequence up to which messages never expire has %d bytes", len(value))
	}
	if ok {
		l.spared = binary.BigEndian.Uint64(value)
	}
	if value, ok = l.store.Get([]byte{keyLifetimes}); !ok {
		return nil
	}
	r := base.Decoder{Rest: value}
	l.keys = r.Uvarint()
	l.at = r.Rest
	if len(l.at) == 0 {
		l.at = nil
	}
	if r.Bad || l.at != nil && l.at[0] != keyExpiry && l.at[0] != keyForever {
		return base.Corruptf("the count of times to live has a value of %d bytes", len(value))
	}
	return nil
}

func (l *ttls) flush() {
	if l.sparedDirty {
		l.sparedDirty = false
		l.store.Set([]byte{keySpared}, appendUint64(nil, l.spared))
	}
	if !l.dirty {
		return
	}
	l.dirty = false
	l.store.Set([]byte{keyLifetimes}, append(binary.AppendUvarint(nil, l.keys), l.at...))
}

func (l *ttls) isForever(seq uint64) bool {
	l.keyBuf = appendUint64(append(l.keyBuf[:0], keyForever), seq)
	_, ok := l.store.Get(l.keyBuf)
	return ok
}

// expireTTLs removes the messages whose own TTL is over.
func (s *Stream) expireTTLs(now int64, visit func(*msg.Message, uint64)) {
	next := s.ttls.next
	if next == 0 || next > now {
		return
	}
	over := listDue(s.store, keyExpiry, next, now, s.StepMost)
	read := 0
	for _, o := range over {
		if read >= readMost {
			break
		}
		if info, ok := s.store.Info(o.seq); ok {
			read += s.readToExpire(info)
			s.expireOne(info, now, visit)
		}
		s.keyBuf = timedKey(s.keyBuf, keyExpiry, o.at, o.seq)
		s.ttls.dropKey(s.keyBuf)
	}
	s.ttls.next, _ = nextDue(s.store, keyExpiry, next)
}

// hasLeftovers reports whether it is time to look for keys of removed messages.
func (l *ttls) hasLeftovers() bool {
	return l.at != nil || l.keys > 2*l.store.State().Msgs+leftOverMost
}

// dropLeftovers checks at most most keys, and removes those of deleted messages.
func (l *ttls) dropLeftovers(most int) {
	if !l.hasLeftovers() {
		return
	}
	if l.at == nil {
		l.at, l.keys = []byte{keyExpiry}, 0
	}
	from, keys := l.at, [][]byte(nil)
	l.at, l.dirty = nil, true
	l.store.Fail(l.store.ScanKeysFrom(from[:1], from, func(key, _ []byte) bool {
		if len(keys) == most {
			l.at = bytes.Clone(key)
			return false
		}
		keys = append(keys, bytes.Clone(key))
		return true
	}))
	if l.at == nil && from[0] == keyExpiry {
		l.at = []byte{keyForever}
	}
	for _, key := range keys {
		if len(key) <= 8 {
			l.store.Fail(base.Corruptf("key of a time to live"))
			return
		}
		if l.store.Has(binary.BigEndian.Uint64(key[len(key)-8:])) {
			l.keys++
		} else {
			l.store.Unset(key)
		}
	}
}
