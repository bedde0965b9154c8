package endtoend

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/faultfs"
	"weir/internal/host/limits"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// coldServer is a server whose disk has stopped reading the messages of the stream OLD.
type coldServer struct {
	*testing.T
	js     jetstream.JetStream
	old    jetstream.Stream
	resume func()
}

const coldMessages = 400

func (c *coldServer) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func startColdServer(t *testing.T, keys string) *coldServer {
	c, disk, machine := &coldServer{T: t}, faultfs.New(), servertest.Machine(t)
	disk.Unwrap().(*vfs.MemFS).TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: 1 << 40, TotalBytes: 1 << 40})
	machine.Disk = disk
	cfg, err := config.Parse("listen: 127.0.0.1:-1\njetstream { store_dir: /store\n"+keys+" }", "test")
	c.must(err)
	s, err := server.New(cfg, base.NopLogger{}, machine)
	c.must(err)
	c.must(s.Start())
	t.Cleanup(s.Shutdown)
	c.js, err = jetstream.New(servertest.Connect(t, s, ""))
	c.must(err)
	c.old, err = c.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "OLD", Subjects: []string{"old.*"}, AllowDirect: true})
	c.must(err)
	for i := range coldMessages {
		_, err := c.js.Publish(t.Context(), fmt.Sprint("old.", i%4), make([]byte, 3000))
		c.must(err)
	}
	time.Sleep(time.Minute) // a checkpoint syncs the files
	resumed := make(chan struct{})
	c.resume = sync.OnceFunc(func() { close(resumed) })
	t.Cleanup(c.resume)
	disk.Evict(func(name string) {
		if strings.HasSuffix(name, ".seg") {
			<-resumed
		}
	})
	return c
}

// checkLive publishes to a stream, and reads the message by a consumer and by a get.
func (c *coldServer) checkLive(s jetstream.Stream, subject string) {
	live, err := s.CreateConsumer(c.Context(), jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverNewPolicy})
	c.must(err)
	ack, err := c.js.Publish(c.Context(), subject, []byte("live"))
	c.must(err)
	_, err = live.Next(jetstream.FetchMaxWait(time.Second))
	c.must(err)
	_, err = s.GetMsg(c.Context(), ack.Sequence)
	c.must(err)
}

func TestReadersOfOldMessagesDelayNoOthers(t *testing.T) {
	basetest.Long(t)
	for name, keys := range map[string]string{"plain": "", "encrypted": "key: secret"} {
		t.Run(name, func(t *testing.T) {
			virtualtest.Run(t, func(t *testing.T) {
				c := startColdServer(t, keys)
				var readers sync.WaitGroup
				defer readers.Wait()
				defer c.resume()
				for i := range 2 * limits.Sizes().Fetchers.Size {
					cfg := []jetstream.ConsumerConfig{{}, {FilterSubject: "old.1"}, {Metadata: map[string]string{"weir.order_by": "subject"}}}[i%3]
					consumer, err := c.old.CreateConsumer(t.Context(), cfg)
					c.must(err)
					readers.Go(func() {
						batch, err := consumer.FetchNoWait(1)
						if err != nil || <-batch.Messages() == nil {
							t.Errorf("consumer %d has no message: %v", i, err)
						}
					})
					readers.Go(func() {
						if _, err := c.old.GetMsg(t.Context(), uint64(1+i%coldMessages)); err != nil {
							t.Error(err)
						}
					})
				}
				time.Sleep(100 * time.Millisecond)
				other, err := c.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "LIVE", AllowDirect: true})
				c.must(err)
				c.checkLive(other, "LIVE")
				if keys == "" { // a read of an encrypted file holds up writes to the same file
					c.checkLive(c.old, "old.0")
				}
			})
		})
	}
}
