package endtoend

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server"
	"weir/internal/server/servertest"
	"weir/internal/store/storedir"
)

// restTime is the time in which sizing.md says that disk space comes back.
const restTime = 2 * time.Minute

// startOnDiskOf starts one server whose disk reports a size. Below 4 GiB, its files are shorter in
// proportion.
func startOnDiskOf(t *testing.T, size uint64) *servertest.APICluster {
	c := &servertest.Cluster{T: t, Servers: make([]*server.Server, 1), Configs: []string{`listen: "127.0.0.1:-1", jetstream { store_dir: "/store" }`}}
	c.Disk(0).TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: size, TotalBytes: size})
	c.StartAll()
	r := &servertest.APICluster{Cluster: c, Ctx: t.Context()}
	r.App, r.JS = c.Connect(0)
	return r
}

// messageFiles returns the bytes of all segments and payloads.
func messageFiles(r *servertest.APICluster) uint64 {
	return storedir.Size(r.Disk(0), "/store/weir/"+storedir.PayloadsDir) + storedir.Size(r.Disk(0), "/store/weir/"+storedir.StreamsDir+"/segments")
}

// fates are the ways in which a message leaves the stream, or never enters it.
var fates = []func(m *nats.Msg){
	func(m *nats.Msg) { m.Subject = "S.unwanted" },
	func(m *nats.Msg) { m.Header.Set("Nats-Msg-Id", "same") },
	func(m *nats.Msg) { m.Header.Set("Nats-Expected-Last-Sequence", "1000000000") },
	func(m *nats.Msg) { m.Header.Set("Nats-TTL", "1s") },
	func(m *nats.Msg) { m.Subject = "S.wanted.replaced" },
	func(m *nats.Msg) { m.Header = batchMsg("", m.Subject, 1, "").Header }, // abandoned
	func(m *nats.Msg) {
		m.Header = batchMsg("", m.Subject, 1, "1", "Nats-Expected-Last-Sequence=1000000000").Header
	},
}

// TestDiskSpaceIsBounded states the bound of sizing.md: after any history and a rest, a
// stream's files take at most 1.75 times its bytes, plus 10 MiB.
func TestDiskSpaceIsBounded(t *testing.T) {
	basetest.Long(t)
	const shrink = 32
	for seed := range basetest.Rounds(6) {
		virtualtest.Case(t, fmt.Sprint(seed), func(t *testing.T) {
			rng, r := rand.New(rand.NewPCG(uint64(seed), 1)), startOnDiskOf(t, 4<<30/shrink)
			r.Stream("S", 1, allowBatches, func(c *api.StreamConfig) {
				c.Retention, c.AllowMsgTTL, c.MaxMsgsPer = api.InterestRetention, true, 1
				if seed%3 == 2 {
					c.MaxBytes, c.Discard = 2<<20, api.DiscardNew
				}
			})
			r.Consumer("S", "C", `"durable_name":"C","ack_policy":"explicit","filter_subject":"S.wanted.>"`)
			kept := map[uint64][]byte{}
			for range 3 {
				for range 1 + rng.IntN(3) {
					publishMix(r, rng, kept)
				}
				if rng.IntN(3) == 0 {
					r.App.Close()
					r.Stop(0)
					r.Start(0)
					r.Ready(0)
					r.App, r.JS = r.Connect(0)
				}
				time.Sleep(restTime)
				if files, held := messageFiles(r), r.Info("S").State.Bytes; files > held*7/4+10<<20/shrink {
					t.Fatalf("the files take %d bytes for %d", files, held)
				}
			}
			for seq, data := range kept {
				var got struct{ Message struct{ Data []byte } }
				r.Must(r.App, "STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq)).Into(t, &got)
				if !bytes.Equal(got.Message.Data, data) {
					t.Fatalf("message %d differs", seq)
				}
			}
		})
	}
}

// publishMix publishes up to 3 MiB with a random mix of sizes and fates, and may delete some of
// that. It adds the messages that must stay to kept.
func publishMix(r *servertest.APICluster, rng *rand.Rand, kept map[uint64][]byte) {
	largest, stays := []int{300, 3000, 20_000, 200_000}[rng.IntN(4)], []float64{0.02, 0.1, 0.5, 0.8}[rng.IntN(4)]
	others, deleted := []int{rng.IntN(len(fates)), rng.IntN(len(fates))}, rng.Float64()-0.5
	answers, err := r.App.SubscribeSync(nats.NewInbox() + ".*")
	if err != nil {
		r.T.Fatal(err)
	}
	sent := map[string][]byte{}
	for i := range min(6<<20/largest, 800) {
		m := nats.NewMsg(fmt.Sprint("S.wanted.", rng.Uint64()))
		m.Data = bytes.Repeat([]byte(m.Subject), rng.IntN(largest)/len(m.Subject))
		if rng.Float64() < stays {
			m.Reply = fmt.Sprint(answers.Subject[:len(answers.Subject)-1], i)
			sent[m.Reply] = m.Data
		} else {
			fates[others[rng.IntN(2)]](m)
		}
		if err := r.App.PublishMsg(m); err != nil {
			r.T.Fatal(err)
		}
	}
	for range sent {
		var ack api.PubAck
		answer, err := answers.NextMsg(basetest.Patience)
		switch {
		case err != nil || json.Unmarshal(answer.Data, &ack) != nil:
			r.T.Fatalf("no ack: %v", err)
		case ack.Error != nil: // the stream is at its limit
		case rng.Float64() < deleted:
			r.Must(r.App, "STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d,"no_erase":%t}`, ack.Sequence, rng.IntN(2) == 0))
		default:
			kept[ack.Sequence] = sent[answer.Subject]
		}
	}
}

// A stream that never rests must not fill the disk either.
func TestBusyStreamFreesUnwantedMessages(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := startOnDiskOf(t, 64<<20)
		r.Stream("S", 1, func(c *api.StreamConfig) { c.Retention = api.InterestRetention })
		r.Consumer("S", "C", `"durable_name":"C","ack_policy":"explicit","filter_subject":"S.0"`)
		for i := range 500 {
			if _, err := r.JS.Publish(r.Ctx, fmt.Sprint("S.", i%50), make([]byte, 64<<10)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Millisecond)
		}
		if files := messageFiles(r); files > 8<<20 {
			t.Errorf("ten messages of 64 KiB take %d bytes", files)
		}
	})
}

func TestLittleOfAStreamStaysUncompressed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := startOnDiskOf(t, 512<<20) // segments have 1 MiB
		r.Stream("S", 1, func(c *api.StreamConfig) { c.Compression = api.S2Compression })
		for range 58 {
			if _, err := r.JS.Publish(r.Ctx, "S.a", make([]byte, 64<<10)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(restTime)
		if files := messageFiles(r); files > 512<<10 {
			t.Errorf("%d bytes of zeros take %d", 58*64<<10, files)
		}
	})
}
