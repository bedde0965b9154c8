//go:build linux

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// jobs has a consumer with all options for job queues. Its workers fail many jobs, and often die
// with the jobs that they have. Dead letters are sent back to the consumer, beside a second
// consumer that must not get them. The seed decides the stream's retention; a work queue has no
// second consumer.
type jobs struct {
	gauge
	retention jetstream.RetentionPolicy

	mu sync.Mutex
	jobHistory
}

func (j *jobs) setup(js jetstream.JetStream, replicas func() int) error {
	j.retention = []jetstream.RetentionPolicy{jetstream.LimitsPolicy, jetstream.InterestPolicy, jetstream.WorkQueuePolicy}[*seed%3]
	j.Published, j.Audited = map[string]outcome{}, j.retention != jetstream.WorkQueuePolicy
	ctx := context.Background()
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "FAILED", Subjects: []string{"failed"}, Replicas: replicas()}); err != nil {
		return err
	}
	if _, err := js.CreateConsumer(ctx, "FAILED", jetstream.ConsumerConfig{Durable: "reader", AckPolicy: jetstream.AckNonePolicy}); err != nil {
		return err
	}
	s, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ERRANDS", Subjects: []string{"errands.*.*"}, Retention: j.retention, Replicas: replicas(), Duplicates: time.Hour})
	if err != nil {
		return err
	}
	_, err = s.CreateConsumer(ctx, jetstream.ConsumerConfig{
		Durable: "workers", AckPolicy: jetstream.AckExplicitPolicy, AckWait: jobAckWait, MaxDeliver: maxDeliver,
		Metadata: map[string]string{
			"weir.dead_letter": "failed", "weir.retry_after": fmt.Sprint(firstRetry, ",", laterRetry),
			"weir.ack_wait_after_disconnect": afterDisconnect.String(), "weir.worker_in_flight": fmt.Sprint(workerInFlight),
			"weir.rate": fmt.Sprint(jobRate, "/s"), "weir.tenant_rate": fmt.Sprint(tenantRate, "/s"),
			"weir.fair_by": "subject:2", "weir.tenant_in_flight": fmt.Sprint(tenantInFlight),
			"weir.priority_by": "subject:3", "weir.priorities": "0,1",
		},
	})
	if err == nil && j.Audited {
		_, err = s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "audit", AckPolicy: jetstream.AckExplicitPolicy, AckWait: jobAckWait})
	}
	return err
}

func (j *jobs) clients(r *run) {
	for p := range 2 {
		_, js := r.js(*nodes)
		rng := random(p)
		r.wg.Go(func() {
			for i := 0; !r.over(); i++ {
				job := fmt.Sprintf("%d-%d", p, i)
				result := put(r, js, fmt.Sprintf("errands.%d.%d", min(rng.IntN(5), rng.IntN(5)), rng.IntN(3)), job) // some tenants are busier
				j.locked(func() { j.Published[job] = result })
				time.Sleep(40 * time.Millisecond)
			}
		})
	}
	for w := range *nodes + 1 {
		r.wg.Go(func() { j.work(r, w, r.over) })
	}
	// One server announces each move of the consumer, and its own clients hear that in any
	// partition.
	for s := range *nodes {
		_, err := r.dial(s).Subscribe("$JS.EVENT.ADVISORY.CONSUMER.LEADER_ELECTED.ERRANDS.workers", func(*nats.Msg) {
			j.locked(func() { j.Unrest = append(j.Unrest, r.now()) })
		})
		must(err)
	}
	nc, js := r.js(*nodes)
	r.wg.Go(func() {
		for i := 1; r.sleepUntil(r.now() + 2*time.Second); i++ {
			// The next request continues.
			_, _ = nc.Request("$JS.API.STREAM.MSG.RETURN.FAILED", []byte(`{"to_consumer":true}`), 2*time.Second)
			if i%5 == 0 {
				_, _ = nc.Request("$JS.API.CONSUMER.LEADER.STEPDOWN.ERRANDS.workers", nil, 2*time.Second)
			}
		}
	})
	r.wg.Go(func() {
		pull(r, js, "FAILED", "reader", r.over, func(m jetstream.Msg, _ delivery) {
			j.locked(func() { j.SeenLetters = append(j.SeenLetters, letterOf(m.Data(), m.Headers())) })
		})
	})
	if j.Audited {
		r.wg.Go(func() { j.audit(r, js, r.over) })
	}
}

func (j *jobs) locked(do func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	do()
}

func attemptOf(m jetstream.Msg, pulled, at time.Duration) *jobAttempt {
	meta, err := m.Metadata()
	must(err)
	tokens := strings.Split(m.Subject(), ".")
	return &jobAttempt{
		Job: string(m.Data()), Tenant: tokens[1], Priority: tokens[2], Seq: meta.Sequence.Stream, Order: meta.Sequence.Consumer,
		Number: int(meta.NumDelivered), Returned: m.Headers().Get("Weir-Returns") != "", Pulled: pulled, At: at,
	}
}

func (j *jobs) audit(r *run, js jetstream.JetStream, stop func() bool) {
	pull(r, js, "ERRANDS", "audit", stop, func(m jetstream.Msg, d delivery) {
		j.locked(func() { j.Others = append(j.Others, attemptOf(m, d.Pulled, d.At)) })
		_ = m.Ack() // after a lost ack the message comes again
	})
}

// line is one connection of a worker, which does not reconnect. It records when the client closes
// it, as the library also does when its pings have no answer. An end that comes from the server is
// no disconnect.
type line struct {
	net.Conn
	ended  sync.Once
	closes func()
}

// Dial implements nats.CustomDialer.
func (l *line) Dial(network, address string) (_ net.Conn, err error) {
	l.Conn, err = net.DialTimeout(network, address, time.Second)
	return l, err
}

func (l *line) Read(b []byte) (int, error) {
	n, err := l.Conn.Read(b)
	if err != nil {
		l.ended.Do(func() {})
	}
	return n, err
}

func (l *line) Close() error {
	l.ended.Do(l.closes)
	return l.Conn.Close()
}

// work runs one connection after another, to any server.
func (j *jobs) work(r *run, worker int, stop func() bool) {
	rng := random(worker)
	for i := 0; !stop(); i++ {
		c := &workerConn{Name: fmt.Sprintf("worker-%d-%d", worker, i), Server: 1 + rng.IntN(*nodes)}
		l := &line{closes: func() { j.locked(func() { c.Closed = r.now() }) }}
		nc, err := nats.Connect("nats://"+addr(c.Server)+":4222", nats.Name(c.Name), nats.SetCustomDialer(l), nats.NoReconnect(),
			nats.Timeout(time.Second), nats.PingInterval(2*time.Second), nats.MaxPingsOutstanding(2), nats.IgnoreDiscoveredServers())
		if err != nil {
			time.Sleep(50 * time.Millisecond)
			continue
		}
		dies := r.now() + time.Duration(500+rng.IntN(6000))*time.Millisecond
		j.serve(r, nc, c, rng, func() bool { return stop() || r.now() > dies })
	}
}

// serve takes more jobs than a worker may have, and closes the connection in the middle of the
// work. Its pulls are short, because a pull's time is the earliest at which a job can have been
// sent.
func (j *jobs) serve(r *run, nc *nats.Conn, c *workerConn, rng *rand.Rand, stop func() bool) {
	var busy sync.WaitGroup
	defer busy.Wait()
	defer nc.Close()
	js, err := jetstream.New(nc)
	must(err)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	cons, err := js.Consumer(ctx, "ERRANDS", "workers")
	for err == nil && !stop() {
		pulled := r.now()
		var got jetstream.MessageBatch
		if got, err = cons.Fetch(2*workerInFlight, jetstream.FetchMaxWait(200*time.Millisecond)); err != nil {
			break
		}
		for m := range got.Messages() {
			a := attemptOf(m, pulled, r.now())
			a.Conn = c
			j.locked(func() { j.Attempts = append(j.Attempts, a) })
			j.ok(r)
			answer, took := rng.IntN(50), time.Duration(rng.IntN(200))*time.Millisecond
			busy.Go(func() {
				time.Sleep(took)
				if !nc.IsClosed() {
					j.answer(r, m, a, answer)
				}
			})
		}
		if got.Error() != nil {
			time.Sleep(50 * time.Millisecond)
		}
	}
}

// answer ignores errors, because a lost answer equals a forgotten job.
func (j *jobs) answer(r *run, m jetstream.Msg, a *jobAttempt, answer int) {
	say := func(word string, delay time.Duration) {
		j.locked(func() { a.Word, a.Delay, a.Answered = word, delay, r.now() })
	}
	switch {
	case answer == 0: // the worker forgets the job
	case answer < 3:
		say("nak", 700*time.Millisecond)
		_ = m.NakWithDelay(a.Delay)
	case answer < 15:
		say("nak", retryTime(a.Number))
		_ = m.Nak()
	case answer < 18:
		say("terminated: unfit", 0)
		_ = m.TermWithReason("unfit")
	default:
		say("ack", 0)
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		if ackIsConfirmed(ctx, m) {
			j.locked(func() { a.Confirmed = r.now() })
		}
	}
}

func (j *jobs) history() any { return &j.jobHistory }

func (j *jobs) check(r *run, js jetstream.JetStream) string {
	j.Whole = finish(r, "ERRANDS", "workers", waitingRetries, func(_ jetstream.JetStream, w int, stop func() bool) { j.work(r, w, stop) })
	if j.Audited {
		j.Whole = finish(r, "ERRANDS", "audit", nothing, func(js jetstream.JetStream, _ int, stop func() bool) { j.audit(r, js, stop) }) && j.Whole
	}
	letters, err := readLetters(js)
	if err != nil {
		r.bad("final read failed", "FAILED: %v", err)
		return "not read"
	}
	if j.retention != jetstream.LimitsPolicy && j.Whole {
		if left, err := getAll(js, "ERRANDS"); err != nil || len(left) > 0 {
			r.bad("stream keeps jobs that are done", "%d: %v (%v)", len(left), left[:min(3, len(left))], err)
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.Letters, j.Unrest = letters, append(j.Unrest, logTimes(r)...)
	j.judge(r)
	return fmt.Sprintf("%v: %s; %s", j.retention, j.summary(), j.longest(r, "ERRANDS"))
}

// waitingRetries returns how many jobs wait for their retries, or 1 if that is not known. They do
// not count as ack pending.
func waitingRetries(js jetstream.JetStream) uint64 {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	c, err := js.Consumer(ctx, "ERRANDS", "workers")
	if err != nil {
		return 1
	}
	n, _ := strconv.ParseUint(c.CachedInfo().Config.Metadata["weir.status.retries_waiting"], 10, 64) // 0 if it is not set
	return n
}

func readLetters(js jetstream.JetStream) (letters []jobLetter, err error) {
	stored, err := getAll(js, "FAILED")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	s, err := js.Stream(ctx, "FAILED")
	if err != nil {
		return nil, err
	}
	for _, e := range stored {
		m, err := s.GetMsg(ctx, e.Seq)
		if err != nil {
			return nil, err
		}
		letters = append(letters, letterOf(m.Data, m.Header))
	}
	return letters, nil
}

func letterOf(data []byte, header nats.Header) jobLetter {
	seq, err := strconv.ParseUint(header.Get("Weir-Dead-Sequence"), 10, 64)
	must(err)
	return jobLetter{string(data), seq, header.Values("Weir-Dead-Attempt")}
}

// logTimes returns the times of the servers' log lines. A healthy cluster logs nothing, and a
// server logs each start, and each loss of a route or a quorum, also where no fault has caused it.
func logTimes(r *run) (times []time.Duration) {
	const layout = "2006/01/02 15:04:05.000000"
	for _, n := range r.c.nodes {
		log, err := os.ReadFile(n.dir + ".log")
		must(err)
		for line := range strings.Lines(string(log)) {
			_, line, _ = strings.Cut(line, "] ")
			if at, err := time.ParseInLocation(layout, line[:min(len(layout), len(line))], time.Local); err == nil {
				times = append(times, at.Sub(r.began))
			}
		}
	}
	return times
}
