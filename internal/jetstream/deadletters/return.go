package deadletters

import (
	"context"
	"errors"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/ackpublish"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/ascii"
	"weir/internal/protocol/subject"
	"weir/internal/router"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// removalPoll is the time between two checks whether a letter that was sent back is deleted.
const removalPoll = 5 * time.Millisecond

// Return sends a dead letter of this stream back. It stores the original message in its original
// stream and removes the letter here, or does neither. Only the leader's replica may call it. With
// toConsumer, only the consumer that gave the message up delivers it.
func (l *Letters) Return(seq uint64, toConsumer bool) *apierr.Error {
	var m msg.Message
	switch ok, err := l.env.Reader().Load(seq, &m, nil); {
	case err != nil:
		return apierr.WeirNotReturned(err)
	case !ok:
		return apierr.JSNoMessageFoundErr
	}
	to, pub, refused := l.message(&m, returnOptions{toConsumer: toConsumer})
	if refused == nil {
		refused = l.returnOne(to, pub)
	}
	if refused == nil {
		l.awaitRemoval(seq)
	}
	return refused
}

// message returns the original message of a dead letter, and the stream that it goes back to.
func (l *Letters) message(m *msg.Message, o returnOptions) (to base.GroupID, pub *ackpublish.Publish, refused *apierr.Error) {
	name, literal, ok := origin(m.Header)
	command := router.CommandOf(literal) // streams may store advisories
	if !ok || !subject.ValidLiteral(literal) || command != router.NoCommand && command != router.Event {
		return 0, nil, apierr.WeirNoLetter(m.Seq)
	}
	switch to, ok = l.env.Named(name, literal); {
	case to == 0:
		return 0, nil, apierr.JSStreamNotFoundErr
	case !ok:
		return 0, nil, apierr.WeirSubjectGone(name, literal)
	}
	manner, onlyTo := groupstate.Returned, ""
	if o.toConsumer {
		manner = groupstate.ReturnedToOne
		onlyTo, _ = ascii.GetHeader(m.Header, deadConsumer)
	}
	return to, &ackpublish.Publish{
		Moves: &groupstate.Delivery{Group: l.env.Group, Seq: m.Seq}, Manner: manner,
		Body: groupstate.AppendMessage(nil, literal, escaped(o.addTo(returnedHeader(m.Header, onlyTo), name, literal)), m.Data),
	}, nil
}

func (l *Letters) returnOne(to base.GroupID, pub *ackpublish.Publish) *apierr.Error {
	result, err := l.env.Store(l.env.Context, to, pub)
	if err != nil {
		return apierr.WeirNotReturned(err)
	}
	return result.Err
}

// awaitRemoval waits up to a second until a returned letter is deleted here, so that the client
// does not find it again.
func (l *Letters) awaitRemoval(seq uint64) {
	ctx, cancel := context.WithTimeout(l.env.Context, time.Second)
	defer cancel()
	var m msg.Message
	for ctx.Err() == nil {
		if ok, err := l.env.Reader().Load(seq, &m, nil); !ok || err != nil {
			return
		}
		base.Sleep(l.env.Clock, removalPoll, ctx.Done())
	}
}

// returnAll sends the letters back that a job selects, in order, until too many have failed.
func (l *Letters) returnAll(j *returning) error {
	down := make(map[base.GroupID]*apierr.Error) // streams that do not answer
	last := uint64(0)
	for l.env.Context.Err() == nil {
		list, next, err := readLetters(l.env.Reader(), j.next(), j.last, j.filter, j.letters)
		if err != nil {
			return err
		}
		returned := l.returnList(j, list, down)
		last = max(last, returned)
		if more := j.advance(next); !more || j.oneStep {
			break
		}
	}
	if last > 0 {
		l.awaitRemoval(last)
	}
	return nil
}

// returnList sends letters back, and returns the sequence of the last letter that was returned.
// Letters for the same stream are stored there in order.
func (l *Letters) returnList(j *returning, list []msg.Message, down map[base.GroupID]*apierr.Error) (last uint64) {
	pubs := make(map[base.GroupID][]*ackpublish.Publish)
	results := make(map[uint64]*apierr.Error, len(list))
	for i := range list {
		to, pub, refused := l.message(&list[i], returnOptions{toConsumer: j.toConsumer})
		if refused != nil {
			results[list[i].Seq] = refused
			continue
		}
		pubs[to] = append(pubs[to], pub)
	}
	for to, list := range pubs {
		l.returnTo(to, list, down, results)
	}
	for i := range list {
		seq := list[i].Seq
		refused := results[seq]
		if refused != nil && errors.Is(refused, apierr.WeirAckLost("")) { // another request has sent it back
			continue
		}
		j.count(seq, refused)
		if refused == nil {
			last = seq
		}
	}
	return last
}

// returnTo sends letters back to one stream, and records the result of each in results.
func (l *Letters) returnTo(to base.GroupID, list []*ackpublish.Publish, down map[base.GroupID]*apierr.Error, results map[uint64]*apierr.Error) {
	var stored []*stream.Published
	if down[to] == nil {
		stored, _ = l.env.StoreAll(l.env.Context, to, list) // letters without a result are tried one by one
	}
	for i, pub := range list {
		refused := down[to]
		switch {
		case i < len(stored) && stored[i] != nil:
			refused = stored[i].Err
		case refused == nil:
			if refused = l.returnOne(to, pub); refused != nil && refused.ErrCode == apierr.WeirNotReturned("").ErrCode {
				down[to] = refused
			}
		}
		results[pub.Moves.Seq] = refused
	}
}
