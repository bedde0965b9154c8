package sockets

import (
	"net"
	"syscall"
	"testing"
	"time"
)

func TestRetransmitOften(t *testing.T) {
	conn, _ := connected(t)
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		during time.Duration
		pause  int
	}{{time.Minute, 1000}, {0, 120_000}} {
		RetransmitOften(conn, c.during)
		raw.Control(func(fd uintptr) {
			if ms, err := syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout); int64(ms) != c.during.Milliseconds() {
				t.Errorf("the timeout is %d ms: %v", ms, err)
			}
			// Older kernels lack the option.
			if ms, err := syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpLongestRTO); err == nil && ms != c.pause {
				t.Errorf("the longest pause is %d ms, want %d", ms, c.pause)
			}
		})
	}
}
