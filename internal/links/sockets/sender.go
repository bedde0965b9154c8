package sockets

import (
	"net"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
)

// Sender queues bytes from any goroutine and writes them to one connection.
//
// # Who writes
//
// Run is the writer, on a goroutine of the connection's owner. Other goroutines lock the Sender,
// append to the buffer of RoomLocked, and finally call FlushLocked, which never waits. Waking the
// writer takes longer than a small write, so FlushLocked does the write itself if the queue is
// short, no other goroutine is writing, and nothing was written a moment ago. The field writing is
// set while a goroutine writes. That goroutine checks the queue again afterwards, so bytes keep
// their order and the writer need not be woken meanwhile. Nothing is written before Run.
//
// # What is bounded
//
// MaxPending bounds the bytes that are queued or being written. When PutLocked reports that the
// bound is exceeded, the owner ends the connection, because a dropped message would go unnoticed.
// Above half of the bound, flushing returns a channel on which publishers wait for a moment. It
// does not if the peer has read nothing for stuckAfter, because a dead peer must not delay other
// peers. One write has at most buffersPerWrite buffers and little more than bytesPerWrite bytes, so
// that Timeout applies to a bounded number of bytes and a slow connection shows progress. A Pool
// bounds the total bytes that are queued for many peers.
//
// # How it ends
//
// After FinishLocked nothing more is queued. The writer writes the remaining bytes, closes this
// side's half of the connection and gives the peer time to close the other half. If this side
// closed both halves, the last bytes could be lost on their way. AbortLocked drops the queue and
// closes the connection. In both cases Run returns and Done closes.
//
// The owner may use the lock to guard its own state that changes together with the queue. The lock
// must be held for a few instructions only.
type Sender struct {
	sync.Mutex
	options Options
	socket  net.Conn
	conn    net.Conn // the socket, or a layer over it; nil before Run
	direct  *direct  // nil if only the writer can write
	wake    chan struct{}
	done    chan struct{}

	queue   [][]byte // the last buffer is being filled
	pending int64    // bytes queued or being written
	exempt  int64    // see AppendExemptLocked
	pooled  int64    // the part of pending that was reported to the pool
	busy    bool     // the writer took more than a small buffer last time
	writing bool
	torn    bool          // the beginning of the first buffer has been written
	begun   time.Time     // when the last write began, or else when the Sender was created
	limited bool          // the connection has a write deadline
	calm    chan struct{} // nil unless publishers wait; closed when they may continue

	phase   phase
	parting Parting
	writeBy time.Time // deadline for the last bytes; zero until the writer starts on them
	closeBy time.Time // deadline for the peer's close; zero while bytes remain

	counts Counts
	seen   int64 // counts.Messages when the last write ended
}

// Options are the settings that the owner of a connection chooses.
type Options struct {
	Clock      base.Clock
	Log        base.Logger // logs panics in the layers of the connection
	MaxPending int64
	Pool       *Pool // nil means no bound shared with other peers
	// Timeout returns how long one write may take; 0 is no limit. If it is patient, a write that
	// takes longer is reported to Slow and continues.
	Timeout func() (limit time.Duration, patient bool)
	Slow    func(limit time.Duration)
	// Failed is called by the writer when a write fails. It must abort the Sender.
	Failed func(err error)
	Packer Packer // may be nil
}

// Packer replaces buffers by shorter ones just before they are written. It gets only buffers that
// begin and end where the owner's appends do. All counts and bounds are of the original bytes.
type Packer interface {
	// Packs reports whether Pack is worth calling for a buffer of a size.
	Packs(size int) bool
	// Pack returns a buffer from base.NewBuffer, or nil to leave buf as it is.
	Pack(buf []byte) []byte
}

func (s *Sender) packs(size int) bool { return s.options.Packer != nil && s.options.Packer.Packs(size) }

// Parting is how long the peer may take at the end of a connection.
type Parting struct {
	Write time.Duration // the time to read the remaining bytes
	Close time.Duration // the time to close its side after that
	// Quiet, unless 0, ends the wait for the peer's close early if the peer sends nothing for this
	// long. The socket then has no unread bytes, so closing it does no harm.
	Quiet time.Duration
}

// Counts are the statistics of a Sender.
type Counts struct {
	Pending         int64 // bytes that wait for the peer
	Messages, Bytes int64 // as given to CountLocked
	Written         int64 // all bytes written to the connection
	LastMessage     time.Time
}

// Progress distinguishes a slow peer from a dead peer. Its owner calls Continues periodically.
type Progress struct {
	written int64
	at      time.Time // when written was seen to have grown
}

// Continues reports whether bytes are queued for the peer and the peer has read some bytes within
// the duration patience.
func (p *Progress) Continues(c *Counts, now time.Time, patience time.Duration) bool {
	if c.Written != p.written {
		p.written, p.at = c.Written, now
	}
	return c.Pending > 0 && now.Sub(p.at) < patience
}

type phase uint8

const (
	open phase = iota
	finishing
	aborted
)

// One write has at most buffersPerWrite buffers. No further buffer is added once it has
// bytesPerWrite bytes.
const (
	buffersPerWrite = 32
	bytesPerWrite   = 1 << 20
)

// NewSender returns the Sender of a connection, whose goroutine is to call Run.
func NewSender(socket net.Conn, o Options) *Sender {
	return &Sender{options: o, socket: socket, writing: true, begun: o.Clock.Now(), wake: make(chan struct{}, 1), done: make(chan struct{})}
}

// Done is closed when Run has returned.
func (s *Sender) Done() <-chan struct{} { return s.done }

// Await blocks until calm is closed, limit has passed, or Run has returned. The reader of the
// connection calls it.
func (s *Sender) Await(calm <-chan struct{}, limit time.Duration) {
	timeout := s.options.Clock.NewTicker(limit)
	defer timeout.Stop()
	select {
	case <-calm:
	case <-timeout.C():
	case <-s.done:
	}
}

// OpenLocked reports whether anything can be queued.
func (s *Sender) OpenLocked() bool { return s.phase == open }

// RoomLocked returns a buffer with room for need more bytes. The caller appends to it and gives it
// to PutLocked.
func (s *Sender) RoomLocked(need int) []byte {
	if n := len(s.queue); n > 0 && cap(s.queue[n-1])-len(s.queue[n-1]) >= need {
		return s.queue[n-1]
	}
	s.queue = append(s.queue, base.NewBuffer(need, len(s.queue) == 0 && !s.busy))
	return s.queue[len(s.queue)-1]
}

// PutLocked queues the bytes that were appended to the buffer of RoomLocked. It reports whether the
// queue is still within its bounds.
func (s *Sender) PutLocked(tail []byte) (fits bool) {
	last, before := len(s.queue)-1, s.pending-s.exempt
	s.pending += int64(len(tail) - len(s.queue[last]))
	s.queue[last] = tail
	s.notePoolLocked(s.pending)
	// The pool is checked against the size before this message, because one message may be larger
	// than the free space in the pool.
	return s.pending-s.exempt <= s.options.MaxPending && before <= s.mayWaitLocked()
}

// AppendLocked is Append for a caller that holds the lock.
func (s *Sender) AppendLocked(text []byte) (fits bool) {
	fits = true
	for len(text) > 0 && s.phase == open {
		n := len(text)
		if s.options.Packer == nil {
			n = min(n, base.LargeBuffer)
		}
		fits = s.PutLocked(append(s.RoomLocked(n), text[:n]...))
		text = text[n:]
	}
	return fits
}

// Append queues text, unless the connection is ending. It reports whether the queue is still within
// its bounds.
func (s *Sender) Append(text []byte) (fits bool) {
	s.Lock()
	defer s.Unlock()
	return s.AppendLocked(text)
}

// AppendExemptLocked is like AppendLocked, but the text does not count against MaxPending. The
// exemption ends when the queue is next empty.
func (s *Sender) AppendExemptLocked(text []byte) {
	if s.phase == open {
		s.exempt += int64(len(text))
		s.AppendLocked(text)
	}
}

// PendingLocked returns how many bytes wait for the peer, without those that are exempt.
func (s *Sender) PendingLocked() int { return int(s.pending - s.exempt) }

// SetMaxPending changes how many bytes may be queued for the peer.
func (s *Sender) SetMaxPending(n int64) {
	s.Lock()
	defer s.Unlock()
	s.options.MaxPending = n
}

// CountLocked counts a message that was queued, with a payload of size bytes.
func (s *Sender) CountLocked(size int) {
	s.counts.Messages++
	s.counts.Bytes += int64(size)
}

// Counts may be called at any time.
func (s *Sender) Counts() Counts {
	s.Lock()
	defer s.Unlock()
	c := s.counts
	c.Pending = s.pending
	return c
}

// Flush starts writing the queued bytes; see FlushLocked.
func (s *Sender) Flush() (congested <-chan struct{}) {
	s.Lock()
	defer s.Unlock()
	return s.FlushLocked()
}

// FlushLocked starts writing the queued bytes, and may release the lock meanwhile. While the queue
// is congested, it returns a channel that is closed when the congestion ends.
func (s *Sender) FlushLocked() (congested <-chan struct{}) {
	if s.direct != nil {
		s.writeLittleLocked()
	}
	if !s.writing && (len(s.queue) > 0 || s.phase != open) {
		base.Wake(s.wake)
	}
	if !s.isCongestedLocked() || s.writing && s.options.Clock.Now().Sub(s.begun) > stuckAfter {
		return nil
	}
	if s.calm == nil {
		s.calm = make(chan struct{})
	}
	return s.calm
}

// stuckAfter is longer than one write takes on a slow line that still carries something.
const stuckAfter = 5 * time.Second

func (s *Sender) isCongestedLocked() bool {
	return s.phase == open && s.pending-s.exempt > s.mayWaitLocked()/2
}

// directBytes is the most that FlushLocked writes itself. A larger amount suggests that more will
// follow, so it is left to the writer, which batches the bytes that gather during each write.
const directBytes = 1 << 10

// writeLittleLocked writes a short queue without ever waiting. Bytes that the socket does not take
// stay in the queue.
func (s *Sender) writeLittleLocked() {
	now := s.options.Clock.Now()
	if !s.direct.isSparse(now) || s.writing || s.phase != open || len(s.queue) != 1 || len(s.queue[0]) > directBytes {
		return
	}
	buf := s.queue[0]
	if s.torn || s.packs(len(buf)) {
		return
	}
	s.queue, s.writing, s.begun = s.queue[:0], true, now
	s.Unlock()
	n := s.direct.write(buf)
	s.Lock()
	if n < len(buf) && s.phase != aborted {
		s.queue, s.torn = slices.Insert(s.queue, 0, buf[n:]), true
	} else {
		base.FreeBuffer(buf)
	}
	s.wroteLocked(int64(n), now)
}

// wroteLocked counts n bytes as written, and lets publishers continue if the queue is short enough.
// The goroutine that wrote them calls it.
func (s *Sender) wroteLocked(n int64, now time.Time) {
	s.writing = false
	s.pending -= n
	if s.phase != aborted {
		s.notePoolLocked(s.pending)
	}
	s.counts.Written += n
	if len(s.queue) == 0 {
		s.exempt = 0
	}
	if s.counts.Messages != s.seen {
		s.seen, s.counts.LastMessage = s.counts.Messages, now
	}
	if !s.isCongestedLocked() {
		s.releaseLocked()
	}
}

// releaseLocked lets publishers continue.
func (s *Sender) releaseLocked() {
	if s.calm != nil {
		close(s.calm)
		s.calm = nil
	}
}

// Finish queues last as the final bytes. The writer then writes the queue and closes the
// connection.
func (s *Sender) Finish(last []byte, p Parting) {
	s.Lock()
	defer s.Unlock()
	s.FinishLocked(last, p)
}

// FinishLocked is Finish for a caller that holds the lock.
func (s *Sender) FinishLocked(last []byte, p Parting) {
	if s.phase != open {
		return
	}
	s.AppendLocked(last)
	s.phase, s.parting = finishing, p
	s.releaseLocked()
	if s.conn != nil { // the writer may hang in a write
		s.conn.SetWriteDeadline(s.options.Clock.Now().Add(p.Write))
	}
	base.Wake(s.wake)
}

// Abort closes the connection and drops what is queued.
func (s *Sender) Abort() {
	s.Lock()
	defer s.Unlock()
	s.AbortLocked()
}

// AbortLocked is Abort for a caller that holds the lock.
func (s *Sender) AbortLocked() {
	if s.phase == aborted {
		return
	}
	s.phase = aborted
	for _, b := range s.queue {
		base.FreeBuffer(b)
	}
	s.queue = nil
	s.notePoolLocked(0)
	s.releaseLocked()
	lowest(s.socket).Close()
	base.Wake(s.wake)
}
