package virtual

import (
	"bytes"
	"time"

	"weir/internal/base"
)

// Line is the lasting shape of a direction. Unlike a fault, it outlasts Heal.
type Line struct {
	Delay time.Duration // added to the latency of all data
	Rate  int           // in bytes a second, for all connections together; 0 is no limit
}

// line is a Line at work.
type line struct {
	Line
	freeAt time.Time // when it has sent the packets that it has taken
}

// linePacket is how many bytes a connection sends in its turn on a line with a rate.
const linePacket = 4 << 10

// SetLine shapes both directions between two hosts. The connections of a direction take turns, so
// a full connection delays the others by only one packet.
func (n *Network) SetLine(a, b string, shape Line) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, d := range []direction{{a, b}, {b, a}} {
		n.lines[d] = line{shape, n.lines[d].freeAt}
	}
}

// Stall cuts both directions between two hosts, and mends them after d. No byte is lost.
func (n *Network) Stall(a, b string, d time.Duration) {
	set := func(cut bool) {
		n.SetCut(a, b, cut)
		n.SetCut(b, a, cut)
	}
	set(true)
	base.SystemClock.AfterFunc(d, func() { set(false) })
}

// putOnLine is put for a line with a rate. It takes one packet, unless the line is still sending
// the previous packet of this pipe.
func (p *pipe) putOnLine(b []byte) int {
	n := min(len(b), p.room-p.size, linePacket)
	if n == 0 || now().Before(p.sentAt) {
		return 0
	}
	l := p.network.lines[p.way]
	p.sentAt = later(now(), l.freeAt).Add(time.Duration(n) * time.Second / time.Duration(l.Rate))
	l.freeAt = p.sentAt
	p.network.lines[p.way] = l
	p.lastAt = later(p.lastAt, p.sentAt.Add(p.network.latency(p.way)))
	p.chunks = append(p.chunks, chunk{p.lastAt, bytes.Clone(b[:n])})
	p.size += n
	return n
}

// nextTurn is when the line takes the next packet of this pipe. It is zero if the pipe does not
// wait for the line.
func (p *pipe) nextTurn() time.Time {
	if now().Before(p.sentAt) {
		return p.sentAt
	}
	return time.Time{}
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
