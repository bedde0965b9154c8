package browser

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
	"weir/jobs"
)

const (
	changeable = accounts + "console { actions: true }\n"
	// billingStream has the queue billing.eu, whose name a subject cannot have as it is.
	billingStream = "QUEUE_billing%2Eeu"
)

// invoice is the data of a job. Its handler fails with Fault, if there is one.
type invoice struct {
	Number string `json:"number"`
	Fault  string `json:"fault,omitempty"`
}

// hangs is the Fault of a job that runs until it is cancelled.
const hangs = "hangs"

const charge jobs.Kind[invoice] = "charge"

// billing is an application with the job library, on three servers. A job has two attempts.
type billing struct {
	t       *testing.T
	cluster *procs.Cluster
	account string
	nc      *nats.Conn
	js      jetstream.JetStream
	queue   *jobs.Queue

	mu     sync.Mutex
	mended bool     // the handler ignores Fault
	done   []string // the numbers of the jobs that have succeeded
}

func startBilling(t *testing.T, config string) *billing {
	t.Helper()
	a := &billing{t: t, cluster: startCluster(t, 3, config), account: "APP"}
	if config == shop {
		a.account = "SHOP"
	}
	a.nc = trial.Must(jobs.Connect(t.Context(), a.cluster.URLs(), nats.UserInfo("app", "pw"), nats.Name("billing-1")))
	t.Cleanup(a.nc.Close)
	a.js = trial.Must(jetstream.New(a.nc, jetstream.WithDefaultTimeout(waitLimit)))
	a.queue = trial.Must(jobs.Declare(t.Context(), a.nc, "billing.eu", jobs.Settings{Attempts: 2, RetryAfter: []time.Duration{time.Millisecond}, Replicas: 3}))
	var working sync.WaitGroup
	t.Cleanup(working.Wait)
	working.Go(func() {
		options := jobs.WorkOptions{Concurrency: 4, Cancellable: true, StopTimeout: time.Second, OnError: func(error, *jobs.Job[[]byte]) {}}
		_ = a.queue.Work(t.Context(), options, charge.Handle(a.handle)) // the test checks what has run
	})
	return a
}

func (a *billing) handle(ctx context.Context, job *jobs.Job[invoice]) error {
	a.mu.Lock()
	fault := job.Data.Fault
	if fault == "" || a.mended {
		fault = ""
		a.done = append(a.done, job.Data.Number)
	}
	a.mu.Unlock()
	switch fault {
	case "":
		job.SetOutput(map[string]string{"receipt": "R-" + job.Data.Number})
		return nil
	case hangs:
		if err := job.SetProgress(map[string]int{"percent": 40}); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
		case <-job.Stopping():
		}
	}
	return errors.New(fault)
}

// add adds a job whose key is its number, and returns its ref.
func (a *billing) add(number, fault string, o jobs.AddOptions) string {
	o.Key = number
	return trial.Must(charge.Add(a.t.Context(), a.queue, invoice{number, fault}, o)).Ref
}

func (a *billing) mend(mended bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mended = mended
}

func (a *billing) await(what string, check func(context.Context) error) {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.t.Context(), waitLimit)
	defer cancel()
	trial.Eventually(ctx, a.t, what, check)
}

func (a *billing) awaitCounts(suit func(jobs.Counts) bool) {
	a.t.Helper()
	a.await("count the jobs", func(ctx context.Context) error {
		n, err := a.queue.Count(ctx)
		if err == nil && !suit(n) {
			err = fmt.Errorf("the queue has %+v", n)
		}
		return err
	})
}

// awaitDone waits until exactly these jobs have succeeded.
func (a *billing) awaitDone(numbers ...string) {
	a.t.Helper()
	a.await("run the jobs", func(context.Context) error {
		a.mu.Lock()
		defer a.mu.Unlock()
		if got := slices.Sorted(slices.Values(a.done)); !slices.Equal(got, numbers) {
			return fmt.Errorf("%q have succeeded, want %q", got, numbers)
		}
		return nil
	})
}

// page returns the address of a page about the queue, such as queues or letters.
func (a *billing) page(name string) string {
	return "#/" + name + "/" + a.account + "/" + escape(billingStream) + "/workers"
}

// open logs in at a server, and allows changes.
func (a *billing) open(server int, user string) *tab {
	a.t.Helper()
	p := open(a.t, a.cluster.Nodes[server], 1280)
	p.login(user)
	p.do("allow changes", click(".top .changes"))
	return p
}

func (a *billing) stream(name string) *jetstream.StreamInfo {
	a.t.Helper()
	return trial.Must(a.js.Stream(a.t.Context(), name)).CachedInfo()
}

func (a *billing) wantMessages(stream string, want uint64) {
	a.t.Helper()
	if got := a.stream(stream).State.Msgs; got != want {
		a.t.Errorf("%s has %d messages, want %d", stream, got, want)
	}
}

func (a *billing) publish(subject string, n int) {
	for range n {
		trial.Must(a.js.Publish(a.t.Context(), subject, []byte("x")))
	}
}

// leaderOf returns the index of the server that leads a stream.
func (a *billing) leaderOf(stream string) int {
	leader := a.stream(stream).Cluster.Leader
	return slices.IndexFunc(a.cluster.Nodes, func(n *procs.Node) bool { return n.Name == leader })
}

func (p *tab) freeze() {
	p.t.Helper()
	p.do("freeze the page", click(".top button[aria-pressed]"))
}

// confirm waits until the dialog shows a loss, types the name if it asks for one, and confirms.
func (p *tab) confirm(loss, name string) {
	p.t.Helper()
	p.measured()
	p.wait(".loss", loss)
	if name != "" {
		p.do("type the name", typeInto(".typed input", name))
	}
	p.submit()
}

func (p *tab) submit() {
	p.t.Helper()
	p.do("confirm", click(".confirm [type=submit]:enabled"))
}

func (p *tab) closeDialog() {
	p.t.Helper()
	p.do("close the dialog", click(".confirm .end button.right"))
	p.until("wait for the end of the dialog", `!document.querySelector("dialog")`)
}

func (p *tab) wantNo(selector, text string) {
	p.t.Helper()
	if got := read[string](p, fmt.Sprintf(`Array.from(document.querySelectorAll(%q), (e) => e.innerText).join("\n")`, selector)); strings.Contains(got, text) {
		p.t.Errorf("%s has %q:\n%s", selector, text, got)
	}
}

// inspect checks the page and its dialog on a phone and on a desktop, and keeps pictures of both.
func (p *tab) inspect(name string) {
	p.t.Helper()
	for _, width := range []int{360, 1280} {
		p.do("change the window", chromedp.EmulateViewport(int64(width), 800))
		p.wantOnlyText(width)
		if read[bool](p, `Array.from(document.querySelectorAll("dialog")).some((d) => d.scrollWidth > d.clientWidth)`) {
			p.t.Errorf("the dialog of %s is too wide for %d pixels", name, width)
		}
		p.shoot(fmt.Sprint(name, "-", width))
	}
	p.wantAccessible()
}
