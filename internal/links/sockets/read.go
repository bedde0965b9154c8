package sockets

import "io"

// Read buffers grow while reads fill them, and shrink when they do not.
const (
	maxReadBuffer = 64 << 10
	shortReads    = 8 // in a row before the buffer shrinks
)

// Read passes the bytes that it reads to handle, until handle returns false or a read fails. It
// returns nil in the first case and the read error in the second. The buffer starts with a size of
// least bytes. handle receives the bytes that it returns as rest again, followed by new data.
func Read(from io.Reader, least int, handle func(data []byte) (rest []byte, ok bool)) error {
	buf := make([]byte, least)
	filled, short := 0, 0
	for {
		n, err := from.Read(buf[filled:])
		filled += n
		var rest []byte
		if n > 0 {
			var ok bool
			if rest, ok = handle(buf[:filled]); !ok {
				return nil
			}
		}
		if err != nil {
			return err
		}
		size := len(buf)
		switch {
		case len(rest) == size || filled == size && size < maxReadBuffer:
			size, short = 2*size, 0
		case len(rest) > 0 || filled >= size/2 || size == least:
			short = 0
		default:
			short++
			if short > shortReads {
				size, short = max(least, min(size/2, maxReadBuffer)), 0
			}
		}
		switch {
		case size != len(buf):
			buf = make([]byte, size)
			filled = copy(buf, rest)
		case len(rest) < filled:
			filled = copy(buf, rest)
		}
	}
}
