package compatibility

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// The limits on open atomic batches, and the error code for exceeding them.
const (
	batchesPerStream = 50
	batchesPerServer = 1000
	tooManyBatches   = 10210
)

// batchOpener opens atomic batches in many streams and notes what the server says.
type batchOpener struct {
	ctx context.Context
	t   *testing.T
	nc  *nats.Conn
	js  jetstream.JetStream
}

// publish publishes the seq'th message of a batch and returns the error code of the answer.
func (b *batchOpener) publish(stream int, id string, seq int, commit string) int {
	b.t.Helper()
	m := nats.NewMsg(fmt.Sprintf("s%d.x", stream))
	m.Header.Set("Nats-Batch-Id", id)
	m.Header.Set("Nats-Batch-Sequence", fmt.Sprint(seq))
	if commit != "" {
		m.Header.Set("Nats-Batch-Commit", commit)
	}
	reply, err := b.nc.RequestMsgWithContext(b.ctx, m)
	if err != nil {
		b.t.Fatalf("message %d of batch %s in stream %d: %v", seq, id, stream, err)
	}
	var ack struct {
		Error struct {
			ErrCode int `json:"err_code"`
		}
	}
	if len(reply.Data) > 0 {
		if err := json.Unmarshal(reply.Data, &ack); err != nil {
			b.t.Fatal(err)
		}
	}
	return ack.Error.ErrCode
}

// open opens n batches in a stream, named from first on, and counts the answers by code.
func (b *batchOpener) open(codes map[int]int, stream, first, n int) {
	b.t.Helper()
	for i := range n {
		codes[b.publish(stream, fmt.Sprint(first+i), 1, "")]++
	}
}

// fill opens as many batches as one server allows, spread over the first streams. It retries each
// batch until there is room for it.
func (b *batchOpener) fill(prefix string) map[int]int {
	b.t.Helper()
	codes := map[int]int{}
	for i := range batchesPerServer {
		stream, id := i/batchesPerStream, fmt.Sprint(prefix, i)
		err := procs.Until(b.ctx, "an open batch is abandoned", func() error {
			code := b.publish(stream, id, 1, "")
			if code == tooManyBatches {
				return fmt.Errorf("error %d", code)
			}
			codes[code]++
			return nil
		})
		if err != nil {
			b.t.Fatal(err)
		}
	}
	return codes
}

// TestOpenBatches opens as many atomic batches as a server allows, and one more, and closes some in
// every possible way. Weir and nats-server must give the same answer at each step.
func TestOpenBatches(t *testing.T) {
	said := map[string][]string{}
	other := trial.Need(t, procs.NatsServer)
	for _, program := range []string{trial.Weir, other} {
		// On a slow machine the first batches would time out before the last ones are open.
		patient := startBatches(t, program, `limits { batch { timeout: "1h" } }`)
		said[program] = append(patient.atTheLimit(), startBatches(t, program, "").abandon()...)
		t.Logf("%s:\n%s", filepath.Base(program), strings.Join(said[program], "\n"))
	}
	for i, want := range said[other] {
		if got := said[trial.Weir][i]; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// spareStream is the number of the one stream more than it takes to reach the limit.
const spareStream = batchesPerServer / batchesPerStream

// startBatches starts a server with these JetStream options, and creates the streams.
func startBatches(t *testing.T, program, options string) *batchOpener {
	t.Helper()
	b := &batchOpener{ctx: trial.Context(t), t: t}
	b.nc, b.js = trial.Connect(t, procs.Run(b.ctx, t, procs.Spec{Bin: program, Nodes: 1, JetStream: options}).URLs())
	for i := range spareStream + 1 {
		b.stream(i)
	}
	return b
}

func (b *batchOpener) stream(i int) {
	b.t.Helper()
	cfg := jetstream.StreamConfig{Name: fmt.Sprint("S", i), Subjects: []string{fmt.Sprintf("s%d.>", i)}, AllowAtomicPublish: true}
	if _, err := b.js.CreateStream(b.ctx, cfg); err != nil {
		b.t.Fatal(err)
	}
}

// atTheLimit opens all batches that a server takes, and makes room for single ones.
func (b *batchOpener) atTheLimit() (said []string) {
	b.t.Helper()
	note := func(what string, result any) { said = append(said, fmt.Sprintf("%s: %v", what, result)) }
	note("all that a server takes", b.fill("first"))
	note("one more", b.publish(spareStream, "more", 1, ""))
	note("one more in a stream that has its share", b.publish(0, "more", 1, ""))
	note("one more, committed at once", b.publish(spareStream, "more", 1, "1"))
	note("commit", b.publish(0, "first0", 2, "1"))
	note("after a commit", b.publish(spareStream, "commit", 1, ""))
	note("one more", b.publish(spareStream, "more", 1, ""))
	note("a message is missing", b.publish(0, "first1", 3, ""))
	note("after that", b.publish(spareStream, "gap", 1, ""))
	note("one more", b.publish(spareStream, "more", 1, ""))
	if err := b.js.DeleteStream(b.ctx, "S1"); err != nil {
		b.t.Fatal(err)
	}
	codes := map[int]int{}
	b.open(codes, spareStream, 100, batchesPerStream-2)
	b.open(codes, 0, 100, 2)
	note("after a stream was deleted", codes)
	note("one more", b.publish(2, "more", 1, ""))
	return said
}

// abandon leaves batches idle until they time out, and then opens as many again.
func (b *batchOpener) abandon() (said []string) {
	b.t.Helper()
	note := func(what string, result any) { said = append(said, fmt.Sprintf("%s: %v", what, result)) }
	note("all that a server takes", b.fill("first"))
	note("all, after those were idle", b.fill("idle"))
	nc, _ := trial.Connect(b.t, b.nc.ConnectedUrl()) // a client that disconnects with open batches
	gone := *b
	gone.nc = nc
	note("all of another client, after those were idle", gone.fill("gone"))
	nc.Close()
	note("all, after those were idle", b.fill("back"))
	return said
}
