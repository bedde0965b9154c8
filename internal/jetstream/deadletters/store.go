package deadletters

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"weir/internal/jetstream/ackpublish"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/router"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
)

// waiting lists messages of a consumer, from a sequence on, that wait for their letters and that no
// publish holds. It lists none of a consumer that another replica runs.
func (l *Letters) waiting(consumer, from uint64, most int) (list []uint64) {
	if !l.env.Runs(consumer) {
		return nil
	}
	l.env.View(func(m *groupstate.Machine) {
		c := m.ConsumerByID(consumer)
		if c == nil {
			return
		}
		for _, seq := range c.Dead() {
			if _, held := c.HolderOf(seq); !held && seq >= from && len(list) < most {
				list = append(list, seq)
			}
		}
	})
	return list
}

// store stores the dead letter of a message in the stream that takes the letter's subject.
func (l *Letters) store(consumer, seq uint64) error {
	letter, to, ok := l.describe(consumer, seq)
	if !ok {
		return nil
	}
	var m msg.Message
	ok, err := l.env.Reader().Load(seq, &m, nil)
	if err == nil && !ok {
		m, ok, err = l.env.Copy(consumer, seq)
	}
	switch {
	case err != nil:
		return fmt.Errorf("%w %d: %w", api.ErrLetterUnread, seq, err)
	case !ok:
		return nil // the message is gone, and the consumer is told so separately
	}
	letter.subject = m.Subject
	if _, has := wire.GetHeader(m.Header, api.JobAddedHeader); !has && strings.HasPrefix(l.env.Stream, api.QueueStreamPrefix) {
		m.Header = wire.AppendHeader(m.Header, api.JobAddedHeader, time.Unix(0, m.Time).UTC().Format(time.RFC3339Nano))
	}
	group, name := l.env.Taking(to)
	// Command subjects are refused, because the stream with the MQTT sessions takes some of them.
	if group == 0 || router.CommandOf(to) == router.Request {
		return fmt.Errorf("%w %s", api.ErrNoLetterStream, to)
	}
	result, err := l.env.Store(l.env.Context, group, &ackpublish.Publish{
		Moves: &groupstate.Delivery{Group: l.env.Group, Consumer: consumer, Seq: seq}, Manner: groupstate.Letter,
		Body: groupstate.AppendMessage(nil, to, escaped(letter.addTo(m.Header)), m.Data),
	})
	switch {
	case err != nil:
		return fmt.Errorf("stream %s: %w", name, err)
	case result.Err == nil || errors.Is(result.Err, apierr.WeirAckLost("")): // lost: another attempt has stored it
		return nil
	}
	return fmt.Errorf("stream %s: %w", name, result.Err)
}

// describe returns the letter for a message that was given up, and the subject that the letter goes
// to. The caller fills in the message's subject.
func (l *Letters) describe(consumer, seq uint64) (found *letter, to string, ok bool) {
	l.env.View(func(m *groupstate.Machine) {
		c := m.ConsumerByID(consumer)
		if c == nil {
			return
		}
		if d, dead := c.DeadOf(seq); dead {
			p, _ := c.PendingOf(seq)
			to, ok = c.LetterSubject(d), true
			found = &letter{
				stream: l.env.Stream, consumer: c.Name, seq: seq, deliveries: uint64(p.Deliveries), reason: d.Reason, time: time.Unix(0, d.Time),
				attempts: c.AttemptsOf(seq),
			}
		}
	})
	return found, to, ok
}
