package msgstore

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"weir/internal/base"
	"weir/internal/state/msg"
)

// Round is one round of a catch-up, as the caller of Store.CatchUp provides it.
type Round struct {
	// History describes the log that has led to the sender's snapshot. Includes reports whether the
	// History of an earlier round is known to be part of it. Continues says the same of the store.
	History   []byte
	Includes  func(history []byte) bool
	Continues bool
	// Ask passes a request to Snapshot.WriteRound, and returns what that writes.
	Ask func(request []byte) io.Reader
	// Begin may refuse the round, before any message is stored. Wrote is called with the size of
	// each batch of messages that was stored.
	Begin func(Lack) error
	Wrote func(bytes int) error
	// Fits may end the round while the index grows, if the disk has no room for so many more bytes.
	// The next compaction may take some bytes beyond those for a moment.
	Fits func(bytes, compaction uint64) error
	// IsNeeded means that the group has no majority without the store.
	IsNeeded bool
	// Whole is called with the reason when the first round of a whole copy has begun.
	Whole func(why error)
	// IsStopped is asked between the commits of a merge.
	IsStopped func() bool
}

// Lack is what a store lacks at the beginning of a round, in bytes as msg.State counts them.
type Lack struct {
	// Stream is the size of the sender's store, and Left estimates how much of it has yet to come.
	Stream, Left uint64
	// Room is the space that the rest of the messages takes on the disk.
	Room uint64
	// Index is the size of the sender's index for the store, or 0 if that is not known. IndexRoom
	// estimates from it what the index needs beside Room. Both may be much too high.
	Index, IndexRoom uint64
	// FlushRoom is what a growing index must leave free for its next flush.
	FlushRoom uint64
}

// These are the reasons for a whole copy. With the first two, a round ends and the catch-up begins
// again.
var (
	errUnrelated = errors.New("its messages differ from the sender's")
	errErasures  = errors.New("the sender does not know which messages were erased meanwhile")
	errNew       = errors.New("this replica is new or empty")
	errHistory   = errors.New("its history is not known to be the sender's: the stream has had too many leaders meanwhile, or disks were set back")
)

// CatchUp receives one round of what the store lacks of a snapshot. If done is true, the store has
// the snapshot's content, durably. Otherwise it is unchanged, and the next round continues where
// this one has ended, unless Err returns an error. CatchUp belongs to the apply side.
func (s *Store) CatchUp(round *Round) (done bool, err error) {
	if err := s.usable(); err != nil {
		return false, err
	}
	r := &roundReader{Round: round, s: s}
	if err = r.prepare(); err == nil {
		done, err = r.receive()
		err = errors.Join(err, r.g.store.lookup.close())
	}
	if done && err == nil {
		err = r.install()
	}
	if r.isInterrupted && r.keys != nil {
		err = errors.Join(err, s.db.dropKeys(r.g))
	}
	switch {
	case err == nil:
		return done, nil
	case r.isInterrupted || s.Err() != nil:
	case errors.Is(err, errUnrelated), errors.Is(err, errErasures):
		s.whyWhole = err
		return false, s.restartStaging(false)
	default:
		err = errors.Join(err, s.DropStaging())
	}
	return false, fmt.Errorf("catch up store %s: %w", s.id, err)
}

// Err returns why no entry can be applied until the store is opened again, or nil.
func (s *Store) Err() error {
	if s.err == nil && s.IsMerging() {
		return ErrMerging
	}
	return s.err
}

// roundReader stores one round in the staging g of the store s.
type roundReader struct {
	*Round
	s *Store
	g *staging
	// isInterrupted means that the round was refused or broke off. The staging is intact then.
	isInterrupted bool

	header roundHeader
	keys   *keyReceiver // nil until all messages have arrived
	// recordBytes and patchBytes count what the round has stored. See checkRoom for checkedAt.
	recordBytes, patchBytes, checkedAt uint64
}

// prepare keeps the staging of earlier rounds if the sender has its history, or begins another.
func (r *roundReader) prepare() error {
	s, g := r.s, r.s.staging
	// A sequence names the same message only within one history, and the sender may have changed
	// since the last round. So it must have the history of the staged messages, unless the staging
	// is new. If the staging builds on the store's messages, it must have their history, too.
	fits := g != nil && (len(g.history) == 0 || r.Includes(g.history)) && (r.Continues || !g.continues)
	if !fits || s.resumeStaging() != nil {
		if err := s.restartStaging(r.Continues); err != nil {
			return err
		}
	}
	r.g = s.staging
	if r.g.keys != nil {
		return nil
	}
	r.g.keys = newKeyRanges()
	if !r.g.continues {
		return nil
	}
	return r.g.keys.describe(s)
}

func (r *roundReader) inventory() *inventory {
	g := r.g
	has := &inventory{after: g.after, last: g.store.cur.state.LastSeq, erasedUpTo: g.erasedUpTo, keys: *g.keys}
	if g.continues {
		has.spans = r.s.spans()
	}
	has.spans = append(has.spans, g.store.spans()...)
	return has
}

// receive reads frames up to the end of the round. The staging is committed after each.
func (r *roundReader) receive() (done bool, err error) {
	in := bufio.NewReaderSize(r.Ask(r.inventory().encode()), 64<<10)
	var kind byte
	var payload, buf []byte
	for isFirst := true; err == nil; isFirst = false {
		kind, payload, buf, err = readFrame(in, buf)
		switch {
		case err != nil:
			r.isInterrupted = true
		case isFirst:
			err = r.begin(kind, payload)
		case kind == frameErased:
			err = r.takeErased(payload)
		case kind == frameRecords:
			err = r.takeRecords(payload)
		case kind == frameGaps:
			err = r.takeGaps(payload)
		case kind == frameClear, kind == frameKeys, kind == frameDone:
			err = r.takeKeys(kind, payload)
		case kind == frameUnrelated:
			err = errUnrelated
		case kind == frameMore:
			return false, nil
		default:
			err = base.Corruptf("round has a frame of kind %q", kind)
		}
		if err == nil && kind == frameDone {
			return true, nil
		}
	}
	r.estimateRest(err, in)
	return false, err
}

func (r *roundReader) begin(kind byte, payload []byte) error {
	h, err := decodeRoundHeader(kind, payload)
	if err != nil {
		return err
	}
	g, staged := r.g, r.g.store.cur.state
	if h.want.state.LastSeq < staged.LastSeq || !r.has(h.kept) || !r.has(h.staged) {
		return errUnrelated
	}
	r.header = h
	if err := r.Begin(r.lack()); err != nil {
		r.isInterrupted = true
		return err
	}
	if len(g.history) == 0 {
		r.reportWhole()
	}
	g.history, g.want, g.patches = r.History, h.want, 0
	return r.s.saveStaging()
}

// reportWhole calls Whole if the new staging is to get the whole stream.
func (r *roundReader) reportWhole() {
	switch s := r.s; {
	case s.whyWhole != nil && !r.g.continues:
		r.Whole(s.whyWhole)
	case s.cur.state.LastSeq == 0:
		r.Whole(errNew)
	case !r.g.continues:
		r.Whole(errHistory)
	}
	r.s.whyWhole = nil
}

// has reports whether the store or its staging has a message of the sender.
func (r *roundReader) has(want sample) bool {
	if want.seq == 0 {
		return true
	}
	in := r.s
	if want.seq > r.g.after {
		in = r.g.store
	}
	var m msg.Message
	ok, err := in.Load(want.seq, &m, nil)
	return ok && err == nil && digest(appendRecord(nil, &m)) == want.digest
}

func (r *roundReader) takeErased(payload []byte) error {
	staged := r.g.store
	if r.s.db.opts.SweepsLog && len(payload) > 0 {
		r.s.db.erased.add(Erased{missed: true})
	}
	marks := newBatch(r.s.db)
	defer marks.Close()
	for d := (base.Decoder{Rest: payload}); len(d.Rest) > 0; {
		seq, index := d.Uvarint(), d.Uvarint()
		switch {
		case d.Bad:
			return base.Corruptf("erased messages of a round do not decode")
		case seq == erasedBefore && r.g.erasedUpTo > 0:
			return errErasures
		}
		if _, _, err := staged.Delete(seq, true); err != nil {
			return err
		}
		marks.set(erasedMark(staged.number, seq, index))
	}
	if err := staged.commitStaged(0); err != nil {
		return err
	}
	return marks.commit()
}

func (r *roundReader) takeRecords(payload []byte) error {
	g, staged := r.g, r.g.store
	if g.erasedUpTo < g.want.applied { // this is the first frame after the erasures
		g.erasedUpTo = g.want.applied
		if err := r.s.saveStaging(); err != nil {
			return err
		}
	}
	if err := staged.deleteBelow(g.want.state.FirstSeq, staged.stepStaged); err != nil {
		return err
	}
	tail := len(staged.segs) - 1
	if _, err := staged.fillRecords(payload); err != nil {
		return err
	}
	if err := staged.commitStaged(tail); err != nil {
		return err
	}
	r.recordBytes += uint64(len(payload))
	if err := r.Wrote(len(payload)); err != nil {
		return err
	}
	return r.checkRoom()
}

// takeGaps deletes staged messages at once, and the owner's at the end of the catch-up.
func (r *roundReader) takeGaps(payload []byte) error {
	staged := r.g.store
	if err := staged.deleteGaps(payload, staged.stepStaged); err != nil {
		return err
	}
	if err := staged.commitStaged(0); err != nil || !r.g.continues {
		return err
	}
	return r.addPatch(frameGaps, payload)
}

// addPatch keeps a frame for the merge.
func (r *roundReader) addPatch(kind byte, payload []byte) error {
	if len(payload) == 0 {
		return nil
	}
	r.g.patches++
	r.patchBytes += uint64(len(payload))
	return r.s.db.set(appendUintKey(nil, r.g.number, kindPatch, r.g.patches), append([]byte{kind}, payload...))
}

// install ends the catch-up.
func (r *roundReader) install() error {
	if !r.keys.inPlace {
		return r.s.switchToStaging()
	}
	if err := r.checkMergeRoom(); err != nil {
		return err
	}
	return r.s.merge(r.IsStopped)
}

// switchToStaging puts the staged store in the place of the store.
func (s *Store) switchToStaging() error {
	g, staged := s.staging, s.staging.store
	if err := errors.Join(s.db.deleteKind(g.number, kindStaging), s.db.deleteKind(g.number, kindPatch), staged.reach(g.want)); err != nil {
		return err
	}
	s.staging = nil
	s.db.stagings.Delete(s.id)
	return s.switchTo(staged)
}
