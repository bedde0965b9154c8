package outbox

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// scene has the servers of one test, and the example in one language.
type scene struct {
	*testing.T
	ctx     context.Context
	example []string
	db      *database
	cluster *procs.Cluster
	js      jetstream.JetStream
	done    map[uint64]string // the finished jobs by their sequences
}

const stream = "QUEUE_mail"

func newScene(t *testing.T, example []string, servers int) *scene {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	s := &scene{T: t, ctx: ctx, example: example, db: startPostgres(ctx, t), cluster: trial.StartCluster(ctx, t, servers, "")}
	s.done = map[uint64]string{}
	_, s.js = trial.Connect(t, s.cluster.URLs())
	s.sql(read(examples+"/outbox.sql") + "CREATE TABLE orders (customer text, item text, PRIMARY KEY (customer, item))")
	return s
}

func (s *scene) sql(statements string) string {
	s.Helper()
	out, err := s.db.query(s.ctx, statements)
	if err != nil {
		s.Fatal(err)
	}
	return out
}

// await waits until a query has a result.
func (s *scene) await(query, want string) {
	s.Helper()
	trial.Eventually(s.ctx, s.T, query, func(ctx context.Context) error {
		got, err := s.db.query(ctx, query)
		if err == nil && got != want {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return err
	})
}

const countRows = "SELECT count(*) FROM outbox"

func (s *scene) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(s.ctx, s.example[0], slices.Concat(s.example[1:], args)...)
	cmd.Env = append(os.Environ(), "DATABASE_URL="+s.db.url(), "NATS_URL="+s.cluster.URLs())
	cmd.SysProcAttr = procs.ChildAttributes()
	return cmd
}

// order commits an order with its job.
func (s *scene) order(customer, item string) {
	s.Helper()
	if out, err := s.command("order", customer, item).CombinedOutput(); err != nil {
		s.Fatalf("order: %v\n%s", err, out)
	}
}

// insert commits the jobs with the numbers from 1 to n, and returns them as wantJobs takes them.
func (s *scene) insert(n int) (jobs []string) {
	s.Helper()
	s.sql(fmt.Sprintf("INSERT INTO outbox (queue, kind, data) SELECT 'mail', 'count', to_json(i) FROM generate_series(1, %d) i", n))
	for i := range n {
		jobs = append(jobs, fmt.Sprint("default.count ", i+1))
	}
	return jobs
}

// relay is a running relay, and the file with its log.
type relay struct {
	*exec.Cmd
	log string
}

func (s *scene) startRelay() relay {
	s.Helper()
	log := trial.Must(os.Create(filepath.Join(s.TempDir(), "log")))
	defer log.Close()
	r := relay{s.command("relay"), log.Name()}
	r.Stderr = log
	if err := r.Start(); err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() {
		r.kill()
		if s.Failed() {
			s.Logf("log of a relay:\n%.4000s", read(r.log))
		}
	})
	return r
}

func (r relay) kill() {
	_ = r.Process.Kill() // it may have ended
	_ = r.Wait()
}

// begin runs statements in a transaction that stays open until the test calls end.
func (s *scene) begin(statements string) (end func(how string)) {
	s.Helper()
	session := s.db.psql(s.ctx)
	session.Stderr = s.Output()
	in, out := trial.Must(session.StdinPipe()), trial.Must(session.StdoutPipe())
	if err := session.Start(); err != nil {
		s.Fatal(err)
	}
	fmt.Fprintf(in, "BEGIN; %s; SELECT 1;\n", statements)
	if _, err := io.ReadFull(out, make([]byte, len("1\n"))); err != nil {
		s.Fatal(err, session.Wait())
	}
	return func(how string) {
		s.Helper()
		fmt.Fprintf(in, "%s;\n\\q\n", how)
		if err := session.Wait(); err != nil {
			s.Fatal(err)
		}
	}
}

// beforeDelete starts a relay, and calls event when the relay has added jobs and has not committed
// the deletion of their rows. That deletion then fails, because its connection is closed.
func (s *scene) beforeDelete(event func(relay)) {
	s.Helper()
	s.sql(`CREATE TABLE gate ();
		CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN LOCK gate; RETURN NULL; END';
		CREATE TRIGGER pass AFTER DELETE ON outbox FOR EACH ROW EXECUTE FUNCTION pass()`)
	end := s.begin("LOCK gate")
	r := s.startRelay()
	const waiting = " FROM pg_locks WHERE relation = 'gate'::regclass AND NOT granted"
	s.await("SELECT count(*)"+waiting, "1")
	event(r)
	s.sql("SELECT pg_terminate_backend(pid)" + waiting)
	s.await("SELECT count(*)"+waiting, "0")
	end("ROLLBACK")
}

// wantJobs finishes the queue's jobs as a worker does. It then compares all jobs that the queue has
// ever had, each as "TENANT.KIND DATA", in any order.
func (s *scene) wantJobs(want ...string) {
	s.Helper()
	trial.Eventually(s.ctx, s.T, "finish the jobs", s.work)
	got, want := slices.Sorted(maps.Values(s.done)), slices.Sorted(slices.Values(want))
	if !slices.Equal(got, want) {
		s.Fatalf("the queue had %d jobs, want %d:\n%.1000s\nwant\n%.1000s", len(got), len(want), strings.Join(got, ", "), strings.Join(want, ", "))
	}
}

// work finishes some jobs, and returns an error if there are more.
func (s *scene) work(ctx context.Context) error {
	workers, err := s.js.Consumer(ctx, stream, "workers")
	if err != nil {
		return err
	}
	batch, err := workers.FetchNoWait(500)
	if err != nil {
		return err
	}
	for m := range batch.Messages() {
		tokens := strings.Split(m.Subject(), ".") // queue.mail.jobs.TENANT.KIND, and more
		s.done[trial.Must(m.Metadata()).Sequence.Stream] = fmt.Sprintf("%s.%s %s", tokens[3], tokens[4], m.Data())
		if err := m.Ack(); err != nil {
			return err
		}
	}
	queue, err := s.js.Stream(ctx, stream)
	if err == nil && queue.CachedInfo().State.Msgs > 0 {
		return fmt.Errorf("%d jobs are left", queue.CachedInfo().State.Msgs)
	}
	return err
}
