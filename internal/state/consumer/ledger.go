package consumer

import (
	"iter"
	"slices"
	"strings"

	"weir/internal/protocol/subject"
)

// Ledger counts, for all consumers of a stream, the messages that limits delete before their
// delivery. A deletion changes one consumer for each filter subject that matches, however many
// consumers lose the message.
//
// The consumers with one filter subject stand in a line, sorted by position. All consumers before a
// deleted message lose it, but it is added only to the share of the foremost of them. So the losses
// of a consumer are the shares from its own place to the head of the line, less those that it found
// there when it came. A consumer that leaves its place takes these losses along, and passes its
// share to the consumer behind it.
//
// While all shares are empty the ledger changes no state. So a stream needs none until its first
// deletion.
type Ledger struct {
	lines map[string]*line // by their patterns, joined with spaces
	index subject.Index[*line]
	keyed int // how many consumers have keys
	// changed is called for each consumer that needs a Flush.
	changed  func(*Consumer)
	searches uint64 // how often matching was called
}

// NewLedger returns the ledger of a stream's consumers.
func NewLedger(all iter.Seq[*Consumer], changed func(*Consumer)) *Ledger {
	l := &Ledger{lines: map[string]*line{}, index: subject.NewIndex[*line](), changed: changed}
	for c := range all {
		l.enter(c)
	}
	return l
}

// NeedsLedger reports whether a loaded consumer has losses that only a Ledger can sum up.
func (c *Consumer) NeedsLedger() bool { return c.lost != nil && len(c.lost.places) > 0 }

// maxLines bounds the lines of one consumer, because each delta moves it in all of them. It is a
// part of the stored format.
const maxLines = 16

// linesOf returns the patterns of each line in which a consumer stands. No subject matches two of
// its lines.
func linesOf(f subject.Filter) [][]string {
	if f.All() {
		return [][]string{{">"}}
	}
	patterns := f.Subjects()
	for i, p := range patterns {
		if i == maxLines || slices.ContainsFunc(patterns[:i], func(q string) bool { return subject.Overlap(p, q) }) {
			return [][]string{patterns}
		}
	}
	return slices.Collect(slices.Chunk(patterns, 1))
}

// enter puts a consumer into its lines, with the shares that it has.
func (l *Ledger) enter(c *Consumer) {
	lines := linesOf(c.Filter)
	if c.lost == nil {
		c.lost = new(losses)
	}
	if c.lost.places == nil {
		c.lost.places = make([]place, len(lines))
	}
	for i, patterns := range lines {
		name := strings.Join(patterns, " ")
		in := l.lines[name]
		if in == nil {
			in = &line{patterns: patterns}
			l.lines[name] = in
			for _, pattern := range patterns {
				l.index.Insert(pattern, "", in)
			}
		}
		p := &c.lost.places[i]
		p.of, p.line, p.span = c, in, c.span()
		in.insert(p)
	}
	if c.HasKeys() {
		l.keyed++
	}
}

// span returns where the consumer stands. The messages up to LastPerSubject are left out, because
// it needs only some of them.
func (c *Consumer) span() span {
	s := span{position: max(c.Position(), c.LastPerSubject), passedFrom: nonePassed}
	if c.order != nil && c.order.len() > 0 {
		s.passedFrom = c.order.lowest()
	}
	return s
}

// Add adds a consumer, which has no part in earlier losses.
func (l *Ledger) Add(c *Consumer) {
	l.enter(c)
	for i := range c.lost.places {
		l.arrive(&c.lost.places[i])
	}
}

// Remove removes a consumer, which keeps its losses.
func (l *Ledger) Remove(c *Consumer) {
	c.lost.settle()
	for i := range c.lost.places {
		p := &c.lost.places[i]
		l.leave(p)
		if in := p.line; in.root == nil {
			delete(l.lines, strings.Join(in.patterns, " "))
			for _, pattern := range in.patterns {
				l.index.Remove(pattern, "", in)
			}
		}
	}
	c.lost.places = nil
	if c.HasKeys() {
		l.keyed--
	}
}

// Move must be called between a change of a consumer's position and the next deletion.
func (l *Ledger) Move(c *Consumer) {
	to := c.span()
	if !c.NeedsLedger() || c.lost.places[0].span == to {
		return
	}
	c.lost.settle()
	for i := range c.lost.places {
		p := &c.lost.places[i]
		l.leave(p)
		p.span = to
		p.line.insert(p)
		l.arrive(p)
	}
}

func (l *Ledger) arrive(p *place) {
	p.seen = p.ahead().counts()
	if p.seen != (counts{}) {
		l.change(p.of)
	}
}

// leave takes a settled place out of its line.
func (l *Ledger) leave(p *place) {
	p.line.remove(p)
	if p.seen == (counts{}) { // then it has no share either
		return
	}
	if p.share != (shares{}) {
		l.charge(p.line, p.rank(), &p.share)
	}
	p.share, p.seen = shares{}, counts{}
	l.change(p.of)
}

// charge adds losses for all consumers of a line that stand behind a rank.
func (l *Ledger) charge(in *line, behind rank, lost *shares) {
	if p := in.root.addBehind(behind, lost); p != nil {
		l.change(p.of)
	}
}

func (l *Ledger) change(c *Consumer) {
	c.lost.dirty = true
	l.changed(c)
}

// matching visits each line that matches a subject once, even if several of its patterns match.
func (l *Ledger) matching(literal string, visit func(*line)) {
	l.searches++
	for _, in := range l.index.Match(literal).Plain {
		if in.search != l.searches {
			in.search = l.searches
			visit(in)
		}
	}
}

// Deleted counts a deleted message for the consumers that have not come to it. why is ByLimit or
// ByAge.
func (l *Ledger) Deleted(literal string, why Cause, message Tally) {
	var lost shares
	lost[why] = message
	l.matching(literal, func(in *line) { l.charge(in, rank{position: message.Seq}, &lost) })
}

// HasKeys reports whether any consumer passes over messages.
func (l *Ledger) HasKeys() bool { return l.keyed > 0 }

// Deleting counts a message that is about to be deleted for the consumers that have passed over it.
// keyOf returns the message's key for a consumer.
func (l *Ledger) Deleting(literal string, why Cause, message Tally, keyOf func(*Consumer) Key) {
	seq := message.Seq
	l.matching(literal, func(in *line) {
		in.root.visitPassed(seq, func(c *Consumer) {
			if c.pending.get(seq) == nil && !c.Abandoned(seq) && c.Waits(seq, keyOf(c)) {
				c.count(why, message)
				l.changed(c)
			}
		})
	})
}
