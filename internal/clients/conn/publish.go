package conn

import (
	"bytes"
	"fmt"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/router"
)

// Publish routes a message of the client and returns how many subscriptions got it, here and
// on other nodes. The error is a Refusal. The account's mappings may change m.Subject.
func (s *Session) Publish(m *router.Msg) (receivers int, err error) {
	s.countIn(m)
	if ok, err := s.checkPublish(m); !ok {
		return 0, err
	}
	return s.router.Publish(s.account, s.source, m), nil
}

// PublishLater is like Publish for a message that must wait. The message is checked now, and is
// routed when the caller calls route, on any goroutine.
func (s *Session) PublishLater(m *router.Msg) (route func(), err error) {
	s.countIn(m)
	if ok, err := s.checkPublish(m); !ok {
		return func() {}, err
	}
	from := s.source.InBatch(nil)
	return func() { s.router.Publish(s.account, from, m) }, nil
}

// countIn counts a message from the client, also one that it may not publish.
func (s *Session) countIn(m *router.Msg) {
	s.inMsgs++
	s.inBytes += int64(len(m.Header) + len(m.Payload))
}

// checkPublish maps the subject by the account's mappings, and reports whether the message is to be
// routed. A message that no subscription can match is dropped without an error.
//
// Wildcards may be published to, as JetStream's API needs: they match as plain tokens. Empty
// tokens match nothing.
func (s *Session) checkPublish(m *router.Msg) (ok bool, err error) {
	s.sender.Mark(m)
	if s.account.Maps(m.Subject) && !s.mapSubject(m) {
		return false, nil
	}
	if ok, err = s.checkSubject(m); !ok {
		return false, err
	}
	err = s.checkImplied(m)
	return err == nil, err
}

// CheckImplied returns the Refusal that Publish would return for the reply subject of a message, or
// for another subject that the message implies.
func (s *Session) CheckImplied(m router.Msg) error {
	router.Map(s.account, &m)
	return s.checkImplied(&m)
}

// MayStoreAnswers reports whether streams may store the answers to a message of this session.
func (s *Session) MayStoreAnswers(m router.Msg) bool {
	router.Map(s.account, &m)
	return s.checkImplied(&m) == nil && !m.UnstoredAnswers
}

func (s *Session) checkImplied(m *router.Msg) error {
	if router.IsReservedReply(s.account, m.Reply) {
		return s.refusePublish("Reply", m.Reply, replyRefusal)
	}
	if s.user.Permissions == nil {
		return nil
	}
	switch refused := s.router.Authorize(s.account, sender{s, s.user.Permissions}, m); {
	case refused == nil:
		return nil
	case len(refused.Subject) > router.MaxAckSubject:
		return s.refusePublish("Subject", []byte("a subject that is too long"), publishRefusal)
	case refused.Use == router.Acknowledged:
		return s.refusePublish("Acknowledgement", []byte(refused.Subject), publishRefusal)
	case refused.Use == router.Answered:
		return s.refusePublish("Reply", m.Reply, replyRefusal)
	case refused.Use == router.Renamed:
		return s.refusePublish("Subject", m.Subject, publishRefusal)
	default:
		return s.refusePublish("Subject", []byte(refused.Subject), publishRefusal)
	}
}

// MayPull implements pulls.Connection. It uses none of the reader's fields.
func (s *Session) MayPull(m *router.Msg) bool {
	p, subj := s.present.Load().Permissions, string(m.Subject)
	return p == nil || p.CanPublishEither(subj, s.router.WithoutDomain(s.account, subj)) && s.router.Authorize(s.account, sender{s, p}, m) == nil
}

// sender is a session as a router.Sender.
type sender struct {
	s *Session
	p *account.Permissions
}

func (x sender) Permissions() *account.Permissions { return x.p }

func (x sender) Denies(subj string) bool { return x.p.DeniesPublish(subj) }

func (x sender) Relays() bool { return false }

// MayAcknowledge does not cache its result, because each delivery has a different subject. It does
// not use up the permission to reply, as the publish may fail and be repeated.
func (x sender) MayAcknowledge(subj string) bool {
	return x.p.CanPublish(subj) || x.s.replies.Permits([]byte(subj), x.s.server.clock.Now())
}

// checkSubject does the checks of checkPublish that concern the subject.
func (s *Session) checkSubject(m *router.Msg) (ok bool, err error) {
	if bytes.Equal(m.Subject, s.lastSubject) {
		return true, nil
	}
	if !router.IsMarked(m.Subject) && router.PermitsAnswer(m.Subject, s.publishPermitted, s.user.Permissions.DeniesPublish) {
		if subject.ValidLiteral(base.View(m.Subject)) && !namesDomain(m.Subject) {
			s.lastSubject = append(s.lastSubject[:0], m.Subject...)
			return true, nil
		}
		return subject.Valid(base.View(m.Subject)), nil
	}
	if s.replies.Use(m.Subject, s.server.clock.Now()) {
		return true, nil
	}
	return false, s.refusePublish("Subject", m.Subject, publishRefusal)
}

// refusePublish logs and traces that a message is refused for one of its subjects, and returns the
// error for the client.
func (s *Session) refusePublish(which string, subj []byte, text string) Refusal {
	s.Logger().Errorf("Publish Violation - %s %q", which, subj)
	refusal := fmt.Sprintf(text, subj)
	s.source.Trace().Refused(refusal)
	return Refusal(refusal)
}

const (
	publishRefusal = "Permissions Violation for Publish to %q"
	replyRefusal   = "Permissions Violation for Publish with Reply of %q"
)

// mapSubject replaces the subject. It reports false if the mapping drops the message.
func (s *Session) mapSubject(m *router.Msg) bool {
	original := m.Subject
	if !router.Map(s.account, m) {
		return false
	}
	if t := s.source.Trace(); t != nil && !bytes.Equal(m.Subject, original) {
		t.Mapped(string(m.Subject))
	}
	return true
}

// maxPublishChecks bounds the results of permission checks that are remembered for a client.
const maxPublishChecks = 512

// publishPermitted checks the user's configured permissions.
func (s *Session) publishPermitted(subj []byte) bool {
	if s.user.Permissions == nil {
		return true
	}
	if namesDomain(subj) {
		return s.user.Permissions.CanPublishEither(string(subj), s.router.WithoutDomain(s.account, string(subj)))
	}
	if permitted, known := s.mayPublish[string(subj)]; known {
		return permitted
	}
	if s.mayPublish == nil {
		s.mayPublish = make(map[string]bool)
	} else if len(s.mayPublish) >= maxPublishChecks {
		clear(s.mayPublish)
	}
	permitted := s.user.Permissions.CanPublish(string(subj))
	s.mayPublish[string(subj)] = permitted
	return permitted
}

// namesDomain reports whether a subject is a request to the JetStream of a named domain. The
// permission for such a subject is not cached, because the domain may become this server's own.
func namesDomain(subj []byte) bool {
	if !bytes.HasPrefix(subj, []byte("$JS.")) || bytes.HasPrefix(subj, []byte(api.Prefix)) {
		return false
	}
	_, ok := api.CutPrefix(base.View(subj))
	return ok
}
