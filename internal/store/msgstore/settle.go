package msgstore

import "sync/atomic"

// With many subjects, sealing each chunk would write keys for nearly every message, and delete them
// later. So such a store seals late: when the open messages of all late stores have reached
// Options.OpenMessages. Each subject is then written once, and a message that was deleted before
// never gets a key. That one number bounds the memory of the open areas, and what a restart reads.
//
// A store that has become quiet is settled: it seals its complete chunks and frees its entries.

// areaUse sums up the open areas of one store, or of all stores of a DB.
type areaUse struct {
	late  atomic.Int64 // open messages of late stores; see bytesPerOpen
	spare atomic.Int64 // see Store.spareEntries
}

// bytesPerOpen bytes of a message count as one more open message, because a restart reads them.
const bytesPerOpen = 512

// wideWeight is for how many open messages one of a wide store counts; see Store.isWide.
const wideWeight = 16

// roomPerOpen is the most bytes that sealing writes for what counts as one open message: a posting
// and a total, each with the subject.
const roomPerOpen = 2 * bytesPerOpen

// lateFormat is the first format in which stores seal late, because that needs copies of subjects.
const lateFormat = 11

func (s *Store) hasManySubjects() bool { return len(s.area.queue) > s.db.lateFrom }

// measuresRoom reports whether the store is being filled by a catch-up; see round_room.go.
func (s *Store) measuresRoom() bool { return s.staged || s.IsMerging() }

// isLate reports whether the store puts sealing off.
func (s *Store) isLate() bool {
	mayPutOff := !s.measuresRoom() && !s.db.isShortOfRoom.Load() && s.db.opts.Layout() >= lateFormat
	return s.hasManySubjects() && mayPutOff && !s.savesNothing()
}

// savesNothing reports whether sealing late would cost memory and save no key. That is so if most
// messages have a subject of their own, and outlive the part of the window that others leave.
func (s *Store) savesNothing() bool {
	need := s.committed.leastWindow()
	others := s.db.areas.late.Load() - s.areaUse.late.Load()
	return need > 0 && (s.outgrows.Load() || need+others > int64(s.db.opts.OpenMessages))
}

// isWide reports whether the store has several messages a subject, on so many subjects that a full
// window need not have any twice. It could fill the window with entries and their lists. So it gets
// only a part, which saves keys where a subject's messages are close together.
func (s *Store) isWide() bool {
	m := &s.committed
	return m.leastWindow() == 0 && 2*int64(m.state.NumSubjects) > int64(s.db.opts.OpenMessages)
}

// KeepsUpTo tells the store that its stream keeps messages until it has so many, or so many bytes.
// Without a call, they may leave at any time. It changes no result, only when subjects are sealed.
func (s *Store) KeepsUpTo(msgs, bytes int64) {
	window := int64(s.db.opts.OpenMessages)
	s.outgrows.Store(msgs > window && bytes > window*bytesPerOpen)
}

// leastWindow returns how much of the window a store needs to gain from sealing late. It is 0 if
// subjects have several messages, because one key then stands for them all.
func (m *meta) leastWindow() int64 {
	if m.state.Msgs >= 2*uint64(m.state.NumSubjects) {
		return 0
	}
	return int64(m.state.Msgs) * m.openWeight()
}

// openWeight returns for how many open messages one of the store counts.
func (m *meta) openWeight() int64 {
	return int64(1 + m.state.Bytes/max(m.state.Msgs, 1)/bytesPerOpen)
}

// isBehind reports whether a complete chunk with messages may be open.
func (m *meta) isBehind() bool { return m.openBase < m.completeEnd() && m.state.Msgs > 0 }

// isSealDue reports whether the complete chunks should be sealed now.
func (s *Store) isSealDue() bool {
	if s.hasManySubjects() && s.cur.completeEnd() > s.committed.completeEnd() {
		s.db.checkRoomToSeal()
	}
	return !s.isLate() || s.db.areas.late.Load() >= int64(s.db.opts.OpenMessages)
}

// checkRoomToSeal notes whether the disk could take all that stores may put off.
func (db *DB) checkRoomToSeal() {
	db.isShortOfRoom.Store(!db.hasRoom(0, db.toFlush()+roomPerOpen*int64(db.opts.OpenMessages)))
}

// spareEntries returns how many entries the store has beyond those that it keeps in any case, and
// one for each open message. It is for committed changes.
func (s *Store) spareEntries() int {
	open := int(s.committed.state.Msgs - s.open.sealed)
	return max(len(s.open.queue)-open-s.db.keptEntries, 0)
}

// countAreaLocked brings the store's part of DB.areas up to date. A store that is not in the
// catalog has none.
func (s *Store) countAreaLocked() {
	var late, spare int64
	if !s.closed.Load() && !s.staged {
		late = s.lateMessages()
		spare = int64(s.spareEntries())
	}
	s.db.areas.late.Add(late - s.areaUse.late.Swap(late))
	s.db.areas.spare.Add(spare - s.areaUse.spare.Swap(spare))
}

// lateMessages returns what the store counts towards Options.OpenMessages: all sequences that a
// restart may read. A store that needs a part of the window counts that from the start, so that two
// which do not fit together do not both try.
func (s *Store) lateMessages() int64 {
	m := &s.committed
	if !m.isBehind() || s.savesNothing() {
		return 0
	}
	span := m.state.LastSeq + 1 - max(m.openBase, m.state.FirstSeq)
	weight := m.openWeight()
	if s.isWide() {
		weight = max(weight, wideWeight)
	}
	return max(int64(min(span, uint64(s.db.opts.OpenMessages)))*weight, m.leastWindow())
}

// isUnsettled reports whether Settle has work. The caller holds mu.
func (s *Store) isUnsettled() bool {
	return s.committed.isBehind() || s.areaUse.spare.Load() > 0
}

// isSettleDue reports whether the store is unsettled, and has got too few messages since the last
// Tidy to gain from that.
func (s *Store) isSettleDue() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	isQuiet := s.committed.state.LastSeq-s.tidied.LastSeq < chunkSize
	return isQuiet && s.isUnsettled()
}

// Crowded returns the stores for which the caller should call Settle without waiting for Tidy. That
// is when the disk runs short, or when stores that no longer commit keep too many entries. Call it
// every second.
func (db *DB) Crowded() (settling []StoreID) {
	isLate := db.areas.late.Load() > 0
	if isLate {
		db.checkRoomToSeal()
	}
	isCrowded := db.areas.spare.Load() > int64(db.opts.OpenMessages)
	if !isCrowded && !(isLate && db.isShortOfRoom.Load()) {
		return nil
	}
	for _, s := range db.openStores() {
		s.mu.RLock()
		if s.isUnsettled() {
			settling = append(settling, s.id)
		}
		s.mu.RUnlock()
	}
	return settling
}

// Settle does one step towards an open area of less than a chunk, without spare entries. more
// reports whether it should be called again. It belongs to the apply side. It does nothing while
// there are uncommitted changes. It leaves the disk's reserve alone, as an area may stay open.
func (s *Store) Settle() (more bool, err error) {
	if err := s.usable(); err != nil || s.hasUncommitted() || s.IsMerging() {
		return false, err
	}
	isBehind := s.area.base < s.cur.completeEnd()
	if isBehind && s.db.hasRoom(0, s.db.toFlush()+s.settleRoom()) {
		if err := s.endStep(s.cur.applied, stepOptions{settles: true}); err != nil {
			return false, err
		}
		if s.area.sealing.to != 0 {
			return true, nil
		}
	}
	s.area.evictAll(&s.mu)
	s.mu.Lock()
	s.countAreaLocked()
	s.mu.Unlock()
	return false, nil
}

// SettleAll seals the complete chunks of all stores, whose apply sides must have stopped. The next
// start is then quick. A store that fails stays as it is.
func (db *DB) SettleAll() {
	for _, s := range db.openStores() {
		for more := s.committed.isBehind(); more; {
			var err error
			if more, err = s.Settle(); err != nil {
				db.opts.Logger.Debugf("message store %s is not settled: %v", s.id, err)
			}
		}
	}
}

// settleStep is how many keys a step of Settle writes.
const settleStep = chunkSize

// settleRoom estimates the bytes of one step of Settle, whose subjects are no longer than messages.
func (s *Store) settleRoom() int64 {
	st := &s.cur.state
	return settleStep * int64(min(st.Bytes/max(st.Msgs, 1), roomPerOpen))
}
