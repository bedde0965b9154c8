package sockets

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"weir/internal/base"
)

// brackets packs a buffer into its first and last byte.
type brackets struct{}

func (brackets) Packs(size int) bool { return size > 10 }

func (brackets) Pack(b []byte) []byte { return append(base.NewBuffer(2, true), b[0], b[len(b)-1]) }

// The rest of a write that the socket took only in part must not be packed, and a long text must
// not be cut into pieces.
func TestPackerGetsWholeAppends(t *testing.T) {
	if !writesSockets {
		t.Skip("this system has no direct writes")
	}
	ours, theirs := connected(t)
	o := options(1<<30, nil)
	o.Packer = brackets{}
	s := NewSender(ours, o)
	w := newDirect(ours)
	w.call = func(fd uintptr) { w.n = writeSocket(fd, w.bytes[:2]) }
	s.direct, s.writing = w, false
	s.send("(torn)")
	s.Append([]byte("(in the same buffer)"))
	s.Append([]byte("[" + strings.Repeat("x", 3*base.LargeBuffer) + "]"))
	s.Finish(nil, Parting{Write: time.Minute, Close: time.Minute})
	go s.Run(ours)
	got, err := io.ReadAll(theirs)
	if want := []byte("(torn)(in the same buffer)[]"); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %.60q, %v", got, err)
	}
}
