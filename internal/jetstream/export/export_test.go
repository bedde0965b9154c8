package export_test

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/hostfs"
	"weir/internal/jetstream/export"
	"weir/internal/jetstream/nodetest"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/state/meta"
	"weir/internal/state/msg"
	"weir/internal/store/backup"
	"weir/internal/store/bucket"
	"weir/internal/store/offsite"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// files returns the contents of all files below a path.
func files(t *testing.T, fs vfs.FS, name string) map[string]string {
	info, err := fs.Stat(name)
	check(t, err)
	if !info.IsDir() {
		data, err := hostfs.ReadFile(fs, name)
		check(t, err)
		return map[string]string{name: string(data)}
	}
	all := map[string]string{name: "directory"}
	names, err := fs.List(name)
	check(t, err)
	for _, entry := range names {
		maps.Copy(all, files(t, fs, path.Join(name, entry)))
	}
	return all
}

// diskOf returns a server's disk as a kill would leave it now.
func diskOf(t *testing.T, h *nodetest.Server) vfs.FS {
	synctest.Wait()
	fs := vfs.NewMem()
	_, err := vfs.Clone(h.FS, fs, "store", "/store")
	check(t, err)
	return fs
}

// archive is the content of a backup.
type archive struct {
	last      uint64
	consumers int
	messages  []string
}

func readArchive(t *testing.T, from io.Reader) (a archive) {
	in, err := backup.Open(from, nil)
	check(t, err)
	defer in.Close()
	state, err := in.State()
	check(t, err)
	a.last = state.LastSeq
	for {
		c, err := in.Consumer()
		check(t, err)
		if c == nil {
			break
		}
		a.consumers++
	}
	for {
		var m msg.Message
		more, err := in.Message(&m)
		check(t, err)
		if !more {
			return a
		}
		a.messages = append(a.messages, string(m.Data))
	}
}

type exported struct {
	export.Result
	archive
}

// exportAll exports a disk. It checks that the store is unchanged, and that the folders and the
// bucket have the same backups.
func exportAll(t *testing.T, fs vfs.FS) map[string]exported {
	before, all, written := files(t, fs, "/store"), map[string]exported{}, 0
	check(t, export.Run(t.Context(), export.Config{
		FS: fs, Store: "/store", To: "/out", Folders: true, Bucket: true, Clock: base.SystemClock, Progress: func(_, _ uint64) {},
		Report: func(r *export.Result) {
			check(t, r.Err)
			e := exported{Result: *r}
			if r.Absent == "" {
				written++
				e.archive = readArchive(t, strings.NewReader(files(t, fs, r.Folder)[r.Folder+"/stream.arc.s2"]))
			}
			all[r.Stream] = e
		},
	}))
	if !maps.Equal(before, files(t, fs, "/store")) {
		t.Error("the store has changed")
	}
	dir, err := bucket.Open(&config.Backups{To: "/out", ReadOnly: true}, nil, fs, base.SystemClock, base.NopLogger{})
	check(t, err)
	store, err := offsite.Open(dir, "")
	check(t, err)
	contents, err := store.Contents(t.Context(), offsite.Query{})
	check(t, err)
	if len(contents.Streams) != written {
		t.Errorf("the bucket has %d of %d streams", len(contents.Streams), written)
	}
	for _, saved := range contents.Streams {
		choice, err := contents.Choose(t.Context(), saved, false)
		check(t, err)
		b, err := store.Read(t.Context(), choice.Entry)
		check(t, err)
		var data bytes.Buffer
		check(t, store.Fetch(t.Context(), b, &data))
		if fmt.Sprint(readArchive(t, &data)) != fmt.Sprint(all[saved.Stream].archive) {
			t.Errorf("the two backups of %s differ", saved.Stream)
		}
	}
	return all
}

// publish stores ten messages. The last is so large that log and stream share it.
func publish(c *nodetest.Cluster, stream, word string) (list []string) {
	for i := range 10 {
		list = append(list, fmt.Sprint("<", word, i, ">", strings.Repeat(".", i/9*100_000)))
		c.PublishData(stream, []byte(list[i]))
	}
	return list
}

func TestKilledServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		n1 := c.All[0]
		for _, name := range []string{"S", "DELETED"} {
			c.CreateStream(nodetest.StreamConfig(name, api.FileStorage, 3), c.All...)
		}
		want := publish(c, "S", "stored")
		n1.Node.Services().Stores.Checkpoint()
		c.Propose(&meta.StreamDelete{Account: n1.Account.Name(), Name: "DELETED"})
		c.CreateStream(nodetest.StreamConfig("EMPTY", api.FileStorage, 3), c.All...)
		c.CreateStream(nodetest.StreamConfig("MEMORY", api.MemoryStorage, 3), c.All...)
		c.CreateStream(nodetest.StreamConfig("HERE", api.FileStorage, 1), n1)
		c.CreateStream(nodetest.StreamConfig("THERE", api.FileStorage, 1), c.All[1])
		c.CreateConsumer("EMPTY", "C")
		here := publish(c, "HERE", "here")
		want = append(want, publish(c, "S", "logged")...)

		got := exportAll(t, diskOf(t, n1))
		if e := got["S"]; !slices.Equal(e.messages, want) || e.last < 10_020 {
			t.Errorf("S has %d messages, and continues after %d", len(e.messages), e.last)
		}
		if e := got["HERE"]; !slices.Equal(e.messages, here) || e.last != 10 {
			t.Errorf("HERE has %d messages, and continues after %d", len(e.messages), e.last)
		}
		if got["EMPTY"].consumers != 1 {
			t.Error("the empty stream lacks its consumer")
		}
		if len(got) != 5 || !strings.Contains(got["MEMORY"].Absent, "memory") || !strings.Contains(got["THERE"].Absent, "n2") {
			t.Errorf("%d streams; MEMORY: %q, THERE: %q", len(got), got["MEMORY"].Absent, got["THERE"].Absent)
		}
	})
}

// A server that is killed has not indexed the newest subjects, and one of them is damaged. The
// messages in its log are saved all the same, up to one that depends on a subject.
func TestDamagedSubject(t *testing.T) {
	// The damage is in the tail, or in the last chunk of an earlier segment.
	for n, damaged := range map[int]int{10: 5, 10_000: 8300} {
		synctest.Test(t, func(t *testing.T) {
			c := nodetest.StartCluster(t, 3)
			n1 := c.All[0]
			c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 1), n1)
			c.Until("the subscription", c.Leader("S").Stream("S").TakesMessages)
			for i := 1; i <= n; i++ {
				literal := fmt.Appendf(nil, "S.%d.%0500d", i, 0)
				n1.Router.Publish(n1.Account, router.Internal, &router.Msg{Subject: literal, Payload: make([]byte, 400)})
				if i%1000 == 0 || i == n {
					c.Until("the messages", func() bool { return n1.Stream("S").Store().Reader().State().Msgs == uint64(i) })
				}
			}
			n1.Node.Services().Stores.Checkpoint()
			logged := publish(c, "S", "logged")
			// The server refuses this one, and an export must not decide otherwise.
			n1.Router.Publish(n1.Account, router.Internal, &router.Msg{
				Subject: fmt.Appendf(nil, "S.%d.%0500d", damaged, 0), Payload: []byte("refused"),
				Header: []byte("NATS/1.0\r\nNats-Expected-Last-Subject-Sequence: 0\r\n\r\n"),
			})
			c.PublishData("S", []byte("after it"))
			fs := diskOf(t, n1)
			for name, data := range files(t, fs, "/store/streams/segments") {
				if head := fmt.Sprintf("S.%d.0", damaged); strings.Contains(data, head) {
					check(t, hostfs.WriteFile(fs, name, []byte(strings.Replace(data, head, "x"+head[1:], 1))))
				}
			}
			e := exportAll(t, fs)["S"]
			if !e.Damaged || len(e.messages) != n-1+len(logged) || !slices.Equal(e.messages[n-1:], logged) {
				t.Errorf("%d of %d messages are saved: %+v", len(e.messages), n+len(logged), e.Result)
			}
			if notes := strings.Join(e.Notes, " "); !strings.Contains(notes, "last changes are missing") {
				t.Errorf("the export says: %s", notes)
			}
		})
	}
}

func TestDamage(t *testing.T) {
	for _, part := range []string{"segments", "raft"} {
		t.Run(part, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.StartCluster(t, 3)
				n1 := c.All[0]
				c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 1), n1)
				want := publish(c, "S", "m")
				if part == "segments" {
					n1.Node.Services().Stores.Checkpoint()
					want = slices.Delete(want, 4, 5)
				} else {
					want = want[:4]
				}
				c.CreateStream(nodetest.StreamConfig("LATER", api.FileStorage, 1), n1)
				later := publish(c, "LATER", "later")
				fs := diskOf(t, n1)
				for name, data := range files(t, fs, "/store") {
					if strings.Contains(name, part) && strings.Contains(data, "<m4>") {
						check(t, hostfs.WriteFile(fs, name, []byte(strings.Replace(data, "<m4>", "<xx>", 1))))
					}
				}
				got := exportAll(t, fs)
				if e := got["S"]; !e.Damaged || !slices.Equal(e.messages, want) {
					t.Errorf("S has %.5q: %+v", e.messages, e.Result)
				}
				if e := got["LATER"]; e.Damaged || !slices.Equal(e.messages, later) {
					t.Errorf("LATER has %.9q: %+v", e.messages, e.Result)
				}
			})
		})
	}
}
