package procs

import (
	"net"
	"testing"
)

// The tests of the server's module take any block whose first port is free.
func TestFreePortsAreInLeasedBlocks(t *testing.T) {
	ports, err := FreePorts(250)
	if err != nil {
		t.Fatal(err)
	}
	seen := map[int]bool{}
	for _, port := range ports {
		if seen[port] {
			t.Fatalf("port %d was given twice", port)
		}
		seen[port] = true
		if lease, err := net.Listen("tcp", loopback(port-port%100)); err == nil {
			lease.Close()
			t.Fatalf("another process could take the block of port %d", port)
		}
	}
}
