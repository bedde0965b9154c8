package clients

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// startClients starts the part "steady" of all clients. It returns why some of them cannot run.
func (s *scene) startClients(urls string) (missing map[string]error) {
	missing = map[string]error{}
	for client := range roles {
		list := s.rolesOf(client)
		if client == "go" {
			s.prepare(client, list...)
			s.startGo(urls)
			continue
		}
		_, missing[client] = exec.Command("./"+client+"/run", "parts").Output()
		if missing[client] == nil {
			s.prepare(client, list...)
			s.startProgram(client, urls)
		}
	}
	s.prepare(poller.client, poller.role)
	_, js := trial.Connect(s.t, urls, nats.DontRandomize())
	polled := s.consumer(js, poller)
	s.repeat(func() {
		if batch, err := polled.Fetch(100, jetstream.FetchMaxWait(50*time.Millisecond)); err == nil {
			go s.finishAll(poller, batch) // ends with the pull; the next one must not wait for that
		}
	})
	return missing
}

// prepare creates the consumers of a client.
func (s *scene) prepare(client string, roles ...string) {
	for _, role := range roles {
		a := actor{client, role}
		s.progress.expect(a)
		if role != "watcher" && role != "publisher" && role != "ordered" {
			policy := map[string]jetstream.AckPolicy{"none": jetstream.AckNonePolicy, "all": jetstream.AckAllPolicy}[role] // or else explicit
			_, err := s.js.CreateConsumer(s.ctx, "JOBS", jetstream.ConsumerConfig{Durable: a.String(), AckPolicy: policy})
			s.must(err)
			s.consumers = append(s.consumers, a.String())
		}
	}
}

func (s *scene) startProgram(client, urls string) {
	cmd := exec.CommandContext(s.ctx, "./"+client+"/run", "steady", urls)
	var complaints bytes.Buffer
	cmd.SysProcAttr, cmd.Stderr = procs.ChildAttributes(), &complaints
	if s.isPlanned {
		cmd.Env = append(cmd.Environ(), "PLANNED=1")
	}
	lines := bufio.NewScanner(trial.Must(cmd.StdoutPipe()))
	s.must(cmd.Start())
	s.background(func() {
		for lines.Scan() {
			role, payload, _ := strings.Cut(lines.Text(), " ")
			if slices.Contains(s.rolesOf(client), role) && strings.Trim(payload, "0123456789") == "" {
				s.progress.noteMessage(actor{client, role}, payload)
			} else {
				s.progress.note(actor{client, lines.Text()})
			}
		}
		err := cmd.Wait()
		if s.ctx.Err() == nil {
			s.t.Errorf("%s has ended: %v\n%s", client, err, &complaints)
		}
	})
}

// background runs a function that returns when the test's context ends.
func (s *scene) background(f func()) {
	var running sync.WaitGroup
	running.Go(f)
	s.t.Cleanup(running.Wait)
}

// repeat calls f up to 25 times in a second, until the test ends.
func (s *scene) repeat(f func()) {
	s.background(func() {
		for tick := time.Tick(40 * time.Millisecond); s.ctx.Err() == nil; <-tick {
			f()
		}
	})
}

func (s *scene) consumer(js jetstream.JetStream, a actor) jetstream.Consumer {
	c, err := js.Consumer(s.ctx, "JOBS", a.String())
	s.must(err)
	return c
}

func (s *scene) finish(a actor, m jetstream.Msg) {
	_ = m.Ack() // the message comes again
	s.progress.noteMessage(a, string(m.Data()))
}

func (s *scene) finishAll(a actor, batch jetstream.MessageBatch) {
	for m := range batch.Messages() {
		s.finish(a, m)
	}
}

// startGo is the part "steady" of the Go client.
func (s *scene) startGo(urls string) {
	_, js := trial.Connect(s.t, urls, nats.DontRandomize())
	limits := map[string]jetstream.PullConsumeOpt{"worker": jetstream.PullMaxMessages(500), "bytes": jetstream.PullMaxBytes(10_000)}
	if s.isPlanned {
		limits["none"], limits["all"] = limits["worker"], limits["worker"]
		ordered, err := js.OrderedConsumer(s.ctx, "JOBS", jetstream.OrderedConsumerConfig{})
		s.must(err)
		_, err = ordered.Consume(func(m jetstream.Msg) { s.progress.noteMessage(actor{"go", "ordered"}, string(m.Data())) })
		s.must(err)
	}
	for role, limit := range limits {
		a := actor{"go", role}
		_, err := s.consumer(js, a).Consume(func(m jetstream.Msg) { s.finish(a, m) }, limit)
		s.must(err)
	}
	fetched := s.consumer(js, actor{"go", "fetcher"})
	s.repeat(func() {
		ctx, cancel := context.WithTimeout(s.ctx, fetchTimeout)
		defer cancel()
		batch, err := fetched.Fetch(50, jetstream.FetchContext(ctx))
		if err == nil {
			s.fetched.Store(0)
			for m := range batch.Messages() {
				s.fetched.Add(1)
				s.finish(actor{"go", "fetcher"}, m)
			}
			err = batch.Error()
		}
		if err != nil {
			s.progress.note(actor{"go", fmt.Sprint("fetch fails: ", err)})
		}
	})
	kv, err := js.KeyValue(s.ctx, "STATE")
	s.must(err)
	watcher, err := kv.WatchAll(s.ctx)
	s.must(err)
	s.background(func() {
		for entry := range watcher.Updates() {
			if entry != nil {
				s.progress.noteMessage(actor{"go", "watcher"}, string(entry.Value()))
			}
		}
	})
	s.repeat(func() {
		ctx, cancel := context.WithTimeout(s.ctx, 500*time.Millisecond)
		defer cancel()
		if _, err := js.Publish(ctx, "results", nil); err == nil {
			s.progress.note(actor{"go", "publisher"})
		}
	})
}

// actor is a role of a client.
type actor struct{ client, role string }

func (a actor) String() string { return a.client + "-" + a.role }

// poller sends short pulls all the time, and so depends on no status.
var poller = actor{"any", "poller"}

// progress has the pauses of all actors.
type progress struct {
	backoff map[string]time.Duration // further time for some actors; only the test uses it

	// unnoticed is how long the servers took to notice a broken route. Some streams need that long.
	unnoticed time.Duration

	mu       sync.Mutex
	last     map[actor]time.Time
	longest  map[actor]time.Duration
	failures map[string]string // the latest of each client
	delays
	// See allow.
	idle      []string
	complaint string
	// See excuse. isExcused means that the line has come.
	excuseLine, excused actor
	isExcused           bool
}

func newProgress() *progress {
	return &progress{last: map[actor]time.Time{}, longest: map[actor]time.Duration{}, failures: map[string]string{}}
}

func (p *progress) expect(a actor) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last[a] = time.Now()
}

func (p *progress) note(a actor) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last, expected := p.last[a]; expected {
		p.last[a], p.longest[a] = time.Now(), max(p.longest[a], time.Since(last))
	} else if a == p.excuseLine {
		p.isExcused = true
	} else if p.complaint == "" || !strings.Contains(a.role, p.complaint) {
		p.failures[a.client] = a.role
	}
}

// allow names a part of a line that is no failure, and the roles or actors that may stand still.
func (p *progress) allow(complaint string, idle ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.complaint, p.idle = complaint, idle
}

// fetchTimeout is how long the fetchers wait for messages.
const fetchTimeout = 30 * time.Second

// excuse lets an actor pause for one more fetchTimeout if its client prints a line.
func (p *progress) excuse(a actor, line string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.excused = a
	p.excuseLine = actor{a.client, line}
}

func (p *progress) allowBackoff(most time.Duration, actors ...string) {
	if p.backoff == nil {
		p.backoff = map[string]time.Duration{}
	}
	for _, name := range actors {
		p.backoff[name] = most
	}
}

func (p *progress) mayIdle(a actor) bool {
	return slices.Contains(p.idle, a.role)
}

func (p *progress) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.longest)
	p.delays = delays{since: time.Now(), of: map[actor]map[int64]time.Duration{}}
}

// await waits until every actor has made progress that cannot come from its buffers.
func (p *progress) await(ctx context.Context, t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	drained := time.Now().Add(time.Second)
	trial.Eventually(ctx, t, "all clients carry on", func(context.Context) error {
		p.mu.Lock()
		defer p.mu.Unlock()
		for a, last := range p.last {
			if last.Before(drained) && !p.mayIdle(a) {
				return fmt.Errorf("%s stands still", a)
			}
		}
		return nil
	})
}

func (p *progress) judge(t *testing.T, client string, roles []string, margin time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	needed := max(p.longest[poller], p.unnoticed)
	report := fmt.Sprintf("longest pauses: cluster %.2f s", needed.Seconds())
	for _, role := range roles {
		if p.mayIdle(actor{client, role}) {
			continue
		}
		pause := p.longest[actor{client, role}]
		report += fmt.Sprintf(", %s %.2f s", role, pause.Seconds())
		allowed := needed + margin + p.backoff[actor{client, role}.String()]
		if p.isExcused && p.excused == (actor{client, role}) {
			allowed += fetchTimeout
		}
		if pause > allowed {
			t.Errorf("the %s pauses for too long", role)
		}
	}
	t.Log(report)
	if failure := p.failures[client]; failure != "" {
		t.Error(failure)
	}
}
