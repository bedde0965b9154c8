package groupstate

import (
	"encoding/binary"
	"encoding/json"

	"weir/internal/base"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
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
}

func (*AddJobs) kind() Kind { return KindAddJobs }

func (c *AddJobs) append(dst []byte) []byte {
	return append(base.AppendBlock(binary.AppendVarint(dst, c.Time), c.Request), c.Body...)
}

// These are the flags in the first byte of a job.
const (
	jobUnique = 1 << iota
	jobRandomID
)

// AppendJob adds a job to the body of an AddJobs.
func AppendJob(dst []byte, j *NewJob) []byte {
	var flags byte
	if j.Unique {
		flags |= jobUnique
	}
	if j.RandomID {
		flags |= jobRandomID
	}
	dst = base.AppendBlock(base.AppendBlock(append(dst, flags), j.Twin), j.Record)
	return AppendMessage(dst, j.Subject, j.Header, j.Data)
}

// decodeJobHead reads what AppendJob wrote before the message.
func decodeJobHead(r *base.Decoder) NewJob {
	flags := r.Byte()
	return NewJob{Unique: flags&jobUnique != 0, RandomID: flags&jobRandomID != 0, Twin: base.View(r.Block()), Record: base.View(r.Block())}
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
		j := decodeJobHead(r)
		j.Pub = decodePub(r)
		if r.Bad {
			return nil
		}
		outcome.add(a.addJob(now, &j))
	}
	return a.conclude(now, request, outcome.encoded)
}

func (a *applier) addJob(now int64, j *NewJob) stream.Published {
	if j.Unique {
		// The id comes before the key, which a later job may have by now.
		if seq, used := a.stream.UsedID(&j.Pub, now); used {
			return stream.Published{Seq: seq, Duplicate: true}
		}
		if seq := a.holder(j.Subject, j.Twin); seq != 0 {
			return stream.Published{Seq: seq, Duplicate: true}
		}
	}
	var result stream.Published
	if j.RandomID {
		result = a.stream.PublishIgnoringID(now, &j.Pub, &a.message)
	} else {
		result = a.stream.Publish(now, &j.Pub, &a.message)
	}
	if !result.Stored {
		return result
	}
	a.stored(result.Previous)
	if j.Record != "" {
		a.putOutgoing(Outgoing{Kind: Forget, Job: result.Seq, Pub: stream.Pub{Subject: j.Record}})
	}
	return result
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
	if twin, ok := wire.GetHeader(p.Header, TwinHeader); ok && a.holder(p.Subject, string(twin)) != 0 {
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
