package msgstore

import (
	"errors"
	"runtime"
	"slices"

	"weir/internal/protocol/subject"
)

// lastMatch caches the result of a search in the index: among the sequences up to upTo, last was
// the newest message that matches the pattern, or 0 if none did.
//
// With millions of subjects that search is slow. Publishers that expect the last sequence of a
// pattern cause it again and again, while the log waits. So the next search reads only the newer
// messages. It gives the same result as the index, so replicas need not cache the same searches.
type lastMatch struct {
	pattern    string
	upTo, last uint64
}

const (
	maxCachedSearches = 32 // patterns that a store remembers
	// minCachedSubjects is the number of subjects from which a search is cached. Patterns with
	// fewer subjects are searched again quickly, and there may be very many such patterns.
	minCachedSubjects = 1024
	// longWalk is a number of subjects beside which it costs little to read wildcardBudget messages
	// backwards, one by one.
	longWalk = 64 * wildcardBudget
)

// lastMatching returns the last message that a pattern with wildcards matches on the apply side, or
// 0.
func (s *Store) lastMatching(v view, pattern string) (last uint64, err error) {
	f, m := subject.NewFilter(pattern), s.searched.use(pattern)
	if m == nil || v.last-m.upTo > literalBudget {
		if last, _, more, err := v.lastNear(f, v.last); !more {
			return last, err
		}
	}
	// Reading a message costs about as much as one subject in the index.
	if m != nil && v.last-m.upTo <= uint64(s.cur.state.NumSubjects) {
		last, ok, err := v.lastSince(f, m)
		if err != nil {
			return 0, err
		}
		if ok {
			m.upTo, m.last = v.last, last
			return last, nil
		}
	}
	var steps int
	s.unlocked(func() { last, steps, err = v.lastWalked(pattern) })
	switch {
	case err != nil:
		return 0, err
	case m != nil:
		m.upTo, m.last = v.last, last
	case steps >= minCachedSubjects:
		if len(s.searched) == maxCachedSearches {
			s.searched = slices.Delete(s.searched, 0, 1)
		}
		s.searched = append(s.searched, &lastMatch{pattern, v.last, last})
	}
	return last, nil
}

// lastMatches is a store's cache of searches, with the most recently used one last.
type lastMatches []*lastMatch

// use returns the cached search for a pattern, or nil, and marks it as the most recently used.
func (l lastMatches) use(pattern string) *lastMatch {
	i := slices.IndexFunc(l, func(m *lastMatch) bool { return m.pattern == pattern })
	if i < 0 {
		return nil
	}
	m := l[i]
	copy(l[i:], l[i+1:])
	l[len(l)-1] = m
	return m
}

// lastSince finds the last match from a cached search and the messages after it. ok is false if no
// newer message matches and the cached match was deleted.
func (v view) lastSince(f subject.Filter, m *lastMatch) (last uint64, ok bool, err error) {
	for seq, steps := m.upTo+1, 1; ; steps++ {
		if steps%yieldAfter == 0 {
			v.s.unlocked(runtime.Gosched)
		}
		at, more, err := v.nextLive(seq)
		if err != nil {
			return 0, false, err
		}
		if !more {
			break
		}
		rec, err := v.headOf(at)
		if err != nil {
			return 0, false, err
		}
		if f.Match(rec.subject()) {
			last = at.seq
		}
		seq = at.seq + 1
	}
	if last > 0 || m.last == 0 {
		return last, true, nil
	}
	_, ok, err = v.find(m.last)
	return m.last, ok, err
}

// lastWalked asks the index for the last message that a pattern with wildcards matches. steps is
// the number of subjects that it went through. The caller does not hold mu.
//
// A pattern with many subjects usually has a recent message. So if the walk turns out to be long,
// more of the newest messages are read first.
func (v view) lastWalked(pattern string) (last uint64, steps int, err error) {
	w, err := v.walk(pattern, "", true)
	if err != nil {
		return 0, 0, err
	}
	for ; ; steps++ {
		if steps == longWalk {
			v.s.mu.RLock()
			recent, _, more, err := v.nthLastNear(subject.NewFilter(pattern), v.last, 1, wildcardBudget)
			v.s.mu.RUnlock()
			if !more {
				return recent, steps, errors.Join(err, w.close())
			}
		}
		ok, err := w.next()
		if err != nil || !ok {
			return last, steps, errors.Join(err, w.close())
		}
		if !w.matches() {
			continue
		}
		if err := w.load(); err != nil {
			return 0, steps, errors.Join(err, w.close())
		}
		if len(w.listed) == 0 && w.total.last <= last {
			continue
		}
		seq, ok, err := v.lastOf(w.name, w.total, w.listed, v.last)
		if err != nil {
			return 0, steps, errors.Join(err, w.close())
		}
		if ok {
			last = max(last, seq)
		}
	}
}
