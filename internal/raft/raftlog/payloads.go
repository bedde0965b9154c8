package raftlog

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"weir/internal/base"
)

// Payloads stores the data of large entries, and the log stores references to it. The two may be
// synced concurrently. So after a crash, a payload that the last epoch refers to may be missing.
type Payloads interface {
	// Put writes the data of an entry and returns a reference to it, or nil if the data has to be
	// stored in the log. The data is durable after Sync. Unless part is 0, Put syncs as it writes,
	// so that only about part bytes are left for that Sync.
	Put(group base.GroupID, replica base.ReplicaID, index uint64, data []byte, part int) (ref []byte)
	Sync() error
	// Get returns the data, or nil if it was deleted because only lagging replicas could need it.
	Get(group base.GroupID, replica base.ReplicaID, index uint64, ref []byte) (data []byte, err error)
	// Rewrite writes the data again, because its last sync may have failed. It returns false if the
	// data is incomplete.
	Rewrite(group base.GroupID, replica base.ReplicaID, index uint64, ref []byte) (whole bool, err error)
}

// inPayloads is set in the type of an entry whose data is in the payloads. In place of the data,
// the log has the data's length as a uvarint, followed by the reference.
const inPayloads = 0x80

// forPayloads returns the replicas that have enough large entries in items to use the payloads.
func (w *writer) forPayloads(items []pending) map[*Group]bool {
	if w.l.opts.Payloads == nil || !w.seg.links {
		return nil
	}
	var sizes map[*Group]int
	var large map[*Group]bool
	for i := range items {
		if items[i].returned || items[i].batch.Relaxed {
			continue
		}
		for _, e := range items[i].batch.Entries {
			if len(e.Data) < w.l.opts.PayloadEntry {
				continue
			}
			if sizes == nil {
				sizes, large = map[*Group]int{}, map[*Group]bool{}
			}
			g := items[i].g
			sizes[g] += len(e.Data)
			large[g] = sizes[g] >= w.l.opts.PayloadWrite
		}
	}
	return large
}

// syncPayloads starts to sync the payloads that the buffered records refer to. The caller must
// receive the result from the channel, unless it is nil.
func (w *writer) syncPayloads() <-chan error {
	if w.payloads == 0 {
		return nil
	}
	w.payloads = 0
	done := make(chan error, 1)
	go func() { done <- w.l.opts.Payloads.Sync() }()
	return done
}

// SealEpoch begins a new epoch. After that, no stored entry is in doubt after a crash, so payloads
// may be deleted or changed. It does not wait for the queued batches.
func (l *Log) SealEpoch() error {
	done := make(chan error, 1)
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return ErrClosed
	}
	l.proofs = append(l.proofs, done)
	l.mu.Unlock()
	l.wakeWriter()
	return <-done
}

// prove begins a new epoch if a caller of SealEpoch is waiting, which proves that the previous
// epoch has reached the disk. It does not wait for the next file if the mark fits into the current
// file, because payloads may have to be deleted before the disk has room for another file.
func (w *writer) prove(hasRoom bool) {
	w.l.mu.Lock()
	due := len(w.l.proofs) > 0
	w.l.mu.Unlock()
	if !due {
		return
	}
	w.sync = w.unsynced
	w.flush()
	if len(w.closed) > 0 && w.l.err == nil {
		if w.fits(len(w.closed)) {
			w.openEpoch()
		} else if !hasRoom {
			return
		} else if err := w.reserve(0); err != nil {
			w.fail(err)
		}
		w.sync = true
		w.flush()
	}
	w.answerProofs(w.l.err)
}

func (w *writer) answerProofs(err error) {
	w.l.mu.Lock()
	defer w.l.mu.Unlock()
	for _, done := range w.l.proofs {
		done <- err
	}
	w.l.proofs = nil
}

// awaitsPayloads reports whether a record refers to payloads that may not have reached the disk.
func (s *scanner) awaitsPayloads(h *header, body []byte) bool {
	return s.log.opts.Payloads != nil && h.kind == kindBatch && len(body) > 0 && body[0]&partPayloads != 0
}

// settle applies the records of the last epoch up to the first incomplete record.
func (s *scanner) settle() error {
	items, rewritten := s.limbo.items, false
	for i, item := range items {
		h := item.header
		whole := h.kind != 0 && item.body != nil
		if whole && s.awaitsPayloads(&h, item.body) {
			var err error
			if whole, err = s.rewritePayloads(&h, item.body); err != nil {
				return fmt.Errorf("write entries of %s again: %w", h.key.group, err)
			}
			rewritten = true
		}
		if !whole {
			s.limbo.items = items[i:]
			break
		}
		if err := s.apply(s.limbo.seg, &h, item.body); err != nil {
			return err
		}
		s.limbo.at = h.at + h.size()
		if i == len(items)-1 {
			s.limbo = limbo{}
		}
	}
	if !rewritten {
		return nil
	}
	return s.log.opts.Payloads.Sync()
}

func (s *scanner) rewritePayloads(h *header, body []byte) (whole bool, err error) {
	c, err := decodeBatch(body)
	if err != nil {
		return false, err
	}
	p := s.log.opts.Payloads
	whole = true
	c.visitEntries(func(index, _ uint64, typ pb.EntryType, data []byte) bool {
		if typ&inPayloads != 0 {
			_, ref := cutLength(data)
			whole, err = p.Rewrite(h.key.group, h.key.replica, index, ref)
		}
		return whole && err == nil
	})
	return whole, err
}

// cutLength splits what the log stores for a large entry into the data's length and the reference.
func cutLength(stored []byte) (size int, ref []byte) {
	n, k := binary.Uvarint(stored)
	return int(n), stored[max(k, 0):]
}

// payload reads the data of an entry from the payloads. If that data was deleted, so was the data
// of all earlier entries.
func (r *entryReader) payload(index uint64, ref []byte) ([]byte, error) {
	if r.payloads == nil {
		return nil, fmt.Errorf("entry %d stands outside of the log, which was opened without payloads", index)
	}
	data, err := r.payloads.Get(r.key.group, r.key.replica, index, ref)
	if err == nil && data == nil {
		err = raft.ErrCompacted
	}
	return data, err
}
