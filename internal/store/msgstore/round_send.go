package msgstore

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"weir/internal/base"
)

// roundHeader begins a round.
type roundHeader struct {
	want meta // of the snapshot
	// bytes estimates what the receiver lacks. A number that no receiver reads precedes it.
	bytes uint64
	// kept and staged are the last messages of the snapshot up to inventory.after and
	// inventory.last.
	kept, staged sample
	index        uint64 // see Lack.Index; left out if it is 0
}

// sample is a message that the receiver must have if it has the sender's history. Its sequence is
// 0 if there is no such message.
type sample struct{ seq, digest uint64 }

func (h *roundHeader) encode(dst []byte) []byte {
	dst = h.want.encode(appendUints(append(dst, snapshotVersion), 0, h.bytes, h.kept.seq, h.kept.digest, h.staged.seq, h.staged.digest))
	if h.index == 0 {
		return dst
	}
	return appendUints(dst, h.index)
}

func decodeRoundHeader(kind byte, b []byte) (h roundHeader, err error) {
	d := base.Decoder{Rest: b}
	version := d.Byte()
	_, h.bytes, h.kept, h.staged = d.Uvarint(), d.Uvarint(), sample{d.Uvarint(), d.Uvarint()}, sample{d.Uvarint(), d.Uvarint()}
	if kind != frameRound || version != snapshotVersion || d.Bad {
		return h, base.Corruptf("not a round of version %d", snapshotVersion)
	}
	h.want, err = decodeMeta(d.Rest)
	if size := len(h.want.encode(nil)); err == nil && size < len(d.Rest) {
		h.index, _ = binary.Uvarint(d.Rest[size:])
	}
	return h, err
}

// errEnough ends a walk over records.
var errEnough = errors.New("enough")

// WriteRound writes what a receiver lacks of the snapshot, in the form that Store.CatchUp reads.
// request is the receiver's inventory. First come the erasures, then the new messages until isOver
// returns true. Only if all messages were written do the deletions and the changed keys follow.
func (i *Snapshot) WriteRound(w io.Writer, request []byte, isOver func() bool) error {
	has, err := decodeInventory(request)
	if err != nil {
		return err
	}
	r := roundWriter{i, has, &frameWriter{w: bufio.NewWriterSize(w, frameTarget)}}
	end, err := r.write(isOver)
	if errors.Is(err, errUnrelated) {
		end, err = frameUnrelated, nil
	}
	if err != nil {
		return err
	}
	r.out.begin(end)
	r.out.end()
	return cmp.Or(r.out.err, r.out.w.Flush())
}

type roundWriter struct {
	*Snapshot
	has *inventory
	out *frameWriter
}

// write writes all frames but the last, and returns the kind of that one.
func (r roundWriter) write(isOver func() bool) (end byte, err error) {
	if err := r.writeHeader(); err != nil {
		return 0, err
	}
	if err := r.writeErased(); err != nil {
		return 0, err
	}
	switch err := r.writeRecords(isOver); {
	case errors.Is(err, errEnough) && r.hasMostlyDeleted():
		return frameMore, r.writeGaps()
	case errors.Is(err, errEnough):
		return frameMore, nil
	case err != nil:
		return 0, err
	}
	if err := r.writeGaps(); err != nil {
		return 0, err
	}
	return frameDone, r.writeKeys()
}

// hasMostlyDeleted reports whether the receiver should learn of deletions before the last round.
// Finding them may take a pass over the store's tables, which is too much for every round.
func (r roundWriter) hasMostlyDeleted() bool {
	var staged uint64
	for _, s := range r.has.spans {
		if s.last > r.has.after {
			staged += s.messages
		}
	}
	return staged > r.meta.state.Msgs
}

func (r roundWriter) writeHeader() error {
	segs, err := r.segments()
	if err != nil {
		return err
	}
	h := roundHeader{want: r.meta, index: r.db.indexSize(r.number)}
	h.kept, err = r.sampleUpTo(segs, r.has.after)
	if err != nil {
		return err
	}
	h.staged = h.kept
	if r.has.last > r.has.after {
		h.staged, err = r.sampleUpTo(segs, r.has.last)
		if err != nil {
			return err
		}
	}
	h.bytes = r.estimateLack(segs)
	r.out.begin(frameRound)
	r.out.buf = h.encode(r.out.buf)
	r.out.end()
	return nil
}

// estimateLack estimates the bytes after the receiver's last one, without reading a segment.
func (r roundWriter) estimateLack(segs []*segment) uint64 {
	var lackedBytes, allBytes float64
	for _, g := range segs {
		// The receiver lacks all or none of each segment but one. That one counts by the share of
		// its sequences that the receiver lacks, as if its messages were spread evenly.
		first := min(max(g.base, r.meta.state.FirstSeq), g.last)
		lackedSeqs := g.last - min(g.last, r.has.last)
		share := min(1, float64(lackedSeqs)/float64(g.last-first+1))
		lackedBytes += share * float64(g.liveBytes())
		allBytes += float64(g.liveBytes())
	}
	// Segments count the bytes of their records, but the receiver claims room in the bytes of
	// msg.State. So the result is the lacked share of the stream's size.
	return uint64(lackedBytes / max(allBytes, 1) * float64(r.meta.state.Bytes))
}

// sampleUpTo returns the last message up to a sequence.
func (i *Snapshot) sampleUpTo(segs []*segment, seq uint64) (last sample, err error) {
	for _, g := range slices.Backward(segs) {
		if max(g.base, i.meta.state.FirstSeq) > min(seq, g.last) || g.live() == 0 {
			continue
		}
		err = i.liveRuns(g, i.meta.state.FirstSeq, func(from, to uint64) {
			if from <= seq {
				last.seq = min(to, seq)
			}
		})
		if err == nil && last.seq > 0 {
			err = i.segmentRecords(g, last.seq, func(rec record) error {
				last.digest = digest(rec.bytes())
				return errEnough
			})
		}
		if err != nil {
			break
		}
	}
	if errors.Is(err, errEnough) {
		return last, nil
	}
	return last, err
}

func (r roundWriter) writeErased() error {
	r.out.begin(frameErased)
	defer r.out.end()
	return scanErased(r.snap, r.number, func(seq, index uint64) error {
		if index > r.has.erasedUpTo {
			r.out.buf = appendUints(r.out.buf, seq, index)
			r.out.next(frameErased)
		}
		return r.out.err
	})
}

func (r roundWriter) writeRecords(isOver func() bool) error {
	r.out.begin(frameRecords)
	defer r.out.end()
	// This is frameTarget, except in tests: their small CatchUpStep cuts a few messages into many
	// frames. A round ends only after a full frame, so that each round brings the receiver forward.
	frameBytes := frameTarget / maxChanges * r.db.opts.CatchUpStep
	return r.records(r.has.last+1, func(rec record) error {
		if len(r.out.buf) >= frameBytes {
			if isOver() {
				return errEnough
			}
			r.out.end()
			r.out.begin(frameRecords)
		}
		r.out.buf = append(r.out.buf, rec.bytes()...)
		return r.out.err
	})
}

// writeGaps writes the ranges without messages, for the spans in which the receiver has more
// messages than the snapshot. The header tells it about those before the first message.
func (r roundWriter) writeGaps() (err error) {
	spans, first := r.has.spans, max(r.meta.state.FirstSeq, 1)
	var gaps []seqRange // of spans[0], which begins at first
	endSpan := func() {
		err = cmp.Or(err, r.writeSpan(first, spans[0], gaps), r.out.err)
		first, spans, gaps = max(first, spans[0].last+1), spans[1:], gaps[:0]
	}
	readErr := r.Deleted(func(from, to uint64) bool {
		for len(spans) > 0 {
			if gap := (seqRange{max(from, first), min(to, spans[0].last)}); gap.first <= gap.last {
				gaps = append(gaps, gap)
			}
			if to <= spans[0].last {
				break
			}
			endSpan()
		}
		return len(spans) > 0 && err == nil
	})
	for len(spans) > 0 && readErr == nil {
		endSpan()
	}
	return cmp.Or(readErr, err)
}

func (r roundWriter) writeSpan(first uint64, s span, gaps []seqRange) error {
	messages := s.last + 1 - min(first, s.last+1)
	for _, gap := range gaps {
		messages -= gap.last - gap.first + 1
	}
	switch {
	case messages > s.messages:
		return errUnrelated
	case messages == s.messages:
		return nil
	}
	for part := range slices.Chunk(gaps, frameTarget/4) {
		r.out.begin(frameGaps)
		var previous uint64
		for _, gap := range part {
			r.out.buf, previous = appendUints(r.out.buf, gap.first-previous, gap.last-gap.first), gap.last
		}
		r.out.end()
	}
	return nil
}

// writeKeys replaces the ranges of keys whose digests differ.
func (r roundWriter) writeKeys() error {
	ranges := &r.has.keys
	err := ranges.scan(r.Snapshot, func(in *keyRange, key, value []byte) bool {
		in.digest -= ranges.digest(key, value)
		return true
	})
	if err != nil {
		return err
	}
	r.out.begin(frameClear)
	for n, in := range ranges.list {
		var end []byte
		if n+1 < len(ranges.list) {
			end = ranges.list[n+1].first
		}
		if in.digest != 0 {
			r.out.buf = appendBytes(appendBytes(r.out.buf, in.first), end)
			r.out.next(frameClear)
		}
	}
	r.out.end()
	r.out.begin(frameKeys)
	defer r.out.end()
	return ranges.scan(r.Snapshot, func(in *keyRange, key, value []byte) bool {
		if in.digest != 0 {
			r.out.buf = appendBytes(appendBytes(r.out.buf, key), value)
		}
		return r.out.next(frameKeys)
	})
}
