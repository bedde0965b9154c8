package weir_test

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats.go/jetstream"

	"weir"
	"weir/internal/host/virtual/virtualtest"
)

// oldStore returns a directory with a recorded store of nats-server.
func oldStore(t *testing.T, kind string) string {
	t.Helper()
	dir := t.TempDir()
	packed, err := os.ReadFile(filepath.Join("internal/store/natsstore/testdata/2.15.4", kind+".tar.s2"))
	if err == nil {
		packed, err = s2.Decode(nil, packed)
	}
	for r := tar.NewReader(bytes.NewReader(packed)); err == nil; {
		var h *tar.Header
		if h, err = r.Next(); err == nil && h.Typeflag == tar.TypeReg {
			path := filepath.Join(dir, h.Name)
			data, unread := io.ReadAll(r)
			err = errors.Join(unread, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600))
		}
	}
	if err != io.EOF {
		t.Fatal(err)
	}
	return dir
}

// wantMessages checks a stream's number of messages with a single request, like a program that
// exits on its first error.
func (e *embedded) wantMessages(name string, want uint64) {
	e.t.Helper()
	js, _ := jetstream.New(e.inProcess())
	stream, err := js.Stream(e.t.Context(), name)
	if err != nil {
		e.t.Fatal(err)
	}
	if got := stream.CachedInfo().State.Msgs; got != want {
		e.t.Errorf("stream %s has %d messages", name, got)
	}
}

// blockRing makes the stream RING of a store unreadable, until the returned function is called.
func blockRing(t *testing.T, dir string) (mend func()) {
	block := filepath.Join(dir, "jetstream/$G/streams/RING/msgs/1.blk")
	if err := errors.Join(os.Rename(block, block+".tmp"), os.Mkdir(block, 0o700)); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := errors.Join(os.Remove(block), os.Rename(block+".tmp", block)); err != nil {
			t.Error(err)
		}
	}
}

func TestReadyWaitsForTakeover(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		dir := oldStore(t, "plain")
		time.AfterFunc(time.Second/2, blockRing(t, dir))
		for range 2 {
			e := start(t, weir.Options{DontListen: true, JetStream: true, StoreDir: dir}).ready()
			e.wantMessages("RING", 10)
			e.Shutdown()
		}
	})
}

func TestReadySaysWhyTakeoverCannotContinue(t *testing.T) {
	for _, c := range []struct{ store, config, want string }{
		{"aes", "", "jetstream.key is missing"},
		{"plain", "jetstream { max_file_store: 10KB }", "the streams need"},
		{"plain", "", "cannot take over stream $G > RING"},
		{"cluster-n1", "server_name: n1", "2 of the 3 servers of the old cluster are missing"},
	} {
		virtualtest.Run(t, func(t *testing.T) {
			dir := oldStore(t, c.store)
			if c.store == "plain" && c.config == "" {
				blockRing(t, dir)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			err := start(t, weir.Options{Config: c.config, JetStream: true, StoreDir: dir}).Ready(ctx)
			wantError(t, err, c.want)
			if ctx.Err() != nil {
				t.Errorf("Ready has waited for its context: %v", err)
			}
		})
	}
}

// Ready keeps waiting for a server of the old cluster that starts late.
func TestReadyWaitsForTakeoverOfCluster(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		routes := []string{"127.0.0.1:6001", "127.0.0.1:6002", "127.0.0.1:6003"}
		ready := make(chan *embedded)
		for i := 1; i <= len(routes); i++ {
			e := start(t, weir.Options{
				ServerName: fmt.Sprint("n", i), DontListen: true, JetStream: true, StoreDir: oldStore(t, fmt.Sprint("cluster-n", i)),
				Cluster: &weir.Cluster{Name: "trial", Port: 6000 + i, Routes: routes},
			})
			go func() {
				if err := e.Ready(t.Context()); err != nil {
					t.Error(err)
				}
				ready <- e
			}()
			if i == 2 {
				time.Sleep(time.Minute)
			}
		}
		for range routes {
			(<-ready).wantMessages("THREE", 60)
		}
	})
}
