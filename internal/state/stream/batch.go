package stream

import (
	"weir/internal/base"
	"weir/internal/protocol/apierr"
	"weir/internal/state/msg"
)

// batchCheck accumulates the effects that the earlier messages of an atomic batch would have, so
// that the next message can be checked.
type batchCheck struct {
	count, bytes uint64
	subjects     map[string]uint64 // messages by subject
	ids          map[string]struct{}
	needsNoRoom  bool
}

// PublishBatch stores either all messages of an atomic batch (ADR-50) or none. now is when the
// batch was accepted, in Unix nanoseconds. Every check sees the stream as it was before the batch.
// For each message that is kept, stored is filled and each is called with the previous sequence of
// the message's subject. In the result, Seq is the sequence of the last message, and Replaces
// covers all messages.
//
// The checks of each message run in this order: headers that no batch may have, sealed, size,
// counter headers, expected stream, source header, schedule, TTL, duplicate, expected last sequence
// of the stream and of the subject, rollup, limits with discard new.
func (s *Stream) PublishBatch(now int64, pubs []Pub, stored *msg.Message, each func(previous uint64)) Published {
	if !s.cfg.AllowAtomic {
		return Published{Err: apierr.JSAtomicPublishDisabledErr}
	}
	s.ids.forget(now, forgetMost*len(pubs))
	if e := s.CheckAll(now, pubs, true); e != nil {
		return Published{Err: e}
	}
	var last Published
	for i := range pubs {
		if i == len(pubs)-1 {
			markLast(&pubs[i])
		}
		s.prepare(now, &pubs[i], stored)
		p := s.storeOfBatch(stored)
		if p.Stored {
			each(p.Previous)
		}
		last.Seq, last.Replaces = p.Seq, append(last.Replaces, p.Replaces...)
	}
	return last
}

// CheckAll returns why the stream would refuse one of several messages, or nil. Without needsRoom,
// they may exceed the limits of a work queue, as those of PublishFollowUp do.
func (s *Stream) CheckAll(now int64, pubs []Pub, needsRoom bool) *apierr.Error {
	b := batchCheck{subjects: map[string]uint64{}, ids: map[string]struct{}{}, needsNoRoom: !needsRoom && s.isRefusingQueue()}
	var m msg.Message
	for i := range pubs {
		if e := s.checkTaken(pubs[i].Subject); e != nil {
			return e
		}
		s.prepare(now, &pubs[i], &m)
		if e := s.checkInBatch(&b, &m); e != nil {
			return orForbidden(e, pubs[i].Header)
		}
	}
	return nil
}

// markLast adds the commit header to a batch's last message if it lacks one. That is the case when
// the batch was committed by a further message that is not stored.
func markLast(p *Pub) {
	if headerValue(p.Header, headerBatchID) != nil && headerValue(p.Header, headerBatchCommit) == nil {
		p.Header = appendHeader(p.Header, headerBatchCommit, "1")
	}
}

// storeOfBatch stores one message of a batch that has passed all checks. The message's headers must
// be parsed into s.directives.
func (s *Stream) storeOfBatch(m *msg.Message) Published {
	d := &s.directives
	// The message was already checked. This call only adds the rollup header.
	s.checkScheduling(d, m)
	if s.cfg.AllowMsgCounter {
		_, e := s.count(d, m)
		base.Assert(e == nil || s.store.Err() != nil, "counter %q of a batch that was checked: %v", m.Subject, e)
	}
	m.Seq = s.store.State().LastSeq + 1
	p := s.keep(m.Time, d, m)
	s.followSchedule(d, m, p.Stored)
	return p
}

// prepare parses the headers of p into s.directives, and fills stored from p.
func (s *Stream) prepare(now int64, p *Pub, stored *msg.Message) {
	d := &s.directives
	d.parse(p.Header, s.ExactHeaders)
	d.hasBatchHeaders = false
	*stored = msg.Message{Time: now, Subject: s.subjectOf(p.Subject), Header: p.Header, Data: p.Data}
}

// checkInBatch checks the next message of a batch and adds it to b. The message's headers must be
// parsed into s.directives.
func (s *Stream) checkInBatch(b *batchCheck, m *msg.Message) *apierr.Error {
	d := &s.directives
	if d.expectedMsgID != "" {
		return apierr.JSAtomicPublishUnsupportedHeaderBatchErr(headerExpectedMsgID)
	}
	if e := s.checkMessage(d, m); e != nil {
		return e
	}
	if e := d.checkIncrement(&s.cfg); e != nil {
		return e
	}
	if e := d.checkPermitted(); e != nil {
		return e
	}
	if e := s.checkScheduling(d, m); e != nil {
		return e
	}
	if e := d.checkTTL(&s.cfg); e != nil {
		return e
	}
	if d.msgID != "" && s.cfg.Duplicates > 0 {
		scoped := s.scopedID(d, s.SafeChanges)
		_, seen := s.usedID(scoped, m.Subject, m.Time)
		id := s.idOf(scoped, m.Subject)
		if _, again := b.ids[id]; seen || again {
			return apierr.JSAtomicPublishContainsDuplicateMessageErr
		}
		b.ids[id] = struct{}{}
	}
	if e := s.checkExpectedInBatch(b, d, m.Subject); e != nil {
		return e
	}
	if e := s.checkRollupInBatch(b, d, m.Subject); e != nil {
		return e
	}
	size := uint64(s.sizeOf(m))
	if e := s.checkRoomInBatch(b, d, m.Subject, size); e != nil {
		return e
	}
	if s.cfg.AllowMsgCounter {
		if e := s.checkCountInBatch(b, d, m); e != nil {
			return e
		}
	}
	b.count++
	b.bytes += size
	b.subjects[m.Subject]++
	return nil
}

// checkCountInBatch checks that a counter can continue from the last message of its subject, which
// may be an earlier message of this batch.
func (s *Stream) checkCountInBatch(b *batchCheck, d *directives, m *msg.Message) *apierr.Error {
	if _, ok := readSources(m.Header); !ok {
		return apierr.JSMessageCounterBrokenErr
	}
	if b.subjects[m.Subject] > 0 {
		return nil
	}
	changed := *m
	_, e := s.count(d, &changed)
	return e
}

// checkExpectedInBatch checks the sequences that a message expects. Only the first message may
// expect a last sequence of the stream, and no message may expect a last sequence of a subject that
// the batch has already written to.
func (s *Stream) checkExpectedInBatch(b *batchCheck, d *directives, literal string) *apierr.Error {
	if d.hasExpectedLastSeq {
		last := s.store.State().LastSeq + b.count
		switch {
		case d.badExpectedLastSeq || d.expectedLastSeq != last:
			return apierr.JSStreamWrongLastSequenceErrF(last)
		case b.count > 0:
			return apierr.JSStreamWrongLastSequenceConstantErr
		}
	}
	if d.hasExpectedSubjSeq {
		of := literal
		if d.expectedSubject != "" {
			of = d.expectedSubject
		}
		if b.subjects[of] > 0 {
			return apierr.JSStreamWrongLastSequenceConstantErr
		}
	}
	return s.checkExpectedOfSubject(d, literal)
}

// checkRollupInBatch checks a rollup, which must not remove messages of the same batch.
func (s *Stream) checkRollupInBatch(b *batchCheck, d *directives, literal string) *apierr.Error {
	if e := d.checkRollup(&s.cfg); e != nil {
		return e
	}
	switch {
	case d.rollup == rollupSubject && b.subjects[literal] > 0:
		return apierr.JSStreamRollupFailedF("batch rollup sub invalid")
	case d.rollup == rollupAll && b.count > 0:
		return apierr.JSStreamRollupFailedF("batch rollup all invalid")
	}
	return nil
}

// checkRoomInBatch applies the limits of a stream that discards new messages. Messages that would
// be replaced do not count as free room.
func (s *Stream) checkRoomInBatch(b *batchCheck, d *directives, literal string, size uint64) *apierr.Error {
	if !s.discardsNew() || b.needsNoRoom {
		return nil
	}
	state := s.store.State()
	switch {
	case s.cfg.MaxMsgs > 0 && state.Msgs+b.count >= uint64(s.cfg.MaxMsgs):
		return apierr.JSStreamStoreFailedF("maximum messages exceeded")
	case s.cfg.MaxBytes > 0 && state.Bytes+b.bytes+size > uint64(s.cfg.MaxBytes):
		return apierr.JSStreamStoreFailedF("maximum bytes exceeded")
	case !s.discardsNewPerSubject() || d.rollup != "":
		return nil
	}
	n := s.store.CountFor(literal)
	if n+b.subjects[literal] >= uint64(s.cfg.MaxMsgsPer) {
		return errSubjectFull()
	}
	return nil
}
