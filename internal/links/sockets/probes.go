package sockets

import (
	"net"
	"time"
)

// Probes is a setting of TCP's keep-alive.
type Probes int

const (
	// FrequentProbes come after 15 s of silence, so that firewalls remember an idle connection.
	// They end it after 150 s without an answer. Go gives them to every new connection, and those
	// between servers keep them.
	FrequentProbes Probes = iota
	// RareProbes find a dead peer within 15 minutes.
	RareProbes
	// NoProbes let a device sleep.
	NoProbes
)

// Probe sets TCP's keep-alive. conn must be the socket itself, and not a layer such as TLS.
func Probe(conn net.Conn, p Probes) {
	tcp, ok := conn.(*net.TCPConn)
	// A connection works without these options, which some systems lack.
	switch {
	case !ok:
	case p == FrequentProbes:
		_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true})
	case p == RareProbes:
		_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 10 * time.Minute, Interval: time.Minute, Count: 5})
	default:
		_ = tcp.SetKeepAlive(false)
	}
}
