package endtoend

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// serverEnds are the ways in which a server ends.
var serverEnds = map[string]func(*servertest.Cluster, int){"stop": (*servertest.Cluster).Stop, "kill": (*servertest.Cluster).Kill}

// TestAnsweredRequestsAreNotRepeated ends the meta leader a second after it has answered requests.
func TestAnsweredRequestsAreNotRepeated(t *testing.T) {
	for name, end := range serverEnds {
		virtualtest.Case(t, name, func(t *testing.T) {
			r := servertest.StartAPICluster(t, 3)
			old := r.Stream("OLD", 3).Config
			time.Sleep(time.Minute)
			leader := 0
			for !r.Servers[leader].Node().MetaLeader().Here {
				leader++
			}
			r.App = r.At(t, (leader+1)%3)
			limited := `{"name":"A","num_replicas":3,"max_msgs":%d}`
			r.Refused(r.App, "STREAM.UPDATE.A", fmt.Sprintf(limited, 10), 10059)
			r.Must(r.App, "STREAM.CREATE.A", fmt.Sprintf(limited, 10))
			r.Must(r.App, "STREAM.UPDATE.A", fmt.Sprintf(limited, 1000))
			r.Publish("A", 100)
			r.Stream("OTHER", 3)
			r.Refused(r.App, "STREAM.CREATE.OVERLAP", `{"name":"OVERLAP","subjects":["OTHER.a"]}`, 10065)
			r.Must(r.App, "STREAM.DELETE.OTHER", nil)
			r.Must(r.App, "STREAM.CREATE.OLD", old)
			r.Must(r.App, "STREAM.DELETE.OLD", nil)
			time.Sleep(time.Second)
			end(r.Cluster, leader)
			time.Sleep(10 * time.Second)
			if a := r.Info("A"); a.Config.MaxMsgs != 1000 || a.State.Msgs != 100 {
				t.Errorf("the stream has %d messages, and a limit of %d", a.State.Msgs, a.Config.MaxMsgs)
			}
			r.Refused(r.App, "STREAM.INFO.OLD", nil, 10059)
			r.Refused(r.App, "STREAM.INFO.OVERLAP", nil, 10059)
		})
	}
}

// TestChangeInDoubtGetsAnError sends a request through a server without JetStream to a server that
// never answers.
func TestChangeInDoubtGetsAnError(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q, withoutJetStream := farWorkers[0].start(t)
		q.create(jetstream.ConsumerConfig{}, "")
		w := withoutJetStream()
		for i := range q.Servers {
			q.Host(i).Clock().Suspend()
			defer q.Host(i).Clock().Resume()
		}
		q.Refused(w.Conn, "STREAM.CREATE.NEW", `{"name":"NEW"}`, 10008)
	})
}

// TestOldAcksFinishNoNewJobs acknowledges jobs, lets the consumer begin again, and ends its server
// while a worker has the new deliveries.
func TestOldAcksFinishNoNewJobs(t *testing.T) {
	for again, begin := range map[string]func(*jobQueue){
		"new stream": func(q *jobQueue) {
			q.recreate(jetstream.ConsumerConfig{}, "")
			q.add("a*2")
		},
		"new consumer": func(q *jobQueue) {
			q.Must(q.App, "CONSUMER.DELETE.JOBS.pool", nil)
			q.create(jetstream.ConsumerConfig{}, "")
		},
		"reset": func(q *jobQueue) { q.Must(q.App, "CONSUMER.RESET.JOBS.pool", `{"seq":1}`) },
	} {
		for name, end := range serverEnds {
			for _, far := range farWorkers {
				virtualtest.Case(t, again+", "+name+", "+far.name, func(t *testing.T) {
					q, connect := far.start(t)
					q.create(jetstream.ConsumerConfig{}, "")
					q.moveTo(2)
					q.add("a*2")
					w := connect()
					jobs := w.take("a1 a2")
					q.must(jobs[0].Ack())
					q.ack(jobs[1])
					begin(q)
					q.moveTo(2)
					w.take("a1 a2")
					time.Sleep(time.Second)
					end(q.Cluster, 2)
					time.Sleep(10 * time.Second)
					if n := q.info().NumAckPending; n != 2 {
						t.Errorf("%d of 2 unfinished jobs are ack pending", n)
					}
				})
			}
		}
	}
}

// TestLostAcksAreRepeated sends acks to a server that is suspended, and then killed. One job is
// older than the consumer, so that only a server with a replica can prove its ack.
func TestLostAcksAreRepeated(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q, withoutJetStream := farWorkers[0].start(t)
		q.add("a")
		q.create(jetstream.ConsumerConfig{}, "")
		q.moveTo(2)
		q.add("a")
		jobs := append(q.worker("near", 0).take("a1"), withoutJetStream().take("a2")...)
		time.Sleep(time.Second)
		q.Host(2).Clock().Suspend()
		for _, job := range jobs {
			q.must(job.Ack())
		}
		time.Sleep(moment)
		q.Kill(2)
		q.Host(2).Clock().Resume() // so that its goroutines can end
		time.Sleep(10 * time.Second)
		if n := q.info().NumAckPending; n != 0 {
			t.Errorf("%d acks are lost", n)
		}
	})
}
