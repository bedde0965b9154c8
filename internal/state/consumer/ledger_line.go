package consumer

import "math"

// line is the consumers with one filter, sorted by position. It is a treap in which each node has
// the sum of the shares below it, so that all operations take logarithmic time.
type line struct {
	patterns []string
	root     *place
	search   uint64 // the last Ledger.searches that found the line
}

// place is a consumer's node in a line. Only share and seen are stored.
type place struct {
	share shares
	seen  counts // the part of ahead that is settled, or is older than the place

	of   *Consumer
	line *line
	span
	left, right *place
	// sum is the sum of share in the subtree, and lowestPassed the minimum of passedFrom.
	sum          shares
	lowestPassed uint64
}

// span is where a consumer stands. It has delivered no message after position, and may have passed
// over messages from passedFrom on.
type span struct{ position, passedFrom uint64 }

const nonePassed = math.MaxUint64

// rank orders the places of a line.
type rank struct{ position, id uint64 }

func (p *place) rank() rank { return rank{p.position, p.of.ID} }

func (p *place) isBehind(r rank) bool {
	return p.position < r.position || p.position == r.position && p.of.ID < r.id
}

// priority is a hash of the consumer's ID, which keeps the treap balanced.
func (p *place) priority() uint64 {
	const golden = 0x9e3779b97f4a7c15
	x := p.of.ID * golden
	return (x ^ x>>32) * golden
}

// shares and counts have an element for each Cause that concerns undelivered messages.
type (
	shares [Unacked]Tally
	counts [Unacked]uint64
)

func (s *shares) add(other *shares) {
	for why := range s {
		s[why].Add(other[why])
	}
}

func (s shares) counts() counts { return counts{ByLimit: s[ByLimit].N, ByAge: s[ByAge].N} }

// ahead sums up the shares from the place to the head of its line.
func (p *place) ahead() (sum shares) {
	if p.line == nil { // the consumer was loaded without its stream
		return sum
	}
	for n := p.line.root; n != nil && n.sum.counts() != (counts{}); {
		if n.isBehind(p.rank()) {
			n = n.right
			continue
		}
		sum.add(&n.share)
		if n.right != nil {
			sum.add(&n.right.sum)
		}
		n = n.left
	}
	return sum
}

// addUnsettled adds the losses that the place has gathered, and returns the seen that covers them.
func (p *place) addUnsettled(to *Losses) counts {
	ahead := p.ahead()
	for why, t := range ahead {
		if t.N > p.seen[why] {
			t.N -= p.seen[why]
			to[why].Add(t)
		}
	}
	return ahead.counts()
}

// addBehind adds to the share of the subtree's foremost place behind a rank. It returns that place,
// or nil if there is none.
func (p *place) addBehind(r rank, lost *shares) (found *place) {
	switch {
	case p == nil:
		return nil
	case !p.isBehind(r):
		found = p.left.addBehind(r, lost)
	default:
		found = p.right.addBehind(r, lost)
		if found == nil {
			found = p
			p.share.add(lost)
		}
	}
	if found != nil {
		p.sum.add(lost)
	}
	return found
}

// visitPassed visits the consumers of the subtree that may have passed over a message.
func (p *place) visitPassed(seq uint64, visit func(*Consumer)) {
	if p == nil || seq < p.lowestPassed {
		return
	}
	if seq <= p.position {
		p.left.visitPassed(seq, visit)
		if seq >= p.passedFrom {
			visit(p.of)
		}
	}
	p.right.visitPassed(seq, visit)
}

func (l *line) insert(p *place) {
	behind, ahead := l.root.split(p.rank())
	l.root = join(join(behind, p.with(nil, nil)), ahead)
}

func (l *line) remove(p *place) { l.root = l.root.without(p) }

func (p *place) without(gone *place) *place {
	switch {
	case p == gone:
		return join(p.left, p.right)
	case p.isBehind(gone.rank()):
		return p.with(p.left, p.right.without(gone))
	}
	return p.with(p.left.without(gone), p.right)
}

// split divides a subtree into the places behind a rank and the others.
func (p *place) split(r rank) (behind, ahead *place) {
	switch {
	case p == nil:
		return nil, nil
	case p.isBehind(r):
		behind, ahead = p.right.split(r)
		return p.with(p.left, behind), ahead
	}
	behind, ahead = p.left.split(r)
	return behind, p.with(ahead, p.right)
}

// join is the reverse of split.
func join(behind, ahead *place) *place {
	switch {
	case behind == nil:
		return ahead
	case ahead == nil:
		return behind
	case behind.priority() > ahead.priority():
		return behind.with(behind.left, join(behind.right, ahead))
	}
	return ahead.with(join(behind, ahead.left), ahead.right)
}

// with gives a place new children, and returns it.
func (p *place) with(left, right *place) *place {
	p.left, p.right, p.sum, p.lowestPassed = left, right, p.share, p.passedFrom
	for _, child := range [...]*place{left, right} {
		if child != nil {
			p.sum.add(&child.sum)
			p.lowestPassed = min(p.lowestPassed, child.lowestPassed)
		}
	}
	return p
}
