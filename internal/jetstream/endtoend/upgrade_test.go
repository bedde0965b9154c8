package endtoend

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// upgradeDir holds stores written by releases, or by builds between releases. NAME.tar.zst contains
// the store directories of a three-server cluster as NewClusterOnDisk creates it, and NAME.json
// describes the contents of its streams. These files are never deleted. The folder cases has stores
// for single tests.
const upgradeDir = "../../../testdata/upgrade"

// upgradeKey returns the encryption key of a store. Only stores named *-encrypted have a key.
func upgradeKey(name string) string {
	if strings.HasSuffix(name, "-encrypted") {
		return "upgrade"
	}
	return ""
}

var writeUpgrade = flag.String("write-upgrade", "", "have TestUpgrade write the stores of this program under that `name`")

// upgradeStreams are the streams of every store.
var upgradeStreams = []string{"UPGRADE1", "UPGRADE3", "UPGRADECOPY"}

// TestUpgrade opens every store of an older build, and checks that all data is intact and that the
// streams keep working.
func TestUpgrade(t *testing.T) {
	basetest.Long(t)
	if *writeUpgrade != "" {
		virtualtest.Run(t, func(t *testing.T) { writeStores(t, filepath.Join(upgradeDir, *writeUpgrade)) })
	}
	stores, err := filepath.Glob(filepath.Join(upgradeDir, "*.tar.zst"))
	if err != nil || len(stores) == 0 {
		t.Fatalf("no stores: %v", err)
	}
	for _, store := range stores {
		virtualtest.Case(t, filepath.Base(store), func(t *testing.T) { openStores(t, strings.TrimSuffix(store, ".tar.zst")) })
	}
}

func openStores(t *testing.T, name string) {
	dir := t.TempDir()
	servertest.UnpackStores(t, name+".tar.zst", dir)
	want, err := os.ReadFile(name + ".json")
	if err != nil {
		t.Fatal(err)
	}
	r := &servertest.APICluster{Cluster: servertest.NewClusterOnDisk(t, dir, 3, upgradeKey(name))}
	t.Cleanup(r.Shutdown)
	r.ConnectAll(t)
	if got := upgradeContents(r); !bytes.Equal(got, want) {
		t.Errorf("the stores hold\n%s\nwhere the older program had\n%s", got, want)
	}
	sameOnAll(r, "UPGRADE3")
	last := r.Info("UPGRADE3").State.LastSeq
	ack, err := r.JS.Publish(r.Ctx, "UPGRADE3.1", []byte("newer"))
	if err != nil || ack.Sequence != last+1 {
		t.Fatalf("published as %+v: %v", ack, err)
	}
	fresh, err := r.JS.Consumer(r.Ctx, "UPGRADE3", "fresh")
	if err != nil {
		t.Fatal(err)
	}
	if m := fetch(r, fresh, 2)[1]; string(m.Data()) != "newer" {
		t.Errorf("the consumer of new messages got %q", m.Data())
	}
	r.Until("the copy has the new message", func() bool { return r.Info("UPGRADECOPY").State.LastSeq == last+1 })
	if hasSources(r) {
		continueSources(r, want)
	}
	checkDecidedJobs(r)
	checkListedSubjects(r)
	checkLosses(r)
	checkSchedules(r)
	checkSafeQueue(r)
	if bytes.Contains(r.Must(r.App, "STREAM.NAMES", nil).Raw, []byte("UPGRADEALARMS")) { // from format 8 on
		checkAlarms(r)
	}
}

// A server of 0.9.0 has refused a schedule for weekday 7, acknowledged a job as sequence 1, and was
// killed. Today's rules accept that schedule, so a replay by them would give the job sequence 2.
func TestLogOfKilledServerIsReplayedByItsOwnRules(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		servertest.UnpackStores(t, filepath.Join(upgradeDir, "cases", "killed-0.9.0.tar.zst"), dir)
		r := &servertest.APICluster{Cluster: servertest.NewClusterOnDisk(t, dir, 1, "")}
		t.Cleanup(r.Shutdown)
		r.ConnectAll(t)
		jobs, err := r.JS.Stream(r.Ctx, "JOBS")
		if err != nil {
			t.Fatal(err)
		}
		first, err := jobs.GetMsg(r.Ctx, 1)
		if err != nil || string(first.Data) != "acknowledged" || jobs.CachedInfo().State.LastSeq != 1 {
			t.Fatalf("the first message is %+v in %+v: %v", first, jobs.CachedInfo().State, err)
		}
		header := nats.Header{"Nats-Schedule": {"0 0 9 * * 7"}, "Nats-Schedule-Target": {"jobs.a"}}
		if ack, err := r.JS.PublishMsg(r.Ctx, &nats.Msg{Subject: "later.sunday", Header: header}); err != nil || ack.Sequence != 2 {
			t.Errorf("today's rules answer the same schedule with %+v: %v", ack, err)
		}
	})
}

// hasSources reports whether the store has the streams of addSources. Stores before 0.4.0 do not.
func hasSources(r *servertest.APICluster) bool {
	return bytes.Contains(r.Must(r.App, "STREAM.NAMES", nil).Raw, []byte("UPGRADEALL"))
}

// addSources adds a stream whose sources are a plain stream, a work queue and a memory stream.
func addSources(r *servertest.APICluster) {
	r.Stream("UPGRADEQUEUE", 3, func(c *api.StreamConfig) { c.Retention = api.WorkQueueRetention })
	r.Stream("UPGRADEMEMORY", 3, func(c *api.StreamConfig) { c.Storage = api.MemoryStorage })
	r.Stream("UPGRADEALL", 3, func(c *api.StreamConfig) {
		c.Sources = []*api.StreamSource{{Name: "UPGRADE3"}, {Name: "UPGRADEQUEUE"}, {Name: "UPGRADEMEMORY"}}
	})
	r.Publish("UPGRADEQUEUE.old", 5)
	r.Publish("UPGRADEMEMORY.old", 5)
	servertest.UntilCopied(r.Ctx, r.T, r.JS, "UPGRADEALL", r.Info("UPGRADE3").State.Msgs+10)
}

// continueSources checks that the stream of addSources copies each new message, and no old one.
// UPGRADE3 has got one new message already.
func continueSources(r *servertest.APICluster, stored []byte) {
	var before map[string]content
	if err := json.Unmarshal(stored, &before); err != nil {
		r.T.Fatal(err)
	}
	awaitStream(r, "UPGRADEQUEUE")
	awaitStream(r, "UPGRADEMEMORY")
	r.Publish("UPGRADEQUEUE.new", 7)
	r.Publish("UPGRADEMEMORY.new", 7)
	r.Until("the sources are at the ends of their origins", func() bool {
		return !slices.ContainsFunc(r.Info("UPGRADEALL").Sources, func(s api.StreamSourceInfo) bool { return s.Sequence != r.Info(s.Name).State.LastSeq })
	})
	if got := r.Info("UPGRADEALL").State.LastSeq - before["UPGRADEALL"].State.LastSeq; got != 1+7+7 {
		r.T.Errorf("the sources have copied %d messages since the upgrade, want 15", got)
	}
}

// upgradeContents returns the contents of the streams as JSON.
func upgradeContents(r *servertest.APICluster) []byte {
	r.T.Helper()
	contents := map[string]content{}
	for _, name := range upgradeStreams {
		r.Until(name+" has a leader", func() bool { return r.Ask(r.App, "STREAM.INFO."+name, nil).Error == nil })
		contents[name] = contentOf(r, name)
	}
	if hasSources(r) {
		contents["UPGRADEALL"] = contentOf(r, "UPGRADEALL")
	}
	if r.Ask(r.App, "CONSUMER.INFO.UPGRADE3.jobs", nil).Error == nil { // stores of 0.3.0 have none
		jobs := r.ConsumerInfo("UPGRADE3", "jobs").Jobs
		jobs.HeldBack = ""         // not stored
		jobs.UncountedNaks = false // not stored
		contents["UPGRADE3"].Consumers["jobs"] = string(base.JSON(jobs))
	}
	return append(indented(r.T, contents), '\n')
}

func indented(t testing.TB, doc any) []byte {
	raw, err := json.MarshalIndent(doc, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// writeStores makes the streams, stops the cluster and packs its directories.
func writeStores(t *testing.T, name string) {
	dir := t.TempDir()
	r := &servertest.APICluster{Cluster: servertest.NewClusterOnDisk(t, dir, 3, upgradeKey(name))}
	r.ConnectAll(t)
	addSchedules(r) // first, because it waits, and an idle log releases its payloads
	addSafeQueue(r)
	for stream, replicas := range map[string]int{"UPGRADE1": 1, "UPGRADE3": 3} {
		fill(r, stream, replicas)
		r.Must(r.App, "STREAM.MSG.DELETE."+stream, `{"seq":51}`) // it would have expired
		m := nats.NewMsg(stream + ".ttl")
		m.Header.Set("Nats-TTL", "876000h")
		if _, err := r.JS.PublishMsg(r.Ctx, m); err != nil {
			t.Fatal(err)
		}
	}
	publishLarge(r, "UPGRADE1.large", 300)
	addJobs(r, "UPGRADE3")
	r.Stream("UPGRADECOPY", 3, func(c *api.StreamConfig) {
		c.Subjects, c.Mirror = nil, &api.StreamSource{Name: "UPGRADE3"}
	})
	last := r.Info("UPGRADE3").State.LastSeq
	r.Until("the copy has all", func() bool { return r.Info("UPGRADECOPY").State.LastSeq == last })
	addSources(r)
	addLosses(r)
	addAlarms(r)
	addDecidedJobs(r)
	addListedSubjects(r)
	for _, consumer := range []string{"busy", "filtered", "fresh"} {
		r.Consumer("UPGRADEALL", consumer, durable(consumer, ""))
		r.Consumer("UPGRADECOPY", consumer, durable(consumer, ""))
	}
	contents := upgradeContents(r)
	r.Stop(r.Server(r.Info("UPGRADE1").Cluster.Leader)) // before its idle log releases the payloads
	r.Shutdown()
	if files, err := filepath.Glob(filepath.Join(dir, "*", "weir", "payloads", "*", "*.seg")); err != nil || len(files) == 0 {
		t.Fatalf("the stores have no payloads: %v", err)
	}
	if err := os.WriteFile(name+".json", contents, 0o644); err != nil {
		t.Fatal(err)
	}
	pack(t, dir, name+".tar.zst")
}

// addJobs adds a consumer with tenants and priorities, and with retries that have attempts.
func addJobs(r *servertest.APICluster, stream string) {
	r.Consumer(stream, "jobs", durable("jobs", `"metadata":{"weir.fair_by":"subject:2","weir.priority_by":"header:Kind","weir.priorities":"9,6",`+
		`"weir.retry_after":"8000h","weir.dead_letter":"UPGRADE1.dead"}`))
	c, err := r.JS.Consumer(r.Ctx, stream, "jobs")
	if err != nil {
		r.T.Fatal(err)
	}
	for _, m := range fetch(r, c, 3) {
		if _, err := r.App.Request(m.Reply(), []byte("-NAK"), basetest.Patience); err != nil {
			r.T.Fatal(err)
		}
	}
}

// publishLarge publishes so much data at once that the Raft log and the stream share its bytes.
func publishLarge(r *servertest.APICluster, subject string, n int) {
	r.T.Helper()
	for i := range n {
		if _, err := r.JS.PublishAsync(subject, bytes.Repeat([]byte(fmt.Sprintf("%03d ", i)), 500)); err != nil {
			r.T.Fatal(err)
		}
	}
	select {
	case <-r.JS.PublishAsyncComplete():
	case <-r.Ctx.Done():
		r.T.Fatal("large messages are not acknowledged")
	}
}

func pack(t *testing.T, dir, path string) {
	var packed bytes.Buffer
	z, err := zstd.NewWriter(&packed, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	if err != nil {
		t.Fatal(err)
	}
	w := tar.NewWriter(z)
	if err := errors.Join(w.AddFS(os.DirFS(dir)), w.Close(), z.Close(), os.WriteFile(path, packed.Bytes(), 0o644)); err != nil {
		t.Fatal(err)
	}
}
