package offsite

import (
	"slices"
)

// survey splits a stream into spans for its parts and the ranges between them, and counts the
// current messages in each. since is the index of the newest backup.
func survey(src *Source, parts []Part, since uint64) ([]span, error) {
	first, last := src.State.FirstSeq, src.State.LastSeq
	if src.State.Msgs == 0 {
		return nil, nil
	}
	var spans []span
	add := func(from, to uint64, p *Part) {
		if from <= to {
			spans = append(spans, span{first: from, last: to, live: to - from + 1, part: p})
		}
	}
	next := first
	for i := range parts {
		if p := &parts[i]; p.Last >= first {
			add(next, p.First-1, nil)
			add(max(p.First, first), p.Last, p)
			next = p.Last + 1
		}
	}
	add(next, last, nil)
	at := 0
	err := src.Deleted(func(from, to uint64) bool {
		for at < len(spans) && spans[at].last < from {
			at++
		}
		for i := at; i < len(spans) && spans[i].first <= to; i++ {
			spans[i].live -= min(to, spans[i].last) - max(from, spans[i].first) + 1
		}
		return true
	})
	if err != nil {
		return nil, err
	}
	return spans, src.ErasedSince(since, func(seq uint64) {
		if seq == 0 {
			for i := range spans {
				s := &spans[i]
				s.erased = s.erased || s.part != nil && s.live < s.part.Present
			}
			return
		}
		i, _ := slices.BinarySearchFunc(spans, seq, func(s span, seq uint64) int {
			if s.last < seq {
				return -1
			}
			return 1
		})
		if i < len(spans) && spans[i].first <= seq {
			spans[i].erased = true
		}
	})
}
