package main

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// cancel returns the code of the error, 0 for a success, or -1 without an answer.
func (s scene) cancel(seq uint64) int {
	var answer api.Response
	m, err := s.js.Conn().Request("$JS.API.STREAM.MSG.DELETE."+s.name, fmt.Appendf(nil, `{"no_erase":true,"cancel":{"consumer":"c","seq":%d}}`, seq), 15*time.Second)
	if err != nil || json.Unmarshal(m.Data, &answer) != nil {
		return -1
	}
	if answer.Error != nil {
		return int(answer.Error.ErrCode)
	}
	return 0
}

// race adds a job, and starts a cancel, a worker and a disturbance within a few milliseconds. It
// returns the result of the cancel, and whether a worker has got the job.
func (s scene) race(c jetstream.Consumer, random *rand.Rand, disturb func()) (code int, delivered bool) {
	ack, err := s.js.Publish(s.t.Context(), s.name+".0", nil)
	s.check(err)
	work := func() {
		if job, err := c.Next(jetstream.FetchMaxWait(100 * time.Millisecond)); err == nil {
			meta, _ := job.Metadata() // every job has some
			delivered = delivered || meta.Sequence.Stream == ack.Sequence
			s.check(job.Ack())
		}
	}
	var all sync.WaitGroup
	for _, act := range []func(){work, disturb, func() { code = s.cancel(ack.Sequence) }} {
		pause := time.Duration(random.IntN(8000)) * time.Microsecond
		all.Go(func() {
			time.Sleep(pause)
			act()
		})
	}
	all.Wait()
	work()
	return code, delivered
}

func startSlowShop(t *testing.T) *shop {
	s := startClusterShop(t)
	for i := range 9 {
		virtualtest.Network(t).SetDelay(fmt.Sprint("n", 1+i/3), fmt.Sprint("n", 1+i%3), 2*time.Millisecond)
	}
	return s
}

func TestCancelsRaceWithWorkers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, random := startSlowShop(t), rand.New(rand.NewPCG(1, 2))
		for i, options := range [][]string{nil, {"weir.retry_after=1s"}, {"weir.fair_by=subject:2"}, {"weir.order_by=subject:2"}} {
			jobs := s.scene(fmt.Sprint("Q", i), streamConfig{Retention: jetstream.RetentionPolicy(i % 3)})
			c, codes := jobs.consumer(consumerConfig{}, options...), map[int]int{}
			for round := range 30 * basetest.Rounds(1) {
				code, delivered := jobs.race(c, random, []func(){func() {}, jobs.move}[round%2])
				codes[code]++
				if delivered == (code == 0) || code == 60019 {
					t.Errorf("%v, round %d: result %d, delivered: %v", options, round, code, delivered)
				}
			}
			if codes[0] == 0 || codes[60017] == 0 {
				t.Errorf("%v: one side has always won: %v", options, codes)
			}
		}
	})
}

func TestCancelsRaceWithKills(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, random := startSlowShop(t), rand.New(rand.NewPCG(3, 4))
		for round := range basetest.Rounds(4) {
			jobs, victim := s.scene(fmt.Sprint("Q", round), streamConfig{}), 1+random.IntN(2)
			c := jobs.consumer(consumerConfig{MaxDeliver: round % 2 * 5})
			code, delivered := jobs.race(c, random, func() { s.cluster.Kill(victim) })
			s.cluster.Start(victim)
			s.cluster.Ready(victim)
			if code != 0 {
				code = jobs.cancel(1)
			}
			if _, err := c.Next(jetstream.FetchMaxWait(time.Second)); code == 0 && (delivered || err == nil) {
				t.Errorf("round %d: the job was cancelled and delivered", round)
			}
		}
	})
}

// Jobs 1 to 3 were handed back, a worker has job 4, and job 5 waits.
func TestPlannedMovesChangeNothingForACancel(t *testing.T) {
	moves := map[string]func(*shop, scene, jetstream.Consumer){
		"none":     func(*shop, scene, jetstream.Consumer) {},
		"stepdown": func(_ *shop, jobs scene, _ jetstream.Consumer) { jobs.move() },
		"twice": func(_ *shop, jobs scene, _ jetstream.Consumer) {
			jobs.move()
			time.Sleep(50 * time.Millisecond)
			jobs.move()
		},
		"stop": func(s *shop, jobs scene, c jetstream.Consumer) {
			s.cluster.Stop(jobs.runner(c))
		},
	}
	for name, move := range moves {
		virtualtest.Case(t, name, func(t *testing.T) {
			s := startSlowShop(t)
			s.scene("DEAD", streamConfig{})
			for i, options := range [][]string{
				nil, {"weir.fair_by=subject:2"}, {"weir.dead_letter=DEAD.jobs"}, {"weir.order_by=subject"},
			} {
				jobs := s.scene(fmt.Sprint("Q", i), streamConfig{})
				var cfg consumerConfig
				if metadata(options...)["weir.dead_letter"] != "" {
					cfg.MaxDeliver = 5
				}
				c := jobs.consumer(cfg, options...)
				for jobs.runner(c) == 0 { // the server of the client must not stop
					jobs.move()
				}
				for key := range 5 {
					jobs.publish(jobs.name, key)
				}
				var taken []jetstream.Msg
				for range 4 {
					taken = append(taken, jobs.take(c, 1, nil))
				}
				for j, delay := range []time.Duration{time.Hour, 20 * time.Second, 0} {
					jobs.check(taken[j].NakWithDelay(delay))
				}
				time.Sleep(50 * time.Millisecond)
				move(s, jobs, c)
				time.Sleep(50 * time.Millisecond)
				for j, want := range []int{0, 0, 0, 60017, 0} {
					if got := jobs.cancel(uint64(j + 1)); got != want {
						t.Errorf("%v: the cancel of job %d gives %d, want %d", options, j+1, got, want)
					}
				}
				if job, err := c.Next(jetstream.FetchMaxWait(25 * time.Second)); err == nil {
					t.Errorf("%v: a worker gets %s", options, job.Reply())
				}
				if name == "stop" {
					return
				}
			}
		})
	}
}

// runner returns the index of the server that runs a consumer.
func (s scene) runner(c jetstream.Consumer) int {
	info, err := c.Info(s.t.Context())
	s.check(err)
	return int(info.Cluster.Leader[1] - '1')
}

// A worker may have a job whose delivery was lost in a crash. A planned move does not change that.
func TestCancelWaitsAfterACrash(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{})
		c := jobs.consumer(consumerConfig{AckWait: 20 * time.Second})
		jobs.send(2)
		for jobs.runner(c) == 0 {
			jobs.move()
		}
		s.cluster.Kill(jobs.runner(c))
		time.Sleep(8 * time.Second)
		jobs.move()
		s.weir("", 0, "has just moved.* Cancelled 1 job", "jobs", "cancel", "JOBS", "c", "1", "-f")
	})
}

func TestCancelNeedsTheRightToDelete(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := &site{t: t, Reloaded: servertest.StartReloaded(t, `jetstream { streams { A { consumers { c {} } }, B { deny_delete: true, consumers { c {} } } } }
			authorization { users: [{user: app, password: pw, permissions { publish { deny: "$JS.API.STREAM.MSG.DELETE.A" } }}] }`)}
		s.app = s.User("app")
		for stream, want := range map[string]string{"A": "no permission to publish to $JS.API.STREAM.MSG.DELETE.A", "B": "message delete not permitted"} {
			s.publish(stream, 1, "job")
			newDesk(t).want("jobs cancel "+stream+" c 1 -f --user app --password pw -s "+s.ClientURL(), 1, want)
			s.has(stream, words{"job": 1})
		}
	})
}

func TestCancelledJobsLeaveTheCountsOfKeys(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		for i, option := range []string{"weir.fair_by=subject:2", "weir.order_by=subject:2"} {
			jobs := s.scene(fmt.Sprint("Q", i), streamConfig{})
			for _, key := range []int{0, 0, 0, 0, 0, 0, 1, 1, 2, 3} {
				s.publish(jobs.name, key)
			}
			c := jobs.consumer(consumerConfig{MaxDeliver: 5}, option)
			first := jobs.take(c, 1, nil)
			jobs.take(c, 3, nil)
			for n, seq := range []string{"4", "8", "2", "5"} {
				if n == 3 { // the next runner has only counts in memory
					jobs.move()
				}
				s.weir("", 0, "Cancelled", "jobs", "cancel", jobs.name, "c", seq, "-f")
				s.weir("", 0, fmt.Sprintf(" c %d 0 4 0 ", 5-n), "jobs", "list", jobs.name)
			}
			s.check(first.Ack())
			jobs.take(c, 2, jetstream.Msg.Ack)
		}
	})
}

// The server of the runner is lost after it has agreed, and before it has applied the delete.
func TestCancelWithoutConfirmationIsNoSuccess(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{})
		jobs.consumer(consumerConfig{})
		for request, server := range map[string]string{"STREAM.LEADER.STEPDOWN.JOBS": "n1", "CONSUMER.LEADER.STEPDOWN.JOBS.c": "n2"} {
			servertest.Ask(t, s.js.Conn(), api.Prefix+request, `{"placement":{"preferred":"`+server+`"}}`) // it may be there already
			time.Sleep(time.Second)
		}
		jobs.send(1)
		time.Sleep(time.Second)
		for _, other := range []string{"n2", "n3"} {
			virtualtest.Network(t).SetLine("n1", other, virtual.Line{Delay: 20 * time.Millisecond})
		}
		result := make(chan int)
		go func() { result <- jobs.cancel(1) }()
		time.Sleep(55 * time.Millisecond)
		s.cluster.Kill(1)
		if code := <-result; code != 60019 {
			t.Errorf("result %d", code)
		}
	})
}
