package groupstate

import (
	"encoding/binary"
	"encoding/json"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// AddJobs stores messages, each by itself as a publish would. DecodeAdded reads its outcome.
type AddJobs struct {
	Time    int64  // Unix nanoseconds
	Request string // its id; empty if a repeat may store the messages again
	Body    []byte // encoded by AppendJob
}

// NewJob is a message of AddJobs.
type NewJob struct {
	stream.Pub
	// Unique makes the job a duplicate of an unfinished one on its subject, or on Twin. That is the
	// job's subject when it is due if it is delayed, and the other way round.
	Unique bool
	Twin   string
	// RandomID keeps the job's Nats-Msg-Id out of the duplicate window. The request's id does that
	// work for all its jobs.
	RandomID bool
	// Record, unless empty, is a subject on which an earlier job may have left its record. The
	// outbox gets an order to delete that.
	Record string
	// Replaces, unless 0, is the ID of the job's consumer. The job, which must be a schedule, then
	// takes the place of those on its subject and on Twin, except one that a worker may have.
	Replaces uint64
	// With is stored, and Send is put into the outbox, if and only if the job is stored.
	With []stream.Pub
	Send []Outgoing
	// Admitted lets the job and With exceed the limits of a work queue.
	Admitted bool
}

func (*AddJobs) kind() Kind { return KindAddJobs }

func (c *AddJobs) append(dst []byte) []byte {
	return append(base.AppendBlock(binary.AppendVarint(dst, c.Time), c.Request), c.Body...)
}

// These are the flags in the first byte of a job.
const (
	jobUnique = 1 << iota
	jobRandomID
	jobAdmitted
	jobHasMore // Replaces, With and Send follow its message
)

// AppendJob adds a job to the body of an AddJobs.
func AppendJob(dst []byte, j *NewJob) []byte {
	hasMore := j.Replaces != 0 || len(j.With)+len(j.Send) > 0
	var flags byte
	for i, isSet := range [...]bool{j.Unique, j.RandomID, j.Admitted, hasMore} {
		if isSet {
			flags |= 1 << i
		}
	}
	dst = base.AppendBlock(base.AppendBlock(append(dst, flags), j.Twin), j.Record)
	dst = AppendMessage(dst, j.Subject, j.Header, j.Data)
	if !hasMore {
		return dst
	}
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, j.Replaces), uint64(len(j.With)))
	for _, p := range j.With {
		dst = AppendMessage(dst, p.Subject, p.Header, p.Data)
	}
	dst = binary.AppendUvarint(dst, uint64(len(j.Send)))
	for i := range j.Send {
		dst = j.Send[i].append(dst)
	}
	return dst
}

// decodeJobHead reads what AppendJob wrote before the message.
func decodeJobHead(r *base.Decoder) (j NewJob, hasMore bool) {
	flags := r.Byte()
	j = NewJob{
		Unique: flags&jobUnique != 0, RandomID: flags&jobRandomID != 0, Admitted: flags&jobAdmitted != 0,
		Twin: base.View(r.Block()), Record: base.View(r.Block()),
	}
	return j, flags&jobHasMore != 0
}

// decodeJob reads what AppendJob wrote. The result points into r's buffer.
func decodeJob(r *base.Decoder) NewJob {
	j, hasMore := decodeJobHead(r)
	j.Pub = decodePub(r)
	if !hasMore {
		return j
	}
	j.Replaces = r.Uvarint()
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		j.With = append(j.With, decodePub(r))
	}
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		j.Send = append(j.Send, decodeOutgoing(r))
	}
	return j
}

func (a *applier) addJobs() error {
	r := &a.body
	now := r.Varint()
	request := base.View(r.Block())
	if r.Bad || a.isSettled(request) {
		return nil
	}
	var outcome addedList
	for len(r.Rest) > 0 {
		j := decodeJob(r)
		if r.Bad {
			return nil
		}
		outcome.add(a.addJob(now, &j, 0))
	}
	return a.conclude(now, request, outcome.encoded)
}

// addJob stores a job. ending is a job that the same entry ends, so that its key is free, or 0.
func (a *applier) addJob(now int64, j *NewJob, ending uint64) stream.Published {
	if j.Unique {
		// The id comes before the key, which a later job may have by now.
		if seq, used := a.stream.UsedID(&j.Pub, now); used {
			return stream.Published{Seq: seq, Duplicate: true}
		}
		if seq := a.holder(ending, j.Subject, j.Twin); seq != 0 && j.Replaces == 0 {
			return stream.Published{Seq: seq, Duplicate: true}
		}
	}
	if len(j.With) > 0 {
		if refused := a.stream.CheckAll(now, append([]stream.Pub{j.Pub}, j.With...), !j.Admitted); refused != nil {
			return stream.Published{Err: refused}
		}
	}
	replaced := a.replacedBy(j)
	var result stream.Published
	switch {
	case j.Admitted || replaced != 0:
		result = a.stream.PublishFollowUp(now, &j.Pub, &a.message)
	case j.RandomID:
		result = a.stream.PublishIgnoringID(now, &j.Pub, &a.message)
	default:
		result = a.stream.Publish(now, &j.Pub, &a.message)
	}
	if !result.Stored {
		return result
	}
	a.stored(result.Previous)
	if replaced != 0 {
		a.withdrawn(replaced)
	}
	if j.Record != "" {
		a.putOutgoing(Outgoing{Kind: Forget, Job: result.Seq, Time: now, Pub: stream.Pub{Subject: j.Record}})
	}
	for i := range j.With {
		a.storeFollowUp(now, &j.With[i]) // CheckAll has accepted it
		a.out.Outgoing = true
	}
	for _, o := range j.Send {
		o.Job = result.Seq
		a.putOutgoing(o)
	}
	return result
}

// replacedBy returns the job that is due and whose place another takes, or 0.
func (m *Machine) replacedBy(j *NewJob) uint64 {
	if j.Replaces == 0 {
		return 0
	}
	if seq := m.holder(0, j.Twin); seq != 0 && m.mayReplace(m.byID[j.Replaces], seq) {
		return seq
	}
	return 0
}

// mayReplace spares a job that is given up, so that it gets its dead letter. worker may be nil.
func (m *Machine) mayReplace(worker *consumer.Consumer, seq uint64) bool {
	if worker == nil {
		return false
	}
	_, isGivenUp := worker.DeadOf(seq)
	return !isGivenUp && m.mayEnd(worker, seq, Withdrawn)
}

// withdraw is stream.Stream.Withdraw.
func (m *Machine) withdraw(seq uint64, literal string) bool {
	if m.stream.Config().Retention != api.WorkQueueRetention || !m.mayReplace(m.ownerOf(literal), seq) {
		return false
	}
	m.withdrawn(seq)
	return true
}

func (a *applier) storeFollowUp(now int64, p *stream.Pub) *apierr.Error {
	result := a.stream.PublishFollowUp(now, p, &a.message)
	if result.Stored {
		a.stored(result.Previous)
	}
	return result.Err
}

// addSentJob stores the job that an entry of another queue's outbox has as its data. That may come
// from an archive, so damage must not stop the replica.
func (a *applier) addSentJob(now int64, data []byte) stream.Published {
	r := base.Decoder{Rest: data}
	j := decodeJob(&r)
	switch {
	case a.level < SafeChangeLevel:
		return stream.Published{Err: apierr.JSClusterNotAvailErr} // the leader is about to raise the level
	case !r.Done() || len(j.Send) > 0:
		return stream.Published{Err: apierr.JSStreamStoreFailedF("the job does not decode")}
	}
	return a.addJob(now, &j, 0)
}

// addedList encodes the outcome of an AddJobs in about one byte for each job: a varint with the
// distance to the last sequence and two flags. An error follows as a block of JSON, which is empty
// if the last error is repeated.
type addedList struct {
	encoded []byte
	seq     uint64
	err     *apierr.Error
}

const (
	addedDuplicate = 1 << iota
	addedRefused
	addedFlagBits = iota
)

func (l *addedList) add(p stream.Published) {
	if p.Err != nil {
		var text []byte
		if l.err == nil || *l.err != *p.Err {
			text = base.JSON(p.Err)
		}
		l.err = p.Err
		l.encoded = base.AppendBlock(binary.AppendVarint(l.encoded, addedRefused), text)
		return
	}
	value := int64(p.Seq-l.seq) << addedFlagBits
	if p.Duplicate {
		value |= addedDuplicate
	}
	l.seq = p.Seq
	l.encoded = binary.AppendVarint(l.encoded, value)
}

// DecodeAdded returns Seq, Duplicate and Err for each job of an AddJobs, from Reply.Outcome.
func DecodeAdded(outcome []byte) (list []stream.Published) {
	var last addedList
	for r := (base.Decoder{Rest: outcome}); len(r.Rest) > 0; {
		value := r.Varint()
		if value&addedRefused == 0 {
			last.seq += uint64(value >> addedFlagBits)
			list = append(list, stream.Published{Seq: last.seq, Duplicate: value&addedDuplicate != 0})
			continue
		}
		if text := r.Block(); len(text) > 0 {
			last.err = new(apierr.Error)
			base.Assert(json.Unmarshal(text, last.err) == nil, "the error %q of a job does not decode", text)
		}
		list = append(list, stream.Published{Err: last.err})
	}
	return list
}

// These headers of a dead letter that returns to its queue count from SafeChangeLevel on.
const (
	// TwinHeader is NewJob.Twin of a job with a key. The letter stays while its key is taken.
	TwinHeader = "Weir-Job-Twin"
	// RequestHeader is the id of the request that sends the letter back. It is not stored. The
	// request's outcome is empty.
	RequestHeader = "Weir-Job-Request"
)

// returnJob stores a dead letter in its queue again, unless its key is taken or its
// request was decided before.
func (a *applier) returnJob(now int64, p *stream.Pub, stored *msg.Message) stream.Published {
	if a.level < SafeChangeLevel {
		return a.stream.PublishReturned(now, p, stored)
	}
	request, _ := wire.GetHeader(p.Header, RequestHeader)
	if _, known := a.jobs.requests.Outcome(string(request)); known {
		return stream.Published{Err: apierr.WeirAckLost("its request was answered")}
	}
	if twin, ok := wire.GetHeader(p.Header, TwinHeader); ok && a.holder(0, p.Subject, string(twin)) != 0 {
		return stream.Published{Err: apierr.WeirKeyTaken}
	}
	if len(request) == 0 {
		return a.stream.PublishReturned(now, p, stored)
	}
	p.Header = wire.DelHeader(p.Header, RequestHeader)
	result := a.stream.PublishReturned(now, p, stored)
	if result.Stored {
		a.jobs.requests.Remember(now, string(request), nil)
	}
	return result
}
