package server_test

import (
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// A stop ends a request for the hash of a stream, which would read a slow disk for long.
func TestStopDuringStateHash(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 1)
		r.Stream("S", 1)
		for range 20 {
			if _, err := r.JS.Publish(r.Ctx, "S.x", make([]byte, 500_000)); err != nil {
				t.Fatal(err)
			}
		}
		var isSlow atomic.Bool
		var reads atomic.Int64
		r.WrapDisk = func(disk vfs.FS) vfs.FS {
			return errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".seg") && isSlow.Load() {
					reads.Add(1)
					time.Sleep(200 * time.Millisecond)
				}
				return nil
			}))
		}
		r.Stop(0)
		r.Start(0)
		r.Ready(0)
		time.Sleep(time.Minute)
		handler := r.Servers[0].Monitor().Handler()
		hasHash := func() bool {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequest("GET", "/jsz?streams=1&state-hash=1", nil))
			return strings.Contains(w.Body.String(), "state_hash")
		}
		isSlow.Store(true)
		if !hasHash() {
			t.Fatal("the page has no hash")
		}
		all := reads.Swap(0)
		var request sync.WaitGroup
		request.Go(func() { hasHash() })
		r.Until("the request reads messages", func() bool { return reads.Load() > 0 })
		r.Stop(0)
		request.Wait()
		if n := r.Logged("shut down JetStream"); n > 0 || reads.Load() >= all {
			t.Errorf("the stop has logged %d errors, and the request has done %d of %d reads", n, reads.Load(), all)
		}
	})
}
