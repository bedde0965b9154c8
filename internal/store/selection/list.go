// Package selection remembers which messages of a store a filter matches.
//
// A search for a filter with wildcards visits all subjects, or reads all messages. A store keeps
// the result of such a search in a List, and reports each message that it stores or removes to the
// Set of its lists. So a consumer that is idle, or asks for its count again, costs no second
// search.
//
// The invariant of a complete list: as of the store's last commit, it has exactly the matching
// sequences from its start up to its end, and the exact number of matching messages after its end.
// Lists are only a cache. Any list may be dropped at any time, and the next reader searches again.
package selection

import (
	"slices"

	"weir/internal/protocol/subject"
)

const (
	// A list has room for between MinLength and MaxLength sequences ahead of its readers.
	MinLength = 1024
	MaxLength = 16 << 10
	// costPerMatch is the share of a search's cost that one listed sequence should bear. A costly
	// search gets a longer list, so that it is repeated less often.
	costPerMatch = 32
	// keptBehind is how many sequences a list keeps behind its latest reader. Consumer info counts
	// from the replicated position, which is a little behind the position of the runner.
	keptBehind = 128
)

// List has the next messages that a filter matches, from a sequence on.
type List struct {
	filter subject.Filter
	// seqs has all matching sequences from start up to end, and more counts the matching messages
	// after end. If more is 0, seqs has all matching sequences from start on, and end is not used.
	start, end uint64
	seqs       []uint64
	more       uint64
	lasts      *lasts // nil unless the list has only the last message of each subject

	length int    // the most sequences that seqs gets ahead of readAt
	cost   uint64 // of the search that made the list
	readAt uint64 // the sequence from which the list was last read
	usedAt uint64 // the value of Set.uses at that time
	idle   int    // calls of Set.Tidy since that time

	// While the search is under way, complete is false and missed gathers the store's changes.
	// searched is closed when the search has ended, with or without a result.
	searched chan struct{}
	complete bool
	missed   []change
	dropped  bool
	latest   change // the latest change, which overlapping subjects of the filter report twice
}

// change is a message that was stored or removed.
type change struct {
	seq     uint64
	removed bool
	oldest  bool // no earlier message of the removed one's subject is left
}

// listKey is equal for the lists that answer the same kind of question about the same filter.
type listKey struct {
	filter subject.FilterKey
	lasts  bool
}

func (l *List) key() listKey { return listKey{l.filter.Key(), l.lasts != nil} }

// patterns returns the subjects whose changes concern the list.
func (l *List) patterns() []string {
	if l.filter.All() {
		return []string{">"}
	}
	return l.filter.Subjects()
}

// index returns the position in seqs of the first sequence that is at least seq.
func (l *List) index(seq uint64) int {
	i, _ := slices.BinarySearch(l.seqs, seq)
	return i
}

// answers reports whether the list knows how many messages match from a sequence on. With next it
// must also know the first of these messages.
func (l *List) answers(from uint64, next bool) bool {
	switch {
	case !l.complete || from < l.start:
		return false
	case l.more == 0:
		return true
	case next:
		return len(l.seqs) > 0 && from <= l.seqs[len(l.seqs)-1]
	}
	return from <= l.end+1
}

// fill completes the list with the result of its search, and with the changes since the search
// began.
func (l *List) fill(found Found) {
	l.cost, l.length = found.Cost, int(min(max(found.Cost/costPerMatch, MinLength), MaxLength))
	l.seqs, l.more = found.Seqs, found.Total-uint64(len(found.Seqs))
	if len(l.seqs) > 0 {
		l.end = l.seqs[len(l.seqs)-1]
	}
	if l.lasts != nil {
		l.fillLasts()
		return
	}
	// The changes are applied before the list is cut to its length. A search that lists every match
	// may or may not have seen a removal, and only the whole list tells which.
	for _, c := range l.missed {
		if l.more == 0 && !c.removed {
			l.seqs = append(l.seqs, c.seq)
		} else {
			l.apply(c)
		}
	}
	l.complete, l.missed = true, nil
	if len(l.seqs) > l.length {
		l.more += uint64(len(l.seqs) - l.length)
		l.end = l.seqs[l.length] - 1
	}
	l.seqs = slices.Clone(l.seqs[:min(len(l.seqs), l.length)])
}

// note takes a change of a message that the filter matches.
func (l *List) note(c change) {
	if c == l.latest || c.seq < l.start || l.lasts != nil && c.seq > l.lasts.upTo {
		return
	}
	l.latest = c
	if l.complete {
		l.apply(c)
	} else {
		l.missed = append(l.missed, c)
	}
}

func (l *List) apply(c change) {
	switch {
	case l.lasts != nil:
		l.removeLast(c)
	case c.removed:
		l.remove(c.seq)
	default:
		l.add(c.seq)
	}
}

// add takes a new message, whose sequence is above all others.
func (l *List) add(seq uint64) {
	if l.more > 0 {
		l.more++
		return
	}
	if len(l.seqs) == cap(l.seqs) {
		l.trim()
	}
	if len(l.seqs) >= l.length && l.seqs[len(l.seqs)-l.length] >= l.readAt {
		l.end, l.more = seq-1, 1
		return
	}
	l.seqs = append(l.seqs, seq)
}

func (l *List) remove(seq uint64) {
	if l.more > 0 && seq > l.end {
		l.more--
		return
	}
	switch i, ok := slices.BinarySearch(l.seqs, seq); {
	case !ok:
	case i == 0:
		l.seqs = l.seqs[1:]
	default:
		l.seqs = slices.Delete(l.seqs, i, i+1)
	}
}

// trim drops the sequences that are far behind the latest reader.
func (l *List) trim() {
	if passed := l.index(l.readAt) - keptBehind; passed > 0 {
		l.start, l.seqs = l.seqs[passed-1]+1, l.seqs[passed:]
	}
}

// listBytes is roughly the memory that a list takes in the Set for each subject of its filter.
const listBytes = 512

func (l *List) bytes() int { return listBytes*len(l.filter.Subjects()) + 8*cap(l.seqs) }
