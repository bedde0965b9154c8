package jobs

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// The tests of this file run the blocks of configuration on this page, with the programs "tour".
const referencePage = "reference/libraries.md"

var buildGoTour = sync.OnceValue(func() error {
	return shell(context.Background(), ".", `go build -o "$BUILT" ./tour`)
})

// tour starts programs on a named queue, or on an operator's.
type tour struct {
	*scene
	queue string
}

func (r tour) start(role, user string) *example {
	if r.lang.name == typeScript.name {
		return r.startExample([]string{"node", filepath.Join(built, "tour.js"), role, user, r.queue})
	}
	if err := buildGoTour(); err != nil {
		r.Fatal(err)
	}
	return r.startExample([]string{filepath.Join(built, "tour"), role, user, r.queue})
}

func (r tour) run(role, user string) string {
	r.Helper()
	e := r.start(role, user)
	if err := e.wait(); err != nil {
		r.Fatalf("%s as %s: %v\n%s", role, user, err, e.output())
	}
	return e.output()
}

const administered = `wait wanted
remove true
cancel true
repeats 1
removeRepeat true
removeDelayed true
count 1 3 2 true
list waiting 0
list delayed 0
list running 0
list retrying 1
list dead 3
list ended 2
retry true true
remove true
clearDead 1
retryAll 0
clear 2
`

// walk makes all calls, each as the user of its role.
func (r tour) walk(adder, worker, owner string) {
	r.run("add", adder)
	working := r.start("work", worker)
	working.awaitOutput("began low")
	r.equal("the first jobs", working.output(), "began high\nbegan normal\nbegan low\n")
	r.equal("the administration", r.run("administer", owner), administered)
	working.awaitOutput("aborted")
	working.terminate()
	r.equal("the reports", strings.Count(working.output(), "reported:"), 3) // of the jobs that fail
}

func inEachLanguage(t *testing.T, test func(*testing.T, language)) {
	t.Parallel()
	for _, lang := range languages {
		t.Run(lang.name, func(t *testing.T) {
			t.Parallel()
			test(t, lang)
		})
	}
}

var twoFilters = regexp.MustCompile(`filter_subjects: \[.*\]`)

var quotedSubject = regexp.MustCompile(`"([^"]+)"`)

// rightsOfTheReference has a user for each block, such as ADDER. The user ADDER0 lacks the block's
// first subject, and so on.
func rightsOfTheReference(t *testing.T) string {
	conf, users := "", "{ user: admin, password: secret }\n"
	define := func(name, rights string) {
		conf += name + rights
		users += fmt.Sprintf("{ user: %s, password: secret, permissions: $%[1]s }\n", name)
	}
	for _, name := range []string{"ADDER", "WORKER", "OWNER"} {
		rights := strings.TrimPrefix(block(t, referencePage, name), name)
		define(name, rights)
		for i, subject := range quotedSubject.FindAllString(rights, -1) {
			define(fmt.Sprint(name, i), strings.Replace(rights, subject, `"none"`, 1))
		}
	}
	return conf + "authorization { users: [\n" + users + "] }"
}

func TestLeastRightsSuffice(t *testing.T) {
	inEachLanguage(t, func(t *testing.T, lang language) {
		r := tour{newBareScene(t, lang, procs.Spec{Nodes: 1, Extra: rightsOfTheReference(t)}), "named"}
		r.run("declare", "OWNER")
		r.walk("ADDER", "WORKER", "OWNER")
		r.equal("refusals in the server's log", strings.Count(r.cluster.Nodes[0].Log(), "Violation"), 0)
	})
}

// TestLeastRightsAreNeeded leaves out each right of an adder and a worker, and expects an error
// that names it.
func TestLeastRightsAreNeeded(t *testing.T) {
	inEachLanguage(t, func(t *testing.T, lang language) {
		for name, role := range map[string]string{"ADDER": "add", "WORKER": "work"} {
			for i, m := range quotedSubject.FindAllStringSubmatch(block(t, referencePage, name), -1) {
				if strings.Contains(m[1], ".ADVISORY.") { // a worker then asks, as cancelAhead shows
					continue
				}
				t.Run(role+" without "+m[1], func(t *testing.T) {
					r := tour{newBareScene(t, lang, procs.Spec{Nodes: 1, Extra: rightsOfTheReference(t)}), "named"}
					r.run("declare", "OWNER")
					if role == "work" {
						r.run("add", "ADDER")
						trial.Must(r.js.Publish(r.ctx, "queue.mail.jobs.default.task", []byte(`"hang"`))) // comes last
					}
					e := r.start(role, fmt.Sprint(name, i))
					start, _, _ := strings.Cut(strings.TrimSuffix(m[1], ">"), "*")
					e.awaitOutput(start)
				})
			}
		}
	})
}

// TestOperatorsQueueOfTheReference gives queue.conf what the reference lists for tracked jobs,
// priorities and a consumer for one kind.
func TestOperatorsQueueOfTheReference(t *testing.T) {
	inEachLanguage(t, func(t *testing.T, lang language) {
		_, conf, _ := strings.Cut(block(t, "operators-queue.md", "REPLICAS"), "jetstream {")
		conf = strings.NewReplacer(
			"    DEAD {", block(t, referencePage, "TRACKED")+"DEAD {",
			`filter_subject: "jobs.>",`, strings.ReplaceAll(twoFilters.FindString(read("docs/"+referencePage))+"\n", "video", "task"),
			"weir.worker_in_flight: 4", block(t, referencePage, "weir.priority_by"),
		).Replace(strings.TrimSuffix(conf, "}\n"))
		s := newBareScene(t, lang, procs.Spec{Nodes: 1, JetStream: strings.ReplaceAll(conf, "$REPLICAS", "1")})
		s.eventually("the queue exists", func(ctx context.Context) error {
			_, consumer := s.js.Consumer(ctx, "JOBS", "workers")
			_, dead := s.js.Stream(ctx, "DEAD")
			_, tracked := s.js.Stream(ctx, "TRACKED")
			return errors.Join(consumer, dead, tracked)
		})
		consumer := trial.Must(s.js.Consumer(s.ctx, "JOBS", "workers"))
		s.equal("the filters", len(consumer.CachedInfo().Config.FilterSubjects), 2)
		tour{s, "operator"}.walk("admin", "admin", "admin")
	})
}
