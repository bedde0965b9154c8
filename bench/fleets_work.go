package main

import (
	"bytes"
	"context"
	"fmt"
	"net"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"weir/conformance/procs"
)

// tenant is an account that an operator has signed, and the login of one user.
type tenant struct {
	id, token string
	login     nats.Option
}

// newKey returns a key with its public part and its seed.
func newKey(kind nkeys.PrefixByte) (key nkeys.KeyPair, public string, seed []byte) {
	// These fail only for an unknown kind, or for a key without a seed.
	key, _ = nkeys.CreatePair(kind, nkeys.AlgEd25519)
	public, _ = key.PublicKey()
	seed, _ = key.Seed()
	return key, public, seed
}

func signTenant(operator nkeys.KeyPair, limits jwt.JetStreamLimits) (tenant, error) {
	key, id, _ := newKey(nkeys.PrefixByteAccount)
	claims := jwt.NewAccountClaims(id)
	claims.Limits.JetStreamLimits = limits
	token, err := claims.Encode(operator)
	if err != nil {
		return tenant{}, err
	}
	_, user, seed := newKey(nkeys.PrefixByteUser)
	userToken, err := jwt.NewUserClaims(user).Encode(key)
	return tenant{id, token, nats.UserJWTAndSeed(userToken, string(seed))}, err
}

// startOperated starts a server in operator mode, and pushes the tenants to it.
func (t *fleetTrial) startOperated() (*procs.Node, []tenant, error) {
	operator, id, _ := newKey(nkeys.PrefixByteOperator)
	token, err := jwt.NewOperatorClaims(id).Encode(operator)
	if err != nil {
		return nil, nil, err
	}
	system, err := signTenant(operator, jwt.JetStreamLimits{})
	if err != nil {
		return nil, nil, err
	}
	const conf = `operator: %q, system_account: %s, resolver { type: full, dir: "{dir}/jwt" }, resolver_preload { %[2]s: %q }`
	n, err := t.start(procs.Spec{Extra: fmt.Sprintf(conf, token, system.id, system.token)})
	if err != nil {
		return nil, nil, err
	}
	admin, err := t.connect(n, system.login)
	if err != nil {
		return nil, nil, err
	}
	tenants := make([]tenant, t.count)
	return n, tenants, inParallel(partiesAtOnce, t.count, func(i int) (err error) {
		tenants[i], err = signTenant(operator, jwt.JetStreamLimits{DiskStorage: -1, Streams: -1, Consumer: -1})
		if err != nil {
			return err
		}
		answer, err := admin.Conn().RequestWithContext(t.ctx, "$SYS.REQ.CLAIMS.UPDATE", []byte(tenants[i].token))
		if err == nil && bytes.Contains(answer.Data, []byte(`"error"`)) {
			return fmt.Errorf("push an account: %s", answer.Data)
		}
		return err
	})
}

// accounts gives each account a client, a stream with a message, and a consumer.
func (t *fleetTrial) accounts() error {
	n, tenants, err := t.startOperated()
	if err != nil {
		return err
	}
	clients := make([]jetstream.JetStream, t.count)
	err = t.each("first login", func(i int) (err error) {
		clients[i], err = t.connect(n, tenants[i].login)
		return err
	})
	if err != nil {
		return err
	}
	err = t.each("a stream, a consumer and a message", func(i int) error {
		s, err := clients[i].CreateStream(t.ctx, jetstream.StreamConfig{Name: "S"})
		if err == nil {
			_, err = s.CreateConsumer(t.ctx, jetstream.ConsumerConfig{Durable: "worker"})
		}
		if err == nil {
			_, err = clients[i].Publish(t.ctx, "S", nil)
		}
		return err
	})
	if err == nil {
		err = t.weigh()
	}
	if err != nil {
		return err
	}
	const requests, pageSize = 50, 1024
	return t.timed("one `/jsz?accounts=1` in all", requests, func() error {
		return inParallel(1, requests, func(i int) error {
			var page struct {
				Accounts []struct{} `json:"account_details"`
			}
			err := n.Get(t.ctx, fmt.Sprint("/jsz?accounts=1&uncached=", i), &page)
			if err == nil && len(page.Accounts) < min(t.count, pageSize) {
				return fmt.Errorf("it has %d accounts", len(page.Accounts))
			}
			return err
		})
	})
}

// devices connects MQTT 3.1.1 devices with a kept session and a retained will. Each subscribes to
// its commands and says that it is online, all with QoS 1.
func (t *fleetTrial) devices() error {
	n, err := t.start(procs.Spec{Extra: `mqtt { listen: "127.0.0.1:{mqtt}" }`, JetStream: "limits { default_max_consumers: 1000000 }"})
	if err != nil {
		return err
	}
	packets := [][2]string{ // CONNECT, SUBSCRIBE and PUBLISH, with their answers
		{"\x10%%\x00\x04MQTT\x04\x2c\x00\x00\x00\x08%08d\x00\x0bon/%08[1]d\x00\x02no", "\x20\x02\x00\x00"}, // %% is its length, 37
		{"\x82\x13\x00\x01\x00\x0ecmd/%08d/#\x01", "\x90\x03\x00\x01\x01"},
		{"\x33\x12\x00\x0bon/%08d\x00\x02yes", "\x40\x02\x00\x02"},
	}
	err = t.each("first connection", func(i int) error {
		nc, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", n.MQTT))
		if err != nil {
			return err
		}
		context.AfterFunc(t.ctx, func() { nc.Close() })
		for _, p := range packets {
			if err := exchange(nc, fmt.Sprintf(p[0], i), p[1]); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return t.weigh()
}

// edges links isolated leaf nodes to a hub, one of whose streams gathers the work queue of each.
func (t *fleetTrial) edges() error {
	ports, err := procs.FreePorts(1)
	if err != nil {
		return err
	}
	n, err := t.start(procs.Spec{JetStream: "domain: hub", Extra: fmt.Sprintf(`leafnodes { listen: "127.0.0.1:%d", isolate_leafnode_interest: true }`, ports[0])})
	if err != nil {
		return err
	}
	shops, all := make([]jetstream.JetStream, t.count), jetstream.StreamConfig{Name: "ALL"}
	for i := range shops {
		shops[i], err = t.startShop(i, ports[0])
		if err != nil {
			return err
		}
		all.Sources = append(all.Sources, &jetstream.StreamSource{Name: "SALES", Domain: fmt.Sprint("shop", i)})
	}
	hub, err := t.connect(n)
	if err != nil {
		return err
	}
	if _, err := hub.CreateStream(t.ctx, all); err != nil {
		return err
	}
	gathered, err := hub.OrderedConsumer(t.ctx, all.Name, jetstream.OrderedConsumerConfig{})
	if err != nil {
		return err
	}
	sales, err := gathered.Messages()
	if err != nil {
		return err
	}
	defer sales.Stop()
	sell := func(i int) error {
		_, err := shops[i%t.count].Publish(t.ctx, fmt.Sprint("sales.", i%t.count), make([]byte, 128))
		if err == nil {
			_, err = sales.Next(jetstream.NextContext(t.ctx))
		}
		return err
	}
	if err := inParallel(1, t.count, sell); err != nil { // then all sources are set up
		return err
	}
	const count = 1000
	if err := t.timed("a single message, copied and delivered", count, func() error { return inParallel(1, count, sell) }); err != nil {
		return err
	}
	return t.weigh()
}

func (t *fleetTrial) startShop(i, hubPort int) (jetstream.JetStream, error) {
	n, err := t.start(procs.Spec{JetStream: fmt.Sprint("domain: shop", i), Extra: fmt.Sprintf(`leafnodes { remotes: [{url: "nats-leaf://127.0.0.1:%d"}] }`, hubPort)})
	if err != nil {
		return nil, err
	}
	js, err := t.connect(n)
	if err == nil {
		_, err = js.CreateStream(t.ctx, jetstream.StreamConfig{Name: "SALES", Subjects: []string{fmt.Sprint("sales.", i)}, Retention: jetstream.WorkQueuePolicy})
	}
	return js, err
}
