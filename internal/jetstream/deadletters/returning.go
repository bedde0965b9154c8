package deadletters

import (
	"bytes"
	"context"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

const (
	// returnTime is how long a request to send letters back waits before it answers. Clients wait
	// for five seconds.
	returnTime = 2 * time.Second
	// maxNotReturned bounds the failed letters that an answer lists. The job stops at that number,
	// until a client asks again.
	maxNotReturned = 1000
)

// returning is a job that sends back the letters that a request has selected. It continues after
// the request is answered. The next request gets the results since then.
type returning struct {
	filter     string
	letters    api.LetterSelection
	toConsumer bool
	oneStep    bool
	last       uint64        // sequence of the last letter
	done       chan struct{} // closed when the job has ended

	mu       sync.Mutex
	from     uint64 // the sequence at which the job continues; 0 when it is done
	returned int    // like failed, counted since the last answer
	failed   []api.NotReturned
	err      error
}

func (j *returning) next() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.from
}

// advance notes where the job continues, and reports whether it does.
func (j *returning) advance(next uint64) (more bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.from = next
	return next != 0 && len(j.failed) < maxNotReturned
}

func (j *returning) count(seq uint64, refused *apierr.Error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if refused == nil {
		j.returned++
	} else {
		j.failed = append(j.failed, api.NotReturned{Seq: seq, Error: refused})
	}
}

// serves reports whether the job selects the same letters as a request.
func (j *returning) serves(req *api.StreamMsgReturnRequest) bool {
	isSame := bytes.Equal(base.JSON(req.Letters), base.JSON(j.letters)) && req.Filter == j.filter
	return isSame && req.ToConsumer == j.toConsumer && (req.UpTo == 0 || req.UpTo == j.last)
}

// report adds the job's results since the last answer to doc.
func (j *returning) report(doc *api.StreamMsgReturnResponse) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	doc.Returned += j.returned
	doc.Failed = append(doc.Failed, j.failed...)
	doc.Next, doc.UpTo = j.from, j.last
	j.returned, j.failed = 0, nil
	return j.err
}

// ReturnAll is like Return, for all letters that a request selects, in order. After returnTime it
// answers with the results so far, and the job continues in the background.
func (l *Letters) ReturnAll(req *api.StreamMsgReturnRequest) (*api.StreamMsgReturnResponse, error) {
	ctx, cancel := context.WithTimeout(l.env.Context, returnTime)
	defer cancel()
	doc := new(api.StreamMsgReturnResponse)
	for {
		j, begun := l.beginReturning(req)
		select {
		case <-j.done:
		case <-ctx.Done():
			doc.Continues = j.serves(req) && !j.oneStep
		}
		if !j.serves(req) {
			doc.Next, doc.UpTo = max(req.From, 1), req.UpTo
		} else if err := j.report(doc); err != nil {
			return nil, err
		}
		if begun || ctx.Err() != nil {
			return doc, nil
		}
	}
}

// beginReturning starts a job, or returns the job that is running.
func (l *Letters) beginReturning(req *api.StreamMsgReturnRequest) (j *returning, begun bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.returning != nil {
		return l.returning, false
	}
	j = &returning{filter: req.Filter, letters: req.Letters, oneStep: req.OneStep, toConsumer: req.ToConsumer, last: l.env.Reader().State().LastSeq, from: max(req.From, 1), done: make(chan struct{})}
	if req.UpTo > 0 {
		j.last = min(j.last, req.UpTo)
	}
	l.returning = j
	l.env.Spawn(func() {
		err := l.returnAll(j)
		j.mu.Lock()
		j.err = err
		j.mu.Unlock()
		l.mu.Lock()
		l.returning = nil
		l.mu.Unlock()
		close(j.done)
	})
	return j, true
}
