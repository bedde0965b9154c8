package rafthost

import (
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"sync"
	"time"

	"weir/internal/base"
)

// A snapshot travels in chunks, as records of the same frames as Raft's messages:
//
//	begin  stream, leader replica, Raft term, snapshot       sender → receiver
//	chunk  stream, number, flags, CRC32C, bytes              sender → receiver
//	ack    stream, chunks consumed, status, window limit     receiver → sender
//
// A window bounds the chunks under way (snapshot_window.go). A sender that gets no answer sends the
// unconfirmed chunks again. Any answer proves that the receiver is alive. A chunk of an unknown
// stream is answered with a failure. The sender reports the outcome to Raft, which after a failure
// tries again at the next heartbeat.
const (
	snapChunkBytes = 128 << 10
	snapResend     = 500 * time.Millisecond
	// snapRefusedPause is how long a sender waits after a busy receiver has refused a snapshot,
	// because each attempt costs a new snapshot.
	snapRefusedPause = 300 * time.Millisecond
)

type snapStatus byte

const (
	snapProgress snapStatus = 0
	snapDone     snapStatus = 1
	snapFailed   snapStatus = 2
	snapMore     snapStatus = 3 // the round has ended, and another is needed
	snapLost     snapStatus = 4 // a probe has overtaken chunks, so these are lost
)

var (
	errPeerDown     = errors.New("the peer's node is down")
	errPeerRefused  = errors.New("the peer failed or refused the snapshot")
	errSnapTimeout  = errors.New("no progress of the snapshot")
	errAnotherRound = errors.New("another round is needed")
	errSnapReplaced = errors.New("another snapshot began")
)

// streamKey identifies a snapshot transfer. The sender chooses the id.
type streamKey struct {
	peer     base.NodeID
	id       uint64
	outgoing bool
}

// snapshotStream is one transfer of a snapshot.
type snapshotStream struct {
	streamKey
	group *Group
	// remote is the replica at the other end.
	remote base.ReplicaID
	term   uint64 // Raft term of the leader
	image  snapshotMeta
	// history is the sender's history up to the snapshot, if this is an incoming round.
	history *history

	// wake is signalled when one of the fields below has changed.
	wake chan struct{}

	mu  sync.Mutex
	err error // why the transfer was aborted
	// heard means that the other side has sent something since the last check.
	heard bool
	// request is the receiver's request for a round. repeats counts the probes since then.
	request []byte
	repeats int
	// For an outgoing transfer: how many chunks the receiver has consumed, whether it has missed
	// any, and how the transfer ended.
	lost   bool
	acked  uint64
	status snapStatus
	// limit is the receiver's limit for the window of an outgoing transfer, or 0 before an ack.
	limit uint64
	// For an incoming transfer: the chunks that are received and not consumed, the number of the
	// next chunk to receive, whether the last chunk has arrived, and how many chunks were consumed.
	chunks [][]byte
	next   uint64
	last   bool
	taken  uint64
}

func (s *snapshotStream) abort(err error) {
	s.mu.Lock()
	s.err = cmp.Or(s.err, err)
	s.mu.Unlock()
	base.Wake(s.wake)
}

// snapshotStreams holds all snapshot transfers of a host.
type snapshotStreams struct {
	mu     sync.Mutex
	byKey  map[streamKey]*snapshotStream
	lastID uint64
}

// init starts the ids at the current time, so that they differ from the ids before a restart. A
// receiver may still be reading one of those transfers.
func (t *snapshotStreams) init(now time.Time) {
	t.byKey = map[streamKey]*snapshotStream{}
	t.lastID = uint64(now.UnixNano())
}

// add registers s. It returns false if maxSnapshots transfers run in the same direction already, or
// if the group has such a transfer: any incoming one, or an outgoing one to the same peer.
func (t *snapshotStreams) add(s *snapshotStream) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k, o := range t.byKey {
		if k.outgoing == s.outgoing && o.group == s.group && (!s.outgoing || o.peer == s.peer) {
			return false
		}
	}
	if !t.roomLocked(s.outgoing) {
		return false
	}
	if s.outgoing {
		t.lastID++
		s.id = t.lastID
	}
	t.byKey[s.streamKey] = s
	return true
}

func (t *snapshotStreams) room() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.roomLocked(true)
}

func (t *snapshotStreams) roomLocked(outgoing bool) bool {
	n := 0
	for k := range t.byKey {
		if k.outgoing == outgoing {
			n++
		}
	}
	return n < maxSnapshots
}

func (t *snapshotStreams) get(k streamKey) *snapshotStream {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byKey[k]
}

func (t *snapshotStreams) remove(s *snapshotStream) {
	t.mu.Lock()
	delete(t.byKey, s.streamKey)
	t.mu.Unlock()
}

func (t *snapshotStreams) abort(which func(*snapshotStream) bool, err error) {
	t.mu.Lock()
	var hit []*snapshotStream
	for _, s := range t.byKey {
		if which(s) {
			hit = append(hit, s)
		}
	}
	t.mu.Unlock()
	for _, s := range hit {
		s.abort(err)
	}
}

// end aborts and removes the transfers of a group that has ended. A transfer whose snapshot was not
// made yet, or whose restore has not begun, would never remove itself. It would keep its place from
// other transfers, or let its sender believe that it continues.
func (t *snapshotStreams) end(g *Group, err error) {
	t.abort(func(s *snapshotStream) bool { return s.group == g }, err)
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.byKey, func(_ streamKey, s *snapshotStream) bool { return s.group == g })
}

// oldest returns the lowest index of the snapshots that the group is sending. Their receivers will
// need the entries after that index.
func (t *snapshotStreams) oldest(g *Group) (index uint64, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k, s := range t.byKey {
		if k.outgoing && s.group == g && (!ok || s.image.index < index) {
			index, ok = s.image.index, true
		}
	}
	return index, ok
}

// send sends a record to which fill appends about size bytes.
func (s *snapshotStream) send(kind recordKind, size int, fill func([]byte) []byte) bool {
	body := func(b []byte) []byte {
		b = binary.AppendUvarint(b, uint64(s.group.id))
		b = binary.AppendUvarint(b, uint64(s.remote))
		b = binary.AppendUvarint(b, s.id)
		return fill(b)
	}
	if kind == recordSnapAck {
		return s.group.h.peers.now(s.peer, kind, body)
	}
	return s.group.h.peers.large(s.peer, kind, 3*binary.MaxVarintLen64+size, body)
}

func (h *Host) handleSnapAck(from base.NodeID, d *base.Decoder) {
	id, acked, status, limit := d.Uvarint(), d.Uvarint(), snapStatus(d.Byte()), d.Uvarint()
	s := h.streams.get(streamKey{from, id, true})
	if d.Bad || s == nil {
		return
	}
	s.mu.Lock()
	s.acked, s.limit = max(s.acked, acked), limit
	s.heard = true
	if status == snapLost {
		s.lost = true
	} else if s.status == snapProgress {
		s.status = status
	}
	s.mu.Unlock()
	base.Wake(s.wake)
}
