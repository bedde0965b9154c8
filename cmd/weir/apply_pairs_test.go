package main

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// declaration is a file with the queue of the manual, and a stream LOG that may copy OLD.
type declaration struct {
	retention string // of JOBS; empty if the file lacks it
	mail      bool   // JOBS takes mail.>, and its workers read it
	maxMsgs   int
	archive   string // "mirror", "sources", or empty
	isRefused bool   // the archive does not fit
	logCopies bool
}

const (
	roomy = 45 // more than the unfinished jobs of a run, and fewer than all
	tight = 2
)

func (d declaration) String() string {
	text := `DEAD { subjects: "dead.>", max_bytes: 1MB, discard: new, replicas: $REPLICAS }, OLD {}`
	text += "\nLOG { subjects: LOG, max_msgs: 25, sources: " + map[bool]string{true: "{ name: OLD }", false: "null"}[d.logCopies] + " }"
	if d.retention == "" {
		return text
	}
	read := `"jobs.>"` + map[bool]string{true: `, "mail.>"`}[d.mail]
	text += fmt.Sprintf(`
		JOBS { subjects: [%s, "later.>"], retention: %s, max_msgs: %d, allow_msg_schedules: true, replicas: $REPLICAS, consumers {
			workers { filter_subjects: [%[1]s], max_deliver: 5, metadata { weir.retry_after: "1s,30s,10m", weir.dead_letter: "dead.jobs" } }
		} }`, read, d.retention, d.maxMsgs)
	if d.archive != "" {
		text += fmt.Sprintf("\nARCHIVE { %s { name: JOBS }, max_bytes: %s }", d.archive, map[bool]string{true: "1000TB", false: "1MB"}[d.isRefused])
	}
	return text
}

// filePair is a change of the file. Its first run ends after some steps.
type filePair struct {
	from, to            declaration
	byReload, isCluster bool
	steps               int
}

func randomPair(r *rand.Rand) filePair {
	retention, archive := oneOf(r, "workqueue", "interest"), oneOf(r, "mirror", "sources")
	p := filePair{byReload: r.IntN(3) == 0, steps: r.IntN(6), isCluster: r.IntN(basetest.Size(8, 2)) == 0}
	p.from = declaration{retention: oneOf(r, retention, retention, ""), mail: r.IntN(3) == 0, maxMsgs: oneOf(r, -1, roomy), archive: oneOf(r, "", "", archive)}
	p.to = declaration{retention: retention, mail: r.IntN(3) > 0, maxMsgs: oneOf(r, -1, roomy), archive: oneOf(r, "", archive, archive), logCopies: r.IntN(2) == 0}
	if p.from.retention != "" && r.IntN(4) == 0 {
		p.to.maxMsgs = tight
	}
	p.to.isRefused = (p.from.retention == "" || p.from.archive == "") && r.IntN(3) == 0
	return p
}

// TestChangedFilesLoseNothing changes the file while the application of TestEveryJobArrives runs.
// No message may be lost or left behind unless the plan has said so. A second run must end the
// work, and a third must change nothing.
func TestChangedFilesLoseNothing(t *testing.T) {
	const all = 99
	queue := declaration{retention: "workqueue", maxMsgs: -1}
	pairs := map[string]filePair{
		"refused archive": {to: declaration{retention: "interest", maxMsgs: roomy, archive: "mirror", isRefused: true}, byReload: true, steps: all},
		"ends early":      {to: declaration{retention: "interest", maxMsgs: roomy, archive: "mirror", isRefused: true}, steps: all},
		"new subject":     {from: queue, to: declaration{retention: "workqueue", maxMsgs: -1, mail: true}, steps: all},
		"lower limit":     {from: queue, to: declaration{retention: "workqueue", maxMsgs: tight, archive: "mirror"}, steps: all},
		"new source":      {to: declaration{logCopies: true}, steps: all},
	}
	for seed := range basetest.Rounds(basetest.Size(4, 12)) {
		pairs[fmt.Sprint("seed ", seed)] = randomPair(rand.New(rand.NewPCG(uint64(seed), 0)))
	}
	for name, p := range pairs {
		virtualtest.Case(t, name, p.check)
	}
}

// saysLoss matches a plan that announces lost or undelivered jobs.
var saysLoss = regexp.MustCompile(`max_msgs: \S+ -> 2 \(can delete|filter_subjects: .*\(can (delete|leave)`)

func (p filePair) check(t *testing.T) {
	t.Logf("by reload: %t, steps: %d\nfrom %s\nto %s", p.byReload, p.steps, p.from, p.to)
	q := &triedQueue{shop: startPairCluster(t, p.isCluster), settled: map[string]bool{}}
	q.reload(p.from.String())
	time.Sleep(5 * time.Second)
	for range 20 {
		servertest.Publish(t.Context(), t, q.js, "LOG")
		servertest.Publish(t.Context(), t, q.js, "OLD")
	}
	q.queueApplication = startQueueApplication(t, q.cluster, uint64(p.steps))
	q.runFor(10 * time.Second)
	var planned []string // these jobs stay in the queue for a day
	for i := 0; i < 5 && p.from.retention != ""; i++ {
		id := fmt.Sprint("planned-", i)
		_, err := q.js.Publish(t.Context(), "later."+id, []byte(id), jetstream.WithScheduleAt(time.Now().Add(24*time.Hour)), jetstream.WithScheduleTarget("jobs.acme"))
		q.check(err)
		planned = append(planned, id)
	}

	_, plan := q.applyFile(p.to, 0, "--dry-run")
	mayLose := saysLoss.MatchString(plan)
	if p.byReload {
		q.reloadFor(p.to, p.steps)
	} else {
		q.applyFile(p.to, p.steps, "--force")
	}
	q.runFor(10 * time.Second)
	// Finished jobs fill a stream that waits. Without workers, unfinished ones would fill it.
	if _, err := q.js.Consumer(t.Context(), "JOBS", "workers"); err == nil && p.to.isRefused {
		q.runFor(time.Minute)
	}
	p.to.isRefused = false
	if p.byReload {
		q.reload(p.to.String())
		q.runFor(10 * time.Second)
	}
	if status, out := q.applyFile(p.to, 99, "--force"); status != 0 {
		t.Fatalf("the second run fails:\n%s", out)
	}
	if _, out := q.applyFile(p.to, 0, "--force"); !strings.Contains(out, "Nothing to change.") {
		t.Fatalf("the third run has work:\n%s", out)
	}
	q.runFor(5 * time.Second)
	q.stopAdding()
	q.runFor(45 * time.Second)

	if n := len(q.read("LOG", "LOG")); n < 20 && !regexp.MustCompile(`sources: .*"OLD".*\(can delete`).MatchString(plan) {
		t.Errorf("LOG has %d of its 20 messages:\n%s", n, plan)
	}
	if p.to.archive != "" {
		archived := fmt.Sprint(payloads(q, "ARCHIVE"))
		for _, id := range planned {
			if !strings.Contains(archived, "<"+id+">") {
				t.Errorf("the archive lacks job %s:\n%s", id, plan)
			}
		}
	}
	if p.to.retention != "" && !mayLose {
		q.accountForMissing()
		pending := q.pending()
		for _, m := range q.oldJobs() {
			if _, ok := pending[m.Sequence]; !ok {
				t.Errorf("job %s is left behind on %s:\n%s", m.Data, m.Subject, plan)
			}
		}
	}
}

func payloads(q *triedQueue, stream string) (list []string) {
	for _, m := range q.read(stream, ">") {
		list = append(list, "<"+string(m.Data)+">")
	}
	return list
}

// runFor lets the application run, whose workers start when their consumer exists.
func (q *triedQueue) runFor(d time.Duration) {
	for range d / (5 * time.Second) {
		q.startWorkers()
		time.Sleep(5 * time.Second)
	}
}

// startPairCluster returns three servers, or one server that stands for all three.
func startPairCluster(t *testing.T, isCluster bool) *shop {
	if isCluster {
		return startClusterShop(t)
	}
	c := &servertest.Cluster{T: t, Servers: make([]*server.Server, 1)}
	c.Configs = []string{fmt.Sprintf(`listen: "127.0.0.1:-1", http: "127.0.0.1:-1", jetstream { store_dir: %q }`, t.TempDir())}
	c.StartAll()
	s := &shop{t: t, cluster: &servertest.Cluster{T: t, Configs: c.Configs, Servers: slices.Repeat(c.Servers, 3)}}
	_, s.js = c.Connect(0)
	return s
}

func (q *triedQueue) replicas() string { return fmt.Sprintf("REPLICAS: %d\n", len(q.cluster.Configs)) }

func (q *triedQueue) reload(streams string) {
	for i, s := range q.cluster.Servers[:len(q.cluster.Configs)] {
		text := strings.Replace(q.cluster.Configs[i], "jetstream {", q.replicas()+"jetstream { streams { "+streams+" },", 1)
		s.ReloadWith(server.Process{
			Load:   func() (*config.Config, error) { return config.Parse(text, "test") },
			Update: func(*config.Config) error { return nil },
		})
		q.check(s.Reload())
	}
}

// reloadFor takes the queue out of the file again when the servers have created some parts.
func (q *triedQueue) reloadFor(d declaration, steps int) {
	created, err := q.js.Conn().SubscribeSync("$JS.EVENT.ADVISORY.*.CREATED.>")
	q.check(err)
	defer created.Unsubscribe()
	q.check(q.js.Conn().Flush())
	q.reload(d.String())
	for range steps {
		if _, err := created.NextMsg(5 * time.Second); err != nil {
			return
		}
	}
	q.reload(declaration{}.String())
}

// applyFile runs weir apply on a line that is slow after each change, and breaks after some.
func (q *triedQueue) applyFile(d declaration, steps int, flag string) (status int, out string) {
	var text bytes.Buffer
	line := &breakingLine{dialer: virtualtest.StockDialer(q.t), left: steps}
	env := &environment{stdout: &text, stderr: &text, natsOptions: []nats.Option{nats.SetCustomDialer(line), nats.SkipHostLookup()}}
	status = env.run([]string{"apply", flag, "-s", q.cluster.Servers[0].ClientURL(), "-c", writeConf(q.t, q.replicas()+"jetstream { streams { "+d.String()+" } }")})
	q.t.Logf("weir apply %s:\n%s", flag, &text)
	return status, text.String()
}

type breakingLine struct {
	net.Conn
	dialer nats.CustomDialer
	left   int
	isSlow atomic.Bool
}

func (l *breakingLine) Dial(network, address string) (_ net.Conn, err error) {
	if l.Conn != nil {
		return nil, net.ErrClosed
	}
	l.Conn, err = l.dialer.Dial(network, address)
	return l, err
}

var changingRequest = regexp.MustCompile(`PUB \$JS\.API\.\w+\.(CREATE|UPDATE)\.`)

func (l *breakingLine) Write(p []byte) (int, error) {
	if changingRequest.Match(p) {
		l.left--
		l.isSlow.Store(l.left >= 0)
	}
	if l.left < 0 {
		l.Conn.Close()
	}
	return l.Conn.Write(p)
}

func (l *breakingLine) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p)
	if l.isSlow.Swap(false) {
		time.Sleep(5 * time.Second)
	}
	return n, err
}
