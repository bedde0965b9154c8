package websocket

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"weir/internal/base"
)

// smallMessage is how much has to be sent at once for compression to be worth it.
const smallMessage = 64

// Frames are assembled in buffers that all connections share, so an idle connection holds no
// buffer. A large payload is not copied, so that a slow reader does not tie up a second buffer of
// that size.
const (
	batchedFrames = 64 << 10 // bytes that are written at once
	largePayload  = 16 << 10
)

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// Write sends p as one message.
func (c *Conn) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return 0, net.ErrClosed
	}
	h, payload, limit := header{op: opBinary}, p, c.role.maxFrame
	if c.role.compressed && len(p) > smallMessage {
		packed, err := deflate(p)
		if err != nil {
			return 0, fmt.Errorf("compress a message: %w", err)
		}
		defer packed.free()
		h.compressed, payload = true, packed.Bytes()
		if c.role.wholeMessages {
			limit = 0
		}
	}
	if err := c.writeFrames(h, payload, limit); err != nil {
		return 0, err
	}
	return len(p), nil
}

// writeFrames cuts a message into frames of no more than limit bytes, and writes them.
func (c *Conn) writeFrames(h header, payload []byte, limit int) error {
	if limit == 0 {
		limit = len(payload)
	}
	if len(payload) > largePayload && len(payload) <= limit && !c.role.masksOut {
		h.final, h.length = true, int64(len(payload))
		frame := net.Buffers{h.append(nil), payload}
		_, err := frame.WriteTo(c.Conn)
		return err
	}
	buf := buffers.Get().(*[]byte)
	b := (*buf)[:0]
	defer func() {
		*buf = b
		if cap(b) <= 2*batchedFrames {
			buffers.Put(buf)
		}
	}()
	for !h.final {
		part := payload[:min(len(payload), limit)]
		payload = payload[len(part):]
		h.final = len(payload) == 0
		b = c.appendFrame(b, h, part)
		h.op, h.compressed = opContinuation, false
		if h.final || len(b) >= batchedFrames {
			if _, err := c.Conn.Write(b); err != nil {
				return err
			}
			b = b[:0]
		}
	}
	return nil
}

func (c *Conn) appendFrame(b []byte, h header, payload []byte) []byte {
	h.length = int64(len(payload))
	h.masked = c.role.masksOut
	if h.masked {
		rand.Read(h.key[:])
	}
	b = append(h.append(b), payload...)
	if h.masked {
		mask(b[len(b)-len(payload):], h.key, 0)
	}
	return b
}

// answer sends a control frame. It waits for a write that is under way.
func (c *Conn) answer(op byte, payload []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil
	}
	c.closed = op == opClose
	c.Conn.SetWriteDeadline(base.SystemClock.Now().Add(answerTime))
	defer c.restoreWriteDeadline()
	_, err := c.Conn.Write(c.appendFrame(nil, header{op: op, final: true}, payload))
	return err
}

// SetWriteDeadline sets the deadline of Write. Control frames have their own deadline.
func (c *Conn) SetWriteDeadline(t time.Time) error {
	c.deadlineMu.Lock()
	defer c.deadlineMu.Unlock()
	c.writeBy = t
	return c.Conn.SetWriteDeadline(t)
}

// restoreWriteDeadline is called after an answer, which may have gone out in the middle of a long
// write.
func (c *Conn) restoreWriteDeadline() {
	c.deadlineMu.Lock()
	defer c.deadlineMu.Unlock()
	c.Conn.SetWriteDeadline(c.writeBy)
}

func (c *Conn) sendClose(payload []byte) error { return c.answer(opClose, payload) }

// CloseWrite sends a close frame with the reason why, or echoes the other end's close frame if that
// came first. Nothing can be written afterwards. The other end answers, and then Read returns
// io.EOF.
func (c *Conn) CloseWrite(why CloseError) error {
	c.mu.Lock()
	payload := c.parting
	c.mu.Unlock()
	if payload == nil {
		payload = why.payload()
	}
	if err := c.sendClose(payload); err != nil && !errors.Is(err, net.ErrClosed) {
		return fmt.Errorf("close a websocket: %w", err)
	}
	return nil
}
