package rafthost

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"weir/internal/base"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// nextSnapshotMeta returns the metadata that a snapshot would have if it were made now. It returns
// false if no snapshot can be sent now.
func (g *Group) nextSnapshotMeta() (snapshotMeta, bool) {
	if !g.h.streams.room() {
		return snapshotMeta{}, false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	i := snapshotMeta{g.applied.Load(), g.appliedTerm, g.members}
	return i, i.index > bootstrapIndex && i.term != 0
}

// sendSnapshot handles Raft's request to bring a follower up to date with a snapshot. The snapshot
// is made on the apply worker, at or beyond the requested index, and is sent by a separate
// goroutine.
func (n *raftNode) sendSnapshot(m *pb.Message) {
	to := base.ReplicaID(m.GetTo())
	s := &snapshotStream{
		streamKey: streamKey{peer: n.members.nodes[to], outgoing: true},
		group:     n.g, remote: to, term: m.GetTerm(),
		image: snapshotMeta{index: m.GetSnapshot().GetMetadata().GetIndex()},
		wake:  make(chan struct{}, 1),
	}
	if s.peer == 0 || !n.agreed[m.GetTo()] || n.h.nodeDown(s.peer) || !n.h.streams.add(s) {
		n.rn.ReportSnapshot(uint64(to), raft.SnapshotFailure)
		return
	}
	if !n.g.enqueueApply(applyTask{call: func() error { return n.g.takeSnapshot(s) }}) {
		n.h.streams.remove(s)
	}
}

// takeSnapshot runs on the apply worker.
func (g *Group) takeSnapshot(s *snapshotStream) error {
	snap, err := g.machine.Snapshot()
	if err != nil {
		g.finishSend(s, fmt.Errorf("make a snapshot: %w", err))
		if base.IsCorrupt(err) {
			return err
		}
		return nil
	}
	g.mu.Lock()
	i := snapshotMeta{g.applied.Load(), g.appliedTerm, g.members}
	g.streaming++
	g.mu.Unlock()
	base.Assert(snap.Index() == i.index, "snapshot of %v at %d, machine at %d", g.id, snap.Index(), i.index)
	g.h.streams.mu.Lock()
	s.image = i
	g.h.streams.mu.Unlock()
	begun := g.h.o.Clock.Now()
	go func() {
		err := s.write(snap)
		s.transfers().ended(g.h.o.Clock.Now().Sub(begun), err)
		if errors.Is(err, errPeerRefused) {
			s.pause(snapRefusedPause)
		}
		g.finishSend(s, err)
		g.streamDone()
	}()
	return nil
}

func (g *Group) streamDone() {
	g.mu.Lock()
	g.streaming--
	g.scheduleApplyLocked()
	g.cond.Broadcast()
	g.mu.Unlock()
}

func (g *Group) finishSend(s *snapshotStream, err error) {
	g.h.streams.remove(s)
	status := raft.SnapshotFinish
	if err != nil {
		status = raft.SnapshotFailure
		g.logTransfer(err, "%s: snapshot to %s: %v", g.name, g.h.o.NodeName(s.peer), err)
	}
	g.control(func() { g.node.rn.ReportSnapshot(uint64(s.remote), status) })
}

// logTransfer logs a warning for a snapshot that was not transferred. It logs at debug level if the
// group has ended meanwhile, because it was deleted, or because of a failure that is logged
// elsewhere. That includes a refusal: the receiver is busy, or logs its own reason. A snapshot is
// offered again and again, so a group warns once a minute at most.
func (g *Group) logTransfer(err error, format string, args ...any) {
	log, now := g.h.o.Logger.Debugf, g.h.o.Clock.Elapsed()
	g.mu.Lock()
	if !errors.Is(err, ErrStopped) && !errors.Is(err, errPeerRefused) && !errors.Is(err, errAnotherRound) && now >= g.nextWarning {
		log, g.nextWarning = g.h.o.Logger.Warnf, now+time.Minute
	}
	g.mu.Unlock()
	log(format, args...)
}

// pause waits for d, or less if the stream is aborted.
func (s *snapshotStream) pause(d time.Duration) {
	expired, t := base.Due(s.group.h.o.Clock, d)
	defer t.Stop()
	for s.failed() == nil {
		select {
		case <-s.wake:
		case <-expired:
			return
		}
	}
}

// write streams the snapshot, closes it, and waits for the receiver's verdict.
func (s *snapshotStream) write(snap Snapshot) (err error) {
	w := &chunkWriter{s: s}
	if partial, ok := snap.(RoundSnapshot); ok {
		err = w.writeRound(partial)
	} else {
		s.send(recordSnapBegin, 0, s.appendBegin)
		_, err = snap.WriteTo(w)
	}
	if err := cmp.Or(err, snap.Close()); err != nil {
		return err
	}
	if err := w.cut(true); err != nil {
		return err
	}
	return w.await(func() bool { return s.status == snapDone })
}

func (s *snapshotStream) appendBegin(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(s.group.replica))
	return s.image.append(binary.AppendUvarint(b, s.term))
}

// chunkWriter cuts a snapshot into chunks, and sends them.
type chunkWriter struct {
	s     *snapshotStream
	buf   []byte
	next  uint64 // number of the next chunk
	acked uint64 // snapshotStream.acked, as of the last call of noteAcks
	// unacked are the chunks that the receiver has not consumed yet, oldest first.
	unacked []sentChunk
	isRound bool
	window  window
}

type sentChunk struct {
	number uint64
	last   bool
	data   []byte
	// sent is the elapsed time of the first attempt. The receiver had acknowledged ackedBefore
	// chunks by then.
	sent        time.Duration
	ackedBefore uint64
}

func (w *chunkWriter) Write(p []byte) (int, error) {
	n := len(p)
	for len(p) > 0 {
		if w.buf == nil {
			w.buf = make([]byte, 0, snapChunkBytes)
		}
		k := min(len(p), snapChunkBytes-len(w.buf))
		w.buf = append(w.buf, p[:k]...)
		p = p[k:]
		if len(w.buf) == snapChunkBytes {
			if err := w.cut(false); err != nil {
				return 0, err
			}
		}
	}
	return n, nil
}

// cut sends the chunk that was being filled, when the window allows.
func (w *chunkWriter) cut(last bool) error {
	h := w.s.group.h
	err := w.await(func() bool { return w.next-w.acked < w.window.size(min(w.s.limit, windowLimit(h.o.Memory))) })
	if err != nil {
		return err
	}
	c := sentChunk{w.next, last, w.buf, h.o.Clock.Elapsed(), w.acked}
	w.next++
	w.s.transfers().Bytes.Add(uint64(len(w.buf)))
	w.buf = nil
	w.unacked = append(w.unacked, c)
	w.transmit(c)
	return nil
}

func (w *chunkWriter) transmit(c sentChunk) {
	w.s.send(recordSnapChunk, len(c.data), func(b []byte) []byte {
		b = binary.AppendUvarint(b, c.number)
		b = base.AppendBool(b, c.last)
		b = binary.LittleEndian.AppendUint32(b, base.Checksum(c.data))
		return base.AppendBlock(b, c.data)
	})
}

// await waits until cond, which is called under the stream's lock, is true. Meanwhile it resends
// the chunks that stay unconfirmed.
func (w *chunkWriter) await(cond func() bool) error {
	s, clock := w.s, w.s.group.h.o.Clock
	expired := make(chan struct{}, 1)
	arm := func() base.Timer {
		return clock.AfterFunc(base.Patience(snapResend, s.group.h.o.RTT(s.peer)), func() {
			base.Wake(expired)
		})
	}
	t := arm()
	defer func() { t.Stop() }()
	silent := clock.Now()
	for {
		s.mu.Lock()
		w.noteAcks(s.acked)
		err, done := s.err, cond()
		switch s.status {
		case snapFailed:
			err = cmp.Or(err, errPeerRefused)
		case snapMore:
			err = cmp.Or(err, errAnotherRound)
		}
		if s.heard {
			s.heard, silent = false, clock.Now()
		}
		s.mu.Unlock()
		if err != nil || done {
			return err
		}
		select {
		case <-s.wake:
		case <-expired:
			if clock.Now().Sub(silent) >= snapshotTimeout {
				return errSnapTimeout
			}
			w.resend()
			t = arm()
		}
	}
}

// noteAcks releases the chunks that the receiver has consumed, and adjusts the window. The last
// chunk stays, because its repetition asks for a lost answer.
func (w *chunkWriter) noteAcks(acked uint64) {
	for _, c := range w.unacked {
		// Only rounds get a larger window: other transfers repeat it without proof of a loss.
		if w.isRound && acked > w.acked && c.number == acked-1 {
			w.window.note(acked-c.ackedBefore, w.s.group.h.o.Clock.Elapsed()-c.sent)
		}
	}
	w.acked = acked
	for len(w.unacked) > 1 && w.unacked[0].number < acked {
		w.unacked[0], w.unacked = sentChunk{}, w.unacked[1:]
	}
}

// resend sends the unconfirmed chunks again. In a round it does so only if they are known to be
// lost: on a slow line they are still on their way, and their copies would crowd out the next ones.
func (w *chunkWriter) resend() {
	s := w.s
	s.mu.Lock()
	isLost := s.lost
	s.lost = false
	s.mu.Unlock()
	if isLost || !w.isRound {
		for _, c := range w.unacked {
			w.transmit(c)
		}
	}
	if w.isRound {
		s.probe(w.next)
	}
}
