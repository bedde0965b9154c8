package basetest

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"
)

// The ports that FreeAddresses returns, below those that the system chooses itself.
// conformance/procs leases the same blocks.
const (
	firstPort = 10000
	blocks    = 200
	blockSize = 100
)

// ports hands out each port once, as a server that is down at the moment needs its port again.
// Ports come in blocks that belong to one process: the process listens on a block's first port as
// long as it runs, so that tests of other packages take no port of that block.
var ports struct {
	sync.Mutex
	next, end int // the unused range of the latest block
	leases    []net.Listener
}

// FreeAddresses returns addresses that no server listens on.
func FreeAddresses(t testing.TB, n int) (list []string) {
	t.Helper()
	ports.Lock()
	defer ports.Unlock()
	for deadline := time.Now().Add(Patience); len(list) < n; {
		if time.Now().After(deadline) {
			t.Fatal("no free ports")
		}
		if ports.next == ports.end {
			block := firstPort + blockSize*rand.IntN(blocks)
			if lease, err := listen(block); err == nil {
				ports.leases = append(ports.leases, lease)
				ports.next, ports.end = block+1, block+blockSize
			}
			continue
		}
		l, err := listen(ports.next)
		ports.next++
		if err == nil {
			defer l.Close()
			list = append(list, l.Addr().String())
		}
	}
	return list
}

func listen(port int) (net.Listener, error) {
	return net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
}
