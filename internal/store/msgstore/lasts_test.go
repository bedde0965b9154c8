package msgstore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"weir/internal/base/basetest"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
	"weir/internal/store/selection"
)

// A quick reader gives up a long search early, and has the answer once another reader has searched.
func TestQuickReader(t *testing.T) {
	const keys = 12_000
	k := newKeyStore(t, keys, 500, 0)
	for name, count := range map[string]func(Reader, string) (uint64, error){
		"7": func(r Reader, pattern string) (uint64, error) { return r.NumPending(1, subject.NewFilter(pattern)) },
		"8": func(r Reader, pattern string) (uint64, error) {
			_, n, err := r.Lasts(1, keys, subject.NewFilter(pattern), 0)
			return n, err
		},
	} {
		want := func(r Reader, pattern string, want uint64, wantErr error) {
			if n, err := count(r, pattern); n != want || !errors.Is(err, wantErr) {
				t.Errorf("%s counts %d, %v; want %d, %v", pattern, n, err, want, wantErr)
			}
		}
		r, long := k.s.Reader(), "key.*."+name
		want(r.Quick(), "key."+name+".*", 1, nil)
		if cost := k.cost(func(Reader) { want(r.Quick(), long, 0, selection.ErrTooCostly) }); cost > 3*quickCost {
			t.Errorf("giving up %s costs %d", long, cost)
		}
		want(r, long, keys/500, nil)
		want(r.Quick(), long, keys/500, nil)
	}
}

// The last messages are searched once while limits remove the oldest messages of subjects, and stay
// exact whichever messages are removed.
func TestLastsAreRemembered(t *testing.T) {
	basetest.Long(t)
	const keys, bound = 1500, 3000
	for _, f := range []subject.Filter{{}, subject.NewFilter("key.*.*")} {
		k, rng := newKeyStore(t, keys, 2, 0), rand.New(rand.NewPCG(1, 2))
		put := func(key int) string {
			subj := fmt.Sprintf("key.%d.%d", key, key%2)
			k.must(k.s.Append(&msg.Message{Seq: k.s.State().LastSeq + 1, Time: 1, Subject: subj}))
			return subj
		}
		for key := range keys {
			put(key + 1)
		}
		for round := range uint64(30) {
			byLimits := round < 20
			for range 100 {
				seq, _, err := k.s.FirstFor(put(1 + rng.IntN(keys)))
				k.must(err)
				if !byLimits {
					seq = 1 + rng.Uint64N(bound)
				}
				_, _, err = k.s.Delete(seq, false)
				k.must(err)
			}
			k.must(k.s.Commit(k.s.State().LastSeq))
			from := 1 + round%20*140
			var want []uint64
			k.must(k.s.Reader().AllLast(f, bound, func(_ string, seq uint64) bool {
				if seq >= from {
					want = append(want, seq)
				}
				return true
			}))
			slices.Sort(want)
			cost := k.cost(func(r Reader) {
				got, n, err := r.Lasts(from, bound, f, 200)
				if err != nil || n != uint64(len(want)) || !slices.Equal(got, want[:min(len(want), 200)]) {
					t.Fatalf("round %d: %d last messages, want %d: %v", round, n, len(want), err)
				}
			})
			if byLimits && (cost == 0) != (round > 0) {
				t.Errorf("round %d costs %d", round, cost)
			}
		}
	}
}
