package server_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/jetstream/backups"
	"weir/internal/protocol/api"
	"weir/internal/server"
	"weir/internal/server/servertest"
	"weir/internal/state/meta"
	"weir/internal/state/msg"
	"weir/internal/store/backup"
	"weir/internal/store/bucket"
	"weir/internal/store/bucket/buckettest"
	"weir/internal/store/offsite"
)

// bucketOf is a bucket with backups that clients made.
type bucketOf struct {
	*offsite.Store
	r     *servertest.APICluster
	saves uint64
	// read is called before an object is read.
	read func(name string)
	bucket.Bucket
}

func newBucket(r *servertest.APICluster) *bucketOf {
	r.T.Helper()
	b := &bucketOf{r: r, Bucket: buckettest.New(base.SystemClock, 1), read: func(string) {}}
	var err error
	b.Store, err = offsite.Open(b, "")
	if err != nil {
		r.T.Fatal(err)
	}
	return b
}

func (b *bucketOf) Get(ctx context.Context, name string) ([]byte, error) {
	b.read(name)
	return b.Bucket.Get(ctx, name)
}

// save backs a stream up.
func (b *bucketOf) save(name string) {
	b.r.T.Helper()
	inbox := nats.NewInbox()
	sub, err := b.r.App.SubscribeSync(inbox)
	if err != nil {
		b.r.T.Fatal(err)
	}
	defer sub.Unsubscribe()
	b.saves++
	src := offsite.Source{Index: b.saves}
	b.r.Must(b.r.App, "STREAM.SNAPSHOT."+name, api.StreamSnapshotRequest{DeliverSubject: inbox}).Into(b.r.T, &src)
	var archive bytes.Buffer
	for {
		m, err := sub.NextMsg(basetest.Patience)
		if err != nil {
			b.r.T.Fatal(err)
		}
		if len(m.Data) == 0 {
			break
		}
		archive.Write(m.Data)
		if m.Reply != "" {
			if err := m.Respond(nil); err != nil {
				b.r.T.Fatal(err)
			}
		}
	}
	image := &image{archive: archive.Bytes()}
	src.Image, src.Head = image, image.head
	id := offsite.ID{Account: b.r.Account, Stream: name}
	b.r.Until("the first server knows the stream", func() bool {
		b.r.Servers[0].Node().View(func(st *meta.State) {
			if a := st.Stream(id.Account, name); a != nil {
				id.Cluster, id.Group = st.ClusterID(), uint64(a.Group)
			}
		})
		return id.Cluster != ""
	})
	if complete, err := b.Series(id, base.SystemClock, base.NopLogger{}).Save(b.r.Ctx, func() (*offsite.Source, error) { return &src, nil }); err != nil || !complete {
		b.r.T.Fatal(complete, err)
	}
}

// image is a fake archive of a stream without deleted messages.
type image struct{ archive []byte }

func (i *image) open() *backup.Reader { return backup.NewPartReader(bytes.NewReader(i.archive)) }

func (i *image) head(w io.Writer) error {
	in, out := i.open(), backup.NewWriter(w, 1)
	state, err := in.State()
	if err == nil {
		err = out.State(state)
	}
	for err == nil {
		var c *backup.Consumer
		if c, err = in.Consumer(); c == nil || err != nil {
			break
		}
		err = out.Consumer(c)
	}
	return errors.Join(err, out.EndPart())
}

func (i *image) MessagesFrom(first uint64, visit func(*msg.Message) error) error {
	in := i.open()
	if err := i.skipHead(in); err != nil {
		return err
	}
	for {
		var m msg.Message
		if ok, err := in.Message(&m); !ok || err != nil {
			return err
		}
		if m.Seq >= first {
			if err := visit(&m); err != nil {
				return err
			}
		}
	}
}

func (i *image) skipHead(in *backup.Reader) error {
	_, err := in.State()
	for err == nil {
		var c *backup.Consumer
		if c, err = in.Consumer(); c == nil {
			break
		}
	}
	return err
}

func (*image) Deleted(func(first, last uint64) bool) error { return nil }
func (*image) ErasedSince(uint64, func(uint64)) error      { return nil }
func (*image) Close() error                                { return nil }

// restore lets a server restore all backups, and returns the result for each stream.
func (b *bucketOf) restore(server int, req *api.BackupsRestoreRequest) map[string]string {
	b.r.T.Helper()
	s := b.r.Servers[server]
	service := backups.NewRestorer(backups.RestorerConfig{
		Backups: func() (*offsite.Store, error) { return b.Store, nil }, View: s.Node().View, Linked: s.Node().Linked, Router: s.Router(), Accounts: s.Accounts(),
		Clock: base.SystemClock, Logger: base.NopLogger{},
	})
	defer service.Stop()
	results, done := map[string]string{}, make(chan struct{})
	err := service.Restore(&backups.Request{BackupsRestoreRequest: *req, Operator: true}, func(doc *api.BackupsRestoreResponse) {
		if s := doc.Stream; s != nil {
			results[s.Name] = cmp.Or(s.Error, map[bool]string{true: "existing", false: "restored"}[s.Existing])
		}
		if doc.Done || doc.Error != nil {
			close(done)
		}
	})
	if err != nil {
		b.r.T.Fatal(err)
	}
	select {
	case <-done:
	case <-b.r.Ctx.Done():
		b.r.T.Fatal("the restore does not end")
	}
	return results
}

// The bucket lists its objects in a random order.
func TestRestoreTakesTheNewestBackup(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 1)
		b := newBucket(r)
		names := []string{"A", "B", "C"}
		for _, name := range names {
			r.Stream(name, 1)
			for range 6 {
				r.Publish(name+".x", 10)
				b.save(name)
			}
			r.Must(r.App, "STREAM.DELETE."+name, nil)
		}
		got := b.restore(0, new(api.BackupsRestoreRequest))
		for _, name := range names {
			if n := r.Info(name).State.Msgs; got[name] != "restored" || n != 60 {
				t.Errorf("%s has %d of 60 messages: %s", name, n, got[name])
			}
		}
	})
}

// TestRestoreBeginsAgain stops the leader of a stream while it receives its backup.
func TestRestoreBeginsAgain(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		b := newBucket(r)
		names := []string{"A", "B", "C", "STAYS"}
		for _, name := range names {
			r.Stream(name, 3)
			r.Consumer(name, "c", `"durable_name":"c","ack_policy":"explicit"`)
			for i := range 40 {
				if _, err := r.JS.Publish(r.Ctx, name+".x", bytes.Repeat([]byte{byte(i), byte(i * 7)}, 20_000)); err != nil {
					t.Fatal(err)
				}
			}
			b.save(name)
		}
		var stopped atomic.Bool
		b.read = func(object string) {
			stream := strings.ToUpper(strings.Split(object, "/")[1][:1])
			// Server 0 runs the restore, so it must not be stopped.
			if leader := firstLeader(r, stream); leader > 0 && strings.Contains(object, "part") {
				if !stopped.Swap(true) {
					r.Stop(leader)
				}
			}
		}
		for !slices.Contains(r.Servers, nil) { // retry, as the restoring server may lead all three streams
			for _, name := range names[:3] {
				r.Must(r.App, "STREAM.DELETE."+name, nil)
			}
			got := b.restore(0, &api.BackupsRestoreRequest{})
			if want := map[string]string{"A": "restored", "B": "restored", "C": "restored", "STAYS": "existing"}; !maps.Equal(got, want) {
				t.Fatalf("%v", got)
			}
		}
		for _, name := range names {
			if n := r.Info(name).State.Msgs; n != 40 || r.ConsumerInfo(name, "c").NumPending != 40 {
				t.Errorf("%s has %d messages", name, n)
			}
		}
	})
}

// TestRestoreWithNewLeader transfers a stream's leadership before its backup arrives. The new
// leader deletes the stream.
func TestRestoreWithNewLeader(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		b := newBucket(r)
		r.Stream("S", 3)
		r.Publish("S.x", 10)
		b.save("S")
		r.Must(r.App, "STREAM.DELETE.S", nil)
		changed := false
		b.read = func(object string) {
			if changed || !strings.Contains(object, "part") {
				return
			}
			for _, s := range r.Servers {
				for _, st := range s.Node().AllStreams() {
					if st.Account() != r.Account || !st.Leads() {
						continue
					}
					changed = true
					if err := st.Group().TransferLeader(st.Group().Status().Peers[0].ID); err != nil {
						t.Error(err)
					}
					r.Until("the new leader drops the stream", func() (dropped bool) {
						s.Node().View(func(m *meta.State) { dropped = m.ByGroup(st.Group().ID()) == nil })
						return dropped
					})
					return
				}
			}
		}
		if got := b.restore(0, new(api.BackupsRestoreRequest)); got["S"] != "restored" {
			t.Errorf("%v", got)
		}
		if n := r.Info("S").State.Msgs; n != 10 || !changed {
			t.Errorf("%d messages, leader changed: %v", n, changed)
		}
	})
}

// TestRestoreWithoutPart checks that a restore that fails on a missing part frees the stream's name
// immediately, so that an earlier backup can be restored.
func TestRestoreWithoutPart(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		b := newBucket(r)
		r.Stream("S", 3)
		r.Publish("S.x", 10)
		b.save("S")
		r.Must(r.App, "STREAM.DELETE.S", nil)
		b.read = func(object string) {
			if strings.Contains(object, "part") {
				if err := b.Delete(r.Ctx, object); err != nil {
					t.Error(err)
				}
			}
		}
		if got := b.restore(0, new(api.BackupsRestoreRequest)); !strings.Contains(got["S"], "no such object") {
			t.Errorf("%v", got)
		}
		r.Stream("S", 3)
	})
}

// TestRestoreOfAbandoned stops the only server of a stream that a client began to restore. Another
// restore does not wait for that client.
func TestRestoreOfAbandoned(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		b := newBucket(r)
		info := r.Stream("S", 1)
		r.Publish("S.x", 10)
		b.save("S")
		r.Must(r.App, "STREAM.DELETE.S", nil)
		r.Must(r.App, "STREAM.RESTORE.S", api.StreamRestoreRequest{Config: info.Config, State: info.State})
		leader := -1
		r.Until("a server has the stream", func() bool {
			leader = firstLeader(r, "S")
			return leader >= 0
		})
		r.Stop(leader)
		if got := b.restore((leader+1)%3, new(api.BackupsRestoreRequest)); got["S"] != "restored" {
			t.Errorf("%v", got)
		}
	})
}

// firstLeader returns the index of the server that was chosen to lead a new stream, or -1.
func firstLeader(r *servertest.APICluster, stream string) (leader int) {
	r.Servers[0].Node().View(func(st *meta.State) {
		a := st.Stream(r.Account, stream)
		leader = slices.IndexFunc(r.Servers, func(s *server.Server) bool { return a != nil && s != nil && s.Node().ID() == a.Preferred })
	})
	return leader
}

// TestRestoreOfCopies restores mirrors and sources whose backups are newer than their origin's
// backup. Messages that the origin receives after the restore are still copied, exactly once.
func TestRestoreOfCopies(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		b := newBucket(r)
		r.Stream("ORIGIN", 1)
		r.Publish("ORIGIN.x", 10)
		b.save("ORIGIN")
		r.Publish("ORIGIN.x", 5)
		copies := map[string]string{
			"MIRROR": `{"name":"MIRROR","storage":"file","mirror":{"name":"ORIGIN"}}`,
			"SECOND": `{"name":"SECOND","storage":"file","mirror":{"name":"MIRROR"}}`,
			"SOURCE": `{"name":"SOURCE","storage":"file","sources":[{"name":"ORIGIN"}]}`,
		}
		for name, config := range copies {
			r.Must(r.App, "STREAM.CREATE."+name, config)
		}
		hasAll := func(n uint64) {
			t.Helper()
			for name := range copies {
				r.Until(name+" has all messages", func() bool { return r.Info(name).State.Msgs == n })
			}
		}
		hasAll(15)
		for name := range copies {
			b.save(name)
		}
		for name := range copies {
			r.Must(r.App, "STREAM.DELETE."+name, nil)
		}
		r.Must(r.App, "STREAM.DELETE.ORIGIN", nil)
		if got := b.restore(0, new(api.BackupsRestoreRequest)); len(got) != 4 {
			t.Fatalf("%v", got)
		}
		if got := r.Info("ORIGIN").State; got.Msgs != 10 {
			t.Errorf("%+v", got)
		}
		r.Publish("ORIGIN.x", 3)
		hasAll(18)
	})
}
