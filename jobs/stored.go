package jobs

import (
	"context"
	"encoding/json"
	"iter"
	"time"

	"github.com/nats-io/nats.go"
)

// storedMessage is a message that was read from a stream.
type storedMessage struct {
	Subject   string
	Seq       uint64
	RawHeader []byte `json:"hdrs"`
	Data      []byte
	Time      time.Time
	NextRun   time.Time `json:"next_run"`
	Done      bool      // a finished job that waits for the queue's archive

	header nats.Header
}

func (m *storedMessage) isUnfinished() bool { return m != nil && !m.Done }

// sequence returns 0 for no message, as the server expects it of an empty subject.
func (m *storedMessage) sequence() uint64 {
	if m == nil {
		return 0
	}
	return m.Seq
}

// read returns the message of a stream that a query selects, or nil.
func (q *Queue) read(ctx context.Context, stream string, query fields) (*storedMessage, error) {
	a, err := q.api(ctx, "STREAM.MSG.GET", stream, query)
	if code(err) == codeNoMessage {
		return nil, nil
	}
	if err != nil || a.Message == nil {
		return nil, err
	}
	a.Message.header, _ = nats.DecodeHeadersMsg(a.Message.RawHeader) // nil without readable headers
	return a.Message, nil
}

// last returns the last message on a subject of the queue's stream, or nil.
func (q *Queue) last(ctx context.Context, subject string) (*storedMessage, error) {
	return q.read(ctx, q.config.Stream, fields{"last_by_subj": subject})
}

// scan yields the messages of a stream that match one of the filters, in their order from a
// sequence on. An error ends it.
func (q *Queue) scan(ctx context.Context, stream string, from uint64, filters ...string) iter.Seq2[*storedMessage, error] {
	return func(yield func(*storedMessage, error) bool) {
		heads := map[string]*storedMessage{} // the next message of each filter that has one
		for unread := filters; ; {
			for _, filter := range unread {
				m, err := q.read(ctx, stream, fields{"next_by_subj": filter, "seq": from})
				if err != nil {
					yield(nil, err)
					return
				}
				heads[filter] = m
			}
			var first *storedMessage
			for filter, m := range heads {
				if m != nil && (first == nil || m.Seq < first.Seq) {
					first, unread = m, []string{filter}
				}
			}
			if first == nil || !yield(first, nil) {
				return
			}
			from = first.Seq + 1
		}
	}
}

// letters yields the queue's dead letters that a selection of the server chooses, from a sequence
// of their stream on. An error ends it.
func (q *Queue) letters(ctx context.Context, stream string, from uint64, selection fields) iter.Seq2[letter, error] {
	return func(yield func(letter, error) bool) {
		query := fields{"letters": q.ownLetters(selection), "from_seq": from}
		for {
			data, _ := json.Marshal(query) // the package's own values cannot fail
			a, err := q.send(ctx, request{Msg: &nats.Msg{Subject: q.config.API + ".STREAM.MSG.GET." + stream, Data: data}, scan: true})
			if err != nil {
				yield(letter{}, err)
				return
			}
			for _, l := range a.Letters {
				if !yield(l, nil) {
					return
				}
			}
			if a.Next == 0 {
				return
			}
			query["from_seq"], query["up_to_seq"] = a.Next, a.UpTo
		}
	}
}

// ownLetters narrows a selection to this queue, because queues can share a stream of dead letters.
func (q *Queue) ownLetters(selection fields) fields {
	selection["stream"], selection["consumer"] = q.config.Stream, q.config.Consumer
	return selection
}

// pendingPage is the most that the server lists at once.
const pendingPage = 1000

// pending yields the jobs that were delivered and are not finished, from a sequence on. An error
// ends it.
func (q *Queue) pending(ctx context.Context, from uint64) iter.Seq2[pendingJob, error] {
	return func(yield func(pendingJob, error) bool) {
		for {
			a, err := q.ask(ctx, q.consumerAPI("PENDING"), fields{"from_seq": from, "limit": pendingPage})
			if err != nil {
				yield(pendingJob{}, err)
				return
			}
			for _, p := range a.Messages {
				if !yield(p, nil) {
					return
				}
			}
			from = a.Next
			if from == 0 {
				return
			}
		}
	}
}

// countSubjects returns the info of a stream, whose Total counts the subjects that match a filter.
func (q *Queue) countSubjects(ctx context.Context, stream, filter string) (answer, error) {
	const beyondAll = 1 << 30 // so that the server lists none
	return q.api(ctx, "STREAM.INFO", stream, fields{"subjects_filter": filter, "offset": beyondAll})
}
