package rafthost

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"weir/internal/base"
	"weir/internal/raft/raftlog"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

func (h *Host) handleSnapBegin(from base.NodeID, id base.GroupID, to base.ReplicaID, kind recordKind, d *base.Decoder) {
	s := &snapshotStream{streamKey: streamKey{peer: from, id: d.Uvarint()}, wake: make(chan struct{}, 1)}
	s.remote = base.ReplicaID(d.Uvarint())
	s.term = d.Uvarint()
	s.image = decodeSnapshotMeta(d)
	if kind == recordSnapOffer {
		s.history = decodeHistory(d.Block())
		if s.history == nil {
			d.Fail()
		}
	}
	g := h.group(id)
	if d.Bad || g == nil || g.replica != to {
		return // the chunks that follow are answered with failure
	}
	s.group = g
	if !s.image.members.has(to) {
		return
	}
	if s.image.index <= g.applied.Load() {
		// The leader does not know that this replica has got further. Raft's answer tells it.
		g.control(func() { g.node.stepSnapshot(s) })
		return
	}
	if !h.streams.add(s) {
		// An earlier transfer to this group may be from a former leader. Abort it, so that the next
		// attempt succeeds.
		h.streams.abort(func(o *snapshotStream) bool { return !o.outgoing && o.group == g }, errSnapReplaced)
		return
	}
	if !g.enqueueApply(applyTask{call: func() error { return g.beginRestore(s) }}) {
		h.streams.remove(s)
	}
}

func (h *Host) handleSnapChunk(from base.NodeID, d *base.Decoder) {
	id, number, last, sum, data := d.Uvarint(), d.Uvarint(), d.Byte() != 0, d.Bytes(4), d.Block()
	if d.Bad {
		return
	}
	s := h.incoming(from, id)
	if s == nil {
		return
	}
	s.mu.Lock()
	again := number < s.next
	if number == s.next && !s.last && s.next-s.taken < windowLimit(h.o.Memory) && s.err == nil {
		if base.Checksum(data) != binary.LittleEndian.Uint32(sum) {
			s.err = base.Corruptf("chunk %d of a snapshot came damaged", number)
		}
		s.chunks = append(s.chunks, append([]byte(nil), data...))
		s.next++
		s.last = last
	}
	s.mu.Unlock()
	base.Wake(s.wake)
	if again {
		s.ack(snapProgress)
	}
}

// incoming returns a transfer to this node. If it is not known, it tells the sender and returns
// nil.
func (h *Host) incoming(from base.NodeID, id uint64) *snapshotStream {
	s := h.streams.get(streamKey{from, id, false})
	if s == nil {
		h.peers.now(from, recordSnapAck, func(b []byte) []byte {
			return h.appendSnapAck(binary.AppendUvarint(append(b, 0, 0), id), 0, snapFailed)
		})
	}
	return s
}

func (h *Host) appendSnapAck(b []byte, taken uint64, status snapStatus) []byte {
	b = append(binary.AppendUvarint(b, taken), byte(status))
	return binary.AppendUvarint(b, windowLimit(h.o.Memory))
}

func (s *snapshotStream) ack(status snapStatus) {
	s.mu.Lock()
	taken := s.taken
	s.mu.Unlock()
	s.send(recordSnapAck, 0, func(b []byte) []byte { return s.group.h.appendSnapAck(b, taken, status) })
}

// beginRestore runs on the apply worker and suspends applying for the group.
func (g *Group) beginRestore(s *snapshotStream) error {
	if s.image.index <= g.applied.Load() {
		g.h.streams.remove(s)
		s.ack(snapFailed)
		return nil
	}
	g.mu.Lock()
	g.holds++
	g.streaming++
	g.mu.Unlock()
	begun := g.h.o.Clock.Now()
	go func() {
		err := g.restore(s)
		s.transfers().ended(g.h.o.Clock.Now().Sub(begun), err)
		status := snapDone
		if errors.Is(err, errAnotherRound) {
			status = snapMore
		} else if err != nil {
			status = snapFailed
			g.logTransfer(err, "%s: snapshot from %s: %v", g.name, g.h.o.NodeName(s.peer), err)
		} else {
			g.h.o.Logger.Noticef("%s caught up by snapshot from %s", g.name, g.h.o.NodeName(s.peer))
		}
		g.h.streams.remove(s)
		s.ack(status)
		g.mu.Lock()
		g.holds--
		g.mu.Unlock()
		g.streamDone()
	}()
	return nil
}

// restore passes the snapshot to the state machine, and then informs Raft. The intent is durable
// before the state machine switches (see stored).
func (g *Group) restore(s *snapshotStream) error {
	g.mu.Lock()
	m := g.members
	g.mu.Unlock()
	if err := g.storeMembers(stored{members: m, restoring: &s.image}); err != nil {
		g.fail(err)
		return err
	}
	if err := g.receive(s); err != nil {
		if base.IsCorrupt(err) && s.failed() == nil {
			g.fail(fmt.Errorf("restore a snapshot: %w", err))
		}
		return err
	}
	g.apply.term = s.image.term
	g.batchApplied(s.image.index)
	if err := g.node.tellRaft(s); err != nil {
		g.fail(err)
		return err
	}
	return nil
}

// tellRaft passes the snapshot to Raft while applying is still suspended, so that no older change
// of members is applied in between.
func (n *raftNode) tellRaft(s *snapshotStream) (err error) {
	w := &worker{h: n.h}
	defer w.flush()
	n.raftMu.Lock()
	defer n.raftMu.Unlock()
	defer n.recovered(&err)
	n.stepSnapshot(s)
	return n.drain(w)
}

func (s *snapshotStream) failed() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// stepSnapshot informs Raft that the state machine has reached the snapshot. A snapshot holds only
// committed entries, so it is valid in any later term. It is passed on as if the current leader had
// sent it. If the log has all its entries, Raft only answers with its position.
func (n *raftNode) stepSnapshot(s *snapshotStream) {
	n.wake()
	st := n.rn.BasicStatus()
	if st.RaftState == raft.StateLeader {
		return // a leader's log has all committed entries
	}
	from, term := uint64(s.remote), s.term
	if term < st.GetTerm() {
		term = st.GetTerm()
		if st.Lead != raft.None {
			from = st.Lead
		}
	}
	n.incoming = &s.image
	_ = n.rn.Step(&pb.Message{
		Type: pb.MsgSnap.Enum(), To: new(uint64(n.replica)), From: &from, Term: &term, Snapshot: s.image.snapshot(),
	})
	if term != s.term && st.Lead == raft.None {
		_ = n.rn.ForgetLeader()
	}
}

// snapshotAccepted restarts the log after a snapshot that Raft has accepted, and switches to the
// snapshot's members.
func (n *raftNode) snapshotAccepted(s *pb.Snapshot, b *raftlog.Batch) {
	i := n.incoming
	base.Assert(i != nil && i.index == s.GetMetadata().GetIndex(), "%v: Raft accepts a snapshot that was not received", n.id)
	n.incoming = nil
	b.Snapshot = i.mark()
	n.setMembers(i.members)
	n.g.enqueueApply(applyTask{call: func() error {
		n.g.machine.MembersChange(i.members.voters(), i.members.learners())
		return nil
	}})
}

// chunkReader is the reader from which the state machine restores an incoming snapshot.
type chunkReader struct {
	s   *snapshotStream
	cur []byte
}

func (r *chunkReader) Read(p []byte) (int, error) {
	for len(r.cur) == 0 {
		if err := r.nextChunk(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.cur)
	r.cur = r.cur[n:]
	return n, nil
}

// nextChunk waits for the next chunk. It fails if the sender is silent for snapshotTimeout.
func (r *chunkReader) nextChunk() error {
	s, o := r.s, r.s.group.h.o
	expired, t := base.Due(o.Clock, snapshotTimeout)
	defer func() { t.Stop() }()
	for {
		s.mu.Lock()
		err := s.err
		if s.heard {
			t.Stop()
			expired, t = base.Due(o.Clock, snapshotTimeout)
			s.heard = false
		}
		ended := s.last && len(s.chunks) == 0
		got := err == nil && len(s.chunks) > 0
		if got {
			r.cur = s.chunks[0]
			s.chunks[0], s.chunks = nil, s.chunks[1:]
			s.taken++
			s.transfers().Bytes.Add(uint64(len(r.cur)))
		}
		s.mu.Unlock()
		switch {
		case err != nil:
			return err
		case got:
			s.ack(snapProgress)
			if len(r.cur) == 0 {
				continue // an empty last chunk
			}
			return nil
		case ended:
			return io.EOF
		}
		select {
		case <-s.wake:
		case <-expired:
			return errSnapTimeout
		}
	}
}
