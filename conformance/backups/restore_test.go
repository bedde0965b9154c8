package backups

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"weir/conformance/internal/creds"
	"weir/conformance/internal/dataset"
	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// saved is a cluster with automatic backups, whose disks a test deletes.
type saved struct {
	ctx context.Context
	t   *testing.T
	*procs.Cluster
	*procs.Node // the first server
}

func startSaved(ctx context.Context, t *testing.T, nodes int, extra string) *saved {
	t.Helper()
	c := trial.StartCluster(ctx, t, nodes, fmt.Sprintf("backups { to: %q, every: 1s }\n", t.TempDir())+extra)
	return &saved{ctx, t, c, c.Nodes[0]}
}

// lose waits until the given number of streams is saved, kills the servers, and starts them without
// their data.
func (s *saved) lose(streams int) {
	s.t.Helper()
	side := &dataset.Side{Nodes: s.Nodes}
	side.Until(s.ctx, s.t, "everything is in the bucket", func() bool { return savedStreams(s.ctx, s.t, side) == streams })
	s.Cluster.Kill()
	for _, node := range s.Nodes {
		if err := os.RemoveAll(node.StoreDir()); err != nil {
			s.t.Fatal(err)
		}
	}
	s.start()
}

func (s *saved) start() {
	s.t.Helper()
	if err := s.Cluster.Start(s.ctx); err != nil {
		s.t.Fatal(err)
	}
}

// restore runs weir backups restore. It returns the output, followed by the error if the command
// failed.
func (s *saved) restore(args ...string) string {
	out, err := exec.CommandContext(s.ctx, trial.Weir, append([]string{"backups", "restore", "--server", s.URL()}, args...)...).CombinedOutput()
	if err != nil {
		out = append(out, err.Error()...)
	}
	s.t.Logf("%s", out)
	return string(out)
}

func expect(t *testing.T, output string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(output, part) {
			t.Errorf("this is not in the output: %q", part)
		}
	}
}

func fillStream(ctx context.Context, t *testing.T, js jetstream.JetStream, cfg jetstream.StreamConfig, messages, size int) {
	t.Helper()
	cfg.Subjects = []string{cfg.Name}
	if _, err := js.CreateStream(ctx, cfg); err != nil {
		t.Fatal(err)
	}
	for i := range messages {
		if _, err := js.PublishAsync(cfg.Name, fmt.Appendf(make([]byte, 0, size), "%0*d", size, i), jetstream.WithStallWait(trial.TimeLimit)); err != nil {
			t.Fatal(err)
		}
	}
	select {
	case <-js.PublishAsyncComplete():
	case <-ctx.Done():
		t.Fatal("messages were not acknowledged")
	}
}

func messagesOf(ctx context.Context, t *testing.T, js jetstream.JetStream, stream string) uint64 {
	t.Helper()
	st, err := js.Stream(ctx, stream)
	if err != nil {
		t.Fatal(err)
	}
	return st.CachedInfo().State.Msgs
}

// TestRestoreOnKilledServer kills a server while it restores a stream. The partly restored stream
// must not count as existing, and the running command must finish the restore.
func TestRestoreOnKilledServer(t *testing.T) {
	ctx := trial.Context(t)
	s := startSaved(ctx, t, 1, "")
	_, js := trial.Connect(t, s.URL())
	const messages = 60_000
	fillStream(ctx, t, js, jetstream.StreamConfig{Name: "LARGE"}, messages, 1000)
	s.lose(1)
	output := make(chan string)
	go func() { output <- s.restore() }()
	for range 3 {
		before := strings.Count(s.Log(), "Starting restore")
		for strings.Count(s.Log(), "Starting restore") == before {
			if ctx.Err() != nil {
				t.Fatal("no restore begins")
			}
		}
		s.Cluster.Kill()
		s.start()
	}
	expect(t, <-output, "LARGE restored: 60000 messages", "1 stream restored, 0 exist already, 0 failed")
	if n := messagesOf(ctx, t, js, "LARGE"); n != messages {
		t.Errorf("%d messages", n)
	}
	expect(t, s.restore(), "0 streams restored, 1 exists already, 0 failed")
}

// TestRestoreOnKilledLeader restores a stream from a file, and kills the server that receives the
// backup while the client waits for the last answer. The client must get an error at once, and can
// start again.
func TestRestoreOnKilledLeader(t *testing.T) {
	ctx := trial.Context(t)
	s := startSaved(ctx, t, 3, "")
	nc, js := trial.Connect(t, s.URL())
	const messages = 60_000
	fillStream(ctx, t, js, jetstream.StreamConfig{Name: "LARGE", Replicas: 3}, messages, 1000)
	side := &dataset.Side{Nodes: s.Nodes}
	side.Until(ctx, t, "everything is in the bucket", func() bool { return savedStreams(ctx, t, side) == 1 })
	dir := t.TempDir()
	if out, err := exec.CommandContext(ctx, trial.Weir, "backups", "fetch", "-c", s.ConfigFile(), dir).CombinedOutput(); err != nil {
		t.Fatalf("%s %v", out, err)
	}
	document, err := os.ReadFile(filepath.Join(dir, "LARGE", "backup.json"))
	if err != nil {
		t.Fatal(err)
	}
	archive, err := os.ReadFile(filepath.Join(dir, "LARGE", "stream.arc.s2"))
	if err == nil {
		err = js.DeleteStream(ctx, "LARGE")
	}
	if err != nil {
		t.Fatal(err)
	}
	ask := func(subj string, body []byte) (answer struct {
		DeliverSubject string                 `json:"deliver_subject"`
		Error          *jetstream.APIError    `json:"error"`
		State          *jetstream.StreamState `json:"state"`
	}) {
		t.Helper()
		m, err := nc.RequestWithContext(ctx, subj, body)
		if err == nil && len(m.Data) > 0 {
			err = json.Unmarshal(m.Data, &answer)
		}
		if err != nil {
			t.Fatal(err)
		}
		return answer
	}
	// begin sends the archive except for its end. It returns the server that receives the archive,
	// and the subject to which the end must be sent.
	begin := func() (receiver *procs.Node, deliver string) {
		t.Helper()
		before := map[*procs.Node]int{}
		for _, node := range s.Nodes {
			before[node] = strings.Count(node.Log(), "Starting restore")
		}
		deliver = ask("$JS.API.STREAM.RESTORE.LARGE", document).DeliverSubject
		for _, node := range s.Nodes {
			if strings.Count(node.Log(), "Starting restore") > before[node] {
				receiver = node
			}
		}
		for chunk := range slices.Chunk(archive, 256<<10) {
			ask(deliver, chunk)
		}
		return receiver, deliver
	}
	receiver, deliver := begin()
	for receiver == s.Node { // the client's own server
		receiver, deliver = begin()
	}
	time.AfterFunc(10*time.Millisecond, receiver.Kill)
	began := time.Now()
	if a := ask(deliver, nil); a.Error == nil || a.Error.ErrorCode != 10008 || time.Since(began) > 10*time.Second {
		t.Errorf("after %v: %+v", time.Since(began), a)
	}
	if err := receiver.Start(); err != nil {
		t.Fatal(err)
	}
	_, deliver = begin()
	if a := ask(deliver, nil); a.Error != nil || a.State.Msgs != messages {
		t.Errorf("%+v", a)
	}
}

// TestRestoreAfterPurge restores an earlier backup of an existing stream as a copy. The purged
// messages stay in the copy, because it has no consumers and no maximum age.
func TestRestoreAfterPurge(t *testing.T) {
	ctx := trial.Context(t)
	s := startSaved(ctx, t, 1, "")
	_, js := trial.Connect(t, s.URL())
	fillStream(ctx, t, js, jetstream.StreamConfig{Name: "ORDERS", MaxAge: time.Hour, Retention: jetstream.WorkQueuePolicy}, 10, 10)
	if _, err := js.CreateConsumer(ctx, "ORDERS", jetstream.ConsumerConfig{Durable: "C", AckPolicy: jetstream.AckExplicitPolicy}); err != nil {
		t.Fatal(err)
	}
	side := &dataset.Side{Nodes: s.Nodes}
	side.Until(ctx, t, "everything is in the bucket", func() bool { return savedStreams(ctx, t, side) == 1 })
	// Backups are dated to the second, so the purge has to come in a later one.
	began := time.Now()
	before := began.Format(time.RFC3339Nano)
	side.Until(ctx, t, "the next second begins", func() bool { return time.Now().Unix() > began.Unix() })
	orders, err := js.Stream(ctx, "ORDERS")
	if err == nil {
		err = orders.Purge(ctx)
	}
	if err != nil {
		t.Fatal(err)
	}
	expect(t, s.restore("ORDERS"), "0 streams restored, 1 exists already", "STREAM --as NAME")
	expect(t, s.restore("ORDERS", "OTHER"), "there is no such backup of OTHER", "exit status 1")
	expect(t, s.restore("ORDERS", "--as", "COPY", "--before", before), "COPY restored: 10 messages", "1 stream restored")
	found, err := js.Stream(ctx, "COPY")
	if err != nil {
		t.Fatal(err)
	}
	if info := found.CachedInfo(); info.State.Msgs != 10 || info.State.Consumers != 0 || info.Config.MaxAge != 0 {
		t.Errorf("%+v", info)
	}
	if n := messagesOf(ctx, t, js, "ORDERS"); n != 0 {
		t.Errorf("the purged stream has %d messages", n)
	}
}

// TestRestoreWithoutPlace checks that the command reports a stream whose placement matches no
// server, and restores the other streams.
func TestRestoreWithoutPlace(t *testing.T) {
	ctx := trial.Context(t)
	s := startSaved(ctx, t, 2, "server_tags: [disk]\n")
	_, js := trial.Connect(t, s.URL())
	fillStream(ctx, t, js, jetstream.StreamConfig{Name: "PLACED", Replicas: 1, Placement: &jetstream.Placement{Tags: []string{"disk"}}}, 10, 10)
	fillStream(ctx, t, js, jetstream.StreamConfig{Name: "ANYWHERE", Replicas: 1}, 10, 10)
	for _, node := range s.Nodes {
		text, err := os.ReadFile(node.ConfigFile())
		if err == nil {
			err = os.WriteFile(node.ConfigFile(), []byte(strings.Replace(string(text), "[disk]", "[other]", 1)), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	s.lose(2)
	expect(t, s.restore(), "ANYWHERE restored: 10 messages", "PLACED FAILED: ", "exit status 1")
	if n := messagesOf(ctx, t, js, "ANYWHERE"); n != 10 {
		t.Errorf("%d messages", n)
	}
}

// TestRestoreOfOperator checks that, in operator mode, the streams of an account can be restored
// once its claims have been pushed again.
func TestRestoreOfOperator(t *testing.T) {
	ctx := trial.Context(t)
	operator, system, app := creds.NewSigner(t, nkeys.PrefixByteOperator), creds.NewAccount(t, "SYS"), creds.NewAccount(t, "APP")
	s := startSaved(ctx, t, 1, creds.OperatedBy(t, operator, system, "{dir}/store/jwt"))
	admin, _ := trial.Connect(t, s.URL(), system.User(t, "admin").Login)
	app.Push(ctx, t, operator, admin, 1)
	_, js := trial.Connect(t, s.URL(), app.User(t, "app").Login)
	fillStream(ctx, t, js, jetstream.StreamConfig{Name: "S"}, 10, 10)
	s.lose(1)
	credsFile := filepath.Join(t.TempDir(), "admin.creds")
	user := creds.NewSigner(t, nkeys.PrefixByteUser)
	seed, err := user.Pair.Seed()
	if err != nil {
		t.Fatal(err)
	}
	text, err := jwt.FormatUserConfig(system.Sign(t, jwt.NewUserClaims(user.Public)), seed)
	if err == nil {
		err = os.WriteFile(credsFile, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	expect(t, s.restore("--creds", credsFile), "S FAILED: account "+app.Public+" does not exist here", "exit status 1")
	app.Push(ctx, t, operator, admin, 1)
	expect(t, s.restore("--creds", credsFile), "S restored: 10 messages")
	// The old connection was refused and gave up.
	_, js = trial.Connect(t, s.URL(), app.User(t, "app").Login)
	if n := messagesOf(ctx, t, js, "S"); n != 10 {
		t.Errorf("%d messages", n)
	}
}

// TestRestoreOfQueues deletes the disk of a server that has a mirror, and a stream that sources
// from a work queue, an interest stream and a limits stream. After the restore, the copies must
// have no message twice, and must receive new messages.
func TestRestoreOfQueues(t *testing.T) {
	ctx := trial.Context(t)
	s := startSaved(ctx, t, 1, "")
	_, js := trial.Connect(t, s.URL())
	origins := []jetstream.StreamConfig{
		{Name: "WORK", Retention: jetstream.WorkQueuePolicy}, {Name: "INTEREST", Retention: jetstream.InterestPolicy}, {Name: "LIMITS"},
	}
	sum := jetstream.StreamConfig{Name: "SUM"}
	for _, cfg := range origins {
		fillStream(ctx, t, js, cfg, 0, 0)
		sum.Sources = append(sum.Sources, &jetstream.StreamSource{Name: cfg.Name})
	}
	if _, err := js.CreateStream(ctx, sum); err != nil {
		t.Fatal(err)
	}
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "MIRROR", Mirror: &jetstream.StreamSource{Name: "LIMITS"}}); err != nil {
		t.Fatal(err)
	}
	publish := func(from, to int) {
		for i := from; i < to; i++ {
			for _, cfg := range origins {
				if _, err := js.Publish(ctx, cfg.Name, fmt.Append(nil, i)); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	publish(0, 500)
	s.lose(len(origins) + 2)
	expect(t, s.restore(), "5 streams restored, 0 exist already, 0 failed")
	publish(500, 600)
	side := &dataset.Side{JS: js}
	for _, name := range []string{"SUM", "MIRROR"} {
		last := func() uint64 { return messagesOf(ctx, t, js, name) }
		want := map[string]uint64{"SUM": 1800, "MIRROR": 600}[name]
		side.Until(ctx, t, fmt.Sprintf("%s has %d messages", name, want), func() bool {
			if n := last(); n != want {
				t.Logf("%s: %d", name, n)
				time.Sleep(time.Second)
				return false
			}
			return true
		})
	}
}
