package sim

import (
	"cmp"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/router"
	"weir/internal/state/msg"
)

// Slow workers read as stock clients do: they keep a buffer full that holds work for several ack
// waits. They are clients of the first node, and faults hit the other nodes.
const (
	slowJobs    = 600
	slowKeys    = 150
	slowBuffer  = 50
	slowWork    = 200 * time.Millisecond
	slowAckWait = 3 * time.Second
)

// slowWorkers are the workers of one consumer of the stream JOBS.
type slowWorkers struct {
	*world
	// finish answers a job that is done.
	finish func(job task)

	mu      sync.Mutex
	buffers [][]task
	asked   []int       // messages that each worker has pulled and not received
	askedAt []time.Time // of its last pull
}

// withSlowWorkers runs a cluster with the streams JOBS and DONE, all jobs, and a consumer of them.
func withSlowWorkers(t *testing.T, seed uint64, consumer api.ConsumerConfig, run func(*slowWorkers)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(Options{Seed: seed, Nodes: 3, Wait: synctest.Wait, Logf: t.Logf, Debug: *debug})
		w.storage = api.FileStorage
		consumer.Name, consumer.AckPolicy, consumer.AckWait = "slow", cmp.Or(consumer.AckPolicy, api.AckExplicit), cmp.Or(consumer.AckWait, slowAckWait)
		w.history.asks = []*ask{
			{subject: "STREAM.CREATE.JOBS", body: plainStream("JOBS", "job.>", 3)},
			{subject: "STREAM.CREATE.DONE", body: plainStream("DONE", "done", 3)},
			{subject: "CONSUMER.CREATE.JOBS.slow", body: api.ConsumerCreateRequest{Stream: "JOBS", Config: consumer}},
		}
		made := func() bool {
			w.history.askNext(w.nodes[0], 3)
			return w.history.made(3)
		}
		if w.startAll() && w.form() && w.eventually(formTime, made) {
			for i := range slowJobs {
				w.nodes[0].say(fmt.Sprint("job.", i%slowKeys), "", nil, []byte(strconv.Itoa(i)))
			}
			run(&slowWorkers{world: w})
		} else {
			w.fail("the streams were not made")
		}
		w.stopAll()
		for _, f := range w.failures() {
			t.Error(f)
		}
	})
}

// hire starts workers.
func (s *slowWorkers) hire(n int) {
	s.buffers, s.asked, s.askedAt = make([][]task, n), make([]int, n), make([]time.Time, n)
	l := s.nodes[0].life
	for i := range n {
		l.client.subscribe(fmt.Sprint("worker.", i), func(m *message) {
			s.mu.Lock()
			defer s.mu.Unlock()
			if number, err := strconv.Atoi(string(m.Payload)); err == nil {
				s.buffers[i], s.asked[i] = append(s.buffers[i], task{number, string(m.Reply)}), max(s.asked[i]-1, 0)
			} else { // a status ends the pull
				s.asked[i] = 0
			}
		})
	}
}

// work has each worker do one job, and refill its buffer if that is half empty.
func (s *slowWorkers) work() {
	const pullTime = 5 * time.Second
	for i := range s.buffers {
		s.mu.Lock()
		jobs := s.buffers[i][:min(1, len(s.buffers[i]))]
		s.buffers[i] = s.buffers[i][len(jobs):]
		if now().Sub(s.askedAt[i]) > pullTime {
			s.asked[i] = 0
		}
		room := slowBuffer - len(s.buffers[i]) - s.asked[i]
		if room >= slowBuffer/2 {
			s.asked[i], s.askedAt[i] = s.asked[i]+room, now()
		}
		s.mu.Unlock()
		for _, job := range jobs {
			s.finish(job)
		}
		if room >= slowBuffer/2 {
			s.nodes[0].say(apiPrefix+"CONSUMER.MSG.NEXT.JOBS.slow", fmt.Sprint("worker.", i), nil, fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, room, pullTime))
		}
	}
	sleep(slowWork)
}

// workFor has the workers work for a time.
func (s *slowWorkers) workFor(d time.Duration) {
	for range d / slowWork {
		s.work()
	}
}

// workThroughFaults moves the consumer, and has other nodes die, pause and lag, one at a time.
// Afterwards all jobs have to be acknowledged within a time.
func (s *slowWorkers) workThroughFaults(within time.Duration) {
	for range 4 {
		s.workFor(s.between(time.Second, 2*slowAckWait))
		n := s.nodes[1+s.rand.IntN(2)]
		switch s.rand.IntN(4) {
		case 0:
			s.logf("move the consumer")
			s.nodes[0].say(apiPrefix+"CONSUMER.LEADER.STEPDOWN.JOBS.slow", "", nil, nil)
		case 1:
			s.crash(n)
		case 2:
			s.suspendOrResume(n)
		case 3:
			s.logf("%s lags", n.name)
			n.disk.setSlow(300 * time.Millisecond)
		}
		s.workFor(s.between(time.Second, 4*slowAckWait))
		if n.up() {
			s.mend(n)
		} else {
			s.startNode(n)
		}
	}
	s.finishWithin(within)
}

func (s *slowWorkers) finishWithin(limit time.Duration) {
	for end := now().Add(limit); ; s.work() {
		info := s.nodes[0].life.streamNamed("JOBS").ConsumerInfo("slow")
		switch {
		case info == nil:
			s.fail("the consumer was deleted")
		case info.AckFloor.Stream == slowJobs:
		case now().After(end):
			s.fail("after %v, jobs are acknowledged up to %d of %d", limit, info.AckFloor.Stream, slowJobs)
		default:
			continue
		}
		return
	}
}

// TestSlowWorkersKeepOrder wants no job done after a newer job of its key.
func TestSlowWorkersKeepOrder(t *testing.T) {
	eachSeed(t, *seeds/2, func(t *testing.T, seed uint64) {
		withSlowWorkers(t, seed, api.ConsumerConfig{Durable: "slow", Metadata: orderBySubject}, func(s *slowWorkers) {
			newest, runs := map[int]int{}, 0
			s.finish = func(job task) {
				if key := job.number % slowKeys; job.number < newest[key] {
					s.fail("job %d is done after %d", job.number, newest[key])
				} else {
					newest[key] = job.number
				}
				runs++
				s.nodes[0].say(job.reply, "", nil, nil)
			}
			s.hire(3)
			s.workThroughFaults(slowJobs * slowWork)
			if runs > slowJobs*5/4 { // the acks that a lost runner had not committed
				s.fail("%d runs for %d jobs", runs, slowJobs)
			}
		})
	})
}

// TestSlowWorkersStoreResults wants one result for each job, although all ack waits end in the
// workers' buffers.
func TestSlowWorkersStoreResults(t *testing.T) {
	eachSeed(t, *seeds/2, func(t *testing.T, seed uint64) {
		withSlowWorkers(t, seed, api.ConsumerConfig{Durable: "slow"}, func(s *slowWorkers) {
			s.finish = func(job task) {
				s.nodes[0].say("done", "", wire.HeaderBlock(router.AckHeader, job.reply), []byte(strconv.Itoa(job.number)))
			}
			s.hire(3)
			s.workThroughFaults(3 * slowJobs * slowWork)
			s.eventually(formTime, func() bool { return s.apart(plainStream("DONE", "done", 3)) == "" })
			s.eachContent("DONE", func(n *node, _ *replica.Stream, list []msg.Message) {
				results := map[string]bool{}
				for _, m := range list {
					results[string(m.Data)] = true
				}
				if len(list) != slowJobs || len(results) != slowJobs {
					s.fail("%s has %d results of %d jobs, want %d", n.name, len(list), len(results), slowJobs)
				}
			})
		})
	})
}

// TestEphemeralOutlivesItsClientsServer has the node of the workers stand still, or be cut off, for
// longer than the inactive threshold. They stay connected, so their consumer has to continue.
func TestEphemeralOutlivesItsClientsServer(t *testing.T) {
	eachSeed(t, max(*seeds/2, 2), func(t *testing.T, seed uint64) {
		withSlowWorkers(t, seed, api.ConsumerConfig{InactiveThreshold: 5 * time.Second}, func(s *slowWorkers) {
			home := s.nodes[0]
			s.finish = func(job task) { home.say(job.reply, "", nil, nil) }
			s.hire(3)
			s.workFor(s.between(time.Second, 3*time.Second))
			if seed%2 == 0 {
				s.suspendOrResume(home)
			}
			s.partition(home)
			sleep(s.between(20*time.Second, 50*time.Second))
			s.mend(home)
			s.finishWithin(3 * slowJobs * slowWork)

			// Without clients it still ends.
			gone := func() bool { return home.life.streamNamed("JOBS").ConsumerInfo("slow") == nil }
			if !s.eventually(90*time.Second, gone) {
				s.fail("the consumer stays without clients")
			}
		})
	})
}
