package jsapi

import (
	"encoding/json"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/jetstream"
	"weir/internal/jetstream/jsroute"
	"weir/internal/jetstream/jsroute/routetest"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/router"
	"weir/internal/state/meta"
)

// bench is a service at work with a client of account A that keeps its answers.
type bench struct {
	*Service
	cluster *routetest.Cluster

	mu      sync.Mutex
	answers []router.Msg
}

func newBench(t *testing.T) *bench {
	accounts, err := account.NewRegistry(&config.Config{Accounts: []config.Account{
		{Name: "A", JetStream: &config.AccountJetStream{}}, {Name: "N"},
	}})
	if err != nil {
		t.Fatal(err)
	}
	b := &bench{cluster: new(routetest.Cluster)}
	r := router.New(1)
	for _, acc := range []*account.Account{accounts.Account("A"), accounts.Account("N"), accounts.System()} {
		if _, err := r.Subscribe(acc, "inbox", "", b.take, router.SubOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	requests := jsroute.New(b.cluster, jsroute.Config{
		Name: "n1", Cluster: "C", Router: r, Accounts: accounts, Links: b.cluster, Clock: base.SystemClock, Logger: base.NopLogger{},
		RepeatOf: RepeatOf,
	})
	b.Service = newService(requests, Config{
		Name: "n1", Cluster: "C", Router: r, Accounts: accounts, Logger: base.NopLogger{}, Clock: base.SystemClock,
	})
	requests.Serve(b)
	b.start()
	t.Cleanup(func() {
		requests.Stop()
		b.Stop()
	})
	return b
}

// leadsStream has the stream's leader and its consumers be at a place.
func (b *bench) leadsStream(at jetstream.Place) {
	b.cluster.Set(func(p *routetest.Places) { p.Stream, p.Consumer = at, at })
}

func (b *bench) leadsMeta(at jetstream.Place) {
	b.cluster.Set(func(p *routetest.Places) { p.Meta = at })
}

func (b *bench) take(_ *router.Sub, _ router.Source, m *router.Msg) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.answers = append(b.answers, router.Msg{Header: append([]byte(nil), m.Header...), Payload: append([]byte(nil), m.Payload...)})
}

func (b *bench) request(account, subj string) *jsroute.Request {
	r := &jsroute.Request{Account: account, Subject: subj, Reply: "inbox", Origin: 1}
	b.requests.Handle(r)
	return r
}

// answer is the one answer so far: its error code, or its status.
func (b *bench) answer(t *testing.T) int {
	t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.answers) != 1 {
		t.Errorf("%d answers", len(b.answers))
		return 0
	}
	m := b.answers[0]
	b.answers = nil
	if code, _, ok := wire.Status(m.Header); ok {
		return code
	}
	var doc api.SuccessResponse
	if err := json.Unmarshal(m.Payload, &doc); err != nil || doc.Error == nil {
		t.Errorf("answer %s, %v", m.Payload, err)
		return 0
	}
	return int(doc.Error.ErrCode)
}

func (b *bench) expect(t *testing.T, what string, code int) {
	t.Helper()
	synctest.Wait()
	if got := b.answer(t); got != code {
		t.Errorf("%s: answer %d, want %d", what, got, code)
	}
}

func (b *bench) silent(t *testing.T, what string) {
	t.Helper()
	synctest.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.answers) > 0 {
		t.Errorf("%s: answered %s%s", what, b.answers[0].Header, b.answers[0].Payload)
	}
}

func TestRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.leadsMeta(jetstream.Place{Here: true})
		b.request("N", "$JS.API.STREAM.INFO.S")
		b.expect(t, "account without JetStream", int(apierr.JSNotEnabledForAccountErr.ErrCode))
		b.request("$SYS", "$JS.API.STREAM.NAMES")
		b.expect(t, "system account", int(apierr.JSNotEnabledForAccountErr.ErrCode))
		b.request("A", "$JS.API.META.LEADER.STEPDOWN")
		b.silent(t, "a request that is for the system account")
		b.request("A", "$JS.API.NONE")
		b.silent(t, "an unknown subject")
		b.request("nobody", "$JS.API.INFO")
		b.silent(t, "an unknown account")
		b.requests.Handle(&jsroute.Request{Account: "A", Subject: "$JS.API.STREAM.INFO.S", Origin: 1})
		b.silent(t, "a request without a reply subject")
		b.requests.Handle(&jsroute.Request{
			Account: "A", Subject: "$JS.API.STREAM.INFO.S", Reply: "inbox", Origin: 1,
			Header: wire.HeaderBlock("Nats-Required-Api-Level", "99"),
		})
		b.expect(t, "an API level of the future", int(apierr.JSRequiredApiLevelErr.ErrCode))
	})
}

// TestMissing: that a stream is missing is for the meta leader to say.
func TestMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.leadsStream(jetstream.Place{Missing: true})
		b.leadsMeta(jetstream.Place{Node: 7})
		for i, subj := range []string{"$JS.API.STREAM.INFO.S", "$JS.API.CONSUMER.INFO.S.C"} {
			b.request("A", subj)
			b.silent(t, subj)
			if sent := b.cluster.Sent(); len(sent) != i+1 || sent[i].To != 7 {
				t.Errorf("%s is not forwarded to the meta leader", subj)
			}
		}
		b.leadsMeta(jetstream.Place{Here: true})
		b.request("A", "$JS.API.STREAM.INFO.S")
		b.expect(t, "stream info", int(apierr.JSStreamNotFoundErr.ErrCode))
		b.request("A", "$JS.API.CONSUMER.INFO.S.C")
		b.expect(t, "consumer info", int(apierr.JSStreamNotFoundErr.ErrCode))
		b.request("A", "$JS.API.DIRECT.GET.S")
		b.expect(t, "direct get", 503)
	})
}

// TestLeaderAMomentLater: a request waits for its leader to be known, and not much longer: a server
// that has just started knows it a moment later.
func TestLeaderAMomentLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.request("A", "$JS.API.STREAM.INFO.S")
		time.Sleep(3 * time.Millisecond)
		b.leadsStream(jetstream.Place{Node: 2})
		began := time.Now()
		for len(b.cluster.Sent()) == 0 && time.Since(began) < time.Second {
			time.Sleep(time.Millisecond)
			synctest.Wait()
		}
		if waited := time.Since(began); waited > 4*time.Millisecond {
			t.Errorf("tried %v after the leader was known", waited)
		}
	})
}

// TestGiveUp: whoever asks for something that nobody answers is told so in the end.
func TestGiveUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		for _, subj := range []string{"$JS.API.STREAM.INFO.S", "$JS.API.STREAM.NAMES"} {
			b.request("A", subj)
			time.Sleep(3 * time.Second)
			b.silent(t, subj)
			time.Sleep(2 * time.Second)
			b.expect(t, subj, int(apierr.JSClusterNotAvailErr.ErrCode))
		}
	})
}

// TestDropped: the system account is told, at most once a second, how many requests there was no
// room for.
func TestDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		var told []api.APILimitReached
		listen := func(_ *router.Sub, _ router.Source, m *router.Msg) {
			var doc api.APILimitReached
			if err := json.Unmarshal(m.Payload, &doc); err != nil {
				t.Error(err)
			}
			told = append(told, doc)
		}
		if _, err := b.cfg.Router.Subscribe(b.cfg.Accounts.System(), "$JS.EVENT.ADVISORY.API.LIMIT_REACHED", "", listen, router.SubOptions{}); err != nil {
			t.Fatal(err)
		}
		for range 10 {
			b.Dropped()
		}
		time.Sleep(time.Second)
		b.Dropped()
		if len(told) != 2 || told[0].Dropped != 1 || told[0].Server != "n1" || told[1].Dropped != 10 {
			t.Errorf("told %+v", told)
		}
	})
}

// TestQueueLimits: as many requests wait as the configuration says.
func TestQueueLimits(t *testing.T) {
	tests := []struct {
		requests, infos int // limits
		reads, write    int // that wait
	}{
		{0, 0, 10_000, 2500},
		{40, 0, 40, 10},
		{40, 3, 3, 10},
		{1, 1, 1, 1},
	}
	for _, tt := range tests {
		cfg := newBench(t).cfg
		cfg.JetStream.RequestQueueLimit, cfg.JetStream.InfoQueueLimit = tt.requests, tt.infos
		s := newService(nil, cfg) // nobody works
		for range 11_000 {
			s.Take(&jsroute.Request{Account: "A", Subject: "$JS.API.STREAM.NAMES", Reply: "inbox", Origin: 1})
			s.Take(&jsroute.Request{Account: "A", Subject: "$JS.API.STREAM.CREATE.S", Reply: "inbox", Origin: 1})
		}
		write := 0
		for _, q := range s.writers {
			write += q.Len()
		}
		if s.readers.Len() != tt.reads || write != tt.write {
			t.Errorf("%+v: %d reads and %d writes wait", tt, s.readers.Len(), write)
		}
	}
}

// TestStreamFailed: who asked for a stream that cannot be opened is told why.
func TestStreamFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		a := &meta.Assignment{Account: "A", Name: "S"}
		b.StreamFailed(a, meta.Origin{Node: 1, Subject: "$JS.API.STREAM.CREATE.S", Reply: "inbox"}, true, errors.New("disk on fire"))
		b.expect(t, "create", int(apierr.JSStreamCreateErrF("").ErrCode))
		b.StreamFailed(a, meta.Origin{Node: 1, Subject: "$JS.API.STREAM.UPDATE.S", Reply: "inbox"}, false, errors.New("disk on fire"))
		b.expect(t, "update", int(apierr.JSStreamUpdateErrF("").ErrCode))
	})
}

// TestLargeRequestsFillNoMemory sends requests of 1 MiB that nobody works off: there is room for
// many small ones, not for as many of these.
func TestLargeRequestsFillNoMemory(t *testing.T) {
	b := newBench(t)
	s := newService(nil, b.cfg)
	send := func(size int) (waiting int) {
		body := make([]byte, size)
		for range 1000 {
			s.Take(&jsroute.Request{Account: "A", Subject: "$JS.API.STREAM.CREATE.S", Reply: "inbox", Body: body})
		}
		for _, q := range s.writers {
			waiting += q.Len()
		}
		return waiting
	}
	if n := send(10); n != 1000 {
		t.Errorf("%d small requests wait", n)
	}
	if n := send(1 << 20); n != 1000+maxQueued>>20-1 {
		t.Errorf("%d requests wait, %d of them are large", n, n-1000)
	}
}
