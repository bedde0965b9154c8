package main

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// shape describes a line between servers. The zero value delays nothing.
type shape struct {
	rtt  time.Duration
	rate float64 // bytes a second in each direction; 0: no limit
}

const mbit = 1e6 / 8

// tcpWindow is how many bytes a connection may have under way, as with Linux's default buffers.
const tcpWindow = 4 << 20

// network puts lines in front of the ports that servers dial. The lines lose no packets.
type network struct {
	ctx   context.Context // ends the listeners
	bytes atomic.Int64    // carried by all lines, without the headers of TCP

	mu      sync.Mutex
	shape   shape
	stalled time.Time         // nothing arrives before
	proxies map[string]string // by the address that they lead to
	// If farPID is set, only connections from that process or to farRoute have the shape.
	farPID   int
	farRoute string
}

func (n *network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// lane is one direction of a line. The connections of the line share its rate.
type lane struct{ free time.Time }

// proxy returns the address of the line that leads to an address.
func (n *network) proxy(to string) (string, error) {
	if at := n.proxies[to]; at != "" {
		return at, nil
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	context.AfterFunc(n.ctx, func() { l.Close() })
	n.proxies[to] = l.Addr().String()
	there, back := new(lane), new(lane)
	go func() {
		for {
			from, err := l.Accept()
			if err != nil {
				return
			}
			go n.pass(from, to, there, back)
		}
	}()
	return n.proxies[to], nil
}

// pass carries a connection until one of its servers ends it.
func (n *network) pass(from net.Conn, to string, there, back *lane) {
	defer from.Close()
	out, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer out.Close()
	n.mu.Lock()
	pid, route := n.farPID, n.farRoute
	n.mu.Unlock()
	isFar := route != "" && (route == to || isDialledBy(pid, from))
	go n.carry(from, out, back, isFar)
	n.carry(out, from, there, isFar)
}

// carry copies one direction of a connection.
func (n *network) carry(to, from net.Conn, l *lane, isFar bool) {
	type packet struct {
		data           []byte
		due, confirmed time.Time
	}
	packets := make(chan packet, 1<<12)
	go func() {
		defer close(packets)
		var underWay []packet
		buf, size, room := make([]byte, 64<<10), 0, 1<<10
		for {
			read, err := from.Read(buf[:room])
			if err != nil {
				return
			}
			sent, s := n.send(l, read, isFar)
			room = len(buf)
			if s.rate > 0 {
				room = min(room, int(s.rate/50))
			}
			p := packet{bytes.Clone(buf[:read]), sent.Add(s.rtt / 2), sent.Add(s.rtt)}
			packets <- p
			time.Sleep(time.Until(sent) - 50*time.Millisecond) // the line has a short queue
			underWay, size = append(underWay, p), size+read
			for len(underWay) > 0 && (size > tcpWindow || time.Until(underWay[0].confirmed) < 0) {
				time.Sleep(time.Until(underWay[0].confirmed))
				underWay, size = underWay[1:], size-len(underWay[0].data)
			}
		}
	}()
	for p := range packets {
		time.Sleep(time.Until(p.due))
		n.mu.Lock()
		stalled := n.stalled
		n.mu.Unlock()
		time.Sleep(time.Until(stalled))
		n.bytes.Add(int64(len(p.data)))
		if _, err := to.Write(p.data); err != nil {
			from.Close()
		}
	}
	to.Close()
}

// send returns when a lane has sent size more bytes, and its shape.
func (n *network) send(l *lane, size int, isFar bool) (time.Time, shape) {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	switch {
	case n.farRoute != "" && !isFar:
		return now, shape{}
	case n.shape.rate == 0:
		return now, n.shape
	}
	l.free = now.Add(max(l.free.Sub(now), 0) + time.Duration(float64(size)/n.shape.rate*1e9))
	return l.free, n.shape
}

// isDialledBy reports whether a process has the other end of a connection. It needs Linux.
func isDialledBy(pid int, accepted net.Conn) bool {
	port := func(a net.Addr) string { return fmt.Sprintf(":%04X", a.(*net.TCPAddr).Port) }
	table, _ := os.ReadFile("/proc/net/tcp")
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for entry := range strings.Lines(string(table)) {
		f := strings.Fields(entry)
		if len(f) < 10 || !strings.HasSuffix(f[1], port(accepted.RemoteAddr())) || !strings.HasSuffix(f[2], port(accepted.LocalAddr())) {
			continue
		}
		for _, file := range files {
			if target, _ := os.Readlink(file); target == "socket:["+f[9]+"]" {
				return true
			}
		}
	}
	return false
}
