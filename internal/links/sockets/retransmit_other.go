//go:build !linux

package sockets

import (
	"net"
	"time"
)

// RetransmitOften has an effect only on Linux.
func RetransmitOften(net.Conn, time.Duration) {}
