package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"weir/conformance/procs"
)

// The limit is the least that a replicated, synced publish can cost on this machine. A client sends
// a request to a leader, which writes and syncs a file while two followers in their own processes
// do the same. The leader answers when it and one follower have synced. A request that finds the
// leader idle is handled at once, and requests that arrive meanwhile share the next round. There is
// no protocol, no Raft and no store.

// limitRole is the argument that makes this program one of the limit's processes. After it come the
// file and the addresses of the followers, which only the leader has.
const limitRole = "limit-node"

const (
	limitRecord = 400 // the bytes of a request, and of the record that is written for it
	limitFile   = 64 << 20
)

// limitClients measures the limit with the given number of clients.
func limitClients(ctx context.Context, dir string, clients int, length time.Duration) (rate float64, err error) {
	ctx, cancel := context.WithCancel(ctx) // cancel kills the processes
	var processes []*exec.Cmd
	defer func() {
		cancel()
		for _, p := range processes {
			_ = p.Wait() // it was killed
		}
	}()
	start := func(name string, followers ...string) (address string, err error) {
		self, err := os.Executable()
		if err != nil {
			return "", err
		}
		cmd := exec.CommandContext(ctx, self, append([]string{limitRole, filepath.Join(dir, name)}, followers...)...)
		cmd.Stderr, cmd.SysProcAttr = os.Stderr, procs.ChildAttributes()
		out, err := cmd.StdoutPipe()
		if err != nil {
			return "", err
		}
		if err := cmd.Start(); err != nil {
			return "", err
		}
		processes = append(processes, cmd)
		_, err = fmt.Fscanln(out, &address)
		return address, err
	}
	first, err1 := start("follower-1")
	second, err2 := start("follower-2")
	if err := errors.Join(err1, err2); err != nil {
		return 0, err
	}
	leader, err := start("leader", first, second)
	if err != nil {
		return 0, err
	}
	return askLimit(leader, clients, length)
}

// askLimit lets each client send one request after another, and returns the answers per second.
func askLimit(leader string, clients int, length time.Duration) (rate float64, err error) {
	var conns []net.Conn
	for range clients {
		nc, err := net.Dial("tcp", leader)
		if err != nil {
			return 0, err
		}
		defer nc.Close()
		conns = append(conns, nc)
	}
	counts, errs := make([]int, clients), make([]error, clients)
	var asking sync.WaitGroup
	begun := time.Now()
	for i, nc := range conns {
		asking.Go(func() {
			buf := make([]byte, limitRecord)
			for time.Since(begun) < length && errs[i] == nil {
				_, errs[i] = nc.Write(buf)
				if errs[i] == nil {
					_, errs[i] = io.ReadFull(nc, buf[:1])
				}
				counts[i]++
			}
		})
	}
	asking.Wait()
	total := 0
	for _, n := range counts {
		total += n
	}
	return float64(total) / time.Since(begun).Seconds(), errors.Join(errs...)
}

// limitNode is one of the processes: a follower, or the leader of followers.
type limitNode struct {
	queue chan chan error // the requests that share the next round

	mu        sync.Mutex // held for a round
	file      *os.File
	at        int64
	followers []net.Conn
	unread    int // unread answers of the second follower
}

// runLimitNode prints the address that it listens on, and serves until it is killed.
func runLimitNode(path string, followers []string) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	// Allocates the file, so that a sync writes only data.
	if _, err := file.Write(make([]byte, limitFile)); err != nil {
		return err
	}
	if err := file.Sync(); err != nil {
		return err
	}
	n := &limitNode{file: file, queue: make(chan chan error, 1024)}
	go n.shareRounds()
	for _, address := range followers {
		nc, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		n.followers = append(n.followers, nc)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Println(listener.Addr())
	for {
		nc, err := listener.Accept()
		if err != nil {
			return err
		}
		go func() {
			if err := n.serve(nc); err != nil && !errors.Is(err, io.EOF) && !strings.Contains(err.Error(), "reset") {
				fmt.Fprintln(os.Stderr, "limit:", err)
			}
		}()
	}
}

func (n *limitNode) serve(nc net.Conn) error {
	defer nc.Close()
	buf := make([]byte, limitRecord)
	for {
		if _, err := io.ReadFull(nc, buf); err != nil {
			return err
		}
		if err := n.commit(buf); err != nil {
			return err
		}
		if _, err := nc.Write(buf[:1]); err != nil {
			return err
		}
	}
}

// commit makes a record durable: at once if no round is under way, and otherwise in the next round.
func (n *limitNode) commit(record []byte) error {
	if len(n.queue) == 0 && n.mu.TryLock() {
		defer n.mu.Unlock()
		return n.round(record)
	}
	done := make(chan error, 1)
	n.queue <- done
	return <-done
}

// shareRounds runs the rounds for requests that arrived during another round.
func (n *limitNode) shareRounds() {
	record := make([]byte, limitRecord)
	for first := range n.queue {
		n.mu.Lock()
		sharing := []chan error{first}
		for len(n.queue) > 0 {
			sharing = append(sharing, <-n.queue)
		}
		err := n.round(record)
		n.mu.Unlock()
		for _, done := range sharing {
			done <- err
		}
	}
}

// round writes a record here and on the followers, and returns when two of three have synced it.
func (n *limitNode) round(record []byte) error {
	for _, f := range n.followers {
		if _, err := f.Write(record); err != nil {
			return err
		}
	}
	if _, err := n.file.WriteAt(record, n.at%(limitFile-limitRecord)); err != nil {
		return err
	}
	n.at += limitRecord
	if err := syncData(n.file); err != nil {
		return err
	}
	if len(n.followers) == 0 {
		return nil
	}
	if _, err := io.ReadFull(n.followers[0], make([]byte, 1)); err != nil {
		return err
	}
	n.unread++
	if n.unread < 1000 {
		return nil
	}
	// These answers must not pile up.
	_, err := io.ReadFull(n.followers[1], make([]byte, n.unread))
	n.unread = 0
	return err
}
