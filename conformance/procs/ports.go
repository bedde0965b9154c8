package procs

import (
	"errors"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
)

// Ports are taken from below the range that systems give to outgoing
// connections, so that none is taken while a server is down.
const (
	lowPort  = 10000
	highPort = 30000
	portTry  = 1000
)

// maxGiven is how many ports a process keeps for itself. It releases the oldest ones first.
const maxGiven = 3000

// given holds a UDP socket for each TCP port that this process has given to a server. The server
// may not listen yet, or may be down, and tests in other processes look for ports at the same time.
var given struct {
	sync.Mutex
	claims []net.PacketConn
}

// FreePorts finds n ports where nothing listens, and that no other caller of it has been given.
func FreePorts(n int) ([]int, error) {
	var ports []int
	for range portTry {
		if len(ports) == n {
			return ports, nil
		}
		if port := lowPort + rand.IntN(highPort-lowPort); claim(port) {
			ports = append(ports, port)
		}
	}
	return nil, errors.New("found too few free ports")
}

// claim reports whether a port is free, and keeps it from other callers if it is.
func claim(port int) bool {
	udp, err := net.ListenPacket("udp", loopback(port))
	if err != nil {
		return false
	}
	given.Lock()
	defer given.Unlock()
	given.claims = append(given.claims, udp)
	if len(given.claims) > maxGiven {
		given.claims[0].Close()
		given.claims = given.claims[1:]
	}
	tcp, err := net.Listen("tcp", loopback(port))
	return err == nil && tcp.Close() == nil
}

// FreeAddress returns an address on this machine where nothing listens.
func FreeAddress(t Test) string {
	t.Helper()
	ports, err := FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	return loopback(ports[0])
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
