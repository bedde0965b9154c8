package leafnodes

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// TestDomainsStayApart has a stream of the same name in both domains: requests that name a domain
// reach that domain's stream, and requests without a domain stay at the client's server. Messages
// go to the streams of both domains by their subjects.
func TestDomainsStayApart(t *testing.T) {
	eachPairing(t, func(d *domains) {
		for _, s := range []struct {
			js      jetstream.JetStream
			subject string
		}{{d.client(d.hub, ""), "hub.>"}, {d.client(d.leaf, ""), "edge.>"}} {
			if _, err := s.js.CreateStream(d.ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{s.subject}}); err != nil {
				d.t.Fatal(err)
			}
		}
		for _, via := range []struct {
			name   string
			js     jetstream.JetStream
			domain string
		}{
			{"hub", d.client(d.hub, ""), "hub"}, {"hub for edge", d.client(d.hub, "edge"), "edge"},
			{"leaf", d.client(d.leaf, ""), "edge"}, {"leaf for hub", d.client(d.leaf, "hub"), "hub"},
		} {
			s, err := via.js.Stream(d.ctx, "S")
			if err != nil {
				d.t.Fatalf("%s: %v", via.name, err)
			}
			if got := s.CachedInfo().Config.Subjects[0]; got != via.domain+".>" {
				d.t.Errorf("%s: the stream has subject %s", via.name, got)
			}
			info, err := via.js.AccountInfo(d.ctx)
			if err != nil || info.Domain != via.domain || info.Streams != 1 {
				d.t.Errorf("%s: account info %+v, %v", via.name, info, err)
			}
			for _, domain := range []string{"hub", "edge"} {
				ack, err := via.js.Publish(d.ctx, domain+".x", nil)
				if err != nil || ack.Domain != domain {
					d.t.Errorf("%s: publish to %s: %+v, %v", via.name, domain, ack, err)
				}
			}
		}
	})
}

// TestStoresOfOtherDomain uses key-value and object stores of the other domain, from both sides.
func TestStoresOfOtherDomain(t *testing.T) {
	eachPairing(t, func(d *domains) {
		for bucket, js := range map[string]jetstream.JetStream{"H": d.client(d.leaf, "hub"), "E": d.client(d.hub, "edge")} {
			kv, err := js.CreateKeyValue(d.ctx, jetstream.KeyValueConfig{Bucket: "B", History: 3})
			if err != nil {
				d.t.Fatal(err)
			}
			watch, err := kv.WatchAll(d.ctx)
			if err != nil {
				d.t.Fatal(err)
			}
			if e := <-watch.Updates(); e != nil {
				d.t.Fatalf("an empty bucket has %v", e)
			}
			for i := range uint64(3) {
				if rev, err := kv.Put(d.ctx, "k", fmt.Append(nil, i)); err != nil || rev != i+1 {
					d.t.Fatalf("put: %d, %v", rev, err)
				}
			}
			if _, err := kv.Update(d.ctx, "k", nil, 1); !errors.Is(err, jetstream.ErrKeyExists) {
				d.t.Errorf("update of an old revision: %v", err)
			}
			if e, err := kv.Get(d.ctx, "k"); err != nil || string(e.Value()) != "2" {
				d.t.Errorf("get: %v, %v", e, err)
			}
			if err := kv.Delete(d.ctx, "k"); err != nil {
				d.t.Error(err)
			}
			for i := range uint64(4) {
				select {
				case e := <-watch.Updates():
					if e.Revision() != i+1 || e.Key() != "k" {
						d.t.Errorf("watched %v, want revision %d", e, i+1)
					}
				case <-d.ctx.Done():
					d.t.Fatalf("watched %d of 4 changes", i)
				}
			}
			if err := watch.Stop(); err != nil {
				d.t.Error(err)
			}
			objects, err := js.CreateObjectStore(d.ctx, jetstream.ObjectStoreConfig{Bucket: bucket})
			if err != nil {
				d.t.Fatal(err)
			}
			want := bytes.Repeat([]byte("object"), 200_000)
			if _, err := objects.PutBytes(d.ctx, "x", want); err != nil {
				d.t.Fatal(err)
			}
			if got, err := objects.GetBytes(d.ctx, "x"); err != nil || !bytes.Equal(got, want) {
				d.t.Errorf("got %d bytes of the object, %v", len(got), err)
			}
		}
	})
}

// TestDirectGetOverLink reads messages of the other domain with direct gets, singly and in a batch.
func TestDirectGetOverLink(t *testing.T) {
	eachPairing(t, func(d *domains) {
		for _, way := range []struct {
			nc     *nats.Conn
			domain string
		}{{d.connect(d.leaf), "hub"}, {d.connect(d.hub), "edge"}} {
			js, err := jetstream.NewWithDomain(way.nc, way.domain)
			if err != nil {
				d.t.Fatal(err)
			}
			if _, err := js.CreateStream(d.ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{way.domain + ".*"}, AllowDirect: true}); err != nil {
				d.t.Fatal(err)
			}
			for _, s := range []string{"a", "b"} {
				if _, err := js.Publish(d.ctx, way.domain+"."+s, []byte(s)); err != nil {
					d.t.Fatal(err)
				}
			}
			prefix := "$JS." + way.domain + ".API.DIRECT.GET.S"
			m, err := way.nc.RequestWithContext(d.ctx, prefix+"."+way.domain+".b", nil)
			if err != nil || string(m.Data) != "b" || m.Header.Get("Nats-Sequence") != "2" || m.Header.Get("Nats-Subject") != way.domain+".b" {
				d.t.Errorf("direct get: %+v, %v", m, err)
			}
			inbox := nats.NewInbox()
			sub, err := way.nc.SubscribeSync(inbox)
			if err != nil {
				d.t.Fatal(err)
			}
			if err := way.nc.PublishRequest(prefix, inbox, fmt.Appendf(nil, `{"multi_last":["%s.*"]}`, way.domain)); err != nil {
				d.t.Fatal(err)
			}
			var got []string
			for {
				m, err := sub.NextMsgWithContext(d.ctx)
				if err != nil {
					d.t.Fatal(err)
				}
				if len(m.Data) == 0 {
					break
				}
				got = append(got, string(m.Data))
			}
			if strings.Join(got, " ") != "a b" {
				d.t.Errorf("direct get of many: %q", got)
			}
		}
	})
}
