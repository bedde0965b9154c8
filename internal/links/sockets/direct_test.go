package sockets

import (
	"bytes"
	"io"
	"net"
	"testing"
	"time"
)

// A direct write takes only the bytes that fit into the socket, and succeeds again when there is
// room.
func TestDirectWritesNeverWait(t *testing.T) {
	if !writesSockets {
		t.Skip("this system has no such writer")
	}
	from, to := connected(t)

	// The deadline of an earlier write must be ignored.
	if err := from.SetWriteDeadline(time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	w := newDirect(from)
	chunk := bytes.Repeat([]byte("0123456789"), 10_000)
	sent := 0
	for n := len(chunk); n > 0; sent += n { // until the socket is full
		n = w.write(chunk)
		if sent > 1<<30 {
			t.Fatal("the socket takes more than it can hold")
		}
	}
	if _, err := io.CopyN(io.Discard, to, int64(sent)); err != nil {
		t.Fatal(err)
	}
	if w.write([]byte("more")) != 4 {
		t.Error("nothing fits after the peer has read everything")
	}
	from.Close()
	if n := w.write(chunk); n != 0 {
		t.Errorf("%d bytes went into a closed socket", n)
	}
	if pipe, _ := net.Pipe(); newDirect(pipe) != nil {
		t.Error("a pipe is no socket")
	}
}
