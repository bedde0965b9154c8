//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// handOver has workers publish results that acknowledge their tasks: one message, an atomic batch,
// or one result of two tasks. Some publish late, when another worker may have the task. In the end
// each task is part of one result, and no refused result is stored.
type handOver struct {
	gauge
	mu        sync.Mutex
	published map[string]outcome
	attempts  map[string]attempt // by name
	backlog   int                // acknowledged publishes, less the tasks of acknowledged results
}

type attempt struct {
	Tasks        []string
	Size         int // the number of messages of the result
	Outcome      outcome
	Seq          uint64
	Err          string
	Begun, Ended time.Duration
}

const (
	handOverWait = 2 * time.Second // the consumer's ack wait
	// handOverBacklog is what the workers can finish in well under a minute after the faults.
	handOverBacklog = 600
)

func (h *handOver) setup(js jetstream.JetStream, replicas func() int) error {
	h.published, h.attempts = map[string]outcome{}, map[string]attempt{}
	ctx := context.Background()
	retention := []jetstream.RetentionPolicy{jetstream.WorkQueuePolicy, jetstream.LimitsPolicy, jetstream.InterestPolicy}[*seed%3]
	s, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "TASKS", Subjects: []string{"tasks.*"}, Retention: retention, Replicas: replicas(), Duplicates: time.Hour})
	if err != nil {
		return err
	}
	worker := jetstream.ConsumerConfig{Durable: "workers", AckPolicy: jetstream.AckExplicitPolicy, AckWait: handOverWait}
	if *seed%2 == 0 {
		worker.Metadata = map[string]string{"weir.order_by": "subject:2"}
	}
	if _, err := s.CreateConsumer(ctx, worker); err != nil {
		return err
	}
	_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "RESULTS", Subjects: []string{"results.*"}, Replicas: replicas(), AllowAtomicPublish: true, Duplicates: time.Hour})
	return err
}

func (h *handOver) clients(r *run) {
	for p := range 3 {
		_, js := r.js(*nodes)
		rng := random(p)
		r.wg.Go(func() {
			for i := 0; !r.over(); i++ {
				h.addTask(r, js, fmt.Sprint("tasks.", rng.IntN(20)), fmt.Sprintf("%d-%d", p, i))
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	for w := range *nodes + 2 {
		_, js := r.js(w)
		r.wg.Go(func() { h.work(r, js, w, r.over) })
	}
}

// addTask publishes a task unless the backlog is full.
func (h *handOver) addTask(r *run, js jetstream.JetStream, subject, task string) {
	h.mu.Lock()
	full := h.backlog >= handOverBacklog
	h.mu.Unlock()
	if full {
		return
	}
	result := put(r, js, subject, task)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.published[task] = result
	if result == acked {
		h.backlog++
	}
}

func (h *handOver) work(r *run, js jetstream.JetStream, worker int, stop func() bool) {
	rng := random(worker)
	var tasks []jetstream.Msg // the tasks that the next result acknowledges
	n := 0
	pull(r, js, "TASKS", "workers", stop, func(m jetstream.Msg, _ delivery) {
		h.ok(r)
		tasks = append(tasks, m)
		size := 1
		switch rng.IntN(20) {
		case 0: // the worker forgets the tasks
			tasks = nil
			return
		case 1:
			_ = m.Nak() // the result is still published, although the worker no longer holds the task
		case 2:
			time.Sleep(handOverWait + time.Duration(rng.IntN(500)-250)*time.Millisecond)
		case 3, 4, 5:
			if len(tasks) == 1 {
				return // this task shares a result with the next task
			}
		case 6, 7, 8:
			size = 2 + rng.IntN(4)
		}
		n++
		h.publish(r, js.Conn(), fmt.Sprintf("%d/%d", worker, n), tasks, size, rng.IntN(2) == 0)
		tasks = nil
	})
}

// publish stores a result. With an id it tries until the outcome is known.
func (h *handOver) publish(r *run, nc *nats.Conn, name string, tasks []jetstream.Msg, size int, id bool) {
	a := attempt{Size: size, Outcome: refused, Begun: r.now()}
	var replies []string
	for _, t := range tasks {
		a.Tasks, replies = append(a.Tasks, string(t.Data())), append(replies, t.Reply())
	}
	text := name + " " + strings.Join(a.Tasks, ",")
	id = id && size == 1
	for tries := range 5 {
		m, err := sendResult(nc, text, replies, size, id)
		var ack struct {
			Error *jetstream.APIError
			Seq   uint64
		}
		if err == nil {
			err = json.Unmarshal(m.Data, &ack)
		}
		if ack.Error != nil {
			err = ack.Error
		}
		o := outcomeOf(err)
		if ack.Error != nil && ack.Error.ErrorCode > 60000 && ack.Error.ErrorCode < 60005 {
			o = refused
		}
		// A refusal settles an earlier attempt of unknown outcome only if it says that the worker
		// no longer holds the task (60001). Had that attempt been stored, the server would have
		// found its id instead.
		if o == refused && a.Outcome == unknown && (ack.Error == nil || ack.Error.ErrorCode != 60001) {
			o = unknown
		}
		a.Outcome, a.Seq, a.Err = o, ack.Seq, fmt.Sprintf("%s; attempt %d: %v", a.Err, tries, err)
		if !id || o != unknown {
			break
		}
	}
	a.Ended = r.now()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.attempts[name] = a
	if a.Outcome == acked {
		h.backlog -= len(tasks)
	}
}

func sendResult(nc *nats.Conn, text string, replies []string, size int, id bool) (*nats.Msg, error) {
	batch := nats.NewInbox()[7:]
	for k := 1; ; k++ {
		m := nats.NewMsg("results." + strconv.Itoa(k))
		m.Data = fmt.Appendf(nil, "%s %d/%d", text, k, size)
		if size > 1 {
			m.Header.Set("Nats-Batch-Id", batch)
			m.Header.Set("Nats-Batch-Sequence", strconv.Itoa(k))
		}
		if k == size/2+1 { // any message of a batch may carry the acks
			m.Header["Weir-Ack"] = replies
		}
		if id {
			m.Header.Set("Nats-Msg-Id", text)
		}
		if k < size {
			if err := nc.PublishMsg(m); err != nil {
				return nil, err
			}
			continue
		}
		if size > 1 {
			m.Header.Set("Nats-Batch-Commit", "1")
		}
		return nc.RequestMsg(m, 4*time.Second)
	}
}

func (h *handOver) history() any {
	return map[string]any{"published": h.published, "attempts": h.attempts}
}

// checkAnswers checks that the clients of each server get an answer to a publish that the stream
// refuses.
func (h *handOver) checkAnswers(r *run) {
	for i := range *nodes {
		nc := r.dial(i)
		for _, header := range []nats.Header{{"Nats-Expected-Stream": {"OTHER"}}, {"Weir-Ack": {"nothing"}}} {
			m := nats.NewMsg("results.refused")
			m.Header = header
			if _, err := nc.RequestMsg(m, 6*time.Second); err != nil {
				r.bad("publish without an answer", "at n%d, %v: %v", i+1, header, err)
			}
		}
		nc.Close()
	}
}

func (h *handOver) check(r *run, js jetstream.JetStream) string {
	h.checkAnswers(r)
	whole := finish(r, "TASKS", "workers", nothing, func(js jetstream.JetStream, w int, stop func() bool) { h.work(r, js, w, stop) })
	stored, err := readAll(js, "RESULTS")
	if err != nil {
		r.bad("final read failed", "RESULTS: %v", err)
		return "not read"
	}
	at, results := map[string]uint64{}, map[string][]string{}
	for i := 0; i < len(stored); {
		f := strings.Fields(stored[i].Data) // name tasks k/size
		size := h.attempts[f[0]].Size
		for k := range size {
			if i+k >= len(stored) || stored[i+k].Data != fmt.Sprintf("%s %s %d/%d", f[0], f[1], k+1, size) {
				r.bad("part of a result", "%+v", stored[i:min(i+size, len(stored))])
			}
		}
		for _, task := range strings.Split(f[1], ",") {
			results[task] = append(results[task], f[0])
		}
		i += max(1, size)
		at[f[0]] = stored[i-1].Seq
	}
	for task, result := range h.published {
		if len(results[task]) > 1 {
			r.bad("task has several results", "%s: %v", task, results[task])
		}
		if whole && result == acked && len(results[task]) == 0 {
			r.bad("task without a result", "%s", task)
		}
	}
	count := map[outcome]int{}
	for name, a := range h.attempts {
		count[a.Outcome]++
		seq, there := at[name]
		if a.Outcome == acked && seq != a.Seq {
			r.bad("result not where its ack says", "%s is at %d: %+v", name, seq, a)
		} else if a.Outcome == refused && there {
			r.bad("result stored though refused", "%s is at %d: %+v", name, seq, a)
		}
	}
	return fmt.Sprintf("%d tasks, %d results acked, %d refused, %d unknown; %s", len(h.published), count[acked], count[refused], count[unknown], h.longest(r, "TASKS"))
}
