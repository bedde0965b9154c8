package rafthost

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/bits"
	"sync"

	"weir/internal/base"
)

// A state machine with much data catches up in rounds. Each round is a transfer of a new snapshot,
// with three more records:
//
//	offer    as begin, and the sender's history                sender → receiver
//	request  what the receiver's state machine has             receiver → sender
//	probe    chunks sent so far; a sign of life, gets an ack   sender → receiver
//
// The chunks bring only what the receiver lacks, and only for Options.RoundTime. Raft takes
// a round that leaves something over for a failed snapshot, and asks for the next. If the log was
// compacted past the last round, Raft asks again as well. So no catch-up depends on a long log.

// RoundSnapshot is the Snapshot of a RoundMachine.
type RoundSnapshot interface {
	Snapshot
	// WriteRound is called instead of WriteTo. It should end soon after isOver returns true.
	WriteRound(w io.Writer, request []byte, isOver func() bool) error
}

// RoundMachine is a Machine that can catch up in rounds.
type RoundMachine interface {
	Machine
	// CatchUp is called under the rules of WholeMachine.Restore. The state must be that of the
	// snapshot if done is true, and unchanged otherwise.
	CatchUp(*Offer) (done bool, err error)
}

// Offer is a snapshot from which a RoundMachine may ask for what it lacks.
type Offer struct {
	From base.NodeID
	// Index is the snapshot's index. History describes the log up to it, for Includes in later
	// rounds.
	Index   uint64
	History []byte
	// Continues means that the last entry which the machine has applied is known to be in the
	// snapshot's history.
	Continues bool

	s *snapshotStream
}

// Includes reports whether the History of an earlier offer is known to be part of this one's.
func (o *Offer) Includes(encoded []byte) bool {
	earlier := decodeHistory(encoded)
	return earlier != nil && o.s.history.includes(earlier)
}

// Ask sends the machine's request, which must not be empty, and returns what WriteRound writes.
func (o *Offer) Ask(request []byte) io.Reader {
	o.s.mu.Lock()
	o.s.request = request
	o.s.mu.Unlock()
	o.s.sendRequest(request)
	return &chunkReader{s: o.s}
}

// IsStopped reports whether the group has ended, and waits for CatchUp to return.
func (o *Offer) IsStopped() bool { return !o.s.group.mayApply() }

// historyUpTo returns the history of the replica's log up to an entry that it has applied.
func (g *Group) historyUpTo(last position) *history {
	g.node.raftMu.Lock()
	defer g.node.raftMu.Unlock()
	return g.node.historyTo(last)
}

// writeRound offers a snapshot, and writes what the receiver asks for.
func (w *chunkWriter) writeRound(snap RoundSnapshot) error {
	s, o := w.s, &w.s.group.h.o
	history := s.group.historyUpTo(position{s.image.index, s.image.term}).encode()
	s.send(recordSnapOffer, len(history), func(b []byte) []byte { return base.AppendBlock(s.appendBegin(b), history) })
	w.isRound = true
	var request []byte
	err := w.await(func() bool {
		request = s.request
		return request != nil
	})
	if err != nil {
		return err
	}
	// The snapshot may search a cold disk for long before it has something to send.
	var signs sync.WaitGroup
	written := make(chan struct{})
	defer signs.Wait()
	defer close(written)
	signs.Go(func() {
		for base.Sleep(o.Clock, snapshotTimeout/4, written) {
			s.probe(0)
		}
	})
	end := o.Clock.Elapsed() + o.RoundTime
	return snap.WriteRound(w, request, func() bool { return o.Clock.Elapsed() >= end })
}

// receive passes a snapshot, or a round of it, to the state machine.
func (g *Group) receive(s *snapshotStream) error {
	if whole, ok := g.machine.(WholeMachine); ok && s.history == nil {
		return whole.Restore(s.image.index, &chunkReader{s: s})
	}
	machine, ok := g.machine.(RoundMachine)
	if !ok || s.history == nil {
		return errors.New("the state machine takes no snapshot of this kind")
	}
	g.mu.Lock()
	applied := position{g.applied.Load(), g.appliedTerm}
	g.mu.Unlock()
	done, err := machine.CatchUp(&Offer{
		From: s.peer, Index: s.image.index, History: s.history.encode(), Continues: s.history.includes(g.historyUpTo(applied)), s: s,
	})
	if err == nil && !done {
		return errAnotherRound
	}
	return err
}

func (s *snapshotStream) sendRequest(request []byte) {
	s.send(recordSnapRequest, len(request), func(b []byte) []byte { return base.AppendBlock(b, request) })
}

func (s *snapshotStream) probe(sent uint64) {
	s.send(recordSnapProbe, 0, func(b []byte) []byte { return binary.AppendUvarint(b, sent) })
}

func (h *Host) handleSnapProbe(from base.NodeID, d *base.Decoder) {
	id, sent := d.Uvarint(), d.Uvarint()
	s := h.incoming(from, id)
	if d.Bad || s == nil {
		return
	}
	s.mu.Lock()
	s.heard = true
	status, request := snapProgress, s.request
	if s.next < sent {
		status = snapLost
	}
	// A probe before the first chunk may mean that the request was lost. But a large request may
	// still be on its way on a slow line, where copies would only delay the chunks. So the request
	// gets one probe's time for each chunk of its size. After that it is repeated only when the
	// count of probes is a power of two, so that the pauses double.
	asksAgain := request != nil && s.next+sent == 0
	if asksAgain {
		s.repeats++
		isOverdue, isPowerOfTwo := s.repeats > len(request)/snapChunkBytes, bits.OnesCount(uint(s.repeats)) == 1
		asksAgain = isOverdue && isPowerOfTwo
	}
	s.mu.Unlock()
	base.Wake(s.wake)
	s.ack(status)
	if asksAgain {
		s.sendRequest(request)
	}
}

func (h *Host) handleSnapRequest(from base.NodeID, d *base.Decoder) {
	id, request := d.Uvarint(), d.Block()
	s := h.streams.get(streamKey{from, id, true})
	if d.Bad || s == nil {
		return
	}
	s.mu.Lock()
	s.request = bytes.Clone(request)
	s.mu.Unlock()
	base.Wake(s.wake)
}
