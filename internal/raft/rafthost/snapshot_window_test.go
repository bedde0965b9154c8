package rafthost

import (
	"io"
	"sync/atomic"
	"testing"
	"time"

	"weir/internal/base"
)

// A round fills a far line, as far as the memory of both servers allows. Thin lines keep a small
// window, and no chunk is sent twice.
func TestWindowOfARound(t *testing.T) {
	const chunks, large, small = 256, 8 << 30, 256 << 20
	for name, x := range map[string]struct {
		sender, receiver int64
		byteTime         time.Duration
		want             uint64
	}{
		"far line":       {sender: large, receiver: large, want: mostWindow},
		"small receiver": {sender: large, receiver: small, want: 32},
		"small sender":   {sender: small, receiver: large, want: 32},
		"thin line":      {sender: large, receiver: large, byteTime: time.Microsecond, want: leastWindow},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 0, func(c *cluster) {
				c.tune = func(o *Options) {
					o.Memory = x.sender
					if o.Node == 3 {
						o.Memory = x.receiver
					}
				}
				for id := range base.NodeID(3) {
					c.add(id + 1)
				}
				var most atomic.Uint64
				r := &rounds{padding: chunks * snapChunkBytes}
				r.mayFinish.Store(true)
				r.ask = func(o *Offer) io.Reader {
					in, sent := o.Ask([]byte("request")), &c.nodes[o.From].host.measures.Sent.Bytes
					for read := range uint64(chunks) {
						if _, err := io.CopyN(io.Discard, in, snapChunkBytes); err != nil {
							t.Error(err)
						}
						time.Sleep(time.Microsecond)
						most.Store(max(most.Load(), sent.Load()/snapChunkBytes-read))
					}
					return in
				}
				c.openInRounds(r)
				c.leaveThirdBehind()
				c.net.mu.Lock()
				c.net.delay, c.net.slow, c.net.bytes = 150*time.Millisecond, map[base.NodeID]time.Duration{3: x.byteTime}, 0
				c.net.mu.Unlock()
				c.revive(3)
				time.Sleep(40 * time.Second)
				c.converged(7, 1, 2, 3)
				c.net.mu.Lock()
				defer c.net.mu.Unlock()
				if got := most.Load(); got > x.want || got < x.want*3/4 || c.net.bytes > (chunks+4)*snapChunkBytes {
					t.Errorf("%d chunks were under way, want %d; %d of %d were sent", got, x.want, c.net.bytes/snapChunkBytes, chunks)
				}
			})
		})
	}
}
