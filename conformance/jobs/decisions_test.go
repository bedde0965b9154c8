package jobs

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/conformance/internal/nemesis"
	"weir/conformance/internal/trial"
	"weir/conformance/procs"
	"weir/jobs"
)

// In these cases, the server decides between calls that meet, or between queues with one name.
var decisionCases = slices.Concat(
	onBoth("a key is added delayed and at once", oneKeyOneJob),
	[]jobCase{
		{"a cancel meets the end of its job", named, cancelMeetsTheEnd},
		{"a cancel of jobs ahead without advisories", setup{named: true, extra: declarers}, cancelAhead("reader", false)},
		{"a cancel of jobs ahead in an operator's queue", setup{}, cancelAhead("admin", false)},
		{"a cancel of jobs ahead while the worker is away", named, cancelAhead("admin", true)},
		{"a call is one request", named, oneRequestEach},
		{"large jobs and outputs", named, largeJobs},
		{"an advisory about another job", named, falseAdvisory},
		{"full dead letters", named, fullDeadLetters},
		{"tracked jobs through an import", setup{named: true, extra: imports}, throughAnImport},
		{"one name at hub and edge", named, hubAndEdge},
	},
)

func oneKeyOneJob(s *scene) {
	const keys = 100
	now, later := s.start(), s.start()
	var calls [keys][2]int
	for i := range calls {
		key := fmt.Sprint(i)
		calls[i] = [2]int{now.send("add", with{"key": key}), later.send("add", with{"key": key, "delay": 3600_000})}
	}
	for _, ids := range calls {
		a, b := now.succeeded(ids[0]), later.succeeded(ids[1])
		s.equal("one is a duplicate, and both name one job", []bool{a.Duplicate != b.Duplicate, a.Ref == b.Ref}, []bool{true, true})
	}
	s.awaitCount(s.stream, keys)
}

// cancelMeetsTheEnd cancels jobs as they succeed with a follow-up, or fail for good.
func cancelMeetsTheEnd(s *scene) {
	const n = 60
	worker, admin := s.start().work(with{"concurrency": n}), s.start()
	admin.call("declare", with{"name": "next"})
	followUp := admin.call("subject", nil).Subject
	admin.call("declare", with{"name": "mail"})
	var refs []string
	for i := range n {
		refs = append(refs, admin.add(with{"track": true, "data": with{"wait": true, "result": followUp, "permanent": i%2 == 1}}))
	}
	worker.await(n, "started")
	var cancels []int
	for i, ref := range refs {
		if i == n/4 {
			worker.send("release", nil)
		}
		cancels = append(cancels, admin.send("cancel", with{"ref": ref}))
	}
	states := map[jobs.State]int{}
	for i, id := range cancels {
		want := []jobs.State{jobs.Done, jobs.Dead}[i%2]
		if string(admin.succeeded(id).Value) == "true" {
			want = jobs.Cancelled
		}
		admin.awaitState(refs[i], want)
		states[want]++
	}
	worker.stop()
	admin.awaitCounts(jobs.Counts{Dead: states[jobs.Dead], Ended: n - states[jobs.Dead]})
	s.awaitCount("QUEUE_next", uint64(states[jobs.Done]))
}

// cancelAhead cancels jobs that a worker has taken ahead, and then gives it room for them.
func cancelAhead(user string, isAway bool) func(*scene) {
	return func(s *scene) {
		admin := s.start()
		line := nemesis.StartLine(s.T, strings.TrimPrefix(s.cluster.URLs(), "nats://"))
		p := s.startAt(s.lang, user, "nats://"+line.Addr().String())
		if s.named {
			p.call("open", with{"name": "mail"})
		}
		admin.add(with{"key": "first", "data": with{"wait": true}})
		cancelled := []string{admin.add(with{"key": "plain"}), admin.add(with{"key": "tracked", "track": true})}
		last := admin.add(with{"key": "last"})
		p.work(with{"concurrency": 1, "prefetch": 3}).await(1, "started")
		admin.awaitState(last, jobs.Running)
		if isAway {
			p.call("count", nil) // its answer follows the deliveries
			line.Block()
		}
		for _, ref := range cancelled {
			admin.returns("cancel", with{"ref": ref}, true)
		}
		s.hold(300 * time.Millisecond) // beyond the time for which a delivery lets a job begin
		p.call("release", nil)
		line.Mend()
		s.equal("the second job that begins", p.await(2, "started")[1].Key, "last")
		s.equal("the errors", p.seen("error"), []event{})
	}
}

func oneRequestEach(s *scene) {
	p := s.start()
	requests := trial.Must(s.nc.SubscribeSync("$JS.API.>"))
	s.nc.Flush()
	var items []with
	for i := range 500 {
		items = append(items, with{"key": fmt.Sprint(i), "track": true})
	}
	job := with{"ref": "default.mail.7"}
	for _, c := range []struct {
		call    string
		options with
	}{
		{"addMany", with{"items": items}}, {"add", with{"key": "7", "delay": 1000}}, {"get", job}, {"count", nil},
		{"list", with{"state": "waiting"}}, {"retry", job}, {"cancel", job}, {"removeJob", job}, {"repeats", nil},
		{"repeat", with{"name": "n", "every": 3600_000}}, {"clear", allTenants},
	} {
		p.call(c.call, c.options)
		s.nc.Flush()
		n, _, _ := requests.Pending()
		s.equal("the requests of "+c.call, n, 1)
		for range n {
			trial.Must(requests.NextMsgWithContext(s.ctx))
		}
	}
}

func largeJobs(s *scene) {
	p := s.start()
	text := strings.Repeat("x", 800_000)
	ref := p.add(with{"track": true, "data": with{"output": text}})
	p.add(with{"data": text})
	s.equal("the size of the data", len(p.awaitState(ref, jobs.Waiting).Data), len(text)+len(`{"output":""}`))
	listed := p.list("waiting", with{})
	s.equal("the listed jobs", len(listed), 2)
	p.work(nil)
	s.equal("the size of the output", len(value[string](p, "wait", with{"ref": ref})), len(text))
}

func falseAdvisory(s *scene) {
	p := s.start().work(nil)
	ref := p.add(with{"track": true, "data": with{"wait": true, "output": 1}})
	advisory := fmt.Appendf(nil, `{"stream_seq":%d}`, p.await(1, "started")[0].Seq)
	asks := trial.Must(s.nc.SubscribeSync("$JS.API.JOB.USE.ALIVE.>"))
	for range 2 { // the second request follows the answer to the first
		s.nc.Publish("$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.QUEUE_mail.workers", advisory)
		trial.Must(asks.NextMsgWithContext(s.ctx))
	}
	p.call("release", nil)
	p.returns("wait", with{"ref": ref}, 1)
	s.equal("the runs", len(p.seen("started")), 1)
}

func fullDeadLetters(s *scene) {
	s.settings = with{"maxJobs": 3, "maxRunning": 1}
	p := s.start().work(nil)
	for range 3 {
		p.awaitState(p.add(with{"data": dies}), jobs.Dead)
	}
	p.awaitState(p.add(with{"data": dies}), jobs.GivenUp)
	p.add(nil)
	p.await(1, "done")
	p.awaitCounts(jobs.Counts{GivenUp: 1, Dead: 3})
	s.equal("the listed jobs", len(p.list("given_up", with{})), 1)
}

const imports = `accounts {
	A { jetstream: enabled, users: [ { user: admin, password: secret } ]
		exports: [ { service: "$JS.API.>", response_type: stream }, { service: "$JS.ACK.>" }, { service: "queue.>" } ] }
	B { users: [ { user: guest, password: secret } ], imports: [
		{ service: { account: A, subject: "$JS.API.>" }, to: "JS.A.API.>" }
		{ service: { account: A, subject: "$JS.ACK.>" } }, { service: { account: A, subject: "queue.>" } } ] }
}`

func throughAnImport(s *scene) {
	p := s.startAs(s.lang, "guest")
	p.call("declare", with{"name": "mail", "settings": with{"api": "JS.A.API"}})
	ref := p.work(nil).add(with{"track": true, "data": with{"progress": []int{5}, "output": 1}})
	p.returns("wait", with{"ref": ref}, 1)
	p.stop()
	s.equal("the runs and errors", []int{len(p.seen("started")), len(p.seen("error"))}, []int{1, 0})
}

func hubAndEdge(s *scene) {
	address := procs.FreeAddress(s.T)
	remote := fmt.Sprintf(`leafnodes { remotes: [ { url: "nats://%s" } ] }`, address)
	start := func(spec procs.Spec) *program {
		spec.Bin, spec.Nodes = trial.Weir, 1
		return s.startAt(s.lang, "admin", procs.Run(s.ctx, s.T, spec).URLs())
	}
	hub := start(procs.Spec{NodeNames: "hub", JetStream: "domain: hub", Extra: fmt.Sprintf("leafnodes { listen: %q }", address)})
	edge := start(procs.Spec{NodeNames: "edge", JetStream: "domain: edge", Extra: remote})
	hub.call("declare", with{"name": "mail"})
	s.eventually("the edge reaches the hub", func(context.Context) error {
		if e := edge.answer(edge.send("declare", with{"name": "mail", "settings": with{"api": "$JS.hub.API"}})); e.Error != "" {
			return fmt.Errorf("%s", e.Error)
		}
		return nil
	})
	edge.call("declare", with{"name": "mail"})
	edge.add(nil)
	hub.add(nil)
	hub.add(nil)
	edge.returns("clear", allTenants, 1)
	hub.returns("clear", allTenants, 2)

	began := time.Now()
	start(procs.Spec{NodeNames: "bare", Core: true, Extra: remote}).refused("declare", with{"name": "mail", "settings": with{"api": "$JS.none.API"}}, "behind a leaf node")
	s.equal("it is refused soon", time.Since(began) < 25*time.Second, true)
}
