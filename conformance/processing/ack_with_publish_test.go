package processing

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
)

// TestResultsWithAcks has workers publish the result of each task with the ack of the task, while
// servers are killed, one after the other and then all at once. Workers give up after any error. In
// the end each task has one result.
func TestResultsWithAcks(t *testing.T) {
	const tasks, workers = 2000, 6
	ctx := trial.Context(t)
	c := trial.StartCluster(ctx, t, 3, "")
	_, js := trial.Connect(t, c.URLs())
	for name, retention := range map[string]jetstream.RetentionPolicy{"TASKS": jetstream.WorkQueuePolicy, "RESULTS": jetstream.LimitsPolicy} {
		if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name + ".*"}, Replicas: 3, Retention: retention}); err != nil {
			t.Fatal(err)
		}
	}
	for range tasks {
		if _, err := js.PublishAsync("TASKS.a", nil); err != nil {
			t.Fatal(err)
		}
	}
	<-js.PublishAsyncComplete()
	queue, err := js.CreateConsumer(ctx, "TASKS", jetstream.ConsumerConfig{
		Durable: "workers", AckPolicy: jetstream.AckExplicitPolicy, AckWait: 2 * time.Second,
	})
	if err != nil {
		t.Fatal(err)
	}
	w := &ackingWorkers{js: js, queue: queue}
	var running sync.WaitGroup
	working, stop := context.WithCancel(ctx)
	defer stop()
	for range workers {
		running.Go(func() { w.run(working) })
	}
	for i, node := range c.Nodes {
		w.until(ctx, t, int64(tasks*(i+1)/8))
		node.Kill()
		w.until(ctx, t, int64(tasks*(i+1)/8+50))
		if err := node.Start(); err != nil {
			t.Fatal(err)
		}
		if err := node.Ready(ctx); err != nil {
			t.Fatal(err)
		}
	}
	w.until(ctx, t, tasks/2)
	c.Kill()
	if err := c.Start(ctx); err != nil {
		t.Fatal(err)
	}
	left := func(stream string) uint64 {
		s, err := js.Stream(ctx, stream)
		if err != nil {
			return tasks
		}
		return s.CachedInfo().State.Msgs
	}
	for left("TASKS") > 0 {
		wait(ctx, t, 100*time.Millisecond)
	}
	stop()
	running.Wait()
	t.Logf("%d results were answered, %d refused or unanswered", w.answered.Load(), w.failed.Load())
	checkOnePerTask(ctx, t, js, tasks)
}

func wait(ctx context.Context, t *testing.T, d time.Duration) {
	t.Helper()
	select {
	case <-time.After(d):
	case <-ctx.Done():
		t.Fatal(ctx.Err())
	}
}

type ackingWorkers struct {
	js               jetstream.JetStream
	queue            jetstream.Consumer
	answered, failed atomic.Int64
}

func (w *ackingWorkers) run(ctx context.Context) {
	for ctx.Err() == nil {
		task, err := w.queue.Next(jetstream.FetchMaxWait(time.Second))
		if err != nil {
			continue
		}
		result := nats.NewMsg("RESULTS.a")
		meta, err := task.Metadata()
		if err != nil {
			continue
		}
		result.Header.Set("Task", strconv.FormatUint(meta.Sequence.Stream, 10))
		result.Header.Set("Weir-Ack", task.Reply())
		// The answer is lost with the server that the worker is connected to.
		answer, cancel := context.WithTimeout(ctx, 3*time.Second)
		_, err = w.js.PublishMsg(answer, result)
		cancel()
		if err != nil {
			w.failed.Add(1)
		} else {
			w.answered.Add(1)
		}
	}
}

// until waits until the workers have received the given number of answers.
func (w *ackingWorkers) until(ctx context.Context, t *testing.T, answers int64) {
	t.Helper()
	for w.answered.Load() < answers {
		wait(ctx, t, 5*time.Millisecond)
	}
}

// checkOnePerTask reads all results, and checks that each task has exactly one.
func checkOnePerTask(ctx context.Context, t *testing.T, js jetstream.JetStream, tasks int) {
	t.Helper()
	all, err := js.OrderedConsumer(ctx, "RESULTS", jetstream.OrderedConsumerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	stored, err := all.Messages()
	if err != nil {
		t.Fatal(err)
	}
	defer stored.Stop()
	results := map[string]int{}
	for {
		m, err := stored.Next(jetstream.NextContext(ctx))
		if err != nil {
			t.Fatalf("after %d results: %v", len(results), err)
		}
		task := m.Headers().Get("Task")
		results[task]++
		if results[task] > 1 {
			t.Errorf("task %s has %d results", task, results[task])
		}
		if meta, err := m.Metadata(); err != nil || meta.NumPending == 0 {
			break
		}
	}
	if len(results) != tasks {
		t.Errorf("%d tasks have results, of %d", len(results), tasks)
	}
}
