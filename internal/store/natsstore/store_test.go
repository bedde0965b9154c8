package natsstore

import (
	"archive/tar"
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/klauspost/compress/s2"

	"weir/internal/config"
	"weir/internal/host/hostfs"
	"weir/internal/state/msg"
	"weir/internal/store/natsfile"
)

// recorded returns a store of testdata, unpacked into memory. TestMakeOldStores in conformance
// created these stores.
func recorded(t testing.TB, version, kind string) vfs.FS {
	t.Helper()
	packed, err := os.ReadFile(filepath.Join("testdata", version, kind+".tar.s2"))
	if err != nil {
		t.Fatal(err)
	}
	plain, err := s2.Decode(nil, packed)
	if err != nil {
		t.Fatal(err)
	}
	mem := vfs.NewMem()
	for r := tar.NewReader(bytes.NewReader(plain)); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return mem
		}
		if err != nil {
			t.Fatal(err)
		}
		name := filepath.Clean(h.Name)
		if h.Typeflag == tar.TypeDir {
			err = mem.MkdirAll(name, 0o755)
		} else if err = mem.MkdirAll(filepath.Dir(name), 0o755); err == nil {
			var data []byte
			if data, err = io.ReadAll(r); err == nil {
				err = hostfs.WriteFile(mem, name, data)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// seen is a stream's state as a client saw it.
type seen struct {
	Last      uint64
	Messages  map[uint64]string
	Consumers map[string]string
}

func read(t testing.TB, st *Stream) (x seen, damages []Damage) {
	t.Helper()
	a := st.Open()
	state, err := a.State()
	if err != nil {
		t.Fatal(err)
	}
	x = seen{state.LastSeq, map[uint64]string{}, map[string]string{}}
	for {
		c, err := a.Consumer()
		if err != nil {
			t.Fatal(err)
		}
		if c == nil {
			break
		}
		p := &c.State
		x.Consumers[c.Config.Name] = fmt.Sprintf("%d/%d %d/%d %d", p.Delivered.Consumer, p.Delivered.Stream, p.AckFloor.Consumer, p.AckFloor.Stream, len(p.Pending))
	}
	for {
		var m msg.Message
		ok, err := a.Message(&m)
		if err != nil {
			t.Fatal(err)
		}
		if !ok {
			return x, a.Damages()
		}
		x.Messages[m.Seq] = fmt.Sprintf("%s %d %d %x", m.Subject, m.Time, len(m.Header), crc32.ChecksumIEEE(m.Data))
	}
}

// trim removes the messages that a stream's limits would remove, because a store that was not
// stopped cleanly has no record of their removal. As in nats-server, old revisions of a key
// reappear if newer revisions were deleted since.
func trim(name string, x seen, want map[uint64]string) {
	bySubject := map[string]int{}
	for seq := x.Last; seq > 0; seq-- {
		subject, _, _ := strings.Cut(x.Messages[seq], " ")
		bySubject[subject]++
		if name == "RING" && bySubject["ring"] > 10 || name == "KEYS" && bySubject[subject] > 3 {
			delete(x.Messages, seq)
		}
		if name == "KEYS" && want[seq] == "" {
			delete(x.Messages, seq)
		}
		if subject == "" {
			bySubject[subject]--
		}
	}
}

// edit changes a file of a store.
func edit(t *testing.T, fs vfs.FS, path string, change func([]byte) []byte) {
	t.Helper()
	data, err := hostfs.ReadFile(fs, path)
	if err == nil {
		err = hostfs.WriteFile(fs, path, change(data))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestDamagedStores checks that all intact messages of a damaged store are read, and that the
// damage is reported.
func TestDamagedStores(t *testing.T) {
	const dir = "jetstream/$G/streams/"
	flip := func(at int) func([]byte) []byte {
		return func(b []byte) []byte { b[(at+len(b))%len(b)] ^= 1; return b }
	}
	for _, tc := range []struct {
		name, stream, file string
		change             func([]byte) []byte // nil: the file is removed
		messages           int
		last               uint64
		want               string
	}{
		{"nothing", "WORKS", "meta.inf", flip(0), 0, 0, `stream $G > WORKS is lost: jetstream/$G/streams/WORKS/meta.inf: the checksum is wrong`},
		{"cut", "WORKS", "msgs/1.blk", func(b []byte) []byte { return b[:len(b)-10] }, 22, 30, "stream $G > WORKS is damaged: jetstream/$G/streams/WORKS/msgs/1.blk: its last 20 bytes are no message"},
		{"emptied", "WORKS", "msgs/1.blk", func([]byte) []byte { return nil }, 0, 30, "stream $G > WORKS is damaged: jetstream/$G/streams/WORKS/msgs/1.blk: the file is empty"},
		{"one emptied", "BLOCKS", "msgs/1.blk", func([]byte) []byte { return nil }, 110, 240, "has lost 130 messages (1-130): jetstream/$G/streams/BLOCKS/msgs/1.blk: the file is empty"},
		{"no index", "WORKS", "msgs/index.db", nil, 21, 30, ""},
		{"damaged index", "WORKS", "msgs/index.db", flip(20), 21, 30, ""},
		{"junk", "RING", "msgs/1.blk", func(b []byte) []byte { return append(b, "junk junk junk junk junk junk junk junk"...) }, 10, 35,
			"stream $G > RING is damaged: jetstream/$G/streams/RING/msgs/1.blk: its last 39 bytes are no message"},
		{"flipped", "RING", "msgs/1.blk", flip(-500), 9, 35, "has lost 1 message (33): jetstream/$G/streams/RING/msgs/1.blk: message 33: the checksum is wrong"},
		{"missing", "BLOCKS", "msgs/1.blk", nil, 110, 240, "has lost 130 messages (1-130): jetstream/$G/streams/BLOCKS/msgs/1.blk: the file is missing"},
		{"compressed", "BLOCKS", "msgs/1.blk", flip(200), 110, 240, "has lost 130 messages (1-130): jetstream/$G/streams/BLOCKS/msgs/1.blk: it cannot be decompressed"},
		{"position", "WORKS", "obs/worker/o.dat", func(b []byte) []byte { return b[:4] }, 21, 30, "stream $G > WORKS > worker is lost: "},
		{"purged", "RING", "msgs", nil, 0, 0, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			fs := recorded(t, "2.15.4", "plain")
			path := dir + tc.stream + "/" + tc.file
			if tc.change != nil {
				edit(t, fs, path, tc.change)
			} else if err := fs.RemoveAll(path); err != nil {
				t.Fatal(err)
			}
			list, damages, err := Open(fs, Dir, config.Encryption{}).Streams("$G")
			if err != nil {
				t.Fatal(err)
			}
			got := seen{}
			for _, st := range list {
				if st.Config.Name == tc.stream {
					var more []Damage
					got, more = read(t, st)
					damages = append(damages, more...)
				}
			}
			text := ""
			for _, d := range damages {
				text += d.String() + "\n"
			}
			if len(got.Messages) != tc.messages || got.Last != tc.last || !strings.Contains(text, tc.want) || tc.want == "" && text != "" {
				t.Errorf("%d messages, last is %d: %s", len(got.Messages), got.Last, text)
			}
		})
	}
}

// TestConfigurationWithNextChecksum opens a stream of a nats-server that was killed between
// replacing the configuration and replacing its checksum.
func TestConfigurationWithNextChecksum(t *testing.T) {
	fs := recorded(t, "2.15.4", "plain")
	const dir = "jetstream/$G/streams/RING/"
	edit(t, fs, dir+"meta.sum", func(next []byte) []byte {
		if err := hostfs.WriteFile(fs, dir+"meta.sum.tmp", next); err != nil {
			t.Fatal(err)
		}
		return []byte("1bcc7461e4e10b57")
	})
	if st, err := Open(fs, Dir, config.Encryption{}).Stream("$G", "RING"); err != nil || st.Config.MaxMsgs != 10 {
		t.Errorf("%+v %v", st, err)
	}
}

// TestUnknownField checks that a configuration with an unknown field is refused, because the stream
// would lack that feature.
func TestUnknownField(t *testing.T) {
	fs := recorded(t, "2.15.4", "plain")
	const dir = "jetstream/$G/streams/RING/"
	var sum natsfile.Checksum
	edit(t, fs, dir+"meta.inf", func(b []byte) []byte {
		b = bytes.Replace(b, []byte("{"), []byte(`{"from_the_future":true,`), 1)
		sum = natsfile.SumOf("RING", b)
		return b
	})
	edit(t, fs, dir+"meta.sum", func([]byte) []byte { return []byte(hex.EncodeToString(sum[:])) })
	list, damages, err := Open(fs, Dir, config.Encryption{}).Streams("$G")
	if err != nil || len(list) != 5 || len(damages) != 1 || !strings.Contains(damages[0].String(), `stream $G > RING is lost: jetstream/$G/streams/RING/meta.inf: json: unknown field "from_the_future"`) {
		t.Errorf("%d streams, %v %v", len(list), damages, err)
	}
}

// TestWrongKey checks that the error for a missing or wrong key names the account and the file.
func TestWrongKey(t *testing.T) {
	fs := recorded(t, "2.15.4", "aes")
	for key, want := range map[string]string{
		"":      "the streams of account $G are encrypted (jetstream/$G/streams/BLOCKS/meta.key), and jetstream.key is missing in the configuration",
		"wrong": "the streams of account $G are encrypted with another key than jetstream.key: it does not open jetstream/$G/streams/BLOCKS/meta.key",
	} {
		if _, _, err := Open(fs, Dir, config.Encryption{Key: key}).Streams("$G"); err == nil || err.Error() != want {
			t.Errorf("key %q: %v", key, err)
		}
	}
}

// TestPurgeThatWasCutShort reads a stream whose purge was interrupted, so that the block that
// replaces its messages is still in a separate directory.
func TestPurgeThatWasCutShort(t *testing.T) {
	fs := recorded(t, "2.15.4", "plain")
	const dir = "jetstream/$G/streams/RING/"
	for _, moved := range []bool{false, true} {
		if err := fs.MkdirAll(dir+purged, 0o755); err != nil {
			t.Fatal(err)
		}
		if moved { // a block with a tombstone only
			if err := fs.Rename("jetstream/$G/streams/PURGED/msgs/2.blk", dir+purged+"/2.blk"); err != nil {
				t.Fatal(err)
			}
		}
		st, err := Open(fs, Dir, config.Encryption{}).Stream("$G", "RING")
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := read(t, st); len(got.Messages) != 10 && !moved || len(got.Messages) != 0 && moved {
			t.Errorf("moved %v: %d messages", moved, len(got.Messages))
		}
	}
}

// FuzzStore reads arbitrary bytes as the files of a stream. The test corrects the checksums of the
// files.
func FuzzStore(f *testing.F) {
	fs := recorded(f, "2.15.4", "killed")
	part := func(name string) []byte {
		data, err := hostfs.ReadFile(fs, "jetstream/$G/streams/"+name)
		if err != nil {
			f.Fatal(err)
		}
		return data
	}
	f.Add(part("WORKS/msgs/1.blk"), part("WORKS/msgs/index.db"), part("WORKS/obs/worker/o.dat"))
	f.Add(part("BLOCKS/msgs/1.blk"), part("BLOCKS/msgs/index.db"), []byte{})
	f.Fuzz(func(t *testing.T, block, index, position []byte) {
		const dir = "jetstream/$G/streams/S"
		mem := vfs.NewMem()
		write := func(name string, data []byte, sums string) {
			path := dir + "/" + name
			err := mem.MkdirAll(filepath.Dir(path), 0o755)
			if err == nil {
				err = hostfs.WriteFile(mem, path, data)
			}
			sum := natsfile.SumOf(sums, data)
			if err == nil && sums != "" {
				err = hostfs.WriteFile(mem, filepath.Dir(path)+"/meta.sum", []byte(hex.EncodeToString(sum[:])))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		write("meta.inf", []byte(`{"name":"S"}`), "S")
		write("obs/c/meta.inf", []byte(`{"name":"c"}`), "S/c")
		write("obs/c/o.dat", position, "")
		write("msgs/1.blk", block, "")
		sum := natsfile.SumOf("S", index)
		write("msgs/index.db", append(index, sum[:]...), "")
		st, err := Open(mem, Dir, config.Encryption{}).Stream("$G", "S")
		if err != nil {
			t.Fatal(err)
		}
		a := st.Open()
		if _, err := a.State(); err != nil {
			return
		}
		last := uint64(0)
		for {
			var m msg.Message
			ok, err := a.Message(&m)
			if err != nil || !ok {
				return
			}
			if m.Seq <= last {
				t.Fatalf("message %d behind %d", m.Seq, last)
			}
			last = m.Seq
		}
	})
}

// TestRecordedStores reads stores of several versions, and compares them with the state that
// clients saw before their server stopped.
func TestRecordedStores(t *testing.T) {
	paths, err := filepath.Glob("testdata/*/*.json")
	if err != nil || len(paths) < 6 {
		t.Fatal(paths, err)
	}
	for _, path := range paths {
		version, kind := filepath.Base(filepath.Dir(path)), strings.TrimSuffix(filepath.Base(path), ".json")
		t.Run(version+"/"+kind, func(t *testing.T) {
			doc, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			var want map[string]seen
			if err := json.Unmarshal(doc, &want); err != nil {
				t.Fatal(err)
			}
			store := Open(recorded(t, version, kind), Dir, config.Encryption{Key: "other", PrevKey: "secret", Cipher: "chacha"})
			list, damages, err := store.Streams("$G")
			if err != nil || len(damages) > 0 || len(list) != len(want) {
				t.Fatal(len(list), damages, err)
			}
			for _, st := range list {
				name := st.Config.Name
				got, damages := read(t, st)
				if kind == "killed" {
					trim(name, got, want[name].Messages)
				}
				if last, err := st.LastSeq(); err != nil || last != got.Last {
					t.Errorf("%s: the last sequence is %d of %d: %v", name, last, got.Last, err)
				}
				if len(damages) > 0 || !reflect.DeepEqual(got, want[name]) {
					t.Errorf("%s: %v\n%+v\nof\n%+v", name, damages, got, want[name])
				}
			}
		})
	}
}
