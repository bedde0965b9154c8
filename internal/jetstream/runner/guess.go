package runner

import "weir/internal/state/msg"

// guess has the messages that a sharing will probably deliver next, read in one call. That makes a
// delivery about a twentieth cheaper. There are two patterns: one key is served again and again, or
// tenants have published in the order in which they are served.
//
// The invariant: a guess only saves reads, and never decides which message is next. Like a run, it
// is in the turn's scratch memory, and is valid only during one turn.
type guess struct {
	turn uint64
	msgs []msg.Message // ascending
	// last is the sequence of the last message that was asked for, and of its queue. streak counts
	// the messages before it that followed a pattern.
	last   uint64
	of     *keyQueue
	streak int
}

// readGuessed reads the first message of a queue into m. It returns false if the caller must read
// it.
func (r *Runner) readGuessed(q *keyQueue, m *msg.Message) bool {
	g, seq := &r.sharing.guess, q.seqs[0]
	sameKey := q == g.of
	g.streak++
	if !sameKey && seq != g.last+1 {
		g.streak = 0
	}
	g.last, g.of = seq, q
	if g.turn != r.turn {
		g.turn, g.msgs = r.turn, nil
	}
	for len(g.msgs) > 0 && g.msgs[0].Seq < seq {
		g.msgs = g.msgs[1:]
	}
	// No more is read than the streak is long, so wrong guesses at most double the reads.
	if n := min(g.streak, turnBudget); n > 1 && (len(g.msgs) == 0 || g.msgs[0].Seq != seq) {
		s := r.scratch
		seqs := s.guessed[:0]
		n = min(n, r.runLength())
		if sameKey {
			seqs = q.seqs[:min(n, len(q.seqs))]
		}
		for i := 0; !sameKey && i < n; i++ {
			seqs = append(seqs, seq+uint64(i))
		}
		g.msgs, _ = r.store.ReadListed(seqs, s.runMsgs[:0], s.runBuf) // after an error, Load reports it
	}
	if len(g.msgs) == 0 || g.msgs[0].Seq != seq {
		return false
	}
	*m, g.msgs = g.msgs[0], g.msgs[1:]
	return true
}
