package virtual

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
)

// maxBuffered is how many bytes a connection holds in one direction before its writer has to wait.
const maxBuffered = 4 << 20

// maxBufferedAtOnce is maxBuffered for the writes of a connection from DialAtOnce.
const maxBufferedAtOnce = 256 << 20

// pipe is one direction of a connection. Its methods need the lock of the network.
type pipe struct {
	network *Network
	way     direction
	changed sync.Cond // wakes the reader and the writer
	// alarm signals changed at alarmAt, which is zero while it is not set.
	alarm   base.Timer
	alarmAt time.Time

	chunks []chunk   // written and not read, the oldest first
	size   int       // bytes that count against room
	room   int       // the most bytes that it holds
	lastAt time.Time // when the newest chunk arrives
	sentAt time.Time // when a line with a rate has sent the newest chunk
	endAt  time.Time // when the end of the data arrives; zero while the writer has not closed
	// endsWithReset means that the reader gets ECONNRESET after the data, and not io.EOF.
	endsWithReset bool

	// The next handshakeLeft writes have no latency, if they happen at the instant handshakeAt.
	handshakeAt   time.Time
	handshakeLeft int

	// abandoned means that the reader is gone. If refuses is set, the writer learns of that at
	// refusedAt, a round trip after its next write. Otherwise writes succeed until the buffer is
	// full.
	abandoned, refuses bool
	refusedAt          time.Time
	isReset            bool // reads and writes fail at once
}

// chunk is the data of one write.
type chunk struct {
	at   time.Time // when it arrives
	data []byte
}

func newPipe(n *Network, way direction) *pipe {
	p := &pipe{network: n, way: way, room: maxBuffered}
	p.changed.L = &n.mu
	return p
}

func (p *pipe) isCut() bool { return p.network.faults[p.way].cut }

// handshakeWrites is enough for one side of TLS, WebSocket and the NATS login together.
const handshakeWrites = 12

func (p *pipe) beginHandshake() { p.handshakeAt, p.handshakeLeft = now(), handshakeWrites }

// arrival returns a random arrival time for data that is sent now. Data never overtakes earlier
// data.
func (p *pipe) arrival() time.Time {
	at := now()
	if p.handshakeLeft > 0 && at.Equal(p.handshakeAt) {
		p.handshakeLeft--
	} else {
		at = at.Add(p.network.latency(p.way))
	}
	if at.After(p.lastAt) {
		p.lastAt = at
	}
	return p.lastAt
}

// packetSize is how many bytes arrive together on a connection whose rate is limited.
const packetSize = 16 << 10

// put sends as much of b as there is room for, and returns how much that is.
func (p *pipe) put(b []byte) int {
	if !p.abandoned && p.network.lines[p.way].Rate > 0 {
		return p.putOnLine(b)
	}
	n := min(len(b), p.room-p.size)
	p.size += n
	switch rate := p.network.faults[p.way].rate; {
	case n == 0:
	case !p.abandoned && rate > 0:
		for packet := range slices.Chunk(bytes.Clone(b[:n]), packetSize) {
			p.lastAt = p.arrival().Add(time.Duration(len(packet)) * time.Second / time.Duration(rate))
			p.chunks = append(p.chunks, chunk{p.lastAt, packet})
		}
	case !p.abandoned:
		p.chunks = append(p.chunks, chunk{p.arrival(), bytes.Clone(b[:n])})
	case p.refuses && p.refusedAt.IsZero():
		p.refusedAt = p.arrival().Add(Latency)
	}
	return n
}

// take moves data that has arrived to b, and returns how much that is.
func (p *pipe) take(b []byte) (n int) {
	for n < len(b) && p.hasUnread() {
		first := &p.chunks[0]
		copied := copy(b[n:], first.data)
		n += copied
		first.data = first.data[copied:]
		if len(first.data) == 0 {
			*first = chunk{}
			p.chunks = p.chunks[1:]
		}
	}
	if n > 0 {
		p.size -= n
		p.changed.Broadcast()
	}
	return n
}

// hasUnread reports whether data has arrived that the reader has not taken.
func (p *pipe) hasUnread() bool { return len(p.chunks) > 0 && hasPassed(p.chunks[0].at) && !p.isCut() }

// nextArrival is when the reader has something new to see. It is zero if nothing is under way.
func (p *pipe) nextArrival() time.Time {
	switch {
	case p.isCut():
		return time.Time{}
	case len(p.chunks) > 0:
		return p.chunks[0].at
	}
	return p.endAt
}

// wait releases the lock until the pipe changes, at most until a time that is not zero.
func (p *pipe) wait(until time.Time) {
	p.wakeAt(until)
	p.changed.Wait()
}

// wakeAt wakes the reader and the writer at a time that is not zero, or before it.
func (p *pipe) wakeAt(at time.Time) {
	if earlier(p.alarmAt, at).Equal(p.alarmAt) {
		return
	}
	p.alarmAt = at
	if p.alarm != nil {
		p.alarm.Reset(at.Sub(now()))
		return
	}
	p.alarm = base.SystemClock.AfterFunc(at.Sub(now()), func() {
		p.changed.L.Lock()
		defer p.changed.L.Unlock()
		p.alarmAt = time.Time{}
		p.changed.Broadcast()
	})
}

// announce wakes the reader when it has something new to see.
func (p *pipe) announce() {
	if at := p.nextArrival(); hasPassed(at) {
		p.changed.Broadcast()
	} else {
		p.wakeAt(at)
	}
}

// end sends the end of the data.
func (p *pipe) end() {
	if p.endAt.IsZero() {
		p.endAt = p.arrival()
	}
	p.changed.Broadcast()
}

// hasEnded reports whether the end of the data has arrived.
func (p *pipe) hasEnded() bool { return hasPassed(p.endAt) && !p.isCut() }

// loseUnderWay drops the data that has not arrived.
func (p *pipe) loseUnderWay() {
	for last := len(p.chunks) - 1; last >= 0 && (p.isCut() || !hasPassed(p.chunks[last].at)); last-- {
		p.size -= len(p.chunks[last].data)
		p.chunks = p.chunks[:last]
	}
	p.lastAt = now()
	p.changed.Broadcast()
}

// abandon drops the data of a reader that is gone.
func (p *pipe) abandon(refuse bool) {
	p.abandoned, p.refuses, p.chunks, p.size = true, refuse, nil, 0
	p.changed.Broadcast()
}

func (p *pipe) reset() {
	p.isReset = true
	p.changed.Broadcast()
}

// hasPassed reports whether a time has come. The zero time never does.
func hasPassed(t time.Time) bool { return !t.IsZero() && !now().Before(t) }

// earlier returns the earlier of two times, where zero means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
