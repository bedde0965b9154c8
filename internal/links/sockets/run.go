package sockets

import (
	"net"
	"time"

	"weir/internal/base"
	"weir/internal/base/panics"
)

// Run writes the queued bytes until the connection ends. conn is the socket of the Sender, or a
// layer over it, such as TLS.
func (s *Sender) Run(conn net.Conn) {
	defer close(s.done)
	s.Lock()
	s.conn, s.direct, s.writing = conn, newDirect(conn), false
	s.Unlock()
	if err := panics.Contain(s.options.Log, s.write); err != nil {
		s.options.Failed(err)
	}
}

// taken holds the buffers that the writer took from the queue for one write.
type taken struct {
	buffers [][]byte
	size    int64
	torn    bool // see Sender.torn
	// limit is the duration after which a patient write is reported to Options.Slow. With 0, the
	// write is not reported.
	limit time.Duration
	begun time.Time
	rest  net.Buffers // the unwritten part of buffers, during a write
}

func (s *Sender) write() error {
	var t taken
	for {
		for s.take(&t) {
			s.pack(&t)
			err := t.writeTo(s.conn)
			s.wrote(&t, err)
			if err != nil {
				return err
			}
		}
		switch s.whatRemains() {
		case finishing:
			s.closeWrite()
			return nil
		case aborted:
			return nil
		}
		<-s.wake
	}
}

// take moves the first buffers of the queue to t, and sets the deadline of their write. It reports
// false if there are none, or if another goroutine writes.
func (s *Sender) take(t *taken) bool {
	s.Lock()
	defer s.Unlock()
	if s.writing || len(s.queue) == 0 {
		return false
	}
	n := 0
	for t.size = 0; n < min(len(s.queue), buffersPerWrite) && t.size < bytesPerWrite; n++ {
		t.size += int64(len(s.queue[n]))
	}
	t.buffers = append(t.buffers[:0], s.queue[:n]...)
	rest := copy(s.queue, s.queue[n:])
	clear(s.queue[rest:])
	s.queue, s.writing, s.busy = s.queue[:rest], true, t.size > base.SmallBuffer
	t.torn, s.torn = s.torn, false
	s.setDeadlineLocked(t)
	return true
}

// pack lets Options.Packer replace the buffers of a write.
func (s *Sender) pack(t *taken) {
	for i, b := range t.buffers {
		if i == 0 && t.torn || !s.packs(len(b)) {
			continue
		}
		if packed := s.options.Packer.Pack(b); packed != nil {
			base.FreeBuffer(b)
			t.buffers[i] = packed
		}
	}
}

func (s *Sender) setDeadlineLocked(t *taken) {
	now := s.options.Clock.Now()
	s.begun = now
	limit, patient := s.options.Timeout()
	var until time.Time
	t.limit = 0
	switch {
	case s.phase == finishing:
		// The time starts only now, so that the peer is not charged for a writer that had to wait
		// on a busy machine.
		if s.writeBy.IsZero() {
			s.writeBy = now.Add(s.parting.Write)
		}
		until = s.writeBy
	case limit > 0 && patient:
		t.limit, t.begun = limit, now
	case limit > 0:
		until = now.Add(limit)
	}
	if s.limited || !until.IsZero() {
		s.conn.SetWriteDeadline(until)
		s.limited = !until.IsZero()
	}
}

// writeTo writes the buffers with one system call, if the connection is a socket.
func (t *taken) writeTo(conn net.Conn) (err error) {
	if len(t.buffers) == 1 {
		_, err = conn.Write(t.buffers[0])
		return err
	}
	all := append(t.rest[:0], t.buffers...)
	t.rest = all
	_, err = t.rest.WriteTo(conn)
	t.rest = all
	return err
}

// wrote frees the written buffers. After an error it leaves s.writing set, so that nothing more is
// written until the connection is aborted: a part of a message may have been sent.
func (s *Sender) wrote(t *taken, err error) {
	for i, b := range t.buffers {
		base.FreeBuffer(b)
		t.buffers[i] = nil
	}
	now := s.options.Clock.Now()
	s.Lock()
	s.wroteLocked(t.size, now)
	s.writing = err != nil
	s.Unlock()
	if t.limit > 0 && now.Sub(t.begun) > t.limit {
		s.options.Slow(t.limit)
	}
}

// whatRemains returns the phase, except that it returns open in place of finishing while bytes
// remain to be written.
func (s *Sender) whatRemains() phase {
	s.Lock()
	defer s.Unlock()
	if s.phase == finishing && (s.writing || len(s.queue) > 0) {
		return open
	}
	return s.phase
}

// closeWrite closes the writing half of the connection, or the whole connection if that fails.
func (s *Sender) closeWrite() {
	if CloseWrite(s.conn) != nil {
		s.conn.Close()
		return
	}
	s.Lock()
	defer s.Unlock()
	s.closeBy = s.options.Clock.Now().Add(s.parting.Close)
	s.awaitCloseLocked()
}

// awaitCloseLocked gives the peer time to close its side, once everything was written.
func (s *Sender) awaitCloseLocked() {
	if s.closeBy.IsZero() {
		return
	}
	until := s.closeBy
	if quiet := s.options.Clock.Now().Add(s.parting.Quiet); s.parting.Quiet > 0 && quiet.Before(until) {
		until = quiet
	}
	s.socket.SetReadDeadline(until)
}

// Linger reads from the peer after FinishLocked, until the peer closes its side. Closing a socket
// with unread bytes would destroy the last bytes on their way to the peer. Linger passes the bytes
// that it reads to late, unless late is nil.
func (s *Sender) Linger(conn net.Conn, late func([]byte)) {
	buf := make([]byte, lingerBuffer)
	for {
		n, err := conn.Read(buf)
		if n > 0 && late != nil {
			late(buf[:n])
		}
		if err != nil {
			return
		}
		s.Lock()
		s.awaitCloseLocked()
		s.Unlock()
	}
}

const lingerBuffer = 4 << 10
