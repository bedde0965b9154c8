package server_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/subject"
	"weir/internal/server/servertest"
)

// TestAcksInAFleet lets workers on every site take jobs from every consumer that they can reach,
// while servers restart, links break and permissions change. After each step, every consumer must
// have finished exactly the messages that its own workers have acknowledged with permission, by the
// rules of the manual. No site may hear acks that do not concern it.
func TestAcksInAFleet(t *testing.T) {
	basetest.Slow(t)
	for seed := range uint64(basetest.Rounds(2)) {
		virtualtest.Case(t, fmt.Sprint(seed), func(t *testing.T) {
			w := &fleetRun{fleet: startFleet(t, seed), listens: seed%4 == 1 || seed%4 == 2}
			w.listen(-1)
			w.fill()
			for range basetest.Size(90, 150) {
				w.step()
			}
			if w.remoteAcks < 5 {
				t.Errorf("only %d acks have crossed a link or an import", w.remoteAcks)
			}
		})
	}
}

// fleetRun is a fleet, and the model of what its consumers have finished.
type fleetRun struct {
	*fleet
	jobs       []fleetJob
	finished   map[queue]int
	worked     map[*site][]queue // the consumers that have delivered to an edge, as far as its hub knows
	listens    bool
	listeners  map[*site]*nats.Subscription
	remoteAcks int
	history    []string
}

type queue struct {
	owner    *site
	consumer string
}

type fleetJob struct {
	queue
	worker *site
	reply  string // empty if a restart has ended the way of its ack
}

func pick[T any](w *fleetRun, list ...T) T { return list[w.random.IntN(len(list))] }

func (w *fleetRun) note(format string, args ...any) {
	w.history = append(w.history, fmt.Sprintf(format, args...))
}

func (w *fleetRun) fail(format string, args ...any) {
	w.t.Fatalf("%s, after\n%s", fmt.Sprintf(format, args...), strings.Join(w.history, "\n"))
}

func (w *fleetRun) step() {
	switch n := w.random.IntN(100); {
	case n < 38:
		w.take()
	case n < 70:
		w.acknowledge()
	case n < 82:
		w.intrude()
	case n < 90:
		w.changeRights()
	case n < 95:
		w.cutOrMend()
	default:
		w.restartAny()
	}
	time.Sleep(time.Second)
	w.checkConsumers()
	w.checkListeners()
}

// take lets a worker take jobs. It gets none if a link is cut or a rule forbids it.
func (w *fleetRun) take() {
	q := queue{pick(w, append([]*site{w.hub, w.hub, w.tenant, w.far}, w.edges[:3]...)...), ""}
	q.consumer = pick(w, w.consumersOf(q.owner)...)
	worker := pick(w, append([]*site{q.owner, q.owner, w.hub, w.tenant, w.far, w.kiosk}, w.edges...)...)
	inbox, prefix := nats.NewInbox(), "$JS."+q.owner.name+".API"
	switch {
	case q.consumer == "s":
		inbox, worker = "work."+q.owner.name, w.office
	case q.consumer == "p":
		inbox = "push." + q.owner.name
	case worker == q.owner:
		prefix = "$JS.API"
	case worker == w.tenant && q.owner == w.hub:
		prefix = "fromA"
	case worker == w.tenant || worker == w.far:
		return
	}
	sub := servertest.Subscribe(w.t, worker.nc, inbox, "")
	if q.consumer == "w" {
		published(w.t, worker.nc, &nats.Msg{Subject: prefix + ".CONSUMER.MSG.NEXT.ORDERS.w", Reply: inbox, Data: []byte(`{"batch":2,"expires":500000000}`)})
	}
	for m, err := sub.NextMsg(time.Second); err == nil; m, err = sub.NextMsg(time.Second) {
		if m.Reply != "" {
			w.note("%s gets %s from %s", worker.name, m.Reply, q.owner.name)
			w.jobs = append(w.jobs, fleetJob{q, worker, m.Reply})
			base.Put(&w.worked, worker, append(w.worked[worker], q))
		}
	}
	if err := sub.Unsubscribe(); err != nil {
		w.t.Fatal(err)
	}
}

// acknowledge lets workers finish some jobs, and leaves the others for later.
func (w *fleetRun) acknowledge() {
	for n := 2; n > 0 && len(w.jobs) > 0; n-- {
		i := w.random.IntN(len(w.jobs))
		j := w.jobs[i]
		if j.reply == "" {
			continue
		}
		m := &nats.Msg{Subject: j.reply, Reply: pick(w, "", nats.NewInbox()), Data: []byte(pick(w, "+ACK", "+TERM "+j.owner.name+" "+j.worker.name))}
		if w.random.IntN(4) == 0 && !j.owner.deaf && (j.worker == j.owner || j.worker != w.tenant && j.worker != w.office) {
			m = &nats.Msg{Subject: "out." + j.owner.name, Header: nats.Header{"Weir-Ack": {j.reply}}}
		}
		counts := j.worker == j.owner || !j.worker.isCut && !j.owner.isCut && !j.owner.deaf && w.mayAcknowledge(j.worker, j.queue, true)
		w.note("%s acknowledges %s of %s on %.12s, which counts: %v", j.worker.name, j.reply, j.owner.name, m.Subject, counts)
		published(w.t, j.worker.nc, m)
		if counts {
			w.jobs = slices.Delete(w.jobs, i, i+1)
			base.Put(&w.finished, j.queue, w.finished[j.queue]+1)
			if j.worker != j.owner {
				w.remoteAcks++
			}
		}
	}
}

func matchesAny(subj string, patterns []string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return subject.Match(subj, p) })
}

func (e *site) mayPublish(subj string) bool {
	return (e.allow == nil || matchesAny(subj, e.allow)) && !matchesAny(subj, e.deny)
}

// mayAcknowledge is the table in docs/developers/rare-cases/configuration.md. Sites without rules
// may do everything.
func (w *fleetRun) mayAcknowledge(e *site, q queue, knowsTimestamp bool) bool {
	ack := "$JS.ACK.ORDERS." + q.consumer + ".1.1.1.1.1"
	pull := "API.CONSUMER.MSG.NEXT.ORDERS." + q.consumer
	isPullDenied := matchesAny("$JS."+pull, e.deny) // that holds under every domain
	mayPull := q.owner == w.hub && e.mayPublish("$JS.hub."+pull) && !isPullDenied
	return !matchesAny(ack, e.deny) && (e.mayPublish(ack) || slices.Contains(w.worked[e], q) || mayPull && knowsTimestamp)
}

// intrude lets the edges try what their rules forbid.
func (w *fleetRun) intrude() {
	for _, j := range w.jobs {
		if j.owner != w.hub || j.consumer == "s" || j.reply == "" {
			continue
		}
		meta, err := (&nats.Msg{Reply: j.reply, Sub: new(nats.Subscription)}).Metadata()
		if err != nil {
			w.fail("clients cannot read %s: %v", j.reply, err)
		}
		at := pick(w, 0, meta.Timestamp.UnixNano())
		ack := fmt.Sprintf("$JS.ACK.ORDERS.%s.1.%d.%d.%d.0", j.consumer, meta.Sequence.Stream, meta.Sequence.Consumer, at)
		if !w.mayAcknowledge(w.kiosk, j.queue, at != 0) {
			m := pick(w, &nats.Msg{Subject: ack}, &nats.Msg{Subject: "out.hub", Header: nats.Header{"Weir-Ack": {ack}}})
			w.note("the kiosk forges %s on %.12s", ack, m.Subject)
			published(w.t, w.kiosk.nc, m)
		}
	}
	for _, e := range w.edges {
		if slices.Contains(e.deny, "$JS.API.>") {
			m, err := e.nc.Request("$JS.hub.API.CONSUMER.CREATE.ORDERS.x",
				[]byte(`{"stream_name":"ORDERS","config":{"name":"x","ack_policy":"explicit","metadata":{"weir.dead_letter":"$KV.cfg.price"}}}`), time.Second)
			if err == nil && !strings.Contains(string(m.Data), `"error"`) {
				w.fail("%s is denied the API, but has made a consumer that overwrites a key", e.name)
			}
		}
	}
}

func (w *fleetRun) changeRights() {
	e := pick(w, w.kiosk, pick(w, w.edges...))
	some := func(oneIn int, list ...string) []string {
		return slices.DeleteFunc(list, func(string) bool { return w.random.IntN(oneIn) > 0 })
	}
	before := e.permissions()
	e.allow = append(some(4, "$JS.ACK.>", "$JS.ACK.ORDERS.w.>", "$JS.hub.API.CONSUMER.MSG.NEXT.ORDERS.w", "$JS.API.>", "$JS.>"),
		"_INBOX.>", "push.>", "out.>", "$JS.edge0.API.>", "$JS.edge1.API.>", "$JS.edge2.API.>")
	if w.random.IntN(5) == 0 {
		e.allow = nil
	}
	e.deny = append(some(8, "$JS.ACK.>", "$JS.ACK.ORDERS.p.>", "$JS.>"), some(3, "$JS.API.>")...)
	e.deaf = w.random.IntN(8) == 0
	if e.permissions() != before {
		delete(w.worked, e)
	}
	w.note("%s gets%s", e.name, e.permissions())
	w.configure()
	time.Sleep(40 * time.Second) // an edge pauses after a refusal
}

func (w *fleetRun) cutOrMend() {
	e := pick(w, w.edges...)
	e.line.set(true)
	time.Sleep(time.Second)
	e.isCut = !e.isCut && w.random.IntN(3) == 0
	e.line.set(e.isCut)
	w.note("the link of %s breaks, and stays down: %v", e.name, e.isCut)
	time.Sleep(10 * time.Second)
}

func (w *fleetRun) restartAny() {
	i := w.random.IntN(len(w.Servers))
	w.note("server %d restarts", i)
	w.restart(i, w.random.IntN(2) == 0)
	w.listen(i)
	for _, e := range w.edges {
		if e.hubServer == i {
			delete(w.worked, e)
		}
	}
	// Acks through a service import, and between two clusters of Weir, do not outlast a restart.
	for n, j := range w.jobs {
		if i <= w.far.server && (j.consumer == "s" || j.worker != j.owner && (j.worker == w.far || j.owner == w.far)) {
			w.jobs[n].reply = ""
		}
	}
}

func (w *fleetRun) checkConsumers() {
	for _, s := range w.sites {
		for _, name := range w.consumersOf(s) {
			var info nats.ConsumerInfo
			if err := json.Unmarshal(mustAPI(w.t, s.nc, "CONSUMER.INFO.ORDERS."+name, ""), &info); err != nil {
				w.t.Fatal(err)
			}
			if got, want := fleetOrders-int(info.NumPending)-info.NumAckPending, w.finished[queue{s, name}]; got != want {
				w.fail("consumer %s of %s has finished %d messages, and its workers %d", name, s.name, got, want)
			}
		}
	}
}

// listen subscribes to all acks on the edges and as the tenant, on one server or on all.
func (w *fleetRun) listen(server int) {
	for _, s := range append([]*site{w.tenant}, w.edges...) {
		if (w.listens || s == w.tenant) && (server < 0 || s.server == server) {
			base.Put(&w.listeners, s, servertest.Subscribe(w.t, s.nc, "$JS.ACK.>", ""))
		}
	}
}

func (w *fleetRun) checkListeners() {
	for s, sub := range w.listeners {
		for m, err := sub.NextMsg(time.Millisecond); err == nil; m, err = sub.NextMsg(time.Millisecond) {
			if words := strings.Fields(string(m.Data)); len(words) == 3 && !slices.Contains(words, s.name) {
				w.fail("%s hears an ack that %s has sent to %s", s.name, words[2], words[1])
			}
		}
	}
}
