package jobs

import (
	"context"
	"errors"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/deadletters"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
)

// letterQuery asks the stream of a queue's dead letters for the last one of a job, for their
// number, for the stream's last sequence, or else for a page.
type letterQuery struct {
	names
	// On is the subject of the letters. Other queues may have theirs on it, too.
	On    string
	Job   *wanted
	Count bool
	Last  bool
	choice
}

// ownsSubject reports whether all messages on the subject are the queue's letters.
func (query *letterQuery) ownsSubject() bool {
	return query.Layout.Name != "" && query.Consumer == api.QueueConsumer && query.On == query.deadSubject()
}

func (q *Queue) letterQuery() letterQuery {
	query := letterQuery{names: q.names}
	if q.options != nil {
		query.On = q.options.DeadLetter
	}
	return query
}

func (q *Queue) findDead(ctx context.Context, w wanted) (*api.Job, error) {
	query := q.letterQuery()
	query.Job = &w
	p, err := q.errands.readLetters.ask(ctx, q.Service, q.letters().group, query)
	if len(p.Jobs) == 0 || (w.Ref == "" && q.isOfEarlierStream(p.Jobs[0])) {
		return nil, err
	}
	return p.Jobs[0], nil
}

// isOfEarlierStream reports whether a dead job belongs to a deleted stream with the queue's name,
// in which its sequence meant another job. A restore renews the time of creation, too, but leaves
// messages that are older than their stream.
func (q *Queue) isOfEarlierStream(dead *api.Job) bool {
	created := timeOf(q.replica.Assignment().Created)
	isOlder := func(t time.Time) bool { return !t.IsZero() && t.Before(created) }
	state := q.replica.Store().Reader().State()
	return isOlder(dead.Time) && !isOlder(timeOf(state.FirstTime)) && !isOlder(timeOf(state.LastTime))
}

func (s *Service) readLetters(ctx context.Context, st *replica.Stream, query letterQuery) (p page, err error) {
	if err := confirm(ctx, st); err != nil {
		return p, err
	}
	switch {
	case query.Last:
		p.Count = st.Store().Reader().State().LastSeq
	case query.Count && query.hasNames():
		p.Count, err = s.countChosenLetters(ctx, st, &query)
	case query.Count:
		p.Count, err = s.countLetters(ctx, st, &query)
	case query.Job != nil:
		p.Jobs, err = s.findLetter(ctx, st, &query)
	default:
		err = s.eachLetter(ctx, st, &query, func(m *msg.Message, job *api.Job) bool { return p.add(job, m.Seq, query.span) })
	}
	return p, err
}

// describeLetter returns the job of a dead letter of the queue, or nil for another message.
func (n names) describeLetter(stream string, m *msg.Message) (*api.Job, ref) {
	from, ok := deadletters.SourceOf(m.Header)
	if !ok || from.Stream != n.Stream || from.Consumer != n.Consumer {
		return nil, ref{}
	}
	letter := deadletters.Summarize(m)
	job, r := n.newJob(m, letter.Subject, letter.StreamSeq)
	job.State = api.JobDead
	job.Attempts = int(letter.Deliveries)
	job.Reason = letter.Reason
	job.Stack = letter.Stack
	job.Failures = letter.Attempts
	job.Stream = stream
	job.StreamSeq = m.Seq
	return job, r
}

func (s *Service) countLetters(ctx context.Context, st *replica.Stream, query *letterQuery) (uint64, error) {
	store := st.Store().Reader()
	n, err := store.NumPending(0, subject.NewFilter(query.On))
	if err != nil || n == 0 || query.ownsSubject() {
		return n, err
	}
	index, err := s.indexes.of(ctx, s, st, query)
	for _, seq := range index.others {
		if has, _ := store.Has(seq); has && n > 0 { // an error has failed the index
			n--
		}
	}
	return n, err
}

func (s *Service) countChosenLetters(ctx context.Context, st *replica.Stream, query *letterQuery) (n uint64, _ error) {
	index, err := s.indexes.of(ctx, s, st, query)
	if err != nil {
		return 0, err
	}
	store := st.Store().Reader()
	var m msg.Message
	buf := make([]byte, 4<<10)
	for seq := range index.chosen(&query.choice, store.State().FirstSeq) {
		ok, err := store.Load(seq, &m, buf)
		if err != nil || ctx.Err() != nil {
			return 0, errors.Join(err, ctx.Err())
		}
		if from, _ := deadletters.SourceOf(m.Header); ok && query.chooses(from.Subject, query.Layout.Jobs) {
			n++
		}
	}
	return n, nil
}

func (s *Service) findLetter(ctx context.Context, st *replica.Stream, query *letterQuery) ([]*api.Job, error) {
	w := query.Job
	if !w.parse() || st.Store().Reader().State().Msgs == 0 {
		return nil, nil
	}
	index, err := s.indexes.of(ctx, s, st, query)
	if err != nil {
		return nil, err
	}
	for seq := range index.candidates(w) {
		m := new(msg.Message)
		ok, err := st.Store().Reader().Load(seq, m, nil)
		if err != nil {
			return nil, err
		}
		if !ok {
			continue
		}
		if job, r := query.describeLetter(st.Name(), m); job != nil && w.is(r, job.Seq) {
			return []*api.Job{job}, nil
		}
	}
	return nil, nil
}

// eachLetter visits the letters that a query chooses, in their order, until visit returns false.
func (s *Service) eachLetter(ctx context.Context, st *replica.Stream, query *letterQuery, visit func(*msg.Message, *api.Job) bool) error {
	index, err := s.indexes.of(ctx, s, st, query)
	if err != nil {
		return err
	}
	store := st.Store().Reader()
	for seq := range index.chosen(&query.choice, max(query.From, store.State().FirstSeq)) {
		m := new(msg.Message)
		ok, err := store.Load(seq, m, nil)
		if err != nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		if !ok {
			continue
		}
		if job, _ := query.describeLetter(st.Name(), m); job != nil && query.chooses(job.Subject, query.Layout.Jobs) && !visit(m, job) {
			break
		}
	}
	return nil
}

// letterMove takes messages out of a stream. It deletes one, sends one letter back, or else sends
// back or deletes a page of the letters that the query chooses. The answer counts them.
type letterMove struct {
	letterQuery
	Delete  *groupstate.ChangeJob
	Return  uint64 // the letter's sequence
	Request string // its id
	Clear   bool
}

// maxCleared bounds the letters that one request deletes.
const maxCleared = 4000

func (s *Service) moveLetters(ctx context.Context, st *replica.Stream, move letterMove) (p page, err error) {
	if err := confirm(ctx, st); err != nil {
		return p, err
	}
	switch {
	case move.Delete != nil:
		return s.deleteOne(ctx, st, move.Delete)
	case move.Return != 0:
		var m msg.Message
		if ok, err := st.Store().Reader().Load(move.Return, &m, nil); !ok {
			return p, errOr(err, apierr.JSNoMessageFoundErr)
		}
		return p, errOr(nil, st.Letters().ReturnEach([]msg.Message{m}, move.Layout, move.Request)[m.Seq])
	case move.Clear && move.ownsSubject() && move.Tenant+move.Kind+move.Subject == "":
		d, err := decisionOf(st.Propose(ctx, &groupstate.Purge{Filter: move.On, UpTo: move.UpTo}))
		return page{Count: uint64(d.Deleted)}, err
	case move.Clear:
		return s.clearLetters(ctx, st, &move.letterQuery)
	}
	return s.returnLetters(ctx, st, &move.letterQuery)
}

// errOr returns the first of two errors that is not nil.
func errOr(err error, refused *apierr.Error) error {
	if err == nil && refused != nil {
		return refused
	}
	return err
}

// deleteOne waits while a publish holds the message, because that may still fail.
func (s *Service) deleteOne(ctx context.Context, st *replica.Stream, change *groupstate.ChangeJob) (page, error) {
	for {
		d, err := propose(ctx, st, change)
		if !errors.Is(err, errMoved) {
			return page{Count: uint64(outcomeOf(d.Outcome).Changed)}, err
		}
		has, err := st.Store().Reader().Has(change.Seq)
		if err == nil && has {
			err = s.pause(ctx)
		}
		if err != nil {
			return page{}, err
		}
		if !has {
			change = &groupstate.ChangeJob{Request: change.Request, Outcome: base.JSON(outcome{})}
		}
	}
}

func (s *Service) clearLetters(ctx context.Context, st *replica.Stream, query *letterQuery) (p page, _ error) {
	var seqs []uint64
	err := s.eachLetter(ctx, st, query, func(m *msg.Message, _ *api.Job) bool {
		if len(seqs) == maxCleared {
			p.Next = m.Seq
			return false
		}
		seqs = append(seqs, m.Seq)
		return true
	})
	if err != nil || len(seqs) == 0 {
		return p, err
	}
	d, err := propose(ctx, st, &groupstate.ChangeJob{Delete: seqs})
	p.Count = uint64(d.Deleted)
	return p, err
}

// returnLetters leaves the jobs whose keys are taken. It fails if any other stays.
func (s *Service) returnLetters(ctx context.Context, st *replica.Stream, query *letterQuery) (p page, failed error) {
	var list []msg.Message
	size := 0
	err := s.eachLetter(ctx, st, query, func(m *msg.Message, _ *api.Job) bool {
		if len(list) == maxMoved || size > maxMovedBytes {
			p.Next = m.Seq
			return false
		}
		list = append(list, *m)
		size += len(m.Header) + len(m.Data)
		return true
	})
	if err != nil {
		return p, err
	}
	for _, refused := range st.Letters().ReturnEach(list, query.Layout, "") {
		switch {
		case refused == nil:
			p.Count++
		case errors.Is(refused, apierr.WeirKeyTaken), errors.Is(refused, apierr.JSNoMessageFoundErr):
		default:
			failed = refused
		}
	}
	if p.Count > 0 && failed != nil { // the next page begins with the letters that have stayed, and reports why
		return page{Count: p.Count, Next: list[0].Seq}, nil
	}
	return p, failed
}
