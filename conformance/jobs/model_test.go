package jobs

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/nemesis"
	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// model makes random calls with both libraries, of this release and of the last, while servers are
// killed and frozen. Programs of the last release add, run, get and await jobs. Their other calls
// take several requests, and so promise less.
type model struct {
	*scene
	all, current []*program
	faults       *nemesis.Faults
	stepDowns    []time.Time

	mu     sync.Mutex
	lives  []*life
	counts map[string]int // of what was checked
	found  []string
}

// Errorf also keeps the fault, so that the end of the output has it after the servers' logs.
func (m *model) Errorf(format string, args ...any) {
	m.Helper()
	m.T.Errorf(format, args...)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.found = append(m.found, fmt.Sprintf(format, args...))
}

// TestModel checks what the manual says of calls that meet. WEIR_MODEL_TIME sets the time of the
// faults, and adds the rounds behind a leaf node.
func TestModel(t *testing.T) {
	if exec.Command("git", "-C", trial.Root, "cat-file", "-e", trial.LastRelease+"^{commit}").Run() != nil {
		t.Skipf("the history of this clone lacks the release %s; in a shallow clone, run git fetch --unshallow", trial.LastRelease)
	}
	for _, lang := range slices.Concat(languages, oldLanguages) {
		lang.driver(t)
	}
	asked := os.Getenv("WEIR_MODEL_TIME")
	length := trial.Must(time.ParseDuration(cmp.Or(asked, "16s")))
	t.Run("cluster", func(t *testing.T) { runModel(t, length) })
	if asked != "" {
		t.Run("leaf node", func(t *testing.T) { runModel(t, length, 0) })
		t.Run("far line", func(t *testing.T) { runModel(t, length, 150*time.Millisecond) })
	}
}

// calm is how long the load runs before the first fault.
const calm = 4 * time.Second

// runModel connects the programs to a leaf node if it gets the delay of its line.
func runModel(t *testing.T, length time.Duration, delay ...time.Duration) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), length+2*nemesis.SettleTime)
	t.Cleanup(cancel)
	m := &model{scene: &scene{T: t, ctx: ctx}, counts: map[string]int{}}
	t.Cleanup(func() {
		for _, fault := range m.found[:min(len(m.found), 5)] {
			t.Log(fault)
		}
	})
	urls := m.startServers(delay)
	m.startPrograms(urls)
	features := m.startFeatures(urls)
	m.faults = nemesis.New(t, m.cluster, func(dice *rand.Rand) {
		m.stepDowns = append(m.stepDowns, time.Now())
		trial.Ask(ctx, m.nc, "$JS.API.STREAM.LEADER.STEPDOWN.QUEUE_mail", "")
		trial.Ask(ctx, m.nc, "$JS.API.STREAM.LEADER.STEPDOWN.QUEUE_"+pick(dice, featureQueues...), "")
	})

	if length < time.Minute {
		m.shortenAckWait("QUEUE_mail", "workers")
		for _, queue := range featureQueues {
			m.shortenAckWait("QUEUE_"+queue, "workers")
			m.shortenAckWait("DEAD_"+queue, "dead-handlers")
		}
	}
	m.occupyWorkers()
	loading, endLoad := context.WithCancel(ctx)
	var load, waits sync.WaitGroup
	defer func() { endLoad(); load.Wait(); cancel(); waits.Wait() }()
	for i := range 15 {
		dice := rand.New(rand.NewPCG(m.faults.Seed, uint64(1+i)))
		load.Go(func() {
			for n := 0; loading.Err() == nil; n++ {
				name := fmt.Sprintf("j%dn%d", i, n)
				switch {
				case i >= 12:
					features.use(dice, name)
				case i%3 == 0:
					m.contendForKey(dice, name)
				default:
					m.live(dice, name, &waits)
				}
				time.Sleep(time.Duration(dice.IntN(100)) * time.Millisecond)
			}
		})
	}
	m.hold(calm)
	m.faults.Run(ctx, length)
	m.faults.Heal(ctx)
	healed := time.Now()
	endLoad()
	load.Wait()
	end := m.settle()
	waits.Wait()
	for _, l := range m.lives {
		m.judge(l, end, healed)
	}
	m.getWithOldLibraries(end)
	features.judge()
	t.Logf("checked: %v", m.counts)
	for _, what := range []string{
		"done", "dead", "stopped", "waits", "keys", "follow-ups", "gets", "old gets", "old waits", "stops without a fault",
		"parents", "jobs in order", "last adds", "handled dead jobs",
	} {
		if m.counts[what] == 0 {
			m.Errorf("the round has checked no %s", what)
		}
	}
}

// hadFault reports whether the servers had a fault between two times, or were recovering from one.
func (m *model) hadFault(from, to time.Time) bool {
	const recovery = 2 * time.Second
	span := nemesis.Span{From: from.Add(-recovery), To: to}
	var names []string
	for _, n := range m.cluster.Nodes {
		names = append(names, n.Name)
	}
	isWithin := func(t time.Time) bool { return t.After(span.From) && t.Before(span.To) }
	return m.faults.Presence.There(names, span) < len(names) || slices.ContainsFunc(m.stepDowns, isWithin)
}

// startServers returns the addresses for the programs.
func (m *model) startServers(delay []time.Duration) (urls string) {
	var remotes []string
	m.cluster = procs.Run(m.ctx, m.T, procs.Spec{Bin: trial.Weir, JetStream: "domain: hub", Prepare: func(n *procs.Node) {
		address := procs.FreeAddress(m.T)
		if err := n.Configure(fmt.Sprintf("leafnodes { listen: %q, no_advertise: true }", address)); err != nil {
			m.Fatal(err)
		}
		remotes = append(remotes, fmt.Sprintf(`"nats://%s"`, nemesis.StartLine(m.T, address, delay...).Addr()))
	}})
	m.nc, m.js = trial.ConnectQuick(m.T, m.cluster.URLs())
	m.eventually("the stream of the results exists", func(ctx context.Context) error {
		_, err := m.js.CreateStream(ctx, jetstream.StreamConfig{Name: "RESULTS", Subjects: []string{"results.>"}})
		return err
	})
	if len(delay) == 0 {
		return m.cluster.URLs()
	}
	extra := fmt.Sprintf("leafnodes { remotes: [ { urls: [ %s ] } ] }", strings.Join(remotes, ", "))
	return procs.Run(m.ctx, m.T, procs.Spec{Bin: trial.Weir, Nodes: 1, NodeNames: "leaf", Core: true, Extra: extra}).URLs()
}

func (m *model) declare(p *program, queue string, settings with) {
	maps.Copy(settings, with{"api": "$JS.hub.API", "attempts": 100, "retryAfter": []int{100}})
	m.eventually("a program declares the queue "+queue, func(context.Context) error {
		if e := p.ask("declare", with{"name": queue, "settings": settings}); e.Error != "" {
			return fmt.Errorf("%s", e.Error)
		}
		return nil
	})
}

func (m *model) startPrograms(urls string) {
	start := func(lang language, options with) {
		p := m.startAt(lang, "admin", urls)
		m.declare(p, "mail", with{})
		options["kinds"] = []string{"mail", ""} // each follow-up has a kind of its own
		m.all = append(m.all, p.work(options))
	}
	for _, lang := range languages {
		start(lang, with{"concurrency": 4})
		start(lang, with{"concurrency": 1, "prefetch": 8})
	}
	m.current = m.all
	for _, lang := range oldLanguages {
		start(lang, with{"concurrency": 4})
	}
}

// shortenAckWait keeps a round short in which a server has taken deliveries or acks with it.
func (m *model) shortenAckWait(stream, consumer string) {
	m.eventually("the ack wait is shorter", func(ctx context.Context) error {
		c, err := m.js.Consumer(ctx, stream, consumer)
		if err != nil {
			return err
		}
		config := c.CachedInfo().Config
		config.AckWait = nemesis.LongestPause + 2*time.Second
		_, err = m.js.UpdateConsumer(ctx, stream, config)
		return err
	})
}

// occupyWorkers gives the workers long jobs that end before the first fault. The jobs that they
// take ahead meanwhile are cancelled long before their turn.
func (m *model) occupyWorkers() {
	m.eventually("all workers pull", func(ctx context.Context) error {
		c, err := m.js.Consumer(ctx, "QUEUE_mail", "workers")
		if err == nil && c.CachedInfo().NumWaiting < len(m.all) {
			err = fmt.Errorf("%d do", c.CachedInfo().NumWaiting)
		}
		return err
	})
	long := with{"data": with{"sleep": (calm - time.Second).Milliseconds()}}
	m.current[0].call("addMany", with{"items": slices.Repeat([]with{long}, len(m.all))})
}

func (m *model) isOld(p *program) bool { return !slices.Contains(m.current, p) }

func (m *model) count(what string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.counts[what]++
}

func pick[T any](dice *rand.Rand, list ...T) T { return list[dice.IntN(len(list))] }

// call is a call that a program is to make.
type call struct {
	by      *program
	name    string
	options with
}

// together makes calls at once. isKnown is false if one has an unknown outcome.
func (m *model) together(calls ...call) (answers []event, isKnown bool) {
	answers = make([]event, len(calls))
	var asking sync.WaitGroup
	for i, c := range calls {
		asking.Go(func() { answers[i] = c.by.ask(c.name, c.options) })
	}
	asking.Wait()
	isKnown = true
	for i, e := range answers {
		if e.Error == "" || e.Class == "running" {
			continue
		}
		isKnown = false
		m.count("unknown outcomes")
		if !e.Unknown && !m.isOld(calls[i].by) {
			m.Errorf("%s %v: %s", calls[i].name, calls[i].options, e.Error)
		}
	}
	return answers, isKnown
}

func isTrue(e event) bool { return string(e.Value) == "true" }

func countWhere(answers []event, holds func(event) bool) (n int) {
	for _, e := range answers {
		if holds(e) {
			n++
		}
	}
	return n
}

const hour = 3600_000

// contendForKey adds jobs with one key at once, which all would stay unfinished, and cancels the
// winner twice at once. Then it waits for the next job with that key.
func (m *model) contendForKey(dice *rand.Rand, key string) {
	var adds []call
	for range 2 + dice.IntN(3) {
		options := with{"key": key, "track": true, "data": with{"retryAfter": hour, "fail": "later"}}
		if dice.IntN(2) == 0 {
			options["delay"] = hour
		}
		adds = append(adds, call{pick(dice, m.current...), "add", options})
	}
	added, isKnown := m.together(adds...)
	if !isKnown {
		return
	}
	if n := countWhere(added, func(e event) bool { return !e.Duplicate }); n != 1 {
		m.Errorf("the key %s has got %d jobs", key, n)
		return
	}
	job := with{"ref": added[0].Ref}
	cancels, isKnown := m.together(call{pick(dice, m.current...), "cancel", job}, call{pick(dice, m.current...), "cancel", job})
	if !isKnown {
		return
	}
	if n := countWhere(cancels, isTrue); n != 1 {
		m.Errorf("the job with the key %s is cancelled %d times", key, n)
	}
	next := with{"key": key, "track": true, "data": with{"output": key}}
	if added, isKnown = m.together(call{pick(dice, m.current...), "add", next}); !isKnown {
		return
	}
	e := pick(dice, m.current...).ask("wait", with{"ref": added[0].Ref})
	if added[0].Duplicate || string(e.Value) != fmt.Sprintf("%q", key) {
		m.Errorf("the next job with the key %s: duplicate %v, output %s, error %q", key, added[0].Duplicate, e.Value, e.Error)
	}
	m.count("keys")
}
