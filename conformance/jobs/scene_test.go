package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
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
	"weir/jobs"
)

// scene is the servers of one case, with a plain client that looks at them.
type scene struct {
	*testing.T
	ctx     context.Context
	lang    language
	cluster *procs.Cluster
	nc      *nats.Conn
	js      jetstream.JetStream

	named                  bool
	settings               with     // of the named queue
	stream, dead, subjects string   // the queue's streams, and how the subjects of its jobs begin
	env                    []string // of the programs
}

// setup says how the servers of a case differ from one server with the manual's queue.conf.
type setup struct {
	servers int
	changes []string // pairs of an old and a new text
	extra   string
	named   bool // the servers have no queue, and each program declares the queue "mail"
}

// beside are the streams that the cases need beside queue.conf.
const beside = `RESULTS { subjects: [ "results.>" ], replicas: $REPLICAS }
TRACKED { subjects: [ "tracked.>" ], max_msgs_per_subject: 1, max_age: "24h", replicas: $REPLICAS }
`

func newScene(t *testing.T, lang language, set setup) *scene {
	lang.driver(t)
	spec := procs.Spec{Bin: trial.Weir, Nodes: max(set.servers, 1), Extra: set.extra}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	s := &scene{T: t, ctx: ctx, lang: lang, named: set.named, stream: "JOBS", dead: "DEAD", subjects: "jobs"}
	if set.named {
		s.stream, s.dead, s.subjects = "QUEUE_mail", "DEAD_mail", "queue.mail.jobs"
	} else {
		spec.JetStream = strings.ReplaceAll(queueConf(t, set.changes), "$REPLICAS", fmt.Sprint(spec.Nodes))
	}
	s.cluster = procs.Run(ctx, t, spec)
	s.nc, s.js = trial.Connect(t, s.cluster.URLs(), nats.UserInfo("admin", "secret"))
	if set.named {
		return s
	}
	s.eventually("the queue exists", func(ctx context.Context) error {
		_, consumer := s.js.Consumer(ctx, "JOBS", "workers")
		_, dead := s.js.Stream(ctx, "DEAD")
		_, results := s.js.Stream(ctx, "RESULTS")
		_, tracked := s.js.Stream(ctx, "TRACKED")
		return errors.Join(consumer, dead, results, tracked)
	})
	return s
}

// queueConf returns what the manual's queue.conf has in its block jetstream, with changes.
func queueConf(t *testing.T, changes []string) string {
	_, conf, _ := strings.Cut(block(t, "operators-queue.md", "REPLICAS"), "jetstream {")
	conf = strings.TrimSuffix(conf, "}\n")
	for pair := range slices.Chunk(slices.Concat([]string{"    DEAD {", beside + "DEAD {"}, changes), 2) {
		if !strings.Contains(conf, pair[0]) {
			t.Fatalf("queue.conf lacks %q", pair[0])
		}
		conf = strings.Replace(conf, pair[0], pair[1], 1)
	}
	return conf
}

func (s *scene) eventually(what string, check func(context.Context) error) {
	s.Helper()
	trial.Eventually(s.ctx, s.T, what, check)
}

func (s *scene) consumer() *jetstream.ConsumerInfo {
	return trial.Must(s.js.Consumer(s.ctx, s.stream, "workers")).CachedInfo()
}

// awaitCount waits until a stream has exactly n messages.
func (s *scene) awaitCount(stream string, n uint64) (state jetstream.StreamState) {
	s.Helper()
	s.eventually(fmt.Sprintf("%s has %d messages", stream, n), func(ctx context.Context) error {
		found, err := s.js.Stream(ctx, stream)
		if err != nil {
			return err
		}
		if state = found.CachedInfo().State; state.Msgs != n {
			return fmt.Errorf("it has %d", state.Msgs)
		}
		return nil
	})
	return state
}

// last waits for a message on a subject.
func (s *scene) last(stream, subject string) (m *jetstream.RawStreamMsg) {
	s.Helper()
	s.eventually("a message on "+subject, func(ctx context.Context) error {
		found, err := s.js.Stream(ctx, stream)
		if err == nil {
			m, err = found.GetLastMsgForSubject(ctx, subject)
		}
		return err
	})
	return m
}

// letter waits for the nth dead letter, and returns its attempts as one text.
func (s *scene) letter(n uint64) (attempts int, text string) {
	s.Helper()
	s.awaitCount(s.dead, n)
	list := s.last(s.dead, ">").Header.Values("Weir-Dead-Attempt")
	return len(list), strings.Join(list, "\n")
}

// hold lets time pass, for cases about what must not happen meanwhile.
func (s *scene) hold(d time.Duration) {
	select {
	case <-time.After(d):
	case <-s.ctx.Done():
	}
}

func (s *scene) equal(what string, got, want any) {
	s.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		s.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func (s *scene) contains(text string, parts ...string) {
	s.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			s.Errorf("%q is not in %q", part, text)
		}
	}
}

// with has the options of a call, or the data of a job. The drivers list their keys.
type with = map[string]any

type event struct {
	Type, Error, Data           string
	Tenant, Kind, Key, Subject  string
	ID, Attempt, Running        int
	Seq                         uint64
	Duplicate, Removed, Unknown bool
	Ref, JobID, Class           string
	Headers                     map[string]string
	Clock                       int64 // the driver's time, in milliseconds
	Group                       string
	AddedAt                     time.Time
	Children                    []jobs.Added
	LastAttempt                 bool
	Value                       json.RawMessage
	at                          time.Time
}

// program is a running driver.
type program struct {
	*scene
	cmd    *exec.Cmd
	in     io.Writer
	workID int

	mu     sync.Mutex
	calls  int
	events []event
	// waiting has the calls of ask that lack their answers.
	waiting map[int]chan event
}

func (s *scene) start() *program {
	p := s.startAs(s.lang, "admin")
	if s.named {
		p.call("declare", with{"name": "mail", "settings": s.settings})
	}
	return p
}

func (s *scene) startAs(lang language, user string) *program {
	return s.startAt(lang, user, s.cluster.URLs())
}

func (s *scene) startAt(lang language, user, urls string) *program {
	command := lang.driver(s.T)
	p := &program{scene: s, waiting: map[int]chan event{}, cmd: exec.CommandContext(s.ctx, command[0], command[1:]...)}
	p.cmd.Env = slices.Concat(os.Environ(), s.env, []string{"NATS_URL=" + urls, "NATS_USER=" + user})
	p.cmd.Stderr, p.in = s.Output(), trial.Must(p.cmd.StdinPipe())
	out := json.NewDecoder(trial.Must(p.cmd.StdoutPipe()))
	if err := p.cmd.Start(); err != nil {
		s.Fatal(err)
	}
	var reading sync.WaitGroup
	reading.Go(func() {
		for e := (event{}); out.Decode(&e) == nil; e = (event{}) {
			e.at = time.Now()
			p.mu.Lock()
			p.events = append(p.events, e)
			if answered := p.waiting[e.ID]; answered != nil && e.Type == "answer" {
				answered <- e
				delete(p.waiting, e.ID)
			}
			p.mu.Unlock()
		}
	})
	s.Cleanup(func() { // the end of the context has killed it
		reading.Wait()
		p.cmd.Wait()
		if s.Failed() {
			s.Logf("the last events of %s: %+v", lang.name, p.events[max(0, len(p.events)-20):])
		}
	})
	return p
}

// send begins a call, and returns its id.
func (p *program) send(call string, options with) int { return p.sendFor(nil, call, options) }

// ask returns the answer to a call as soon as it comes. Any goroutine may call it.
func (p *program) ask(call string, options with) event {
	answered := make(chan event, 1)
	p.sendFor(answered, call, options)
	select {
	case e := <-answered:
		return e
	case <-p.ctx.Done():
		return event{Error: call + " has not returned"}
	}
}

func (p *program) sendFor(answered chan event, call string, options with) int {
	p.mu.Lock()
	p.calls++
	id := p.calls
	p.waiting[id] = answered
	p.mu.Unlock()
	command := with{"id": id, "call": call, "kind": "mail", "kinds": []string{"mail"}}
	for key, value := range options {
		command[key] = value
	}
	if err := json.NewEncoder(p.in).Encode(command); err != nil {
		p.Error(err)
	}
	return id
}

func (p *program) seen(kind string) []event {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.events), func(e event) bool { return e.Type != kind })
}

// await waits for n events of a type, and returns all of that type.
func (p *program) await(n int, kind string) (list []event) {
	p.Helper()
	p.eventually(fmt.Sprintf("%d events %q", n, kind), func(context.Context) error {
		if list = p.seen(kind); len(list) < n {
			return fmt.Errorf("there are %d", len(list))
		}
		return nil
	})
	return list
}

func (p *program) answer(id int) event {
	p.Helper()
	for n := 1; ; n++ {
		list := p.await(n, "answer")
		if i := slices.IndexFunc(list, func(e event) bool { return e.ID == id }); i >= 0 {
			return list[i]
		}
		n = len(list)
	}
}

func (p *program) succeeded(id int) event {
	p.Helper()
	e := p.answer(id)
	if e.Error != "" {
		p.Fatal(e.Error)
	}
	return e
}

func (p *program) call(call string, options with) event {
	p.Helper()
	return p.succeeded(p.send(call, options))
}

// refused checks that a call fails with an error that has these texts.
func (p *program) refused(call string, options with, texts ...string) event {
	p.Helper()
	e := p.answer(p.send(call, options))
	p.contains(e.Error, texts...)
	return e
}

// work starts the worker. Its call is answered when it has stopped.
func (p *program) work(options with) *program {
	p.workID = p.send("work", options)
	return p
}

func (p *program) stop() {
	p.Helper()
	p.call("stop", nil)
	p.succeeded(p.workID)
}

// value returns the value of a call.
func value[T any](p *program, call string, options with) (v T) {
	p.Helper()
	if err := json.Unmarshal(p.call(call, options).Value, &v); err != nil {
		p.Fatal(err)
	}
	return v
}

// returns checks the value of a call, as JSON.
func (p *program) returns(call string, options with, want any) {
	p.Helper()
	p.equal(fmt.Sprint(call, " ", options), string(p.call(call, options).Value), want)
}

func (p *program) add(options with) string {
	p.Helper()
	return p.call("add", options).Ref
}

// awaitState waits until a job is in a state, or for "" until the queue does not know it.
func (p *program) awaitState(ref string, state jobs.State) (job jobs.JobInfo) {
	p.Helper()
	p.eventually(fmt.Sprintf("%s is %q", ref, state), func(context.Context) error {
		job = value[jobs.JobInfo](p, "get", with{"ref": ref})
		if job.State != state {
			return fmt.Errorf("it is %q", job.State)
		}
		return nil
	})
	return job
}

// awaitCounts does not look at the totals.
func (p *program) awaitCounts(want jobs.Counts) {
	p.Helper()
	p.eventually(fmt.Sprintf("the counts are %+v", want), func(context.Context) error {
		got := value[jobs.Counts](p, "count", nil)
		got.TotalDone = 0
		got.TotalDead = 0
		if got != want {
			return fmt.Errorf("they are %+v", got)
		}
		return nil
	})
}

// awaitError waits until the worker has reported an error with a text.
func (p *program) awaitError(text string) {
	p.Helper()
	p.eventually("an error with "+text, func(context.Context) error {
		reported := p.seen("error")
		if !slices.ContainsFunc(reported, func(e event) bool { return strings.Contains(e.Error, text) }) {
			return fmt.Errorf("there are %+v", reported)
		}
		return nil
	})
}

// firstAttempts checks that n jobs are done, each at its first attempt.
func (p *program) firstAttempts(n int) {
	p.Helper()
	for _, e := range p.await(n, "done") {
		p.equal("the attempt", e.Attempt, 1)
	}
}

// fill stores jobs with a plain client.
func (s *scene) fill(n int, kind, data string) {
	for range n {
		trial.Must(s.js.PublishAsync(s.subjects+".default."+kind, []byte(data)))
	}
	<-s.js.PublishAsyncComplete()
}
