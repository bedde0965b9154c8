package jobs

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
	"weir/jobs"
)

// crashes describes a queue with one job that kills its worker each time, beside good jobs.
type crashes struct {
	attempts int  // of the queue
	job      with // the options of each job
	worker   with
	// runs is how often the bad job runs. The last run is alone, and the others are not.
	runs int
}

var crashCases = []jobCase{
	{"a crash with attempts on the queue", named, crashes{attempts: 3, runs: 3}.run},
	{"a crash with one attempt", named, crashes{attempts: 1, runs: 3}.run},
	{"a crash with attempts on the job", named, crashes{attempts: 4, job: with{"attempts": 2}, runs: 4}.run},
	{"a crash with attempts on the kind", named, crashes{attempts: 3, worker: with{"byKind": with{"mail": with{"attempts": 1}}}, runs: 3}.run},
	{"a crash with jobs that are taken ahead", named, crashes{attempts: 1, worker: with{"concurrency": 1, "prefetch": 20}, runs: 3}.run},
	{"a failure after a crash", named, failureAfterCrash},
	{"one attempt is lost with servers", setup{servers: 3, named: true}, lostWithServers},
}

func TestCrashes(t *testing.T) {
	t.Parallel()
	for _, c := range crashCases {
		for _, lang := range languages {
			t.Run(c.name+"/"+lang.name, func(t *testing.T) {
				t.Parallel()
				c.run(newScene(t, lang, c.setup))
			})
		}
	}
}

// TestCrashWithLastRelease checks that the workers of the last release take spare runs, too.
func TestCrashWithLastRelease(t *testing.T) {
	t.Parallel()
	for _, lang := range oldLanguages {
		t.Run(lang.name, func(t *testing.T) {
			t.Parallel()
			crashes{attempts: 1, runs: 3}.run(newScene(t, lang, named))
		})
	}
}

// declareQuick declares a queue whose jobs return sooner than a declaration can say.
func (s *scene) declareQuick(attempts int, ackWait time.Duration) *program {
	s.settings = with{"attempts": attempts, "retryAfter": []int{50}}
	p := s.start()
	config := s.consumer().Config
	config.AckWait = ackWait
	config.Metadata["weir.ack_wait_after_disconnect"] = "0s"
	trial.Must(s.js.UpdateConsumer(s.ctx, s.stream, config))
	return p
}

// open starts a program that leaves the settings of the queue as they are.
func (s *scene) open(urls string) *program {
	p := s.startAt(s.lang, "admin", urls)
	p.call("open", with{"name": "mail"})
	return p
}

func (p *program) kill() {
	p.Helper()
	p.equal("the kill", p.cmd.Process.Kill(), nil)
}

// plus returns the options of both. Those of more win.
func plus(options, more with) with {
	all := with{}
	maps.Copy(all, options)
	maps.Copy(all, more)
	return all
}

func (c crashes) run(s *scene) {
	const good = 9
	p := s.declareQuick(c.attempts, 30*time.Second)
	bad := p.add(plus(c.job, with{"key": "bad", "data": with{"hang": true}}))
	for range good {
		p.add(plus(c.job, waits))
	}
	options := plus(with{"concurrency": good + 1}, c.worker)
	for range c.runs - 1 {
		worker := s.open(s.cluster.URLs()).work(options)
		worker.await(1, "started")
		p.awaitCounts(jobs.Counts{Running: good + 1})
		worker.kill()
		p.awaitCounts(jobs.Counts{Retrying: good + 1})
	}

	worker := s.open(s.cluster.URLs())
	worker.call("release", nil)
	worker.work(options)
	s.eventually("the bad job runs", func(context.Context) error {
		if started := worker.seen("started"); !slices.ContainsFunc(started, func(e event) bool { return e.Key == "bad" }) {
			return fmt.Errorf("%d others have run", len(started))
		}
		return nil
	})
	s.equal("the running jobs", value[jobs.Counts](p, "count", nil).Running, 1)
	worker.kill()
	s.equal("its runs", p.awaitState(bad, jobs.Dead).Attempts, c.runs)

	worker = s.open(s.cluster.URLs())
	worker.call("release", nil)
	worker.work(options)
	s.awaitCount(s.stream, 0)
	p.awaitCounts(jobs.Counts{Dead: 1})
}

// failureAfterCrash lets handlers fail in a run beyond the limit of the job, and that of the queue.
func failureAfterCrash(s *scene) {
	p := s.declareQuick(2, 30*time.Second)
	fails := with{"data": with{"wait": true, "fail": "no luck"}}
	refs := []string{p.add(fails)}
	for running := 1; running <= 2; running++ {
		worker := s.open(s.cluster.URLs()).work(with{"concurrency": 2})
		worker.await(running, "started")
		worker.kill()
		if running == 1 {
			p.awaitState(refs[0], jobs.Retrying)
			refs = append(refs, p.add(plus(fails, with{"attempts": 1})))
		}
	}
	p.call("release", nil)
	p.work(nil)
	for i, ref := range refs {
		job := p.awaitState(ref, jobs.Dead)
		s.contains(job.Reason, "no luck")
		s.equal("the runs", job.Attempts, 3-i)
	}
	for _, e := range p.await(2, "started") {
		s.equal("the last attempt", e.LastAttempt, true)
	}
}

// lostWithServers loses deliveries in the server of their worker. Then a worker dies together with
// the server that delivers its jobs.
func lostWithServers(s *scene) {
	const n = 5
	s.declareQuick(1, 4*time.Second)
	nodes := s.cluster.Nodes
	leader := s.cluster.Named(s.consumer().Cluster.Leader)
	streamLeader := trial.Must(s.js.Stream(s.ctx, s.stream)).CachedInfo().Cluster.Leader
	follower := nodes[slices.IndexFunc(nodes, func(x *procs.Node) bool { return x != leader && x.Name != streamLeader })]
	p := s.open(leader.URL() + "," + s.cluster.URLs())
	worker := s.open(follower.URL() + "," + s.cluster.URLs()).work(with{"concurrency": n})
	p.add(nil)
	worker.await(1, "done")
	s.awaitCount(s.stream, 0)

	follower.Pause()
	p.call("addMany", with{"items": slices.Repeat([]with{{}}, n)})
	s.hold(300 * time.Millisecond) // for their deliveries
	follower.Kill()
	worker.await(1+n, "done")
	if err := follower.Start(); err != nil {
		s.Fatal(err)
	}
	if err := s.cluster.Ready(s.ctx); err != nil {
		s.Fatal(err)
	}
	s.awaitCount(s.stream, 0)

	for range n {
		p.add(waits)
	}
	worker.await(1+2*n, "started")
	s.cluster.Named(s.consumer().Cluster.Leader).Kill()
	worker.kill()
	p.call("release", nil)
	p.work(nil).await(n, "done")
	p.awaitCounts(jobs.Counts{})
}
