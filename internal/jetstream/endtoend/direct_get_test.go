package endtoend

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// A direct get with the message's subject in the request subject accepts no_hdr and no other
// option.
func TestDirectGetOfASubjectWithoutHeaders(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		nc := servertest.Connect(t, servertest.Start(t, `listen: "127.0.0.1:-1", jetstream: enabled`), "")
		servertest.Ask(t, nc, "$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s.*"],"allow_direct":true}`)
		servertest.Ask(t, nc, "s.a", "1")
		for body, want := range map[string]string{`{"no_hdr":true}`: "", `{"seq":1}`: "408", `{"no_hdr":true,"last_by_subj":"s.a"}`: "408"} {
			m, err := nc.Request("$JS.API.DIRECT.GET.S.s.a", []byte(body), basetest.Patience)
			if err != nil {
				t.Fatal(err)
			}
			if got := m.Header.Get("Status"); got != want || want == "" && (string(m.Data) != "1" || len(m.Header) > 0) {
				t.Errorf("%s: %v %s", body, m.Header, m.Data)
			}
		}
	})
}

// A bucket's leader is suspended until another has confirmed a new value. A get that reaches it
// meanwhile is answered with that value. Then gets need no other server again.
func TestGetFromSuspendedLeader(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		bucketOn := func(server int) jetstream.KeyValue {
			js, err := jetstream.New(r.As(t, "app", server))
			must(err)
			kv, err := js.KeyValue(r.Ctx, "b")
			must(err)
			return kv
		}
		want := func(kv jetstream.KeyValue, value string) {
			t.Helper()
			entry, err := kv.Get(r.Ctx, "k")
			must(err)
			if string(entry.Value()) != value {
				t.Errorf("got %s, want %s", entry.Value(), value)
			}
		}
		_, err := r.JS.CreateKeyValue(r.Ctx, jetstream.KeyValueConfig{Bucket: "b", Replicas: 3})
		must(err)
		for _, value := range []string{"1", "2", "3", "4"} {
			leader := r.Server(r.Info("KV_b").Cluster.Leader)
			reader, writer := bucketOn(leader), bucketOn((leader+1)%3)
			_, err = writer.PutString(r.Ctx, "k", "old")
			must(err)
			time.Sleep(time.Second)
			r.Host(leader).Clock().Suspend()
			r.Until("another leader confirms a value", func() bool {
				_, err := writer.PutString(context.Background(), "k", value)
				return err == nil
			})
			time.AfterFunc(moment, r.Host(leader).Clock().Resume)
			want(reader, value)
			time.Sleep(10 * time.Second)
		}
		leader := r.Server(r.Info("KV_b").Cluster.Leader)
		reader := bucketOn(leader)
		want(reader, "4")
		time.Sleep(time.Minute)
		for _, follower := range []int{(leader + 1) % 3, (leader + 2) % 3} {
			r.Host(follower).Clock().Suspend()
			defer r.Host(follower).Clock().Resume()
		}
		began := time.Now()
		want(reader, "4")
		if took := time.Since(began); took > moment {
			t.Errorf("a get from an idle leader took %v", took)
		}
	})
}

// A replica that has missed a confirmed value does not answer with the old one while it is alone.
func TestGetFromLoneReplica(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		kv, err := q.JS.CreateKeyValue(q.Ctx, jetstream.KeyValueConfig{Bucket: "b", Replicas: 3})
		q.must(err)
		_, err = kv.PutString(q.Ctx, "k", "old")
		q.must(err)
		nc, err := virtualtest.Connect(t, q.Servers[2].ClientURL(), nats.UserInfo("app", "pw"), nats.MaxReconnects(-1))
		q.must(err)
		js, err := jetstream.New(nc)
		q.must(err)
		reader, err := js.KeyValue(q.Ctx, "b")
		q.must(err)
		time.Sleep(time.Second)
		q.Kill(2)
		q.Until("the new value is confirmed", func() bool {
			_, err := kv.PutString(context.Background(), "k", "new")
			return err == nil
		})
		q.Kill(0)
		q.Kill(1)
		q.Start(2)
		time.Sleep(30 * time.Second)
		if !nc.IsConnected() {
			t.Fatal("the reader has not reached the lone server")
		}
		entry, err := reader.Get(context.Background(), "k")
		if err == nil || errors.Is(err, jetstream.ErrKeyNotFound) {
			t.Errorf("the lone replica answers %v, %v", entry, err)
		}
	})
}
