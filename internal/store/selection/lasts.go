package selection

import (
	"cmp"
	"math/bits"
	"slices"

	"weir/internal/protocol/subject"
)

const (
	// MaxLasts is the most sequences in a list of last messages, which then takes 8 MiB.
	MaxLasts = 1 << 20
	// maxLastsOfFilter bounds the lists of last messages with one filter. Each new watcher of a
	// busy bucket makes one, and each removal of a message is reported to all of them.
	maxLastsOfFilter = 64
)

// lasts is the part of a List that has only the last message of each subject, as of the sequence
// upTo. Such a list never grows. It may be long, so its removed messages are only marked.
type lasts struct {
	upTo    uint64
	removed []uint64 // a bit for each of List.seqs
	// outdated means that a removal has changed the result in a way that only a search can tell.
	outdated bool
}

// BeginLasts is like Begin, for a search for the last messages as of upTo. That sequence must not
// be after the store's last one.
func (s *Set) BeginLasts(f subject.Filter, from, upTo uint64) *List {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := &List{filter: f, start: from, lasts: &lasts{upTo: upTo}}
	if others := s.byFilter[l.key()]; len(others) >= maxLastsOfFilter {
		s.dropLocked(slices.MinFunc(others, byUse))
	}
	return s.addLocked(l)
}

func byUse(x, y *List) int { return cmp.Compare(x.usedAt, y.usedAt) }

// FindLasts returns the first limit of the last messages between two sequences, and their total
// number. ok is false if no list has the answer. searched is then like the result of Searching.
func (s *Set) FindLasts(f subject.Filter, from, upTo uint64, limit int) (found Found, searched <-chan struct{}, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.byFilter[listKey{f.Key(), true}] {
		switch {
		case l.lasts.upTo != upTo || l.lasts.outdated || from < l.start:
		case !l.complete:
			searched = l.searched
		case l.more == 0 || from <= l.end+1 && l.countLasts(from) >= limit:
			s.useLocked(l, from)
			return l.readLasts(from, limit), nil, true
		}
	}
	return found, searched, false
}

// countLasts counts the listed messages from a sequence on that were not removed.
func (l *List) countLasts(from uint64) int {
	i := l.index(from)
	n := len(l.seqs) - i - bits.OnesCount64(l.lasts.removed[i/64]>>(i%64))
	for _, word := range l.lasts.removed[i/64+1:] {
		n -= bits.OnesCount64(word)
	}
	return n
}

func (l *List) readLasts(from uint64, limit int) Found {
	n := l.countLasts(from)
	seqs := make([]uint64, 0, min(n, limit))
	for i := l.index(from); len(seqs) < cap(seqs); i++ {
		if l.lasts.removed[i/64]&(1<<(i%64)) == 0 {
			seqs = append(seqs, l.seqs[i])
		}
	}
	return Found{Seqs: seqs, Total: uint64(n) + l.more}
}

// fillLasts ends fill for a list of last messages.
func (l *List) fillLasts() {
	l.seqs, l.lasts.removed = slices.Clone(l.seqs), make([]uint64, len(l.seqs)/64+1)
	for _, c := range l.missed {
		l.removeLast(c)
	}
	l.complete, l.missed = true, nil
}

func (l *List) removeLast(c change) {
	switch i, listed := slices.BinarySearch(l.seqs, c.seq); {
	case listed && c.oldest:
		l.lasts.removed[i/64] |= 1 << (i % 64)
	case listed: // an earlier message may be the last of its subject now
		l.lasts.outdated = true
	case l.more > 0 && c.seq > l.end: // it may be one of those that are only counted
		l.lasts.outdated = true
	}
}
