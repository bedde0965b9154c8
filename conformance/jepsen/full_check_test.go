//go:build linux

package main

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// correctHistory has twelve messages of 1 MB on two keys, of which a correct server keeps the last
// ones, and a publish that was refused.
func correctHistory(kind fullKind) *fullStream {
	s := &fullStream{Kind: kind, Acked: map[string]bool{}}
	kept := map[fullKind]int{discardOld: 8, perSubject: 2 * keptPerKey, discardNew: 8}[kind]
	for n := range 12 {
		p := sizedPublish{labelOf(1, n, largestMessage), largestMessage, fmt.Sprint(kind, ".", n%2), acked, uint64(n + 1)}
		s.Sent = append(s.Sent, p)
		e := entry{p.Seq, p.Subject, p.Label}
		if n < 12-kept {
			s.Seen, s.Acked[p.Label] = append(s.Seen, e), kind == discardNew
		} else {
			s.Stored = append(s.Stored, e)
		}
	}
	s.Sent = append(s.Sent, sizedPublish{labelOf(2, 0, 30), 30, fmt.Sprint(kind, ".0"), refused, 0})
	return s
}

func TestFullStreamsAreJudged(t *testing.T) {
	const lost = "lost, and not by the limit of its stream"
	for _, c := range []struct {
		name   string
		change func(s *fullStream)
		want   string
	}{
		{"correct", func(*fullStream) {}, ""},
		{"an answer was lost", func(s *fullStream) { s.Sent[11].Outcome, s.Sent[11].Seq = unknown, 0 }, ""},
		{"the newest message is missing", func(s *fullStream) { s.Stored = s.Stored[:len(s.Stored)-1] }, lost},
		{"a message in the middle is missing", func(s *fullStream) { s.Stored = slices.Delete(s.Stored, 2, 3) }, lost},
		{"one message too many was removed", func(s *fullStream) { s.Stored = s.Stored[1:] }, lost},
		{"all messages are missing", func(s *fullStream) { s.Stored = nil }, lost},
		{"nothing was removed", func(s *fullStream) { s.Stored = slices.Concat(s.Seen, s.Stored) }, "a stream is above its limit"},
		{"a delivery was damaged", func(s *fullStream) { s.Seen[0].Data = "damaged" }, "damaged or never published"},
		{"a refused message was delivered", func(s *fullStream) {
			s.Seen = append(s.Seen, entry{13, s.Sent[12].Subject, s.Sent[12].Label})
		}, "stored though refused"},
		{"a sequence was given twice", func(s *fullStream) { s.Sent[12].Outcome, s.Sent[12].Seq = acked, 1 }, "two messages have one sequence"},
		{"a message came with another sequence", func(s *fullStream) { s.Seen[0].Seq = 0 }, "stored twice"},
	} {
		for _, kind := range []fullKind{discardOld, perSubject, discardNew} {
			s, r := correctHistory(kind), &run{wrong: map[string][]string{}}
			c.change(s)
			s.judge(r)
			if got := strings.Join(slices.Sorted(maps.Keys(r.wrong)), "; "); got != c.want {
				t.Errorf("%s, %s: found %q, want %q", kind, c.name, got, c.want)
			}
		}
	}
}

func TestDamagedPayloadsAreNoticed(t *testing.T) {
	for _, size := range []int{smallestMessage, 4096, largestMessage} {
		label := labelOf(2, 99999, size)
		data := payload(label, size)
		if got := contentOf(data); got != label {
			t.Errorf("an intact message reads as %q, want %q", got, label)
		}
		if contentOf(data[:size-1]) == label {
			t.Errorf("%s passes without its last byte", label)
		}
		for _, at := range []int{0, size / 2, size - 1} {
			damaged := bytes.Clone(data)
			damaged[at] ^= 1
			if contentOf(damaged) == label {
				t.Errorf("%s passes with a wrong bit in byte %d", label, at)
			}
		}
	}
}
