package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// to1970 is the error of a clock that has begun at 0 a few seconds ago.
func to1970() time.Duration { return time.Until(time.Unix(20, 0)) }

// startAlone starts a server without routes on a machine that the test controls.
func startAlone(t *testing.T, more string) *servertest.Cluster {
	text := fmt.Sprintf("server_name: n1, listen: \"127.0.0.1:-1\", jetstream { store_dir: %q }\n%s", t.TempDir(), more)
	c := &servertest.Cluster{T: t, Configs: []string{text}, Servers: make([]*server.Server, 1)}
	c.StartAll()
	return c
}

func startSingleShop(t *testing.T) *shop {
	s := &shop{t: t, cluster: startAlone(t, `http: "127.0.0.1:-1"`)}
	_, s.js = s.cluster.Connect(0)
	return s
}

func (s *shop) setClocks(ahead time.Duration) {
	for i := range s.cluster.Servers {
		s.cluster.SetClock(i, ahead)
	}
}

// bootWithClocks cuts the power of all servers, and starts them with wrong clocks.
func (s *shop) bootWithClocks(ahead time.Duration) {
	s.js.Conn().Close()
	for i, running := range s.cluster.Servers { // they keep their ports, so that clients find them
		s.cluster.Configs[i] = strings.Replace(s.cluster.Configs[i], `listen: "127.0.0.1:-1"`, fmt.Sprintf("listen: %q", strings.TrimPrefix(running.ClientURL(), "nats://")), 1)
		s.cluster.Kill(i)
	}
	s.setClocks(ahead)
	s.cluster.StartAll()
	_, s.js = s.cluster.Connect(0)
}

// waitingJobs are two jobs in each of several queues. A worker has taken both, and has put the
// second one off.
type waitingJobs struct {
	*shop
	began time.Time
}

const (
	jobAckWait = 2 * time.Minute
	jobDelay   = 3 * time.Minute
)

// queueKinds has the options of consumers that store or adopt their waits in different ways.
var queueKinds = map[string][]string{
	"PLAIN":    nil,
	"ORDERED":  {"weir.order_by=subject"},
	"RETRYING": {"weir.retry_after=1ms"},
	"WATCHING": {"weir.retry_after=1ms", "weir.ack_wait_after_disconnect=2m"},
}

func startWaitingJobs(s *shop) waitingJobs {
	fillQueues(s)
	return takeJobs(s)
}

func fillQueues(s *shop) {
	for name, options := range queueKinds {
		_, err := s.js.CreateStream(s.t.Context(), streamConfig{Name: name, Subjects: []string{name + ".*"}, Replicas: len(s.cluster.Servers)})
		s.check(err)
		scene{s, name}.consumer(consumerConfig{AckWait: jobAckWait}, options...)
		s.publish(name, 1)
		s.publish(name, 2)
	}
}

func takeJobs(s *shop) waitingJobs {
	time.Sleep(15 * time.Second) // the servers have compared their clocks
	w := waitingJobs{s, time.Now()}
	for name := range queueKinds {
		for _, answer := range []func(jetstream.Msg) error{jetstream.Msg.InProgress, func(m jetstream.Msg) error { return m.NakWithDelay(jobDelay) }} {
			m, err := w.consumerOf(name).Next()
			s.check(err)
			s.check(answer(m))
		}
	}
	time.Sleep(2 * time.Second)
	return w
}

func (w waitingJobs) consumerOf(stream string) jetstream.Consumer {
	c, err := w.js.Consumer(w.t.Context(), stream, "c")
	w.check(err)
	return c
}

// work acknowledges the jobs that come in a time, and returns after how long each has come.
func (w waitingJobs) work(d time.Duration) map[string]time.Duration {
	came := map[string]time.Duration{}
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		for name := range queueKinds {
			m, err := w.consumerOf(name).Next(jetstream.FetchMaxWait(250 * time.Millisecond))
			if !errors.Is(err, nats.ErrTimeout) {
				w.check(err)
				w.check(m.Ack())
				came[m.Subject()] = time.Since(w.began)
			}
		}
	}
	return came
}

// wantOnTime checks that each job comes again when its wait is over, or a little later. With an
// order or a watch for disconnects, the ack wait begins again when the consumer moves.
func (w waitingJobs) wantOnTime(late time.Duration) {
	came := w.work(jobDelay + late - time.Since(w.began))
	for name := range queueKinds {
		for job, due := range map[string]time.Duration{name + ".1": jobAckWait, name + ".2": jobDelay} {
			if after := came[job]; after < due || after > due+late {
				w.t.Errorf("%s is due after %v, and has come after %v (0s is never)", job, due, after)
			}
		}
	}
}

// After a power cut, machines without a battery boot with an old time, which NTP then corrects.
func TestJobsAfterABootWithAnOldClock(t *testing.T) {
	for servers, start := range map[string]func(*testing.T) *shop{"single": startSingleShop, "cluster": startClusterShop} {
		for name, ahead := range map[string]func() time.Duration{"1970": to1970, "30m": func() time.Duration { return -30 * time.Minute }} {
			virtualtest.Case(t, servers+"_"+name, func(t *testing.T) {
				w := startWaitingJobs(start(t))
				w.bootWithClocks(ahead())
				if came := w.work(5 * time.Second); len(came) > 0 {
					t.Errorf("these jobs have come early: %v", came)
				}
				for i := range w.cluster.Servers {
					w.cluster.SetClock(i, 0)
					time.Sleep(12 * time.Second)
				}
				w.wantOnTime(45 * time.Second)
			})
		}
	}
}

// Workers take jobs while the clocks are old, and the consumers begin again before the correction.
func TestJobsThatAreTakenWithAnOldClock(t *testing.T) {
	basetest.Slow(t)
	for servers, start := range map[string]func(*testing.T) *shop{"single": startSingleShop, "cluster": startClusterShop} {
		for name, ahead := range map[string]func() time.Duration{"1970": to1970, "2h": func() time.Duration { return -2 * time.Hour }} {
			virtualtest.Case(t, servers+"_"+name, func(t *testing.T) {
				s, by := start(t), ahead()
				fillQueues(s)
				s.bootWithClocks(by)
				w := takeJobs(s)
				s.bootWithClocks(by)
				time.Sleep(15 * time.Second)
				s.setClocks(0)
				w.wantOnTime(45 * time.Second)
			})
		}
	}
}

// Each server in turn has a wrong clock, and so hands its consumers to the others.
func TestOneClockOfThreeSteps(t *testing.T) {
	for _, by := range []time.Duration{2 * time.Hour, -2 * time.Hour} {
		virtualtest.Case(t, by.String(), func(t *testing.T) {
			w := startWaitingJobs(startClusterShop(t))
			for i := range 3 {
				w.cluster.SetClock(i, by)
				time.Sleep(8 * time.Second)
				w.cluster.SetClock(i, 0)
				time.Sleep(12 * time.Second)
			}
			w.wantOnTime(70 * time.Second)
		})
	}
}

// All clocks step, and the consumers move afterwards.
func TestAllClocksStep(t *testing.T) {
	for _, by := range []time.Duration{2 * time.Hour, -2 * time.Hour} {
		virtualtest.Case(t, by.String(), func(t *testing.T) {
			w := startWaitingJobs(startClusterShop(t))
			w.setClocks(by)
			time.Sleep(15 * time.Second)
			for name := range queueKinds {
				scene{w.shop, name}.move()
			}
			time.Sleep(time.Second)
			w.wantOnTime(25 * time.Second)
		})
	}
}

// The consumers have moved, and then the clocks are set one after the other. For a while, a server
// whose clock has not moved is outvoted.
func TestAllClocksStepInTurn(t *testing.T) {
	basetest.Slow(t)
	for last := range 3 {
		virtualtest.Case(t, fmt.Sprint(last), func(t *testing.T) {
			w := startWaitingJobs(startClusterShop(t))
			for name := range queueKinds {
				scene{w.shop, name}.move()
			}
			time.Sleep(time.Second)
			w.cluster.SetClock((last+1)%3, 2*time.Hour)
			w.cluster.SetClock((last+2)%3, 2*time.Hour)
			time.Sleep(15 * time.Second)
			w.cluster.SetClock(last, 2*time.Hour)
			w.wantOnTime(45 * time.Second)
		})
	}
}

// The store has jobs that are due in decades, as 0.9.0 left them after a boot in 1970.
func TestJobsFromTheFutureAreFreed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startSingleShop(t)
		s.bootWithClocks(-to1970())
		w := startWaitingJobs(s)
		w.bootWithClocks(0)
		time.Sleep(time.Second) // the consumers start
		for name := range queueKinds {
			w.weir("", 0, "retried", "jobs", "retry", name, "c")
		}
		if came := w.work(jobAckWait + 5*time.Second); len(came) != 2*len(queueKinds) {
			t.Errorf("only these jobs have come: %v", came)
		}
	})
}

// A plain consumer stores a nak as a delivery in the future. It stays so when the consumer gets an
// option for jobs, as in the stores of 0.9.0.
func TestDelayOutlastsTheFirstOptionForJobs(t *testing.T) {
	for _, like := range []string{"RETRYING", "WATCHING"} {
		virtualtest.Case(t, like, func(t *testing.T) {
			s := startSingleShop(t)
			c := putOffOne(s, consumerConfig{}, time.Hour)
			_, err := s.js.UpdateConsumer(t.Context(), "Q", consumerConfig{Durable: "c", Metadata: metadata(queueKinds[like]...)})
			s.check(err)
			s.bootWithClocks(0)
			c.wantAfter(time.Hour)
		})
	}
}

// putOff is a queue whose first job was put off.
type putOff struct{ waitingJobs }

func putOffOne(s *shop, cfg consumerConfig, delay time.Duration, options ...string) putOff {
	_, err := s.js.CreateStream(s.t.Context(), streamConfig{Name: "Q", Subjects: []string{"Q.*"}, Replicas: len(s.cluster.Servers)})
	s.check(err)
	scene{s, "Q"}.consumer(cfg, options...)
	s.publish("Q", 1)
	p := putOff{waitingJobs{s, time.Now()}}
	m, err := p.consumerOf("Q").Next()
	s.check(err)
	s.check(m.NakWithDelay(delay))
	time.Sleep(2 * time.Second)
	return p
}

// wantAfter checks that the next job comes so long after the nak.
func (p putOff) wantAfter(due time.Duration) {
	p.t.Helper()
	const late = 20 * time.Second
	for time.Since(p.began) < due+late {
		_, err := p.consumerOf("Q").Next(jetstream.FetchMaxWait(5 * time.Second))
		if errors.Is(err, nats.ErrTimeout) {
			continue
		}
		p.check(err)
		if after := time.Since(p.began); after < due {
			p.t.Errorf("the job is due after %v, and has come after %v", due, after)
		}
		return
	}
	p.t.Errorf("the job is due after %v, and has not come", due)
}

// The clock was right at the restart, so its step is no correction.
func TestClockStepsAfterARestart(t *testing.T) {
	for name, options := range queueKinds {
		for _, by := range []time.Duration{2 * time.Hour, -2 * time.Hour} {
			virtualtest.Case(t, name+by.String(), func(t *testing.T) {
				p := putOffOne(startSingleShop(t), consumerConfig{}, 5*time.Minute, options...)
				p.bootWithClocks(0)
				time.Sleep(2 * time.Second)
				p.setClocks(by)
				p.wantAfter(5 * time.Minute)
			})
		}
	}
}

// Only two servers return after a power cut, and the clock of the one without the consumer steps.
func TestOtherOfTwoClocksSteps(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		p := putOffOne(startClusterShop(t), consumerConfig{}, 5*time.Minute, queueKinds["RETRYING"]...)
		p.js.Conn().Close()
		for i := range 3 {
			p.cluster.Kill(i)
		}
		p.cluster.Start(0)
		p.cluster.Start(1)
		time.Sleep(30 * time.Second)
		_, p.js = p.cluster.Connect(0)
		other := map[string]int{"n1": 1, "n2": 0}[p.consumerOf("Q").CachedInfo().Cluster.Leader]
		p.cluster.SetClock(other, 2*time.Hour)
		time.Sleep(15 * time.Second)
		if _, err := p.consumerOf("Q").Next(jetstream.FetchMaxWait(5 * time.Second)); !errors.Is(err, nats.ErrTimeout) {
			t.Fatalf("the job has come early: %v", err)
		}
		p.js.Conn().Close()
		p.cluster.Kill(0)
		p.cluster.Kill(1)
		p.setClocks(0)
		p.cluster.StartAll() // the step has left nothing in the store
		_, p.js = p.cluster.Connect(0)
		p.wantAfter(5 * time.Minute)
	})
}

// A nak for decades leaves in the store what 0.9.0 left of a running job after a boot in 1970.
// A retry cannot tell the two apart, so it must not give the job up.
func TestLastDeliveryFromTheFutureNeedsAnotherAttempt(t *testing.T) {
	for name, options := range map[string][]string{"plain": nil, "job queue": queueKinds["RETRYING"]} {
		virtualtest.Case(t, name, func(t *testing.T) {
			cfg := consumerConfig{Durable: "c", MaxDeliver: 1, MaxAckPending: 1}
			p := putOffOne(startSingleShop(t), cfg, -to1970())
			cfg.Metadata = metadata(options...)
			_, err := p.js.UpdateConsumer(t.Context(), "Q", cfg)
			p.check(err)
			p.publish("Q", 2)
			p.bootWithClocks(0)
			time.Sleep(time.Second) // the consumer starts
			p.weir("", 0, "0 jobs", "jobs", "retry", "Q", "c")
			p.weir("", 1, "not waiting for a retry", "jobs", "retry", "Q", "c", "1")
			cfg.MaxDeliver = 2
			_, err = p.js.UpdateConsumer(t.Context(), "Q", cfg)
			p.check(err)
			p.weir("", 0, "1 job", "jobs", "retry", "Q", "c")
			m, err := p.consumerOf("Q").Next()
			p.check(err)
			if m.Subject() != "Q.1" {
				t.Errorf("%s has come", m.Subject())
			}
		})
	}
}

// The only replica is on a server whose clock stays wrong. After its restart, it has too few other
// clocks to know that.
func TestSingleReplicaKeepsItsWrongClock(t *testing.T) {
	for _, by := range []time.Duration{2 * time.Hour, -50 * time.Second} {
		virtualtest.Case(t, by.String(), func(t *testing.T) {
			s := startClusterShop(t)
			st, err := s.js.CreateStream(t.Context(), streamConfig{Name: "Q", Replicas: 1, Subjects: []string{"Q.*"}})
			s.check(err)
			scene{s, "Q"}.consumer(consumerConfig{}, queueKinds["RETRYING"]...)
			s.publish("Q", 1)
			wrong := map[string]int{"n1": 0, "n2": 1, "n3": 2}[st.CachedInfo().Cluster.Leader]
			s.cluster.SetClock(wrong, by)
			time.Sleep(15 * time.Second) // the servers have compared their clocks
			p := putOff{waitingJobs{s, time.Now()}}
			m, err := p.consumerOf("Q").Next()
			s.check(err)
			s.check(m.NakWithDelay(5 * time.Minute))
			time.Sleep(2 * time.Second)

			s.js.Conn().Close()
			s.cluster.Kill((wrong + 1) % 3)
			s.cluster.Kill(wrong)
			s.cluster.Start(wrong)
			time.Sleep(30 * time.Second)
			s.cluster.Start((wrong + 1) % 3)
			time.Sleep(15 * time.Second)
			_, s.js = s.cluster.Connect(wrong)
			p.wantAfter(5 * time.Minute)
		})
	}
}

// A server whose clock stays wrong restarts while another one is down, so it has too few clocks to
// know that. It gets the consumers, and learns the cluster's time when the third server returns.
func TestWrongClockRestartsWithoutAMajorityOfClocks(t *testing.T) {
	for _, by := range []time.Duration{-50 * time.Second, 50 * time.Second} {
		virtualtest.Case(t, by.String(), func(t *testing.T) {
			s := startClusterShop(t)
			s.cluster.SetClock(1, by)
			w := startWaitingJobs(s)
			s.restartSecondWithoutThird(slices.Sorted(maps.Keys(queueKinds))...)
			s.cluster.Start(2)
			time.Sleep(time.Second)
			w.wantOnTime(30 * time.Second)
		})
	}
}

// What such a server has stored meanwhile is in its own time, and moves to the right one.
func TestNakOnAWrongClockWithoutAMajorityOfClocks(t *testing.T) {
	for _, by := range []time.Duration{-2 * time.Hour, 2 * time.Hour} {
		virtualtest.Case(t, by.String(), func(t *testing.T) {
			s := startClusterShop(t)
			s.cluster.SetClock(1, by)
			q := s.scene("Q", streamConfig{})
			q.consumer(consumerConfig{}, queueKinds["RETRYING"]...)
			s.publish("Q", 1)
			s.restartSecondWithoutThird("Q")
			p := putOff{waitingJobs{s, time.Now()}}
			m, err := p.consumerOf("Q").Next()
			s.check(err)
			s.check(m.NakWithDelay(5 * time.Minute))
			time.Sleep(2 * time.Second)
			s.cluster.Start(2)
			time.Sleep(time.Second)
			p.wantAfter(5 * time.Minute)
		})
	}
}

// restartSecondWithoutThird stops the third server and restarts the second, which then runs the
// consumers of the streams.
func (s *shop) restartSecondWithoutThird(streams ...string) {
	s.cluster.Stop(2)
	s.cluster.Stop(1)
	s.cluster.Start(1)
	time.Sleep(12 * time.Second)
	for _, name := range streams {
		if (waitingJobs{shop: s}).consumerOf(name).CachedInfo().Cluster.Leader != "n2" {
			scene{s, name}.move()
		}
	}
	time.Sleep(time.Second)
}
