package sockets

import (
	"net"
	"syscall"
	"time"
)

// These are options of TCP sockets, in milliseconds. Linux has the second since 6.15.
const (
	tcpUserTimeout = 18
	tcpLongestRTO  = 44
)

// RetransmitOften makes TCP send lost packets again every second for a time, instead of doubling
// its pause up to two minutes. With 0 it restores the defaults. It has no effect where the system
// lacks the option.
func RetransmitOften(nc net.Conn, during time.Duration) {
	socket, ok := lowest(nc).(syscall.Conn)
	if !ok {
		return
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return
	}
	pause := time.Second
	if during == 0 {
		pause = 2 * time.Minute
	}
	_ = raw.Control(func(fd uintptr) { // it fails only for a closed connection
		// Without the timeout, TCP would give the connection up after 15 of the short pauses.
		if syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout, int(min(during.Milliseconds(), 1<<31-1))) == nil {
			_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpLongestRTO, int(pause.Milliseconds()))
		}
	})
}
