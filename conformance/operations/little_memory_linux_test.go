package operations

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// littleMemory is the memory, in bytes, that each server of TestLittleMemory may use.
const littleMemory = 256 << 20

// TestLittleMemory has clients use three servers that the system would end if they took more than
// littleMemory. It needs root, and control groups that it may change.
func TestLittleMemory(t *testing.T) {
	for name, use := range map[string]func(context.Context, *testing.T, *procs.Cluster){
		"clients that do not read": floodDeafClients, "large messages": publishLargeMessages, "large object": putLargeObject,
	} {
		t.Run(name, func(t *testing.T) {
			ctx := trial.Context(t)
			c := trial.StartSpec(ctx, t, procs.Spec{Bin: trial.Weir, Dir: t.TempDir(), Prepare: func(n *procs.Node) { limitMemory(t, n) }})
			use(ctx, t, c)
		})
	}
}

// limitMemory has a server start in a control group of its own.
func limitMemory(t *testing.T, n *procs.Node) {
	parent, file := "/sys/fs/cgroup/memory", "memory.limit_in_bytes" // version 1
	if _, err := os.Stat(parent); err != nil {
		parent, file = "/sys/fs/cgroup", "memory.max"
	}
	group, err := os.MkdirTemp(parent, "weir-test-")
	if err != nil {
		t.Skipf("needs control groups that it may change: %v", err)
	}
	t.Cleanup(func() { os.Remove(group) }) // runs after the servers have ended
	if err := os.WriteFile(filepath.Join(group, file), []byte(strconv.Itoa(littleMemory)), 0o644); err != nil {
		t.Skipf("control groups have no limit of memory here: %v", err)
	}
	start := filepath.Join(n.Dir, "start")
	script := fmt.Sprintf("#!/bin/sh\necho $$ > %s/cgroup.procs\nexec %s \"$@\"\n", group, trial.Weir)
	if err := os.WriteFile(start, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	n.Replace(start)
}

// floodDeafClients publishes 320 MB to sixteen clients that read nothing.
func floodDeafClients(_ context.Context, t *testing.T, c *procs.Cluster) {
	for range 16 {
		deaf, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", c.Nodes[0].Client))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { deaf.Close() })
		if _, err := deaf.Write([]byte("CONNECT {}\r\nSUB x 1\r\n")); err != nil {
			t.Fatal(err)
		}
	}
	nc, _ := trial.Connect(t, c.Nodes[0].URL())
	for range 20_000 {
		if err := nc.Publish("x", make([]byte, 16<<10)); err != nil {
			t.Fatal(err)
		}
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
}

// publishLargeMessages has a client on each server publish a hundred messages of 1 MB at once.
// If the disks fall behind, servers refuse messages with error 10167, and the clients publish those
// again.
func publishLargeMessages(ctx context.Context, t *testing.T, c *procs.Cluster) {
	_, js := trial.Connect(t, c.URLs())
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3})
	if err != nil {
		t.Fatal(err)
	}
	var clients sync.WaitGroup
	for _, n := range c.Nodes {
		_, js := trial.Connect(t, n.URL())
		clients.Go(func() {
			for left := 100; left > 0; {
				left = publishAtOnce(ctx, t, js, left)
				t.Logf("%s refused %d messages as too many", n.Name, left)
			}
		})
	}
	clients.Wait()
	if info, err := stream.Info(ctx); err != nil {
		t.Error(err)
	} else if info.State.Msgs != 300 {
		t.Errorf("%d of 300 messages are stored", info.State.Msgs)
	}
}

// publishAtOnce publishes n messages of 1 MB without waiting, and returns how many of them were
// refused as too many.
func publishAtOnce(ctx context.Context, t *testing.T, js jetstream.JetStream, n int) (refused int) {
	var answers []jetstream.PubAckFuture
	for range n {
		answer, err := js.PublishAsync("s", make([]byte, 1_000_000))
		if err != nil {
			t.Error(err)
			return 0
		}
		answers = append(answers, answer)
	}
	for _, answer := range answers {
		select {
		case <-answer.Ok():
		case err := <-answer.Err():
			if api, ok := errors.AsType[*jetstream.APIError](err); !ok || api.ErrorCode != 10167 {
				t.Error(err)
				return 0
			}
			refused++
		case <-ctx.Done():
			t.Errorf("%d messages have no answer", js.PublishAsyncPending())
			return 0
		}
	}
	return refused
}

// putLargeObject stores an object that is larger than the memory, on a server that does not lead
// its stream.
func putLargeObject(ctx context.Context, t *testing.T, c *procs.Cluster) {
	_, js := trial.Connect(t, c.URLs())
	if _, err := js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "B", Replicas: 3}); err != nil {
		t.Fatal(err)
	}
	stream, err := js.Stream(ctx, "OBJ_B")
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		if n.Name == stream.CachedInfo().Cluster.Leader {
			continue
		}
		_, js = trial.Connect(t, n.URL())
	}
	store, err := js.ObjectStore(ctx, "B")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := store.Put(ctx, jetstream.ObjectMeta{Name: "large"}, &zeros{400 << 20}); err != nil {
		t.Fatal(err)
	}
}

// zeros is a reader that yields left zero bytes.
type zeros struct{ left int }

func (z *zeros) Read(p []byte) (int, error) {
	n := min(len(p), z.left)
	clear(p[:n])
	z.left -= n
	if n == 0 {
		return 0, io.EOF
	}
	return n, nil
}
