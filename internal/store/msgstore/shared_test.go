package msgstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"weir/internal/base"
	"weir/internal/raft/raftlog"
	"weir/internal/state/msg"
	"weir/internal/store/msgfile"
)

// shared is a Raft log and a message store that share payloads, as on a server. Entries count as
// committed when they are stored.
type shared struct {
	fs       vfs.FS
	rng      *rand.Rand
	payloads *msgfile.Payloads
	log      *raftlog.Log
	db       *DB
	replicas []*sharedReplica
	last     base.ReplicaID
	promises promises
}

func storeID(group base.GroupID, replica base.ReplicaID) StoreID {
	return StoreID{Group: group, Replica: replica}
}

type sharedReplica struct {
	id   StoreID
	log  *raftlog.Group
	s    *Store
	term uint64
}

// promise describes the entries that a replica must have on disk: either the entries in stored, or
// the entries of stored up to index from followed by all of begun.
type promise struct {
	stored, begun []string
	from          uint64
	durable       uint64 // applied index that a checkpoint reported
}

// promises are made by one goroutine and read at a crash.
type promises struct {
	mu sync.Mutex
	of map[StoreID]promise
}

func (p *promises) change(id StoreID, do func(*promise)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	x := p.of[id]
	do(&x)
	p.of[id] = x
}

func (p *promises) clone() map[StoreID]promise {
	p.mu.Lock()
	defer p.mu.Unlock()
	of := map[StoreID]promise{}
	for id, x := range p.of {
		of[id] = x
	}
	return of
}

// openShared opens the log and the stores of the replicas that have promises. Entries of at least
// large bytes become payloads.
func openShared(fs vfs.FS, rng *rand.Rand, of map[StoreID]promise, large int) (*shared, error) {
	x := &shared{fs: fs, rng: rng, promises: promises{of: of}}
	err := fs.MkdirAll("node", 0o755)
	if err == nil {
		err = syncRoot(fs)
	}
	if err != nil {
		return nil, err
	}
	x.payloads, err = msgfile.OpenPayloads(fs, "node/payloads", 8<<10)
	if err != nil {
		return nil, err
	}
	x.log, err = raftlog.Open(raftlog.Options{
		FS: fs, Dir: "node/raft", SegmentSize: 64 << 10, GroupCacheBytes: 8 << 10, Payloads: x.payloads, PayloadEntry: large, PayloadWrite: large,
	})
	if err != nil {
		return nil, err
	}
	x.db, err = Open(Options{
		FS: fs, Dir: "node/streams", SegmentSize: 8 << 10, MemTableSize: 1 << 20, MaxOpenFiles: 8, LinkLeast: max(large/3, 1),
		BeforeSync: x.log.SyncApplied, Payloads: x.payloads, SweepsLog: true, SealEpoch: x.log.SealEpoch,
		LogEnds: func(id StoreID) (first, last uint64) {
			g := x.log.Group(id.Group, id.Replica)
			last, err := g.LastIndex()
			if err != nil {
				return 0, 0
			}
			return g.Released(), last
		},
	})
	if err != nil {
		return nil, err
	}
	for id := range of {
		r := &sharedReplica{id: id, log: x.log.Group(id.Group, id.Replica)}
		r.s, err = x.db.Store(id.Group, id.Replica)
		if err != nil {
			return nil, err
		}
		r.term = r.log.HardState().GetTerm() + 1
		x.replicas, x.last = append(x.replicas, r), max(x.last, id.Replica)
	}
	slices.SortFunc(x.replicas, func(a, b *sharedReplica) int { return int(a.id.Replica) - int(b.id.Replica) })
	known := func(id StoreID) bool { _, ok := of[id]; return ok }
	return x, x.payloads.Keep(known)
}

func syncRoot(fs vfs.FS) error {
	d, err := fs.OpenDir("")
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

func (x *shared) close() error { return errors.Join(x.db.Close(), x.log.Close(), x.payloads.Close()) }

// command returns a random entry that publishes or removes messages.
func (x *shared) command(index uint64) string {
	if x.rng.IntN(4) == 0 {
		return fmt.Sprintf("%c%d", "dept"[x.rng.IntN(4)], 1+x.rng.Uint64N(2*index))
	}
	b := []byte("m")
	for i := range 1 + x.rng.IntN(3) {
		body := strings.Repeat(fmt.Sprintf("%d.%d.%d ", index, i, x.rng.Uint32()), []int{2, 40, 250}[x.rng.IntN(3)])
		b = append(binary.AppendUvarint(b, uint64(len(body))), body...)
	}
	return string(b)
}

// carryOut decodes a command and calls publish or remove. The bodies that it passes to publish are
// slices of data. A body that begins with "!" is refused.
func carryOut(data []byte, publish func([]byte), remove func(kind byte, seq uint64)) {
	if data[0] != 'm' {
		var seq uint64
		fmt.Sscan(string(data[1:]), &seq)
		remove(data[0], seq)
		return
	}
	for d := (base.Decoder{Rest: data[1:]}); len(d.Rest) > 0; {
		if body := d.Block(); !bytes.HasPrefix(body, []byte("!")) {
			publish(body)
		}
	}
}

// contents returns the messages that remain after the entries are applied.
func contents(entries []string) map[uint64]string {
	msgs, last := map[uint64]string{}, uint64(0)
	for _, e := range entries {
		carryOut([]byte(e), func(body []byte) { last++; msgs[last] = string(body) }, func(kind byte, seq uint64) {
			delete(msgs, seq)
			for below := range msgs {
				if kind == 'p' && below < seq {
					delete(msgs, below)
				}
			}
		})
	}
	return msgs
}

// step performs a random one of the operations that happen on a server.
func (x *shared) step() error {
	r := x.replicas[x.rng.IntN(len(x.replicas))]
	switch x.rng.IntN(12) {
	case 0, 1, 2, 3, 4:
		return x.publish()
	case 5, 6, 7:
		return r.apply(x.rng.IntN(8))
	case 8, 9:
		return x.checkpoint()
	case 10:
		return r.s.EndTail()
	default:
		return x.move(r)
	}
}

// turnOver replaces the messages of a replica by new ones, as in a stream that is full.
func (x *shared) turnOver() error {
	r := x.replicas[x.rng.IntN(len(x.replicas))]
	last, err := r.log.LastIndex()
	if err := errors.Join(err, r.apply(int(last))); err != nil {
		return err
	}
	var commands []string
	for range 1 + x.rng.IntN(6) {
		body := strings.Repeat(fmt.Sprintf("%d ", x.rng.Uint32()), 400)
		commands = append(commands, "m"+string(binary.AppendUvarint(nil, uint64(len(body))))+body)
	}
	at := x.rng.IntN(len(commands) + 1)
	commands = slices.Insert(commands, at, fmt.Sprintf("p%d", int(r.s.State().LastSeq)+at+1))
	done := make(chan error, 1)
	x.store(r, last, commands, done)
	return errors.Join(<-done, r.apply(len(commands)), r.s.EndTail(), x.checkpoint())
}

// publish stores entries for all replicas at the same time. Sometimes the new entries replace
// entries that are not applied yet.
func (x *shared) publish() error {
	done := make(chan error, len(x.replicas))
	for _, r := range x.replicas {
		last, err := r.log.LastIndex()
		if err != nil {
			return err
		}
		applied := r.s.Applied()
		if x.rng.IntN(8) == 0 {
			r.term++
			last = applied + x.rng.Uint64N(last-applied+1)
		}
		var commands []string
		for range 1 + x.rng.IntN(3) {
			commands = append(commands, x.command(last+1+uint64(len(commands))))
		}
		x.store(r, last, commands, done)
	}
	var err error
	for range x.replicas {
		err = errors.Join(err, <-done)
	}
	return err
}

// store appends commands to a replica's log after the index last.
func (x *shared) store(r *sharedReplica, last uint64, commands []string, done chan<- error) {
	applied := r.s.Applied()
	var entries []*pb.Entry
	for i, c := range commands {
		index, term := last+1+uint64(i), r.term
		entries = append(entries, &pb.Entry{Index: &index, Term: &term, Type: pb.EntryNormal.Enum(), Data: []byte(c)})
	}
	x.promises.change(r.id, func(p *promise) { p.begun, p.from = commands, last })
	x.log.Append(raftlog.Batch{
		Group: r.id.Group, Replica: r.id.Replica, Entries: entries, HardState: &pb.HardState{Term: &r.term, Vote: new(uint64), Commit: &applied},
	}, func(err error) {
		if err == nil {
			x.promises.change(r.id, func(p *promise) { p.stored, p.begun = slices.Concat(p.stored[:p.from], p.begun), nil })
		}
		done <- err
	})
}

// apply applies up to n entries.
func (r *sharedReplica) apply(n int) error {
	last, err := r.log.LastIndex()
	for index := r.s.Applied() + 1; err == nil && index <= last && n > 0; index++ {
		n--
		var entries []*pb.Entry
		if entries, err = r.log.Entries(index, index+1, 1); err == nil {
			err = r.applyEntry(index, entries[0].Data)
		}
	}
	return err
}

func (r *sharedReplica) applyEntry(index uint64, data []byte) (err error) {
	r.s.Applying(index, data)
	carryOut(data, func(body []byte) {
		err = errors.Join(err, r.s.Append(&msg.Message{Seq: r.s.State().LastSeq + 1, Time: 1, Subject: "a", Data: body}))
	}, func(kind byte, seq uint64) {
		if kind == 'p' {
			_, _, err = r.s.Purge(seq, 1e9)
		}
		_, _, e := r.s.Delete(seq, kind == 'e')
		err = errors.Join(err, e)
	})
	return errors.Join(err, r.s.Commit(index))
}

func (x *shared) checkpoint() error {
	applied, err := x.db.Checkpoint()
	if err != nil {
		return err
	}
	for _, r := range x.replicas {
		x.promises.change(r.id, func(p *promise) { p.durable = applied[r.id] })
		r.log.Compact(applied[r.id] - min(applied[r.id], x.rng.Uint64N(8)))
	}
	if erased := x.db.TakeErased(); erased != nil {
		x.log.Retire()
		return x.db.ForgetErased(erased)
	}
	return nil
}

// move replaces a replica with a new replica that is restored from its snapshot.
func (x *shared) move(from *sharedReplica) error {
	image, err := from.s.Snapshot()
	if err != nil {
		return err
	}
	var b bytes.Buffer
	_, err = image.WriteTo(&b)
	if err = errors.Join(err, image.Close()); err != nil {
		return err
	}
	x.last++
	to := &sharedReplica{id: storeID(from.id.Group, x.last), log: x.log.Group(from.id.Group, x.last), term: from.term}
	to.s, err = x.db.Store(to.id.Group, to.id.Replica)
	if err != nil {
		return err
	}
	if err := to.s.Restore(&b); err != nil {
		return err
	}
	index, done := image.Index(), make(chan error, 1)
	x.log.Append(raftlog.Batch{
		Group: to.id.Group, Replica: to.id.Replica, HardState: &pb.HardState{Term: &to.term, Vote: new(uint64), Commit: &index},
		Snapshot: &raftlog.SnapshotMark{Index: index, Term: to.term, ConfState: &pb.ConfState{}},
	}, func(err error) { done <- err })
	if err := <-done; err != nil {
		return err
	}
	x.promises.change(to.id, func(p *promise) {
		*p = promise{stored: slices.Clone(x.promises.of[from.id].stored[:index]), durable: index}
		delete(x.promises.of, from.id)
	})
	x.replicas[slices.Index(x.replicas, from)] = to
	return errors.Join(from.log.Remove(), x.db.Remove(from.id.Group, from.id.Replica))
}

// check verifies the promises of all replicas and applies their remaining entries.
func (x *shared) check() error {
	for _, r := range x.replicas {
		p := x.promises.of[r.id]
		if err := r.check(&p); err != nil {
			return fmt.Errorf("replica %s: %w", r.id, err)
		}
		x.promises.change(r.id, func(kept *promise) { *kept = p })
	}
	return nil
}

func (r *sharedReplica) check(p *promise) error {
	last, err := r.log.LastIndex()
	if err != nil {
		return err
	}
	if replaced := slices.Concat(p.stored[:min(p.from, uint64(len(p.stored)))], p.begun); len(p.begun) > 0 && r.has(replaced) {
		p.stored = replaced
	}
	p.begun = nil
	if applied := r.s.Applied(); last != uint64(len(p.stored)) || applied < p.durable || applied > last {
		return fmt.Errorf("the log ends at %d instead of %d, %d are applied, a checkpoint said %d", last, len(p.stored), applied, p.durable)
	}
	if !r.has(p.stored) {
		return errors.New("the log has other entries")
	}
	if err := r.apply(1e9); err != nil {
		return err
	}
	msgs := contents(p.stored)
	if n := r.s.Reader().State().Msgs; n != uint64(len(msgs)) {
		return fmt.Errorf("%d messages instead of %d", n, len(msgs))
	}
	for seq, body := range msgs {
		var m msg.Message
		if ok, err := r.s.Reader().Load(seq, &m, nil); err != nil || !ok || string(m.Data) != body {
			return fmt.Errorf("message %d of %d bytes: %t, %d bytes, %w", seq, len(body), ok, len(m.Data), err)
		}
	}
	return nil
}

// has reports whether the log has exactly these entries, apart from applied entries that were
// compacted.
func (r *sharedReplica) has(want []string) bool {
	last, _ := r.log.LastIndex()
	first, _ := r.log.Base()
	for index := first + 1; index <= last; index++ {
		e, err := r.log.Entries(index, index+1, 1)
		if errors.Is(err, raft.ErrCompacted) && index <= r.s.Applied() {
			continue
		}
		if err != nil || index > uint64(len(want)) || string(e[0].Data) != want[index-1] {
			return false
		}
	}
	return last == uint64(len(want))
}
