package operations

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime"
	"strconv"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// pod is a server that sees the 128 processors of a large node.
type pod struct {
	t    *testing.T
	ctx  context.Context
	node *procs.Node
	js   jetstream.JetStream
}

// startPod gives the collector the limit that it has in a pod of a size.
func startPod(t *testing.T, sizeMiB int) *pod {
	t.Setenv("GOMAXPROCS", "128")
	t.Setenv("GOMEMLIMIT", fmt.Sprint(sizeMiB<<20/10*8))
	ctx := trial.Context(t)
	c := trial.StartSpec(ctx, t, procs.Spec{Bin: trial.Weir, Dir: t.TempDir(), Nodes: 1})
	_, js := trial.Connect(t, c.URLs())
	return &pod{t, ctx, c.Nodes[0], js}
}

// wantBelow checks the heap, and the resident memory. Only the first has buffers that were not
// touched yet. The second exceeds the collector's limit if WEIR_BIN was built with cgo.
func (p *pod) wantBelow(limitMiB int) {
	p.t.Helper()
	var vars struct{ Memstats runtime.MemStats }
	if err := p.node.Get(p.ctx, "/debug/vars", &vars); err != nil {
		p.t.Fatal(err)
	}
	status := trial.Must(os.ReadFile(fmt.Sprintf("/proc/%d/status", p.node.PID())))
	resident := trial.Must(strconv.Atoi(string(regexp.MustCompile(`RssAnon:\s*(\d+)`).FindSubmatch(status)[1]))) >> 10
	heap := int(vars.Memstats.HeapAlloc >> 20)
	p.t.Logf("heap %d MiB, resident %d MiB, %d collections", heap, resident, vars.Memstats.NumGC)
	if max(heap, resident) >= limitMiB {
		p.t.Errorf("the server takes more than %d MiB", limitMiB)
	}
}

// workOff stores messages of 1 MB, which each of some consumers then takes one at a time.
func (p *pod) workOff(messages, consumers int) {
	stream := trial.Must(p.js.CreateStream(p.ctx, jetstream.StreamConfig{Name: "S"}))
	for range messages {
		trial.Must(p.js.Publish(p.ctx, "S", make([]byte, 1_000_000)))
	}
	trial.InParallel(consumers, consumers, func(i int) {
		c := trial.Must(stream.CreateConsumer(p.ctx, jetstream.ConsumerConfig{Durable: fmt.Sprint("c", i)}))
		for range messages {
			m, err := c.Next(jetstream.FetchContext(p.ctx))
			if err == nil {
				err = m.DoubleAck(p.ctx)
			}
			if err != nil {
				p.t.Error(err)
				return
			}
		}
	})
}

func TestOneWorkerNeedsFewBuffers(t *testing.T) {
	p := startPod(t, 4096)
	p.workOff(200, 1)
	p.wantBelow(160)
}

func TestLargeMessagesInASmallPod(t *testing.T) {
	p := startPod(t, 256)
	p.workOff(100, 8)
	p.wantBelow(204)
}

func TestRandomGetsInASmallPod(t *testing.T) {
	if testing.Short() {
		t.Skip("takes minutes")
	}
	const keys = 500_000
	key := func(i int) string {
		r := rand.New(rand.NewPCG(uint64(i), 0))
		var b []byte
		for len(b) < 256 {
			b = fmt.Appendf(b, "%016x", r.Uint64())
		}
		return string(b)
	}
	p := startPod(t, 256)
	bucket := trial.Must(p.js.CreateKeyValue(p.ctx, jetstream.KeyValueConfig{Bucket: "B"}))
	for i := range keys {
		trial.Must(p.js.PublishAsync("$KV.B."+key(i), []byte("v")))
		if i%1000 == 999 {
			<-p.js.PublishAsyncComplete()
		}
	}
	trial.InParallel(8, 100_000, func(int) {
		if _, err := bucket.Get(p.ctx, key(rand.IntN(keys))); err != nil {
			p.t.Error(err)
		}
	})
	p.wantBelow(204)
}
