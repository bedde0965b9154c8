package endtoend

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// fill creates a stream with everything that a backup must preserve: sequence gaps, headers, a TTL,
// message ids, payloads of many sizes, and consumers in the middle of their work.
func fill(r *servertest.APICluster, name string, replicas int) {
	r.T.Helper()
	r.Stream(name, replicas, func(c *api.StreamConfig) {
		c.AllowMsgTTL, c.AllowDirect, c.Duplicates = true, true, time.Hour
	})
	for i := range 60 {
		m := &nats.Msg{Subject: fmt.Sprintf("%s.%d", name, i%7), Data: bytes.Repeat([]byte{byte(i * 37)}, i*20), Header: nats.Header{}}
		if i%3 == 0 {
			m.Header.Set("Kind", fmt.Sprint(i))
		}
		if i == 50 {
			m.Header.Set("Nats-TTL", "1h")
		}
		if _, err := r.JS.PublishMsg(r.Ctx, m, jetstream.WithMsgID(fmt.Sprint("id", i))); err != nil {
			r.T.Fatal(err)
		}
	}
	for _, seq := range []int{1, 2, 17, 60} {
		r.Must(r.App, "STREAM.MSG.DELETE."+name, fmt.Sprintf(`{"seq":%d}`, seq))
	}
	r.Consumer(name, "busy", `"durable_name":"busy","ack_policy":"explicit","max_deliver":5,"ack_wait":600000000000`)
	r.Consumer(name, "filtered", `"durable_name":"filtered","ack_policy":"explicit","filter_subject":"`+name+`.3"`)
	r.Consumer(name, "fresh", `"durable_name":"fresh","ack_policy":"none","deliver_policy":"new"`)
	c, err := r.JS.Consumer(r.Ctx, name, "busy")
	if err != nil {
		r.T.Fatal(err)
	}
	batch := fetch(r, c, 10)
	for i, m := range batch {
		switch {
		case i == 4:
			err = m.Nak()
		case i%2 == 0:
			err = m.DoubleAck(r.Ctx)
		}
		if err != nil {
			r.T.Fatal(err)
		}
	}
	fetch(r, c, 1) // the redelivery of the message that got a nak
}

func fetch(r *servertest.APICluster, c jetstream.Consumer, n int) (list []jetstream.Msg) {
	r.T.Helper()
	batch, err := c.Fetch(n, jetstream.FetchMaxWait(basetest.Patience))
	if err != nil {
		r.T.Fatal(err)
	}
	for m := range batch.Messages() {
		list = append(list, m)
	}
	if len(list) != n {
		r.T.Fatalf("%d messages of %d: %v", len(list), n, batch.Error())
	}
	return list
}

// content holds the data that must be equal in a restored stream and in the stream that was backed
// up.
type content struct {
	State     api.StreamState
	Messages  map[uint64]string
	Consumers map[string]string
}

func contentOf(r *servertest.APICluster, name string) content {
	r.T.Helper()
	c := content{State: r.Info(name).State, Messages: map[uint64]string{}, Consumers: map[string]string{}}
	for seq := c.State.FirstSeq; seq <= c.State.LastSeq; seq++ {
		a := r.Ask(r.App, "STREAM.MSG.GET."+name, fmt.Sprintf(`{"seq":%d}`, seq))
		if a.Code() == 0 {
			c.Messages[seq] = fmt.Sprintf("%x", sha256.Sum256(a.Raw))[:8]
		}
	}
	for _, consumer := range []string{"busy", "filtered", "fresh"} {
		x := r.ConsumerInfo(name, consumer)
		c.Consumers[consumer] = fmt.Sprintf("%v %d/%d %d/%d %d %d %d", x.Config.FilterSubject, x.Delivered.Consumer, x.Delivered.Stream,
			x.AckFloor.Consumer, x.AckFloor.Stream, x.NumAckPending, x.NumRedelivered, x.NumPending)
	}
	return c
}

func TestRestore(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		fill(r, "BACKUP", 1)
		before := contentOf(r, "BACKUP")
		if before.Consumers["busy"] == before.Consumers["fresh"] || len(before.Messages) != 56 {
			t.Fatalf("%+v", before)
		}
		b := backup(r, r.At(t, 1), "BACKUP")
		r.Refused(r.App, "STREAM.RESTORE.BACKUP", b, 10130)
		r.Must(r.App, "STREAM.DELETE.BACKUP", nil)
		r.Refused(r.App, "STREAM.RESTORE.OTHER", b, 10056)
		for replicas, storage := range map[int]api.Storage{1: api.FileStorage, 3: api.FileStorage, 2: api.MemoryStorage} {
			b.Config.Replicas, b.Config.Storage = replicas, storage
			a := restore(r, r.At(t, 2), b)
			if a.Error != nil || a.Type != "io.nats.jetstream.api.v1.stream_create_response" {
				t.Fatalf("%s", a.Raw)
			}
			after := contentOf(r, "BACKUP")
			after.State.Bytes = before.State.Bytes
			if storage == api.FileStorage && !reflect.DeepEqual(after, before) {
				t.Errorf("R%d: restored %+v\nof %+v", replicas, after, before)
			}
			if !reflect.DeepEqual(after.Messages, before.Messages) || !reflect.DeepEqual(after.Consumers, before.Consumers) {
				t.Errorf("R%d in %s: restored %+v\nof %+v", replicas, storage, after, before)
			}
			if n := len(servertest.Members(r.Info("BACKUP").Cluster)); n != replicas {
				t.Errorf("%d members of %d", n, replicas)
			}
			sameOnAll(r, "BACKUP")
			goesOn(r, "BACKUP")
			r.Must(r.App, "STREAM.DELETE.BACKUP", nil)
		}
	})
}

// goesOn checks that a restored stream works. It recognizes the ids of its messages, continues
// after the last sequence, and its consumers deliver the remaining messages.
func goesOn(r *servertest.APICluster, name string) {
	r.T.Helper()
	ack, err := r.JS.Publish(r.Ctx, name+".1", nil, jetstream.WithMsgID("id58"))
	if err != nil || !ack.Duplicate || ack.Sequence != 59 {
		r.T.Errorf("an id of the backup: %+v %v", ack, err)
	}
	if ack, err = r.JS.Publish(r.Ctx, name+".1", []byte("new")); err != nil || ack.Sequence != 61 {
		r.T.Errorf("published as %+v: %v", ack, err)
	}
	fresh, err := r.JS.Consumer(r.Ctx, name, "fresh")
	if err != nil {
		r.T.Fatal(err)
	}
	if m := fetch(r, fresh, 1)[0]; string(m.Data()) != "new" {
		r.T.Errorf("the consumer of new messages got %q", m.Data())
	}
	busy, err := r.JS.Consumer(r.Ctx, name, "busy")
	if err != nil {
		r.T.Fatal(err)
	}
	if meta, err := fetch(r, busy, 1)[0].Metadata(); err != nil || meta.Sequence.Stream != 13 || meta.Sequence.Consumer != 12 {
		r.T.Errorf("the busy consumer goes on with %+v: %v", meta, err)
	}
}

func TestNobodySeesARestore(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		fill(r, "UNSEEN", 3)
		b := backup(r, r.App, "UNSEEN")
		r.Must(r.App, "STREAM.DELETE.UNSEEN", nil)
		deliver := restoring(r, r.App, b)
		send(r, r.App, deliver, b.archive[:len(b.archive)/2])
		for _, server := range []int{0, 1, 2} {
			nc := r.At(t, server)
			for _, subj := range []string{"STREAM.INFO.UNSEEN", "STREAM.DELETE.UNSEEN", "STREAM.PURGE.UNSEEN", "STREAM.SNAPSHOT.UNSEEN", "CONSUMER.NAMES.UNSEEN"} {
				body := any(nil)
				if strings.HasPrefix(subj, "STREAM.SNAPSHOT") {
					body = `{"deliver_subject":"x"}`
				}
				r.Refused(nc, subj, body, 10059)
			}
			r.Refused(nc, "STREAM.UPDATE.UNSEEN", b.Config, 10059)
			r.Refused(nc, "STREAM.CREATE.UNSEEN", b.Config, 10058)
			for _, subj := range []string{"STREAM.NAMES", "STREAM.LIST"} {
				if a := r.Must(nc, subj, nil); bytes.Contains(a.Raw, []byte("UNSEEN")) {
					t.Errorf("%s shows what is being restored: %s", subj, a.Raw)
				}
			}
		}
		if n := fetchNothing(r, "UNSEEN"); n != nil {
			t.Errorf("a consumer of what is being restored delivers: %v", n)
		}
		send(r, r.App, deliver, b.archive[len(b.archive)/2:])
		if a := servertest.Parse(t, send(r, r.App, deliver, nil)); a.Error != nil {
			t.Fatalf("%s", a.Raw)
		}
		sameOnAll(r, "UNSEEN")
	})
}

// fetchNothing pulls from the consumer busy without waiting. It returns the message if one is
// delivered, and nil otherwise.
func fetchNothing(r *servertest.APICluster, name string) *nats.Msg {
	m, err := r.App.Request("$JS.API.CONSUMER.MSG.NEXT."+name+".busy", []byte(`{"no_wait":true,"batch":1}`), time.Second)
	if err != nil || m.Header.Get("Status") != "" {
		return nil
	}
	return m
}

func TestRefusedRestores(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		fill(r, "REFUSED", 1)
		b := backup(r, r.App, "REFUSED")
		r.Must(r.App, "STREAM.DELETE.REFUSED", nil)
		with := func(change func(*api.StreamConfig)) *backedUp {
			other := *b
			change(&other.Config)
			return &other
		}
		r.Refused(r.App, "STREAM.RESTORE.REFUSED", nil, 10003)
		r.Refused(r.App, "STREAM.RESTORE.REFUSED", "{}", 10003)
		r.Refused(r.App, "STREAM.RESTORE.REFUSED", with(func(c *api.StreamConfig) { c.Placement = &api.Placement{Tags: []string{"nowhere"}} }), 10005)
		r.Refused(r.App, "STREAM.RESTORE.REFUSED", with(func(c *api.StreamConfig) { c.Retention = "bogus" }), 10025)
		r.Stream("TAKEN", 1, func(c *api.StreamConfig) { c.Subjects = []string{"REFUSED.3"} })
		r.Refused(r.App, "STREAM.RESTORE.REFUSED", b, 10065)
		r.Must(r.App, "STREAM.DELETE.TAKEN", nil)

		for _, tc := range []struct {
			name, want string
			b          *backedUp
			archive    []byte
		}{
			{"garbage", "corrupt input", b, []byte("this is no archive at all")},
			{"cut", "corrupt input", b, b.archive[:len(b.archive)/2]},
			{"consumers", "maximum consumers limit", with(func(c *api.StreamConfig) { c.MaxConsumers = 2 }), b.archive},
		} {
			done := r.Listen(r.App, "STREAM.RESTORE_COMPLETE.REFUSED")
			deliver := restoring(r, r.App, tc.b)
			m := send(r, r.App, deliver, tc.archive)
			if len(m.Data) == 0 {
				m = send(r, r.App, deliver, nil)
			}
			if !strings.Contains(string(m.Data), "restore failed") || !strings.Contains(string(m.Data), tc.want) {
				t.Errorf("%s: %s", tc.name, m.Data)
			}
			r.Next(done)
			r.Refused(r.App, "STREAM.INFO.REFUSED", nil, 10059)
		}
		if a := restore(r, r.App, b); a.Error != nil {
			t.Errorf("%s", a.Raw)
		}
	})
}

// TestRestoreWithFewerReplicas restores a stream that had more replicas than there are servers. The
// stream and its consumers get as many replicas as the servers allow.
func TestRestoreWithFewerReplicas(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("FEWER", 3)
		r.Consumer("FEWER", "c", `"durable_name":"c","num_replicas":3`)
		b := backup(r, r.App, "FEWER")
		r.Must(r.App, "STREAM.DELETE.FEWER", nil)
		b.Config.Replicas = 5
		var restored api.StreamInfo
		restore(r, r.App, b).Into(t, &restored)
		if got := restored.Config.Replicas; got != 3 {
			t.Errorf("the stream has %d replicas", got)
		}

		alone := servertest.New(t, "jetstream: enabled")
		if err := alone.Start(); err != nil {
			t.Fatal(err)
		}
		if err := alone.Ready(r.Ctx); err != nil {
			t.Fatal(err)
		}
		nc, err := virtualtest.Connect(t, "", nats.InProcessServer(alone))
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		restore(r, nc, b).Into(t, &restored)
		var kept api.ConsumerInfo
		r.Must(nc, "CONSUMER.INFO.FEWER.c", nil).Into(t, &kept)
		if restored.Config.Replicas != 1 || kept.Config.Replicas != 1 {
			t.Errorf("on one server: %d replicas of the stream, %d of the consumer", restored.Config.Replicas, kept.Config.Replicas)
		}
	})
}

// TestRestoreIntoAFullAccount restores 1.5 MB into an account of 1 MiB.
func TestRestoreIntoAFullAccount(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("TOOBIG", 1)
		noise := rand.NewChaCha8([32]byte{})
		for range 15 {
			data := make([]byte, 100_000)
			noise.Read(data)
			if _, err := r.JS.Publish(r.Ctx, "TOOBIG.x", data); err != nil {
				t.Fatal(err)
			}
		}
		b := backup(r, r.App, "TOOBIG")
		small := r.As(t, "small", 1)
		deliver := restoring(r, small, b)
		m := send(r, small, deliver, b.archive)
		if len(m.Data) == 0 {
			m = send(r, small, deliver, nil)
		}
		if !strings.Contains(string(m.Data), "resource limits exceeded for account (10002): raise the JetStream limits") {
			t.Errorf("%s", m.Data)
		}
		r.Until("the account is empty again", func() bool {
			var use api.AccountInfo
			r.Must(small, "INFO", nil).Into(t, &use)
			return use.Store == 0 && use.Streams == 0
		})
	})
}

// TestInterruptedRestore stops the server that receives a backup. The client can start the restore
// again immediately.
func TestInterruptedRestore(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		fill(r, "INTERRUPTED", 3)
		b := backup(r, r.App, "INTERRUPTED")
		want := contentOf(r, "INTERRUPTED")
		r.Must(r.App, "STREAM.DELETE.INTERRUPTED", nil)
		send(r, r.App, restoring(r, r.App, b), b.archive[:len(b.archive)/2])
		receiver := -1
		r.Until("the group has a leader", func() bool {
			for i, s := range r.Servers {
				for _, st := range s.Node().Streams() {
					if st.Name() == "INTERRUPTED" && st.Leads() {
						receiver = i
					}
				}
			}
			return receiver >= 0
		})
		r.Stop(receiver)
		other := (receiver + 1) % 3
		r.Sys, r.App = r.As(t, "sys", other), r.At(t, other)
		var err error
		r.JS, err = jetstream.New(r.App, jetstream.WithDefaultTimeout(basetest.Patience))
		if err != nil {
			t.Fatal(err)
		}
		if a := restore(r, r.App, b); a.Error != nil { // at once
			t.Fatalf("%s", a.Raw)
		}
		if got := contentOf(r, "INTERRUPTED"); !reflect.DeepEqual(got, want) {
			t.Errorf("restored %+v\nof %+v", got, want)
		}
		r.Start(receiver)
		r.Ready(receiver)
		sameOnAll(r, "INTERRUPTED")
	})
}

// TestRestoreAgain starts a restore while an earlier restore of the same stream waits for its
// client. The new restore completes, and the earlier client gets an error when it continues.
func TestRestoreAgain(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		for _, replicas := range []int{1, 3} {
			name := fmt.Sprint("AGAIN", replicas)
			fill(r, name, replicas)
			b, want := backup(r, r.App, name), contentOf(r, name)
			r.Must(r.App, "STREAM.DELETE."+name, nil)
			old := restoring(r, r.App, b)
			send(r, r.App, old, b.archive[:len(b.archive)/2])
			if a := restore(r, r.At(t, 1), b); a.Error != nil {
				t.Fatalf("R%d: %s", replicas, a.Raw)
			}
			m := send(r, r.App, old, b.archive[len(b.archive)/2:])
			if len(m.Data) == 0 {
				m = send(r, r.App, old, nil)
			}
			if !strings.Contains(string(m.Data), "restore failed") {
				t.Errorf("R%d: the old restore ends with %q", replicas, m.Data)
			}
			if got := contentOf(r, name); !reflect.DeepEqual(got, want) {
				t.Errorf("R%d: restored %+v\nof %+v", replicas, got, want)
			}
			r.Must(r.App, "STREAM.DELETE."+name, nil)
		}
	})
}

// TestRestoreWithinLimits checks that a restore is refused if it exceeds the account's limits on
// streams, consumers or reserved bytes.
func TestRestoreWithinLimits(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		fill(r, "LIMITED", 1)
		b := backup(r, r.App, "LIMITED")
		lim := r.As(t, "lim", 1)
		big := *b
		big.Config.MaxBytes = 11 << 30
		r.Refused(lim, "STREAM.RESTORE.LIMITED", &big, 10047)
		many := *b
		many.Config.MaxConsumers = 5
		r.Refused(lim, "STREAM.RESTORE.LIMITED", &many, 10026)
		for _, name := range []string{"L1", "L2", "L3"} {
			r.Must(lim, "STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"num_replicas":1,"storage":"file"}`, name))
		}
		r.Refused(lim, "STREAM.RESTORE.LIMITED", b, 10027)
		r.Must(lim, "STREAM.DELETE.L1", nil)
		if a := restore(r, lim, b); a.Error != nil {
			t.Errorf("with room for it: %s", a.Raw)
		}
	})
}

// TestRestoreOfAFormerMirror checks that a promoted mirror can be restored. It still has
// mirror_direct, which is refused for a new stream without a mirror.
func TestRestoreOfAFormerMirror(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		fill(r, "ORIGIN", 1)
		mirror := api.StreamConfig{Name: "MIRROR", Replicas: 1, Retention: api.LimitsRetention, Storage: api.FileStorage, MirrorDirect: true,
			MaxMsgs: -1, MaxBytes: -1, MaxConsumers: -1, MaxMsgSize: -1, Mirror: &api.StreamSource{Name: "ORIGIN"}}
		r.Must(r.App, "STREAM.CREATE.MIRROR", mirror)
		msgs := r.Info("ORIGIN").State.Msgs
		r.Until("the mirror has it all", func() bool { return r.Info("MIRROR").State.Msgs == msgs })
		if a := r.Update("MIRROR", func(cfg *api.StreamConfig) { cfg.Mirror = nil }); a.Error != nil {
			t.Fatal(a.Raw)
		}
		b := backup(r, r.App, "MIRROR")
		r.Must(r.App, "STREAM.DELETE.MIRROR", nil)
		if a := restore(r, r.App, b); a.Error != nil {
			t.Fatalf("restore: %s", a.Raw)
		}
		if got := r.Info("MIRROR"); !got.Config.MirrorDirect || got.State.Msgs != msgs {
			t.Errorf("restored with %d messages and mirror_direct %t", got.State.Msgs, got.Config.MirrorDirect)
		}
	})
}

// TestBackupIsOfOneMoment changes a stream and finally deletes it during a backup. The backup must
// hold the stream as it was when the backup began.
func TestBackupIsOfOneMoment(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		fill(r, "MOMENT", 3)
		noise := rand.NewChaCha8([32]byte{})
		for range 40 { // more than is read ahead of the client's acks
			data := make([]byte, 64<<10)
			noise.Read(data)
			if _, err := r.JS.Publish(r.Ctx, "MOMENT.x", data); err != nil {
				t.Fatal(err)
			}
		}
		want := contentOf(r, "MOMENT")
		b := backupDuring(r, r.App, "MOMENT",
			func() { r.Publish("MOMENT.late", 2) },
			func() { r.Must(r.App, "STREAM.MSG.DELETE.MOMENT", `{"seq":30}`) },
			func() { r.Must(r.App, "CONSUMER.DELETE.MOMENT.busy", nil) },
			func() { r.Must(r.App, "STREAM.PURGE.MOMENT", nil) },
			func() { r.Must(r.App, "STREAM.DELETE.MOMENT", nil) })
		if a := restore(r, r.App, b); a.Error != nil {
			t.Fatalf("%s", a.Raw)
		}
		if got := contentOf(r, "MOMENT"); !reflect.DeepEqual(got, want) {
			t.Errorf("restored %+v\nof %+v", got, want)
		}
	})
}

func TestAdvisories(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		fill(r, "ADVISED", 1)
		made, complete := r.Listen(r.App, "STREAM.SNAPSHOT_CREATE.ADVISED"), r.Listen(r.App, "STREAM.SNAPSHOT_COMPLETE.ADVISED")
		b := backup(r, r.App, "ADVISED")
		doc := r.Next(made)
		if doc["type"] != "io.nats.jetstream.advisory.v1.snapshot_create" || doc["stream"] != "ADVISED" || doc["client"] == nil {
			t.Errorf("%v", doc)
		}
		var state api.StreamState
		raw, _ := json.Marshal(doc["state"])
		if err := json.Unmarshal(raw, &state); err != nil || !reflect.DeepEqual(state, b.State) {
			t.Errorf("state %+v, in the answer %+v: %v", state, b.State, err)
		}
		if doc = r.Next(complete); doc["type"] != "io.nats.jetstream.advisory.v1.snapshot_complete" || doc["error"] != nil || doc["start"] == nil || doc["end"] == nil {
			t.Errorf("%v", doc)
		}
		r.Must(r.App, "STREAM.DELETE.ADVISED", nil)
		made, complete = r.Listen(r.App, "STREAM.RESTORE_CREATE.ADVISED"), r.Listen(r.App, "STREAM.RESTORE_COMPLETE.ADVISED")
		restore(r, r.App, b)
		if doc = r.Next(made); doc["type"] != "io.nats.jetstream.advisory.v1.restore_create" || doc["stream"] != "ADVISED" {
			t.Errorf("%v", doc)
		}
		if doc = r.Next(complete); doc["type"] != "io.nats.jetstream.advisory.v1.restore_complete" || doc["bytes"] != float64(len(b.archive)) {
			t.Errorf("%v, %d bytes were sent", doc, len(b.archive))
		}
	})
}

// TestRestoreOfAnOldBackup restores a backup that nats-server 2.12 wrote, and checks that a
// truncated copy of it is refused.
func TestRestoreOfAnOldBackup(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		dir := filepath.Join("..", "..", "store", "backup", "testdata", "2.12.1", "MIXED")
		doc, err := os.ReadFile(filepath.Join(dir, "backup.json"))
		if err != nil {
			t.Fatal(err)
		}
		b := new(backedUp)
		if err := json.Unmarshal(doc, b); err != nil {
			t.Fatal(err)
		}
		b.archive, err = os.ReadFile(filepath.Join(dir, "stream.tar.s2"))
		if err != nil {
			t.Fatal(err)
		}
		broken := *b
		broken.archive = broken.archive[:len(b.archive)-100]
		if a := restore(r, r.At(t, 1), &broken); a.Error == nil || !strings.Contains(a.Error.Description, "restore failed") {
			t.Errorf("%s", a.Raw)
		}
		r.Refused(r.App, "STREAM.INFO.MIXED", nil, 10059)
		b.Config.Replicas = 3
		if a := restore(r, r.At(t, 1), b); a.Error != nil {
			t.Fatalf("%s", a.Raw)
		}
		sameOnAll(r, "MIXED")
		if got := r.Info("MIXED").State; !reflect.DeepEqual(got, b.State) {
			t.Errorf("restored %+v\nof %+v", got, b.State)
		}
		r.Must(r.App, "STREAM.DELETE.MIXED", nil)
	})
}
