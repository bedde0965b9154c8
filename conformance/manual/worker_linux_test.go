package manual

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
)

// The worker's settings on the page.
const (
	workerInFlight = 4
	workerAckWait  = 30 * time.Second
	workerAttempts = 5
)

// TestWorkerOfTheManual builds the worker of queues.md, and runs three processes of it against a
// cluster. One tenant has a backlog of slow jobs throughout.
func TestWorkerOfTheManual(t *testing.T) {
	program := buildWorker(t)
	ctx := trial.Context(t)
	c := trial.StartCluster(ctx, t, 3, "")
	_, js := trial.Connect(t, c.URLs())
	p := &pool{t: t, ctx: ctx, js: js, workers: map[string]*workerProcess{}}
	for _, config := range []jetstream.StreamConfig{
		{Name: "JOBS", Subjects: []string{"jobs.>"}, Retention: jetstream.WorkQueuePolicy, Replicas: 3},
		{Name: "DEAD", Subjects: []string{"dead.>"}, Replicas: 3},
	} {
		if _, err := js.CreateStream(ctx, config); err != nil {
			t.Fatal(err)
		}
	}
	trial.Must(js.CreateConsumer(ctx, "JOBS", jetstream.ConsumerConfig{
		Durable: "workers", FilterSubject: "jobs.>", AckWait: workerAckWait, MaxDeliver: workerAttempts,
		Metadata: map[string]string{
			"weir.worker_in_flight": fmt.Sprint(workerInFlight), "weir.ack_wait_after_disconnect": "5s",
			"weir.retry_after": "1s,30s,10m", "weir.fair_by": "subject:2", "weir.dead_letter": "dead.jobs",
		},
	}))
	for range 2000 { // five minutes of work for three workers
		trial.Must(js.PublishAsync("jobs.big", []byte(`{"seconds": 2}`)))
	}
	<-js.PublishAsyncComplete()
	for _, node := range c.Nodes {
		p.start(program, node.URL())
	}
	p.shortenRetries()

	p.smallTenantOvertakes()
	p.failedJobsBecomeLetters()
	p.killedWorkerLosesItsJob()
	p.stoppedWorkerFinishesItsJob()

	if left := p.consumer().CachedInfo().NumPending; left == 0 {
		t.Error("the backlog has ended before the test")
	}
	for name, w := range p.workers {
		if !strings.Contains(w.log(), "jobs.big: done") {
			t.Errorf("%s has done no job of the backlog", name)
		}
	}
}

// buildWorker compiles the worker that queues.md links to.
func buildWorker(t *testing.T) string {
	t.Helper()
	source := trial.Must(os.ReadFile(filepath.Join(trial.Root, "docs/examples/jobs.go")))
	program := filepath.Join(t.TempDir(), "worker")
	if err := os.WriteFile(program+".go", source, 0o600); err != nil {
		t.Fatal(err)
	}
	trial.Command(t.Context(), t, "go", "build", "-o", program, program+".go")
	return program
}

// pool is the worker processes of a test, and a client that adds jobs and watches them.
type pool struct {
	t       *testing.T
	ctx     context.Context
	js      jetstream.JetStream
	workers map[string]*workerProcess // by the name of their connection
}

type workerProcess struct {
	*exec.Cmd
	logFile string
}

func (w *workerProcess) log() string { return string(trial.Must(os.ReadFile(w.logFile))) }

func (p *pool) start(program, url string) {
	output := trial.Must(os.Create(filepath.Join(p.t.TempDir(), "worker.log")))
	defer output.Close()
	w := &workerProcess{exec.CommandContext(p.ctx, program), output.Name()}
	w.Env, w.Stderr = append(os.Environ(), "NATS_URL="+url), output
	if err := w.Start(); err != nil {
		p.t.Fatal(err)
	}
	name := fmt.Sprintf("worker-%s-%d", trial.Must(os.Hostname()), w.Process.Pid)
	p.workers[name] = w
	p.t.Cleanup(func() {
		w.Wait() // the end of the context has killed it
		text := w.log()
		if p.t.Failed() {
			p.t.Logf("%s:\n%s", name, text[max(0, len(text)-2000):])
		}
	})
	p.awaitLog(name + " is ready")
}

// await waits for a condition, far longer than any step takes.
func (p *pool) await(what string, check func(context.Context) error) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, 2*time.Minute)
	defer cancel()
	trial.Eventually(ctx, p.t, what, check)
}

// logged returns how often the logs of all workers contain a text.
func (p *pool) logged(text string) (n int) {
	for _, w := range p.workers {
		n += strings.Count(w.log(), text)
	}
	return n
}

func (p *pool) awaitLog(text string) {
	p.t.Helper()
	p.await("a worker logs "+text, func(context.Context) error {
		if p.logged(text) == 0 {
			return errors.New("not yet")
		}
		return nil
	})
}

func (p *pool) consumer() jetstream.Consumer {
	consumer, err := p.js.Consumer(p.ctx, "JOBS", "workers")
	if err != nil {
		p.t.Fatal(err)
	}
	return consumer
}

// shortenRetries changes the running consumer, so that a job's last attempt comes within seconds.
func (p *pool) shortenRetries() {
	config := p.consumer().CachedInfo().Config
	config.Metadata["weir.retry_after"] = "1s"
	if _, err := p.js.UpdateConsumer(p.ctx, "JOBS", config); err != nil {
		p.t.Fatal(err)
	}
}

func (p *pool) add(subject, job string) uint64 {
	ack, err := p.js.Publish(p.ctx, subject, []byte(job))
	if err != nil {
		p.t.Fatal(err)
	}
	return ack.Sequence
}

type pendingJob struct {
	Seq        uint64
	Deliveries int
	State      string
	Client     struct{ Name string }
}

// pending lists the jobs that are in flight or wait for a retry. It fails the test if a worker has
// more jobs than its limit.
func (p *pool) pending() []pendingJob {
	m, err := p.js.Conn().RequestWithContext(p.ctx, "$JS.API.CONSUMER.PENDING.JOBS.workers", nil)
	if err != nil {
		p.t.Fatal(err)
	}
	var page struct {
		Messages []pendingJob
		Error    *jetstream.APIError
	}
	if err := json.Unmarshal(m.Data, &page); err != nil || page.Error != nil {
		p.t.Fatalf("%s: %v", m.Data, err)
	}
	held := map[string]int{}
	for _, job := range page.Messages {
		held[job.Client.Name]++
		if job.Client.Name != "" && held[job.Client.Name] > workerInFlight {
			p.t.Fatalf("%s has too many jobs: %s", job.Client.Name, m.Data)
		}
	}
	return page.Messages
}

// holder waits until a worker has a delivery of a job, and returns that worker.
func (p *pool) holder(seq uint64, delivery int) (w *workerProcess) {
	p.t.Helper()
	p.await(fmt.Sprintf("a worker has delivery %d of job %d", delivery, seq), func(context.Context) error {
		jobs := p.pending()
		for _, job := range jobs {
			if w = p.workers[job.Client.Name]; w != nil && job.Seq == seq && job.Deliveries == delivery {
				return nil
			}
		}
		return fmt.Errorf("%+v", jobs)
	})
	return w
}

// smallTenantOvertakes measures in jobs of the big tenant, so that a busy machine does not matter.
func (p *pool) smallTenantOvertakes() {
	before := p.logged("jobs.big: done")
	p.add("jobs.small", `{"seconds": 0.1}`)
	p.awaitLog("jobs.small: done")
	if n := p.logged("jobs.big: done") - before; n > 100 {
		p.t.Errorf("the small tenant has waited for %d jobs of the big one", n)
	}
}

func (p *pool) failedJobsBecomeLetters() {
	p.add("jobs.malformed", "no JSON")
	p.checkLetter(1, "jobs.malformed", 1, "terminated: unreadable payload")
	p.add("jobs.failing", `{"fail": true}`)
	p.checkLetter(2, "jobs.failing", workerAttempts, "nak: the service is down")
}

// checkLetter waits for a letter, and compares its attempts with how the job has failed.
func (p *pool) checkLetter(seq uint64, subject string, attempts int, ended string) {
	var letter *jetstream.RawStreamMsg
	p.await("the letter of "+subject, func(ctx context.Context) error {
		dead, err := p.js.Stream(ctx, "DEAD")
		if err == nil {
			letter, err = dead.GetMsg(ctx, seq)
		}
		return err
	})
	list := letter.Header.Values("Weir-Dead-Attempt")
	if letter.Header.Get("Weir-Dead-Subject") != subject || len(list) != attempts {
		p.t.Fatalf("want %d attempts of %s in the letter: %v", attempts, subject, letter.Header)
	}
	var last time.Time
	for i, text := range list {
		var a struct {
			Delivery      int
			Time          time.Time
			Client, Ended string
		}
		err := json.Unmarshal([]byte(text), &a)
		if err != nil || a.Delivery != i+1 || p.workers[a.Client] == nil || !strings.HasPrefix(a.Ended, ended) || a.Time.Sub(last) < time.Second {
			p.t.Errorf("attempt %d of %s is wrong or early: %v %v", i+1, subject, list, err)
		}
		last = a.Time
	}
}

func (p *pool) killedWorkerLosesItsJob() {
	seq := p.add("jobs.orphan", `{"seconds": 10}`)
	first := p.holder(seq, 1)
	if err := first.Process.Kill(); err != nil {
		p.t.Fatal(err)
	}
	killed := time.Now()
	p.holder(seq, 2)
	// The worker's last "in progress" is at most a second old, so the ack wait would end later.
	took := time.Since(killed)
	p.t.Logf("the job of the killed worker has returned after %v", took)
	if took > workerAckWait-5*time.Second {
		p.t.Error("the job has waited for its ack wait")
	}
	p.awaitLog("jobs.orphan: done")
}

// stoppedWorkerFinishesItsJob sends SIGTERM to the worker of a job that is longer than the ack
// wait.
func (p *pool) stoppedWorkerFinishesItsJob() {
	seq := p.add("jobs.long", fmt.Sprintf(`{"seconds": %v}`, workerAckWait.Seconds()+5))
	w := p.holder(seq, 1)
	if err := w.Process.Signal(syscall.SIGTERM); err != nil {
		p.t.Fatal(err)
	}
	p.await("the long job has ended", func(context.Context) error {
		if p.logged("jobs.long: done") > 0 {
			return nil
		}
		if jobs := p.pending(); slices.ContainsFunc(jobs, func(j pendingJob) bool { return j.Seq == seq && (j.Deliveries > 1 || j.State != "in_flight") }) {
			p.t.Fatalf("the worker has lost the long job: %+v", jobs)
		}
		return errors.New("not yet")
	})
	if err := w.Wait(); err != nil || !strings.Contains(w.log(), "jobs.long: done") {
		p.t.Fatalf("the worker has not finished its job and ended well: %v", err)
	}
	p.await("the long job is acknowledged", func(ctx context.Context) error {
		stream, err := p.js.Stream(ctx, "JOBS")
		if err != nil {
			return err
		}
		if _, err := stream.GetMsg(ctx, seq); !errors.Is(err, jetstream.ErrMsgNotFound) {
			return fmt.Errorf("the job is still stored: %v", err)
		}
		return nil
	})
}
