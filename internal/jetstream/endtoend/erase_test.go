package endtoend

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

const secretText = "a-private-text"

// filesWithSecret lists the files below dir that have secretText.
func filesWithSecret(t testing.TB, fs vfs.FS, dir string) (found []string) {
	names, _ := fs.List(dir) // a file has none
	for _, name := range names {
		found = append(found, filesWithSecret(t, fs, fs.PathJoin(dir, name))...)
	}
	if info, err := fs.Stat(dir); err != nil || info.IsDir() {
		return found
	}
	f, err := fs.Open(dir)
	if err != nil {
		return found // deleted meanwhile
	}
	defer f.Close()
	content, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(content, []byte(secretText)) {
		found = append(found, dir)
	}
	return found
}

// erasing is a cluster whose stream S gets a secret between other messages.
type erasing struct {
	*servertest.APICluster
	t      *testing.T
	stored uint64
}

// publishAround publishes the secret in one burst with messages of a size, and returns its
// sequence.
func (e *erasing) publishAround(secret string, size int) (seq uint64) {
	const burst = 200
	for i := range burst {
		data := bytes.Repeat([]byte{'a' + byte(i%26)}, size)
		e.stored++
		if i == burst/2 {
			data = []byte(secret)
			seq = e.stored
		}
		if _, err := e.JS.PublishAsync("S.x", data); err != nil {
			e.T.Fatal(err)
		}
	}
	<-e.JS.PublishAsyncComplete()
	return seq
}

func (e *erasing) copies(servers ...int) (found []string) {
	for _, i := range servers {
		for _, file := range filesWithSecret(e.T, e.Disk(i), "/") {
			found = append(found, fmt.Sprint("n", i+1, ":", file))
		}
	}
	return found
}

// wait lets five minutes pass while the streams stay busy.
func (e *erasing) wait() {
	for range 60 {
		e.Publish("S.later", 1)
		e.stored++
		time.Sleep(5 * time.Second)
	}
}

func TestErasedMessageLeavesAllFiles(t *testing.T) {
	long := strings.Repeat(secretText, 100)
	for name, c := range map[string]struct {
		secret, place string
		around        int
		isCompressed  bool
		meanwhile     func(*erasing)
	}{
		"small":             {secret: secretText, place: "raft", around: 20},
		"large":             {secret: long, place: "payloads", around: 2000},
		"small among large": {secret: secretText, place: "payloads", around: 2000},
		"compressed":        {secret: secretText, place: "raft", around: 20, isCompressed: true},
		"a restart": {secret: secretText, place: "payloads", around: 2000, meanwhile: func(e *erasing) {
			time.Sleep(35 * time.Second) // the message is overwritten in its segment
			e.Shutdown()
			e.StartAll()
			e.ConnectAll(e.t)
		}},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			e := &erasing{t: t, APICluster: servertest.StartAPICluster(t, 3)}
			e.Stream("OTHER", 3)
			e.Publish("OTHER.x", 3)
			e.Stream("S", 3, func(cfg *api.StreamConfig) {
				if c.isCompressed {
					cfg.Compression = api.S2Compression
				}
			})
			for range 2 { // the second erasure waits for the next sweep
				seq := e.publishAround(c.secret, c.around)
				time.Sleep(time.Second)
				if found := e.copies(0, 1, 2); !strings.Contains(fmt.Sprint(found), c.place) {
					t.Fatalf("before the erasure, the secret is in %v", found)
				}
				e.Must(e.App, "STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d}`, seq))
				time.Sleep(40 * time.Second)
				if c.meanwhile != nil {
					c.meanwhile(e)
				}
			}
			e.wait()
			if found := e.copies(0, 1, 2); len(found) > 0 {
				t.Errorf("the secret is still in %v", found)
			}
			e.Shutdown()
			e.StartAll()
			e.ConnectAll(t)
			awaitStream(e.APICluster, "S")
			if got := e.Info("S").State.Msgs; got != e.stored-2 {
				t.Errorf("%d of %d other messages are left", got, e.stored-2)
			}
			sameOnAll(e.APICluster, "S")
			sameOnAll(e.APICluster, "OTHER")
		})
	}
}

// The log of the online servers keeps entries for an offline one, and has entries of a stream that
// cannot commit them without that server.
func TestErasureWhileAServerIsOffline(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e := &erasing{t: t, APICluster: servertest.StartAPICluster(t, 3)}
		e.Stream("S", 3)
		e.Stream("PAIR", 2, func(cfg *api.StreamConfig) { cfg.Placement = &api.Placement{Tags: []string{"!n1"}} })
		seq := e.publishAround(secretText, 20)
		leader := e.Server(e.Info("PAIR").Cluster.Leader)
		away := 3 - leader
		e.Host(away).LosePower()
		if err := e.At(t, leader).Publish("PAIR.x", nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
		e.Kill(away)
		time.Sleep(10 * time.Second)
		e.Must(e.App, "STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d}`, seq))
		e.wait()
		if found := e.copies(0, leader); len(found) > 0 {
			t.Errorf("the secret is still in %v", found)
		}
		e.Start(away)
		e.ConnectAll(t) // with a new deadline
		e.wait()
		if found := e.copies(away); len(found) > 0 {
			t.Errorf("after its return, the secret is still in %v", found)
		}
		sameOnAll(e.APICluster, "S")
		if got := e.Info("PAIR").State.Msgs; got != 1 {
			t.Errorf("the stream without a majority has %d messages, want 1", got)
		}
	})
}

// No store is left that could note the erasure, or remember it through a restart.
func TestErasedMessageLeavesTheLogOfARemovedReplica(t *testing.T) {
	for name, remove := range map[string]func(e *erasing, erase func()){
		"scaled down": func(e *erasing, erase func()) {
			e.Must(e.App, "STREAM.UPDATE.S", `{"name":"S","subjects":["S.>"],"num_replicas":1}`)
			time.Sleep(10 * time.Second)
			erase()
		},
		"deleted before a restart": func(e *erasing, erase func()) {
			erase()
			e.Must(e.App, "STREAM.DELETE.S", nil)
			time.Sleep(2 * time.Second)
			e.Shutdown()
			e.StartAll()
		},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			e := &erasing{t: t, APICluster: servertest.StartAPICluster(t, 3)}
			e.Stream("S", 3)
			seq := e.publishAround(secretText, 20)
			remove(e, func() { e.Must(e.App, "STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d}`, seq)) })
			time.Sleep(5 * time.Minute)
			if found := e.copies(0, 1, 2); len(found) > 0 {
				t.Errorf("the secret is still in %v", found)
			}
		})
	}
}

// No majority is needed, also if the server was killed just after it had removed a replica.
func TestErasureOnAServerThatRestartsAlone(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e := &erasing{t: t, APICluster: servertest.StartAPICluster(t, 3)}
		e.Stream("S", 1, func(cfg *api.StreamConfig) { cfg.Placement = &api.Placement{Tags: []string{"!n2", "!n3"}} })
		e.Stream("DELETED", 3)
		seq := e.publishAround(secretText, 20)
		e.Must(e.App, "STREAM.DELETE.DELETED", nil)
		time.Sleep(50 * time.Millisecond)
		for i := range 3 {
			e.Kill(i)
		}
		e.Start(0)
		time.Sleep(30 * time.Second)
		e.Must(e.At(t, 0), "STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d}`, seq))
		time.Sleep(5 * time.Minute)
		if found := e.copies(0); len(found) > 0 {
			t.Errorf("the secret is still in %v", found)
		}
	})
}

// The payload also has the entry of a publish that the stream has dropped as a duplicate.
func TestErasedMessageThatWasPublishedTwice(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e := &erasing{t: t, APICluster: servertest.StartAPICluster(t, 1)}
		e.Stream("S", 1, func(c *api.StreamConfig) { c.Duplicates = time.Minute })
		publish := func(text, id string) uint64 {
			ack, err := e.JS.Publish(e.Ctx, "S.x", bytes.Repeat([]byte(text), 10_000), jetstream.WithMsgID(id))
			if err != nil {
				t.Fatal(err)
			}
			return ack.Sequence
		}
		for i := range 30 {
			publish("another-text", fmt.Sprint(i))
		}
		publish(secretText, "twice")
		e.Must(e.App, "STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d}`, publish(secretText, "twice")))
		time.Sleep(5 * time.Minute)
		if found := e.copies(0); len(found) > 0 {
			t.Errorf("the secret is still in %v", found)
		}
	})
}

func TestErasureRewritesOnlyTheSegmentsAroundIt(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e := &erasing{t: t, APICluster: servertest.StartAPICluster(t, 1)}
		e.Stream("S", 1)
		for range 1700 { // six segments
			if _, err := e.JS.Publish(e.Ctx, "S.x", bytes.Repeat([]byte(secretText), 120_000/len(secretText))); err != nil {
				t.Fatal(err)
			}
		}
		payloads := func() int {
			return len(slices.DeleteFunc(e.copies(0), func(file string) bool { return !strings.Contains(file, "/payloads/") }))
		}
		before := payloads()
		e.Must(e.App, "STREAM.MSG.DELETE.S", `{"seq":1}`)
		time.Sleep(20 * time.Minute)
		if after := payloads(); after < before/2 {
			t.Errorf("%d of %d payload files are left", after, before)
		}
	})
}

// The record of an erasure outlives its segment until the next sweep, and each start repeats it.
func TestErasureSparesTheMessagesThatFollowARestart(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e := &erasing{t: t, APICluster: servertest.StartAPICluster(t, 3)}
		restart := func() {
			e.Shutdown()
			e.StartAll()
			e.ConnectAll(t)
			awaitStream(e.APICluster, "S")
		}
		e.Stream("S", 3)
		for range 6 { // a purge of so many drops the last segment, too
			e.publishAround("first", 20)
		}
		e.Must(e.App, "STREAM.MSG.DELETE.S", `{"seq":50}`)
		e.Must(e.App, "STREAM.PURGE.S", "")
		restart()
		first := e.stored + 1
		e.publishAround("second", 30)
		restart()
		for seq := first; seq <= e.stored; seq++ {
			e.Must(e.App, "STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq))
		}
	})
}
