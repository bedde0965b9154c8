package endtoend

import (
	"errors"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/auth/operator/operatortest"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// TestLimitsByReplicas checks an account that has limits for the tier R1 only, before and after
// that tier is removed from its claims.
func TestLimitsByReplicas(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		a := o.Account("A", func(c *jwt.AccountClaims) {
			c.Limits.JetStreamTieredLimits = jwt.JetStreamTieredLimits{"R1": {DiskStorage: 10_000, Streams: 2, Consumer: 1}}
		})
		x := servertest.StartOperated(t, o, "", a)
		js, err := jetstream.New(x.Connect(a.User("u")))
		if err != nil {
			t.Fatal(err)
		}
		ctx := t.Context()
		expect := func(what string, err error, code jetstream.ErrorCode) {
			t.Helper()
			var failed *jetstream.APIError
			if !errors.As(err, &failed) || failed.ErrorCode != code {
				t.Errorf("%s: %v, want error %d", what, err, code)
			}
		}
		create := func(name string, replicas int) (jetstream.Stream, error) {
			return js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name}, Replicas: replicas})
		}
		_, err = create("R3", 3)
		expect("three replicas", err, 10120)
		for _, name := range []string{"S1", "S2"} {
			if _, err := create(name, 1); err != nil {
				t.Fatal(err)
			}
		}
		_, err = create("S3", 1)
		expect("a third stream", err, 10027)
		for i := range 2 {
			_, err = js.CreateConsumer(ctx, "S1", jetstream.ConsumerConfig{Durable: string(rune('a' + i)), AckPolicy: jetstream.AckExplicitPolicy})
			if i == 0 && err != nil {
				t.Fatal(err)
			}
		}
		expect("a second consumer", err, 10026)
		n := 0
		for ; n < 10; n++ {
			if _, err = js.Publish(ctx, "S1", make([]byte, 3000)); err != nil {
				break
			}
		}
		expect("a full tier", err, 10002)
		if n != 3 {
			t.Errorf("%d messages fit", n)
		}
		info, err := js.AccountInfo(ctx)
		if err != nil {
			t.Fatal(err)
		}
		tier := info.Tiers["R1"]
		if len(info.Tiers) != 1 || tier.Streams != 2 || tier.Consumers != 1 || tier.Store != info.Store || tier.Store < 9000 || tier.Limits.MaxStore != 10_000 || info.Limits.MaxStore != 0 {
			t.Errorf("%+v", info)
		}
		a.Claims.Limits.JetStreamTieredLimits = jwt.JetStreamTieredLimits{"R3": {DiskStorage: -1}}
		x.Push(a)
		_, err = js.Publish(ctx, "S2", nil)
		expect("without the tier", err, 10120)
		_, err = js.CreateConsumer(ctx, "S2", jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy})
		expect("a consumer without the tier", err, 10120)
		if info, err = js.AccountInfo(ctx); err != nil {
			t.Fatal(err)
		}
		if tier := info.Tiers["R1"]; tier.Streams != 2 || tier.Store != info.Store || tier.Limits.MaxStore != 0 {
			t.Errorf("what the removed tier holds is %+v", tier)
		}
	})
}

// A consumer counts against the tier of its own number of replicas. Key-value watchers have one
// replica, so they work on a replicated bucket even if the tier R3 allows no more consumers.
func TestConsumersCountByTheirOwnReplicas(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		account := func(tiers jwt.JetStreamTieredLimits) *operatortest.Account {
			return o.Account("A", func(c *jwt.AccountClaims) { c.Limits.JetStreamTieredLimits = tiers })
		}
		three := jwt.JetStreamLimits{DiskStorage: -1, Consumer: 1}
		both := account(jwt.JetStreamTieredLimits{"R1": {DiskStorage: -1, Consumer: 2}, "R3": three})
		onlyThree := account(jwt.JetStreamTieredLimits{"R3": three})
		c := servertest.StartClusterWith(t, 3, o.Config(both, onlyThree, o.SystemAccount()))
		for _, x := range []struct {
			name               string
			account            *operatortest.Account
			consumer, watchers int // how many of each the limits allow
		}{{"limits for one and three", both, 1, 2}, {"limits for three", onlyThree, 0, 1}} {
			nc, err := virtualtest.Connect(t, c.Servers[0].ClientURL(), servertest.UserOption(x.account.User("u")))
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(basetest.Patience))
			if err != nil {
				t.Fatal(err)
			}
			kv, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "K", Replicas: 3})
			if err != nil {
				t.Fatal(err)
			}
			fit := func(most int, create func(i int) error) (n int) {
				for err = create(0); err == nil && n <= most; err = create(n) {
					n++
				}
				if err == nil || !strings.Contains(err.Error(), "maximum consumers limit") {
					t.Errorf("%s: %v", x.name, err)
				}
				return n
			}
			if x.consumer > 0 {
				if n := fit(x.consumer, func(i int) error {
					_, err := js.CreateConsumer(t.Context(), "KV_K", jetstream.ConsumerConfig{Durable: string(rune('a' + i))})
					return err
				}); n != x.consumer {
					t.Errorf("%s: %d consumers, want %d", x.name, n, x.consumer)
				}
			}
			if n := fit(x.watchers, func(int) error { _, err := kv.WatchAll(t.Context()); return err }); n != x.watchers {
				t.Errorf("%s: %d watchers, want %d", x.name, n, x.watchers)
			}
			info, err := js.AccountInfo(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if one, three := info.Tiers["R1"].Consumers, info.Tiers["R3"].Consumers; x.consumer > 0 && (one != x.watchers || three != x.consumer) {
				t.Errorf("%s: the account has %d and %d consumers", x.name, one, three)
			}
		}
	})
}

// A stream cannot be scaled up to a tier in which the account has no storage of the stream's type.
func TestMoreReplicasWithoutStorage(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		a := o.Account("A", func(c *jwt.AccountClaims) {
			c.Limits.JetStreamTieredLimits = jwt.JetStreamTieredLimits{"R1": {DiskStorage: -1}, "R3": {MemoryStorage: -1}}
		})
		c := servertest.StartClusterWith(t, 3, o.Config(a, o.SystemAccount()))
		nc, err := virtualtest.Connect(t, c.Servers[0].ClientURL(), servertest.UserOption(a.User("u")))
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		servertest.Ask(t, nc, "$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, "config", "name")
		if code := servertest.Ask(t, nc, "$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, "error", "err_code"); code != "10047" {
			t.Errorf("error %s, want 10047", code)
		}
		if got := servertest.Ask(t, nc, "s", "text", "seq"); got != "1" {
			t.Errorf("a message has the sequence %s", got)
		}
	})
}
