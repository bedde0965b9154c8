package main

import (
	"context"
	"crypto/md5"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

// spaceRow is a history of the stream S, and the bytes that are measured after it and a rest.
type spaceRow struct {
	title   string
	config  jetstream.StreamConfig
	count   int
	next    func(i int) *nats.Msg
	measure func(*spaceTrial) (int64, error)
}

func spaceRows() []spaceRow {
	noise := newPayload(64 << 10)
	return []spaceRow{
		{"on disk for 0.5 MiB: an interest stream wants 1 of 1,000 messages", jetstream.StreamConfig{Retention: jetstream.InterestPolicy}, 500_000,
			func(i int) *nats.Msg { return &nats.Msg{Subject: fmt.Sprint("s.", i%1000), Data: noise[:1024]} }, (*spaceTrial).stored},
		{"on disk for 63 MiB: nine of ten messages are duplicates", jetstream.StreamConfig{}, 10_000,
			func(i int) *nats.Msg {
				return &nats.Msg{Subject: "s.a", Header: nats.Header{"Nats-Msg-Id": {fmt.Sprint(i / 10)}}, Data: noise}
			}, (*spaceTrial).stored},
		{"on disk for 25 MiB of JSON with `compression: s2`", jetstream.StreamConfig{Compression: jetstream.S2Compression}, 25_000,
			orderMessage, (*spaceTrial).stored},
		{"written in a day: one put a second into a million keys", jetstream.StreamConfig{MaxMsgsPerSubject: 1}, 1_000_000,
			func(i int) *nats.Msg {
				return &nats.Msg{Subject: fmt.Sprintf("s.%x", md5.Sum(fmt.Append(nil, i))), Data: noise[:16]}
			}, (*spaceTrial).trickle},
	}
}

// orderMessage has about 1 KiB of JSON.
func orderMessage(i int) *nats.Msg {
	b := fmt.Appendf(nil, `{"order":%d,"items":[`, i)
	for len(b) < 990 {
		b = fmt.Appendf(b, `{"article":"A-%d","quantity":%d,"price":%d.99,"currency":"EUR"},`, rand.IntN(5000), rand.IntN(5), rand.IntN(100))
	}
	return &nats.Msg{Subject: "s.a", Data: append(b[:len(b)-1], "]}"...)}
}

const spaceText = `One server, two minutes after the load.

| MiB | nats-server | Weir |
|---|---:|---:|
%s
Weir's log and reserve are left out. The writes are those that Linux
counts for the process, scaled up from four minutes. These begin after 90 seconds of puts, in which
the index merges the end of the load once. Rare deeper merges and the file system's journal add to
the writes. nats-server's figure varies by a factor of two between runs.
`

const (
	spaceRest    = 2 * time.Minute
	spaceWarmUp  = 90 * time.Second // the first puts cause a merge that the load has left to do
	spaceTrickle = 4 * time.Minute
)

// runSpace is `bench space`. It needs Linux.
func runSpace(ctx context.Context) error {
	var o options
	flags := flag.NewFlagSet("bench space", flag.ExitOnError)
	o.addServers(flags)
	if err := flags.Parse(os.Args[2:]); err != nil {
		return err
	}
	cleanUp, err := o.prepare(ctx)
	if err != nil {
		return err
	}
	defer cleanUp()
	// The trials mostly wait, and measure no time, so all run at once.
	rows := spaceRows()
	sizes, errs := make([]int64, 2*len(rows)), make([]error, 2*len(rows))
	var trials sync.WaitGroup
	for i := range sizes {
		trials.Go(func() { sizes[i], errs[i] = o.measureSpace(ctx, side(i%2), rows[i/2]) })
	}
	trials.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	var table strings.Builder
	mib := func(i int) string { return humanize.Comma((sizes[i] + 1<<19) >> 20) }
	for i, row := range rows {
		fmt.Fprintf(&table, "| %s | %s | %s |\n", row.title, mib(2*i), mib(2*i+1))
	}
	_, err = fmt.Printf(spaceText, &table)
	return err
}

// spaceTrial is a row on a new server.
type spaceTrial struct {
	spaceRow
	ctx  context.Context
	node *procs.Node
	js   jetstream.JetStream
}

func (o *options) measureSpace(ctx context.Context, s side, row spaceRow) (int64, error) {
	dir, err := os.MkdirTemp(o.dir, "space-")
	if err != nil {
		return 0, err
	}
	c, err := procs.New(procs.Spec{Bin: o.bin(s), Dir: dir, Nodes: 1})
	if err != nil {
		return 0, err
	}
	defer c.Kill()
	if err := c.Start(ctx); err != nil {
		return 0, err
	}
	nc, err := nats.Connect(c.URLs())
	if err != nil {
		return 0, err
	}
	defer nc.Close()
	t := &spaceTrial{spaceRow: row, ctx: ctx, node: c.Nodes[0]}
	t.js, err = jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute))
	if err != nil {
		return 0, err
	}
	if err := t.load(nc); err != nil {
		return 0, fmt.Errorf("%s on %s: %w", row.title, o.bin(s), err)
	}
	select {
	case <-ctx.Done():
		return 0, ctx.Err()
	case <-time.After(spaceRest):
		return row.measure(t)
	}
}

// load publishes the row's messages, and waits for an ack after each batch.
func (t *spaceTrial) load(nc *nats.Conn) error {
	t.config.Name, t.config.Subjects = "S", []string{"s.>"}
	s, err := t.js.CreateStream(t.ctx, t.config)
	if err == nil && t.config.Retention == jetstream.InterestPolicy {
		_, err = s.CreateConsumer(t.ctx, jetstream.ConsumerConfig{Durable: "rare", FilterSubject: "s.500"})
	}
	const batch = 250
	for i := 0; i < t.count && err == nil; i++ {
		if i%batch == batch-1 {
			_, err = t.js.PublishMsg(t.ctx, t.next(i))
		} else {
			err = nc.PublishMsg(t.next(i))
		}
	}
	return err
}

// stored returns the bytes of the store, without Weir's log and reserve.
func (t *spaceTrial) stored() (int64, error) {
	dir := t.node.StoreDir()
	all, err := allocatedBelow(dir)
	for _, fixed := range []string{"raft", "reserve"} {
		n, e := allocatedBelow(filepath.Join(dir, "weir", fixed))
		all, err = all-n, errors.Join(err, e)
	}
	return all, err
}

// trickle repeats one of the row's messages each second, and returns the bytes written in a day.
func (t *spaceTrial) trickle() (int64, error) {
	before, err := t.writtenAfter(spaceWarmUp)
	if err != nil {
		return 0, err
	}
	after, err := t.writtenAfter(spaceTrickle)
	return (after - before) * int64(24*time.Hour/spaceTrickle), err
}

// writtenAfter puts a message each second for a time, and returns all that the server has written.
func (t *spaceTrial) writtenAfter(d time.Duration) (bytes int64, err error) {
	for end, tick := time.Now().Add(d), time.Tick(time.Second); err == nil && time.Now().Before(end); <-tick {
		_, err = t.js.PublishMsg(t.ctx, t.next(rand.IntN(t.count)))
	}
	if err != nil {
		return 0, err
	}
	return writtenBy(t.node.PID())
}
