package jobs

import (
	"context"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"

	"weir/conformance/procs"
)

// tracer is the example of docs/examples/trace in one language.
type tracer struct {
	build func() ([]string, error)
	span  *regexp.Regexp // matches a span as its exporter prints it
}

var tracers = map[string]tracer{
	golang.name: {sync.OnceValues(buildGoTracer), regexp.MustCompile(
		`"Name":"(?P<name>[^"]+)","SpanContext":\{"TraceID":"(?P<trace>\w+)","SpanID":"(?P<id>\w+)"` +
			`.*?"Parent":\{"TraceID":"\w+","SpanID":"(?P<parent>\w+)"`)},
	typeScript.name: {sync.OnceValues(buildTypeScriptTracer), regexp.MustCompile(
		`(?s)\n  traceId: '(?P<trace>\w+)',\n  parentSpanContext: (?:undefined|\{.*?spanId: '(?P<parent>\w+)')` +
			`.*?\n  name: '(?P<name>[^']+)',\n  id: '(?P<id>\w+)'`)},
}

func buildGoTracer() ([]string, error) {
	const script = `go build -C "$CHECKOUT/docs/examples/trace" -o "$BUILT/tracer" .`
	return []string{filepath.Join(built, "tracer")}, shell(context.Background(), built, script)
}

// buildTypeScriptTracer needs the package that newTypeScript builds. Its folder is hidden, so
// that the compiler leaves it out of that build.
func buildTypeScriptTracer() ([]string, error) {
	return []string{"node", filepath.Join(built, ".trace", "main.js")}, shell(context.Background(), built, `
		mkdir .trace && cd .trace
		cp "$CHECKOUT"/docs/examples/trace/*.ts "$CHECKOUT"/docs/examples/trace/*.json .
		export npm_config_prefer_offline=true npm_config_ignore_scripts=true npm_config_audit=false
		npm ci
		npm install ../dist/weir-jobs-*.tgz
		npm exec --no -- tsc`)
}

type span struct{ trace, id, parent string }

// TestTrace adds a job with each language's example, and runs it in another process, with each.
func TestTrace(t *testing.T) {
	t.Parallel()
	for _, adder := range languages {
		for _, worker := range languages {
			t.Run(adder.name+" to "+worker.name, func(t *testing.T) {
				t.Parallel()
				add, work := traceCommand(t, adder, "add"), traceCommand(t, worker, "work")
				s := newBareScene(t, worker, procs.Spec{Nodes: 1})
				adding := s.startExample(add)
				s.equal("the adder's end", adding.wait(), nil)
				working := s.startExample(work)
				working.awaitOutput("sent to ada@example.com")
				working.terminate()

				added, ran := spanOf(adding, adder, "add email"), spanOf(working, worker, "run email")
				own := spanOf(working, worker, "smtp")
				s.equal("the attempt's span", ran, span{added.trace, ran.id, added.id})
				s.equal("the handler's own span", own, span{added.trace, own.id, ran.id})
			})
		}
	}
}

func traceCommand(t *testing.T, lang language, argument string) []string {
	lang.driver(t)
	command, err := tracers[lang.name].build()
	if err != nil {
		t.Fatal(err)
	}
	return slices.Concat(command, []string{argument})
}

func spanOf(e *example, lang language, name string) span {
	e.Helper()
	syntax := tracers[lang.name].span
	for _, m := range syntax.FindAllStringSubmatch(e.output(), -1) {
		part := func(name string) string { return m[syntax.SubexpIndex(name)] }
		if part("name") == name {
			return span{part("trace"), part("id"), part("parent")}
		}
	}
	e.Fatalf("no span %q is in %s", name, e.output())
	return span{}
}
