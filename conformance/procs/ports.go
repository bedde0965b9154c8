package procs

import (
	"errors"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
)

// Ports are taken from below the range that systems give to outgoing connections, so that none is
// taken while a server is down. The blocks are those of basetest.FreeAddresses in the server's
// module, without the first: browsers refuse port 10080.
const (
	firstPort = 10100
	blocks    = 199
	blockSize = 100
)

const (
	maxLeases   = 30 // a process that needs more blocks releases its oldest
	maxAttempts = 1000
)

// pool has the blocks of ports that belong to this process. A server may not listen yet, or may be
// down, while tests in other processes look for ports. So a process leases a block by listening on
// the block's first port.
var pool struct {
	sync.Mutex
	next, end int // the unused range of the latest block
	leases    []net.Listener
}

// FreePorts finds n ports where nothing listens, and that no other test has been given.
func FreePorts(n int) ([]int, error) {
	pool.Lock()
	defer pool.Unlock()
	var ports []int
	for range maxAttempts {
		if len(ports) == n {
			return ports, nil
		}
		if pool.next == pool.end {
			leaseBlock()
			continue
		}
		if l, err := net.Listen("tcp", loopback(pool.next)); err == nil && l.Close() == nil {
			ports = append(ports, pool.next)
		}
		pool.next++
	}
	return nil, errors.New("found too few free ports")
}

// leaseBlock adds a random block to the pool, unless that block is taken.
func leaseBlock() {
	block := firstPort + blockSize*rand.IntN(blocks)
	lease, err := net.Listen("tcp", loopback(block))
	if err != nil {
		return
	}
	pool.next, pool.end = block+1, block+blockSize
	pool.leases = append(pool.leases, lease)
	if len(pool.leases) > maxLeases {
		pool.leases[0].Close()
		pool.leases = pool.leases[1:]
	}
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
