package selection

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"weir/internal/protocol/subject"
)

// store is a minimal store that maintains a Set. All its messages match both subjects of the filter
// overlapping.
type store struct {
	Set
	rng  *rand.Rand
	seqs []uint64
	last uint64
}

var overlapping = subject.NewFilter("a.*", "*.b")

// commit stores some messages and removes some.
func (s *store) commit(most int) {
	var stored, removed []uint64
	for range s.rng.IntN(most) {
		s.last += 1 + s.rng.Uint64N(3)
		stored = append(stored, s.last)
	}
	s.seqs = append(s.seqs, stored...)
	for range min(s.rng.IntN(most), len(s.seqs)) / 2 {
		i := s.rng.IntN(len(s.seqs)) * s.rng.IntN(2)
		removed = append(removed, s.seqs[i])
		s.seqs = slices.Delete(s.seqs, i, i+1)
	}
	s.Commit(func(c Changes) {
		for _, seq := range stored {
			c.Stored("a.b", seq)
		}
		c.Removed("a.b", removed, 0)
	})
}

func (s *store) from(seq uint64) []uint64 {
	i, _ := slices.BinarySearch(s.seqs, seq)
	return s.seqs[i:]
}

// search makes a list, with a commit while the search is under way.
func (s *store) search(from uint64) {
	l, last := s.Begin(overlapping, from), s.last
	all := slices.Clone(s.from(from))
	s.commit(50)
	found := Found{Seqs: all[:min(len(all), 1+s.rng.IntN(2*MinLength))], Total: uint64(len(all))}
	if s.rng.IntN(2) == 0 { // like a search of record heads, which sees the removals
		all = slices.DeleteFunc(slices.Clone(s.from(from)), func(seq uint64) bool { return seq > last })
		found = Found{Seqs: all, Total: uint64(len(all))}
	}
	s.Complete(l, found)
}

// Readers at several positions always get the store's true answer, while lists are made, extended,
// shared and replaced.
func TestListsFollowTheStore(t *testing.T) {
	for seed := range uint64(4) {
		s := &store{rng: rand.New(rand.NewPCG(seed, 0))}
		var readers [3]uint64
		for range 1000 {
			s.commit(1 + 200*s.rng.IntN(2))
			at := &readers[s.rng.IntN(len(readers))]
			room := s.rng.IntN(2) * s.rng.IntN(400)
			seqs, total, ok := s.Find(overlapping, *at, make([]uint64, 0, room))
			want := s.from(*at)
			switch gap, extends := s.Gap(overlapping, *at); {
			case ok && (total != uint64(len(want)) || !slices.Equal(seqs, want[:len(seqs)]) || len(seqs) == 0 && min(room, len(want)) > 0):
				t.Fatalf("seed %d: from %d on, %d messages that begin with %v; want %d", seed, *at, total, seqs, len(want))
			case ok && len(seqs) > 0:
				*at = seqs[len(seqs)-1] + 1
			case ok:
				*at = min(*at+s.rng.Uint64N(500), s.last+1)
			case extends && s.rng.IntN(4) > 0:
				end := min(gap.From+s.rng.Uint64N(1000), s.last)
				next := s.from(gap.From)
				s.Extend(gap, end, next[:len(next)-len(s.from(end+1))])
			default:
				s.search(*at)
			}
		}
	}
}

// A list keeps few sequences behind its reader, and a bounded number ahead.
func TestListIsBounded(t *testing.T) {
	s := &store{rng: rand.New(rand.NewPCG(1, 0))}
	l := s.Begin(overlapping, 1)
	s.Complete(l, Found{})
	for range 200 {
		s.commit(100)
		s.Find(overlapping, s.last+1, nil)
	}
	if len(l.seqs) > 5*keptBehind {
		t.Errorf("the list of a reader that follows has %d sequences", len(l.seqs))
	}
	for range 200 {
		s.commit(100)
	}
	if len(l.seqs) > MinLength+5*keptBehind {
		t.Errorf("the list of a reader that has stopped has %d sequences", len(l.seqs))
	}
}

func TestReadersShareASearch(t *testing.T) {
	for _, end := range []func(*Set, *List){(*Set).End, func(s *Set, l *List) { s.Complete(l, Found{}) }} {
		var s Set
		l := s.Begin(overlapping, 5)
		searched := s.Searching(overlapping, 5)
		if searched == nil || s.Searching(overlapping, 4) != nil {
			t.Fatal("a reader does not wait for the search from its own position only")
		}
		end(&s, l)
		<-searched
		if s.Searching(overlapping, 5) != nil {
			t.Error("a reader waits for a search that has ended")
		}
	}
}

func TestUnusedListsAreDropped(t *testing.T) {
	var s Set
	used, unused := subject.NewFilter("used.*"), subject.NewFilter("unused.*")
	has := func(f subject.Filter) bool { _, _, ok := s.Find(f, 1, nil); return ok }
	s.Complete(s.Begin(used, 1), Found{})
	s.Complete(s.Begin(unused, 1), Found{})
	for range maxIdle + 1 {
		s.Tidy()
		has(used)
	}
	if !has(used) || has(unused) {
		t.Errorf("the used list exists: %v; the unused list: %v", has(used), has(unused))
	}
	for i := range 2 * maxBytes / (8 * MaxLength) {
		s.Complete(s.Begin(subject.NewFilter(fmt.Sprint(i, ".*")), 1), Found{Seqs: make([]uint64, MaxLength), Total: MaxLength, Cost: 1 << 30})
		has(used)
	}
	s.Tidy()
	if !has(used) || has(subject.NewFilter("0.*")) {
		t.Error("the set has not dropped the lists that were read longest ago")
	}
	s.Clear()
	s.Commit(func(Changes) { t.Error("an empty set asks for changes") })
}
