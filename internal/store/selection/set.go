package selection

import (
	"slices"
	"sync"

	"weir/internal/protocol/subject"
)

const (
	// maxBytes bounds the memory of a set's lists. It is checked by Tidy, after every
	// checkEvery new lists, and after each long list of last messages.
	maxBytes   = 32 << 20
	checkEvery = 256
	// maxIdle is the number of calls of Tidy after which a list that was not read is dropped.
	maxIdle = 10
)

// Set has the lists of one store. The zero value is empty. A Set is safe for concurrent use, but
// the store must keep its commits out while it calls Begin, and from Gap until Extend.
type Set struct {
	mu        sync.Mutex
	byFilter  map[listKey][]*List
	bySubject subject.Index[*List] // nil while there is no list
	begun     int                  // counts the lists
	uses      uint64               // counts the reads
}

// Find appends the first matching sequences from a sequence on to dst, up to its capacity, and
// returns how many messages match in all. It appends at least one sequence if any message matches
// and dst has room. ok is false if no list has the answer.
func (s *Set) Find(f subject.Filter, from uint64, dst []uint64) (seqs []uint64, total uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	room := cap(dst) - len(dst)
	for _, l := range s.byFilter[listKey{filter: f.Key()}] {
		if l.answers(from, room > 0) {
			s.useLocked(l, from)
			ahead := l.seqs[l.index(from):]
			return append(dst, ahead[:min(len(ahead), room)]...), uint64(len(ahead)) + l.more, true
		}
	}
	return dst, 0, false
}

func (s *Set) useLocked(l *List, from uint64) {
	s.uses++
	l.readAt, l.usedAt, l.idle = from, s.uses, 0
}

// Searching returns a channel that is closed when a search ends that is under way from the same
// sequence on, or nil. A new consumer's runner and the answer to its creation ask at the same time.
func (s *Set) Searching(f subject.Filter, from uint64) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.byFilter[listKey{filter: f.Key()}] {
		if !l.complete && l.start == from {
			return l.searched
		}
	}
	return nil
}

// Gap describes a list that ends too early for a reader.
type Gap struct {
	list *List
	From uint64 // the first sequence that the list does not cover
	More uint64 // the number of matching messages at From and later
	// Length is how many sequences the search that made the list has listed at most, and Cost is
	// the cost of that search.
	Length, Cost uint64
}

// Gap returns the list that ends nearest before the sequence from, after Find has had no answer.
func (s *Set) Gap(f subject.Filter, from uint64) (g Gap, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.nearestLocked(f, from)
	if l == nil {
		return g, false
	}
	s.useLocked(l, from)
	return Gap{list: l, From: l.end + 1, More: l.more, Length: uint64(l.length), Cost: l.cost}, true
}

func (s *Set) nearestLocked(f subject.Filter, from uint64) (nearest *List) {
	for _, l := range s.byFilter[listKey{filter: f.Key()}] {
		if l.complete && l.more > 0 && l.start <= from && (nearest == nil || l.end > nearest.end) {
			nearest = l
		}
	}
	return nearest
}

// Extend adds seqs, which are all matching sequences from g.From up to end, to the list of g. It
// does nothing if another reader has extended the list meanwhile.
func (s *Set) Extend(g Gap, end uint64, seqs []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := g.list; l.more > 0 && l.end+1 == g.From {
		l.seqs, l.end, l.more = append(l.seqs, seqs...), end, l.more-uint64(len(seqs))
		l.trim()
	}
}

// Begin adds a list for a search that starts now. It replaces the list that Gap would return,
// whose reader has presumably moved on. The caller must call Complete, End or both.
func (s *Set) Begin(f subject.Filter, from uint64) *List {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.nearestLocked(f, from); old != nil {
		s.dropLocked(old)
	}
	return s.addLocked(&List{filter: f, start: from})
}

func (s *Set) addLocked(l *List) *List {
	s.begun++
	if s.begun%checkEvery == 0 {
		s.shrinkLocked()
	}
	if s.bySubject == nil {
		s.byFilter, s.bySubject = map[listKey][]*List{}, subject.NewIndex[*List]()
	}
	l.searched = make(chan struct{})
	s.useLocked(l, l.start)
	s.byFilter[l.key()] = append(s.byFilter[l.key()], l)
	for _, pattern := range l.patterns() {
		s.bySubject.Insert(pattern, "", l)
	}
	return l
}

// Complete fills a list with the result of its search. It may change the elements of found.Seqs.
func (s *Set) Complete(l *List, found Found) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.fill(found)
	close(l.searched)
	if len(l.seqs) > MaxLength {
		s.useLocked(l, l.start)
		s.shrinkLocked()
	}
}

// End removes a list unless it is complete, because its search has failed or is not worth keeping.
func (s *Set) End(l *List) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !l.complete {
		s.dropLocked(l)
		close(l.searched)
	}
}

func (s *Set) dropLocked(l *List) {
	if l.dropped {
		return
	}
	l.dropped = true
	for _, pattern := range l.patterns() {
		s.bySubject.Remove(pattern, "", l)
	}
	key := l.key()
	s.byFilter[key] = slices.DeleteFunc(s.byFilter[key], func(x *List) bool { return x == l })
	if len(s.byFilter[key]) == 0 {
		delete(s.byFilter, key)
	}
	if len(s.byFilter) == 0 {
		s.byFilter, s.bySubject = nil, nil
	}
}

// Clear drops all lists, because the store has replaced all its messages.
func (s *Set) Clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.allLocked() {
		l.dropped = true
	}
	s.byFilter, s.bySubject = nil, nil
}

func (s *Set) allLocked() (all []*List) {
	for _, lists := range s.byFilter {
		all = append(all, lists...)
	}
	return all
}

// Changes takes the messages that one commit stores and removes. See Set.Commit.
type Changes struct{ index subject.Index[*List] }

// Stored reports a new message. New messages must be reported in the order of their sequences.
func (c Changes) Stored(literal string, seq uint64) {
	for _, l := range c.index.Match(literal).Plain {
		l.note(change{seq: seq})
	}
}

// Removed reports messages of one subject that were removed. The subject has no message left below
// the sequence first.
func (c Changes) Removed(literal string, seqs []uint64, first uint64) {
	lists := c.index.Match(literal).Plain
	for _, seq := range seqs {
		for _, l := range lists {
			l.note(change{seq: seq, removed: true, oldest: seq <= first})
		}
	}
}

// Commit calls report, which must report all new messages of a commit and then all removed
// messages. It does not call report if there is no list.
func (s *Set) Commit(report func(Changes)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bySubject != nil {
		report(Changes{s.bySubject})
	}
}

// Tidy drops the lists that have not been read for maxIdle calls, so that the lists of deleted
// consumers cost publishers nothing. Call it periodically.
func (s *Set) Tidy() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.allLocked() {
		l.idle++
		if l.idle > maxIdle {
			s.dropLocked(l)
		}
	}
	s.shrinkLocked()
	if s.bySubject != nil {
		s.bySubject.Tidy()
	}
}

// shrinkLocked drops the lists that were read longest ago, until the rest fit into maxBytes.
func (s *Set) shrinkLocked() {
	all, bytes := s.allLocked(), 0
	for _, l := range all {
		bytes += l.bytes()
	}
	if bytes <= maxBytes {
		return
	}
	slices.SortFunc(all, byUse)
	for ; bytes > maxBytes; all = all[1:] {
		bytes -= all[0].bytes()
		s.dropLocked(all[0])
	}
}
