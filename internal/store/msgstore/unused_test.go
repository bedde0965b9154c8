package msgstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base/basetest"
	"weir/internal/state/msg"
	"weir/internal/store/storedir"
)

// refuseMost applies some entries of which one message in eight is stored. Before that, it stores
// twice as many entries that a new leader replaces.
func (x *shared) refuseMost(r *sharedReplica, entries int) error {
	last, err := r.log.LastIndex()
	if err := errors.Join(err, r.apply(int(last))); err != nil {
		return err
	}
	for _, n := range []int{2 * entries, entries} {
		var commands []string
		for range n {
			b, stored := []byte("m"), x.rng.IntN(8)
			for i := range 8 {
				body := strings.Repeat(fmt.Sprintf("%010d", x.rng.Uint32()), 40)
				if i != stored {
					body = "!" + body
				}
				b = append(binary.AppendUvarint(b, uint64(len(body))), body...)
			}
			commands = append(commands, string(b))
		}
		done := make(chan error, 1)
		r.term++
		x.store(r, last, commands, done)
		if err := <-done; err != nil {
			return err
		}
	}
	return r.apply(entries)
}

// restOnce does what an idle server does between two checkpoints, without the log's part.
func restOnce(db *DB) (err error) {
	withoutCompactor(db, func() {
		ending, _ := db.Tidy()
		for _, id := range ending {
			err = errors.Join(err, db.open[id].EndTail())
		}
		for _, s := range db.open {
			for more := true; more && err == nil; {
				more, err = s.compactSome()
			}
		}
	})
	return err
}

func (x *shared) rest(rounds int) error {
	for range rounds {
		if err := restOnce(x.db); err != nil {
			return err
		}
		applied, err := x.db.Checkpoint()
		if err != nil {
			return err
		}
		for _, r := range x.replicas {
			x.promises.change(r.id, func(p *promise) { p.durable = applied[r.id] })
			r.log.Compact(applied[r.id])
		}
	}
	return nil
}

// TestUnusedPayloadsSurviveCrashes cuts the power while segments are rewritten for their unused
// payloads, and while those are deleted.
func TestUnusedPayloadsSurviveCrashes(t *testing.T) {
	t.Parallel()
	step := func(x *shared) error {
		if err := x.refuseMost(x.replicas[0], 1+x.rng.IntN(5)); err != nil {
			return err
		}
		return x.rest(x.rng.IntN(4))
	}
	for seed := range basetest.Rounds(1) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if testSharedCrashes(t, uint64(seed), plainFS, step, basetest.Size(8, 20), basetest.OneIn(12)) == 0 {
				t.Error("no payload file was given up")
			}
		})
	}
}

// A backup and a replica that catches up both read a snapshot, whose segments are rewritten
// meanwhile.
func TestSnapshotKeepsUnusedPayloads(t *testing.T) {
	d, fs := &driver{t: t}, vfs.NewMem()
	x, err := openShared(fs, rand.New(rand.NewPCG(1, 1)), map[StoreID]promise{storeID(1, 1): {}}, 1000)
	d.must(err)
	r := x.replicas[0]
	var image *Snapshot
	withoutCompactor(x.db, func() {
		d.must(x.refuseMost(r, 20))
		image, err = r.s.Snapshot()
		d.must(err)
	})
	want := contents(x.promises.of[r.id].stored)
	for range 2 {
		d.must(errors.Join(x.refuseMost(r, 20), x.rest(5)))
	}
	if r.s.segs[0].isLinked() {
		t.Fatal("the snapshot's first segment was not rewritten")
	}
	follower := openSmall(t, vfs.NewMem())
	_, err = follower.CatchUp(&Round{
		History: []byte("history"), Includes: func([]byte) bool { return true }, Continues: true, IsStopped: never,
		Begin: func(Lack) error { return nil }, Fits: func(_, _ uint64) error { return nil }, Wrote: func(int) error { return nil }, Whole: func(error) {},
		Ask: func(request []byte) io.Reader {
			var out bytes.Buffer
			d.must(image.WriteRound(&out, request, never))
			return &out
		},
	})
	d.must(err)
	copied, err := follower.Snapshot()
	d.must(err)
	for name, from := range map[string]*Snapshot{"backup": image, "replica": copied} {
		got := map[uint64]string{}
		d.must(from.Messages(func(m *msg.Message) error {
			got[m.Seq] = string(m.Data)
			return nil
		}))
		if !maps.Equal(got, want) {
			t.Errorf("the %s has %d messages, which differ from the %d stored ones", name, len(got), len(want))
		}
		d.must(from.Close())
	}
	d.must(x.rest(3))
	if n := storedir.Size(fs, "node/payloads"); n > 8<<10 {
		t.Errorf("payloads take %d bytes after the snapshot is closed", n)
	}
	d.must(errors.Join(x.check(), x.close(), follower.db.Close()))
}

// refuse puts entries into the payloads of which the store takes nothing.
func (p *payloadStore) refuse(entries int) {
	for range entries {
		p.index++
		p.payloads.Put(3, 4, p.index, data(0), 0)
		p.must(p.s.Commit(p.index))
	}
}

func (p *payloadStore) restartAndRest() {
	p.must(errors.Join(p.db.Close(), p.payloads.Close()))
	p.open()
	p.rest()
}

func (p *payloadStore) rest() {
	for range 5 {
		p.must(restOnce(p.db))
		p.checkpoint()
	}
}

// Up to 0.7.0, a segment could keep any number of unused files.
func TestOldStoreFreesUnusedPayloads(t *testing.T) {
	p := newPayloadStore(t)
	withoutCompactor(p.db, func() {
		p.db.opts.SegmentSize = 1 << 30
		for range 20 {
			p.publish()
			p.refuse(9)
		}
	})
	p.restartAndRest()
	if n := p.size("payloads") + p.size("node/segments"); n > 21*8<<10 {
		t.Errorf("20 messages of 8 KiB take %d bytes", n)
	}
	for seq := uint64(1); seq < 200; seq += 10 {
		p.check(seq, seq)
	}
}

func TestUsedPayloadsAreNotRewritten(t *testing.T) {
	p := newPayloadStore(t)
	for i := range 100 {
		p.publish()
		if i%20 == 10 {
			p.refuse(1)
		}
	}
	p.rest()
	p.restartAndRest()
	if slices.ContainsFunc(p.s.segs, func(g *segment) bool { return !g.isLinked() }) {
		t.Error("messages were written a second time")
	}
}

func TestReplayedEntriesFreeUnusedPayloads(t *testing.T) {
	d, fs := &driver{t: t}, vfs.NewCrashableMem()
	x, err := openShared(fs, rand.New(rand.NewPCG(1, 1)), map[StoreID]promise{storeID(1, 1): {}}, 1000)
	d.must(err)
	d.must(x.refuseMost(x.replicas[0], 20))
	fs = fs.CrashClone(vfs.CrashCloneCfg{})
	d.must(x.close())
	x, err = openShared(fs, x.rng, x.promises.clone(), 1000)
	d.must(err)
	d.must(errors.Join(x.check(), x.rest(5)))
	if n := storedir.Size(fs, "node/payloads"); n > 16<<10 {
		t.Errorf("payloads take %d bytes", n)
	}
	d.must(errors.Join(x.check(), x.close()))
}

// Each rewrite would otherwise cause that of its neighbour, through the whole stream.
func TestSubjectsAndASharedFileCauseNoRewrite(t *testing.T) {
	const size, file = 32 << 20, 8 << 20
	for unused, want := range map[int64]int{size/6 + file: -1, size: 0} {
		if got := mostDead([]*segment{{size: size, count: 1, use: payloadUse{unused: unused}}}, whenCalm); got != want {
			t.Errorf("with %d unused bytes, the segment to rewrite is %d, want %d", unused, got, want)
		}
	}
}
