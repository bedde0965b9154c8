package jsroute

import (
	"encoding/binary"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/jetstream"
	"weir/internal/jetstream/jsroute/routetest"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

const pullSubject = "$JS.API.CONSUMER.MSG.NEXT.S.C"

// world is a dispatcher with a client of account A that keeps the status codes of its answers.
type world struct {
	*Dispatcher
	t       *testing.T
	cluster *routetest.Cluster
	acc     *account.Account

	mu      sync.Mutex
	answers []int
	dropped int
}

func newWorld(t *testing.T) *world {
	accounts, err := account.NewRegistry(&config.Config{Accounts: []config.Account{{Name: "A", JetStream: &config.AccountJetStream{}}}})
	if err != nil {
		t.Fatal(err)
	}
	w := &world{t: t, cluster: new(routetest.Cluster), acc: accounts.Account("A")}
	w.Dispatcher = New(w.cluster, Config{
		Name: "n1", Cluster: "C", Router: router.New(1), Accounts: accounts, Links: w.cluster, Clock: base.SystemClock, Logger: base.NopLogger{},
		RepeatOf: repeatOf,
	})
	w.Serve(w)
	w.listen("inbox")
	t.Cleanup(w.Stop)
	return w
}

// repeatOf stands in for the table of endpoints.
func repeatOf(subj string) Repeat {
	for prefix, repeat := range map[string]Repeat{
		"DIRECT.GET": HarmlessIfSingle, "STREAM.MSG.GET": Harmless, "STREAM.NAMES": Harmless, "STREAM.INFO": Harmless,
		"STREAM.SNAPSHOT": NeverNorRefuse,
	} {
		if strings.HasPrefix(subj, "$JS.API."+prefix) {
			return repeat
		}
	}
	return Never
}

func (w *world) listen(subj string) {
	keep := func(_ *router.Sub, _ router.Source, m *router.Msg) {
		code, _, _ := wire.Status(m.Header)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.answers = append(w.answers, code)
	}
	if _, err := w.cfg.Router.Subscribe(w.acc, subj, "", keep, router.SubOptions{}); err != nil {
		w.t.Fatal(err)
	}
}

// world is an API that answers nothing.
func (w *world) Take(r *Request)      { w.t.Errorf("%s is given to the API", r.Subject) }
func (w *world) Refuse(*Request) bool { return false }
func (w *world) GiveUp(*Request)      {}
func (w *world) Dropped()             { w.dropped++ }

// send has the client send something.
func (w *world) send(subj, body string) {
	w.Handle(&Request{Account: "A", Subject: subj, Reply: "inbox", Body: []byte(body), Origin: routetest.Self})
}

func (w *world) runsOn(node base.NodeID) {
	w.cluster.Set(func(p *routetest.Places) { p.Consumer = jetstream.Place{Node: node} })
}

// forwarded are the subjects of the requests that were sent to other nodes.
func (w *world) forwarded() (list []string) {
	for _, f := range w.cluster.Sent() {
		body := f.Body
		if f.Kind == frameRedirect {
			body = body[8:]
		}
		r, err := decodeRequest(body)
		if err != nil {
			w.t.Fatal(err)
		}
		list = append(list, r.Subject)
	}
	return list
}

// expect checks what the client was told since it was last looked at.
func (w *world) expect(what string, codes ...int) {
	w.t.Helper()
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Equal(w.answers, codes) {
		w.t.Errorf("%s: answers %d, want %d", what, w.answers, codes)
	}
	w.answers = nil
}

// TestMissing: that a stream is missing is for the meta leader to say.
func TestMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.cluster.Set(func(p *routetest.Places) {
			p.Consumer, p.Meta = jetstream.Place{Missing: true}, jetstream.Place{Node: 7}
		})
		subjects := []string{pullSubject, "$JS.ACK.S.C.1.1.1.1.1"}
		for _, subj := range subjects {
			w.send(subj, "")
		}
		if got := w.forwarded(); !slices.Equal(got, subjects) || w.cluster.Sent()[0].To != 7 {
			t.Errorf("the meta leader is sent %q", got)
		}
		w.expect("while the meta leader is asked")
		w.cluster.Set(func(p *routetest.Places) { p.Meta = jetstream.Place{Here: true} })
		for _, subj := range subjects {
			w.send(subj, "")
			w.expect(subj, 503)
		}
	})
}

// TestHold: a request waits for its runner to be known, and for a link to it.
func TestHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.send(pullSubject, "")
		w.send("$JS.ACK.S.C.1.1.1.1.1", "")
		time.Sleep(time.Second)
		w.cluster.Set(func(p *routetest.Places) { p.Consumer, p.NoLink = jetstream.Place{Node: 2}, true })
		time.Sleep(time.Second)
		w.expect("while nobody is known")
		w.cluster.Set(func(p *routetest.Places) { p.NoLink = false })
		time.Sleep(2 * retryPause)
		synctest.Wait()
		if n := len(w.forwarded()); n != 2 {
			t.Errorf("%d forwarded", n)
		}
	})
}

// TestGiveUp: after holdLimit a pull ends, and an ack is dropped.
func TestGiveUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		for subj, body := range map[string]string{pullSubject: "", "$JS.ACK.S.C.1.1.1.1.1": "+NXT"} {
			w.send(subj, body)
			time.Sleep(holdLimit - 2*retryPause)
			w.expect(subj + " is still held")
			time.Sleep(4 * retryPause)
			w.expect(subj, 408)
		}
		w.send(pullSubject, `{"no_wait":true}`)
		w.send(pullSubject, `{"expires":2000000000,"idle_heartbeat":1000000000}`)
		time.Sleep(time.Second + 2*retryPause)
		w.expect("before a heartbeat is missed", 408)
		time.Sleep(holdLimit)
		w.expect("a pull that does not wait", 503)
		w.send("$JS.ACK.S.C.1.1.1.1.1", "+ACK")
		time.Sleep(2 * holdLimit)
		w.expect("ack")
	})
}

// TestLastTry: a process that was paused tries what waited meanwhile before it gives it up.
func TestLastTry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.runsOn(2)
		w.waiting.add(&Request{Account: "A", Subject: pullSubject, Reply: "inbox", Origin: routetest.Self, Since: time.Now().Add(-2 * holdLimit)}, held)
		time.Sleep(2 * retryPause)
		w.expect("held for long")
		if n := len(w.forwarded()); n != 1 {
			t.Errorf("%d forwarded, want 1", n)
		}
	})
}

// TestPatience: a request that was sent back and forth waits before it is sent again.
func TestPatience(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.runsOn(2)
		w.Handle(&Request{Account: "A", Subject: pullSubject, Reply: "inbox", Origin: 3, Hops: patientHops})
		if len(w.forwarded()) != 0 {
			t.Error("sent at once")
		}
		time.Sleep(2 * retryPause)
		synctest.Wait()
		if n := len(w.forwarded()); n != 1 {
			t.Errorf("sent %d times", n)
		}
	})
}

// TestRoutingLoop: what nodes redirect to each other waits at the client's node, and is sent again
// from there, as one of them may just be behind; but not for ever.
func TestRoutingLoop(t *testing.T) {
	w := newWorld(t)
	for _, x := range []struct {
		age  time.Duration
		ends bool
	}{{time.Second, false}, {loopTime, true}} {
		r := &Request{Origin: routetest.Self, Account: "A", Subject: pullSubject, Hops: maxHops, Age: x.age}
		if w.forward(2, r) {
			t.Error("sent again at once")
		}
		if sent := w.forward(2, r); sent == x.ends {
			t.Errorf("%v old it is sent again: %t", x.age, sent)
		}
	}
}

// TestRedirect: a request is sent where the node that did not answer it says, and so is the next
// one. A peer that is behind may redirect to a node that does not answer any more: that is no place
// to send the next one to.
func TestRedirect(t *testing.T) {
	w := newWorld(t)
	r := &Request{Account: "A", Subject: pullSubject, Reply: "inbox", Origin: routetest.Self, Body: []byte("5"), Age: time.Second}
	back := func(to base.NodeID) {
		w.HandleFrame(2, frameRedirect, r.encode([]byte{byte(to), 0, 0, 0, 0, 0, 0, 0}))
	}
	back(3)
	sent := w.cluster.Sent()
	if len(sent) != 1 || sent[0].To != 3 || sent[0].Kind != frameRequest {
		t.Fatalf("sent %+v", sent)
	}
	if got, err := decodeRequest(sent[0].Body); err != nil || got.Hops != 1 || got.Age != time.Second || string(got.Body) != "5" {
		t.Errorf("sent %+v, %v", got, err)
	}
	if at := w.hints.find(consumerOf(r)); at != 3 {
		t.Errorf("the consumer is known to run on %v", at)
	}
	back(routetest.Self)
	if at := w.hints.find(consumerOf(r)); at != 0 {
		t.Errorf("the consumer is known to run on %v", at)
	}
}

// TestOverflow: what there is no room for is dropped, and the API hears of it.
func TestOverflow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		for range maxWaiting {
			w.send(pullSubject, "")
		}
		if w.dropped != 0 {
			t.Errorf("%d dropped while there was room", w.dropped)
		}
		for range 10 {
			w.send(pullSubject, "")
		}
		if w.dropped != 10 {
			t.Errorf("%d dropped, want 10", w.dropped)
		}
	})
}

// TestClientsOfALostNode: clients whose pulls wait on a node that is lost hear of it from the node
// that they are connected to, at once. Acks that the lost node may not have had committed are sent
// again.
func TestClientsOfALostNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.listen("other")
		send := func(to base.NodeID, subj, reply, body string) {
			r := &Request{Account: "A", Subject: subj, Reply: reply, Body: []byte(body), Origin: routetest.Self}
			if !w.forward(to, r) {
				t.Fatalf("%s is not sent", subj)
			}
		}
		send(2, pullSubject, "over", `{"batch":5,"expires":1}`)
		time.Sleep(silence)
		send(2, pullSubject, "inbox", `{"batch":5,"expires":60000000000}`)
		send(2, "$JS.ACK.S.C.1.7.7.0.0", "other", `+NXT {"expires" : 60000000000}`)
		send(2, pullSubject, "gone", `{"batch":5,"expires":60000000000}`)
		send(3, "$JS.API.CONSUMER.MSG.NEXT.S.D", "elsewhere", `7`)
		send(2, "$JS.ACK.S.C.1.8.8.0.0", "confirm", "+ACK")
		send(2, "$JS.ACK.S.C.1.9.9.0.0", "", "-NAK")
		send(3, "$JS.ACK.S.D.1.9.9.0.0", "", "")
		w.listen("over")
		w.listen("elsewhere")
		time.Sleep(time.Millisecond)
		before := len(w.forwarded())
		w.runsOn(3)
		w.RequestsLost(2)
		w.expect("pulls", 408, 408)
		if got := w.forwarded()[before:]; !slices.Equal(got, []string{"$JS.ACK.S.C.1.8.8.0.0"}) {
			t.Errorf("sent again: %q", got)
		}
	})
}

// reader keeps the API requests that it is to answer.
type reader struct {
	*world
	asked   []string
	givenUp []string
}

func (r *reader) Take(q *Request) {
	r.asked = append(r.asked, q.Subject+string(q.Body))
}

func (r *reader) GiveUp(q *Request) { r.givenUp = append(r.givenUp, q.Subject) }

// TestRequestsOfALostNode: what a client wanted to read from a node that is lost, another one is
// asked for, also if the node was suspended before. Requests that change something, or have many
// answers, end with an error, but for backups. Old ones are forgotten.
func TestRequestsOfALostNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &reader{world: newWorld(t)}
		w.Serve(w)
		send := func(to base.NodeID, subj, body string) {
			w.Send(&Request{Account: "A", Subject: "$JS.API." + subj, Reply: "inbox", Body: []byte(body), Origin: routetest.Self}, to)
		}
		send(2, "DIRECT.GET.OLD.a", "")
		time.Sleep(answerTime)
		send(2, "DIRECT.GET.S.a", "")
		send(2, "DIRECT.GET.S", `{"seq":5}`)
		send(2, "DIRECT.GET.S", `{"seq":5,"batch":3}`)
		send(2, "DIRECT.GET.S", `{"multi_last":["a"]}`)
		send(2, "STREAM.MSG.GET.S", `{"seq":6}`)
		send(2, "STREAM.PURGE.S", "")
		send(2, "STREAM.SNAPSHOT.S", "{}")
		send(2, "STREAM.CREATE.S", "{}")
		send(2, "STREAM.NAMES", "")
		send(3, "STREAM.INFO.T", "")
		time.Sleep(3500 * time.Millisecond) // so late is a suspended node noticed
		w.RequestsLost(2)
		want := []string{
			"$JS.API.DIRECT.GET.S.a", `$JS.API.DIRECT.GET.S{"seq":5}`, `$JS.API.STREAM.MSG.GET.S{"seq":6}`, "$JS.API.STREAM.NAMES",
		}
		if !slices.Equal(w.asked, want) {
			t.Errorf("asked again: %q", w.asked)
		}
		if want := []string{"$JS.API.DIRECT.GET.S", "$JS.API.DIRECT.GET.S", "$JS.API.STREAM.PURGE.S", "$JS.API.STREAM.CREATE.S"}; !slices.Equal(w.givenUp, want) {
			t.Errorf("given up: %q", w.givenUp)
		}
	})
}

// TestChangeEndsInOnePlace checks that a change is either given up or still under way, but never
// both. Otherwise it could be carried out after its client's next request.
func TestChangeEndsInOnePlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &reader{world: newWorld(t)}
		w.Serve(w)
		redirected := &Request{Account: "A", Subject: "$JS.API.STREAM.PURGE.OWN", Reply: "inbox", Origin: routetest.Self}
		w.Send(redirected, 2)
		w.HandleFrame(2, frameRedirect, redirected.encode(binary.LittleEndian.AppendUint64(nil, 3)))
		held := &Request{Account: "A", Subject: "$JS.API.STREAM.PURGE.HELD", Reply: "inbox", Origin: 2}
		w.Hold(held)
		w.RequestsLost(2)
		time.Sleep(time.Second)
		synctest.Wait()
		if len(w.asked) > 0 || !slices.Equal(w.givenUp, []string{held.Subject}) {
			t.Errorf("carried out: %q; given up: %q", w.asked, w.givenUp)
		}
	})
}

// TestPullsEndOnce: a client that is told that its pulls have ended pulls as much as it has room
// for. So it gets nothing for pulls that waited meanwhile, and is told of no loss that is not its
// own.
func TestPullsEndOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.runsOn(2)
		w.send(pullSubject, "1")
		w.cluster.Set(func(p *routetest.Places) { p.NoLink = true })
		w.send(pullSubject, "2")
		time.Sleep(time.Second)
		w.RequestsLost(2)
		w.expect("two pulls", 408)
		w.send(pullSubject, "3")
		w.cluster.Set(func(p *routetest.Places) { p.NoLink = false })
		time.Sleep(2 * retryPause)
		synctest.Wait()
		sent := w.cluster.Sent()
		if r, err := decodeRequest(sent[len(sent)-1].Body); err != nil || len(sent) != 2 || string(r.Body) != "3" {
			t.Errorf("%d pulls were sent, the last %+v, %v", len(sent), r, err)
		}
		w.sent.pulls.forget(keyOf(&w.cfg, &Request{Account: "A", Subject: pullSubject, Reply: "inbox"})) // as it is served here
		w.RequestsLost(2)
		w.expect("the runner is here now")
	})
}

// TestEndedPullIsNotSent: a client is told that its pulls have ended just before one that waited is
// sent to another node.
func TestEndedPullIsNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		pull := Request{Account: "A", Subject: pullSubject, Reply: "inbox", Origin: routetest.Self, Since: time.Now()}
		first, again := pull, pull
		if !w.forward(2, &first) {
			t.Fatal("the pull is not sent")
		}
		time.Sleep(time.Second)
		w.RequestsLost(2)
		if !w.forward(3, &again) || len(w.forwarded()) != 1 {
			t.Errorf("%d pulls were sent", len(w.forwarded()))
		}
	})
}

// A node that is linked again has ended its clients' pulls, unless it has restarted.
func TestRestartedNodeHasEndedNoPull(t *testing.T) {
	for id, ended := range map[string]bool{"first": true, "second": false} {
		w := newWorld(t)
		w.PeerUp(2, "first")
		path := w.pathOf(&Request{Origin: 2})
		w.RequestsLost(2)
		w.PeerUp(2, id)
		if !path.Cut() || path.Ended() != ended {
			t.Errorf("the %s process is linked: cut %t, ended %t", id, path.Cut(), path.Ended())
		}
	}
}

func TestParseData(t *testing.T) {
	for _, c := range []struct {
		subject string
		want    dataSubject
	}{
		{"$JS.ACK.S.C.1.2.3.4.5", dataSubject{ack, "", "S", "C", "1.2.3.4.5"}},
		{"$JS.ACK._.hash.S.C.1.2.3.4.5", dataSubject{ack, "_.hash.", "S", "C", "1.2.3.4.5"}},
		{"$JS.ACK.hub.hash.S.C.1.2.3.4.5.rnd", dataSubject{ack, "hub.hash.", "S", "C", "1.2.3.4.5.rnd"}},
		{"$JS.ACK.S", dataSubject{ack, "", "S", "", ""}},
		{"$JS.FC.S.C.id", dataSubject{flowReply, "", "S", "C", "id"}},
		{"$JS.FC._.hash.S.C.id", dataSubject{flowReply, "_.hash.", "S", "C", "id"}},
		{"$JS.API.CONSUMER.MSG.NEXT.S.C", dataSubject{pull, "", "S", "C", ""}},
		{"$JS.API.CONSUMER.INFO.S.C", dataSubject{}},
	} {
		got, ok := parseData(c.subject)
		if got != c.want || ok != (c.want.kind != 0) || ok != isData(c.subject) {
			t.Errorf("parseData(%q) = %+v, %t", c.subject, got, ok)
		}
	}
}
