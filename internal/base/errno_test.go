package base

import (
	"net"
	"syscall"
	"testing"
)

func TestTakenPortIsRecognized(t *testing.T) {
	first, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if _, err := net.Listen("tcp", first.Addr().String()); !IsErrno(err, syscall.EADDRINUSE) || IsErrno(err, syscall.EPIPE) {
		t.Error(err)
	}
}
