package endtoend

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/server/servertest"
)

// readDirect sends a direct get and returns its answers, up to the end of a batch.
func readDirect(r *servertest.APICluster, nc *nats.Conn, stream, subj, body string) (answers []*nats.Msg) {
	r.T.Helper()
	inbox := nc.NewInbox()
	sub, err := nc.SubscribeSync(inbox)
	if err != nil {
		r.T.Fatal(err)
	}
	defer sub.Unsubscribe()
	if err := nc.PublishRequest("$JS.API.DIRECT.GET."+stream+subj, inbox, []byte(body)); err != nil {
		r.T.Fatal(err)
	}
	for {
		m, err := sub.NextMsg(basetest.Patience)
		if err != nil {
			r.T.Fatalf("direct get %s%s %s: %v", stream, subj, body, err)
		}
		answers = append(answers, m)
		if m.Header.Get("Nats-Num-Pending") == "" || m.Header.Get("Status") != "" {
			return answers
		}
	}
}

// An archive keeps the values that its bucket has dropped, and gets new ones later.
func TestMirrorDoesNotAnswerInTheClusterOfItsOrigin(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		on := func(server string) *jetstream.Placement { return &jetstream.Placement{Tags: []string{server}} }
		bucket, err := r.JS.CreateKeyValue(r.Ctx, jetstream.KeyValueConfig{Bucket: "logins", TTL: 3 * time.Second, Placement: on("n1")})
		if err != nil {
			t.Fatal(err)
		}
		_, err = r.JS.CreateStream(r.Ctx, jetstream.StreamConfig{Name: "ARCHIVE", Mirror: &jetstream.StreamSource{Name: "KV_logins"}, Placement: on("n2")})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := bucket.PutString(r.Ctx, "ada", "valid"); err != nil {
			t.Fatal(err)
		}
		servertest.UntilCopied(r.Ctx, t, r.JS, "ARCHIVE", 1)
		time.Sleep(5 * time.Second)
		for i := range r.Servers {
			js, err := jetstream.New(r.At(t, i))
			if err != nil {
				t.Fatal(err)
			}
			here, err := js.KeyValue(r.Ctx, "logins")
			if err != nil {
				t.Fatal(err)
			}
			for n := range 20 {
				if entry, err := here.Get(r.Ctx, "ada"); !errors.Is(err, jetstream.ErrKeyNotFound) {
					t.Fatalf("server %d returns the expired key as %v: %v", i+1, entry, err)
				}
				value := fmt.Sprint(i, n)
				if _, err := here.PutString(r.Ctx, "count", value); err != nil {
					t.Fatal(err)
				}
				if entry, err := here.Get(r.Ctx, "count"); err != nil || string(entry.Value()) != value {
					t.Fatalf("server %d returns %v after a put of %q: %v", i+1, entry, value, err)
				}
			}
		}
		r.Must(r.App, "STREAM.DELETE.KV_logins", nil)
		if m, err := r.At(t, 1).Request("$JS.API.DIRECT.GET.KV_logins.$KV.logins.ada", nil, time.Minute); err == nil && len(m.Data) > 0 {
			t.Errorf("a deleted bucket returns %q", m.Data)
		}
	})
}
