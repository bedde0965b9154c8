package replica

import (
	"slices"
	"strings"

	"weir/internal/base"
	"weir/internal/jetstream/deadletters"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
)

func (s *Stream) lettersEnv() deadletters.Env {
	return deadletters.Env{Stream: s.name, Group: s.id, Tasks: s.env.Tasks, Publisher: s.env.AckPublishes, Replica: lettersReplica{s}}
}

// lettersReplica is a replica as package deadletters sees it: it implements deadletters.Replica.
type lettersReplica struct{ *Stream }

func (s lettersReplica) Reader() deadletters.Reader { return s.store.Reader() }
func (s lettersReplica) Runs(consumer uint64) bool  { return s.runners.get(consumer) != nil }

func (s lettersReplica) Taking(literal string) (base.GroupID, string) {
	return s.env.Meta.FindTaking(s.account, literal)
}

func (s lettersReplica) Named(name, literal string) (base.GroupID, bool) {
	if a := s.env.Meta.AssignmentOf(s.account, name); a != nil {
		return a.Group, mayStoreSubject(a.Config, literal)
	}
	return 0, false
}

func (s lettersReplica) Failed(consumer uint64, why string) {
	if r := s.runners.get(consumer); r != nil {
		s.env.Events.RunnerEvent(s.Stream, r.Identity(), runner.Event{Kind: runner.EventLetterFailed, Reason: why})
	}
}

// describeLetters returns how many messages of a consumer wait to be stored as dead letters. On the
// node that runs the consumer it also gives the last error. It returns nil if the consumer has no
// dead letters.
func (s *Stream) describeLetters(c *consumer.Consumer) *api.ConsumerDeadLetters {
	if !c.HasLetters() {
		return nil
	}
	letters := &api.ConsumerDeadLetters{Waiting: c.NumDead(), Cause: s.letters.Failure(c.ID)}
	if letters.Cause != nil {
		letters.Error = letters.Cause.Error()
	}
	return letters
}

func (s lettersReplica) Copy(id, seq uint64) (m msg.Message, ok bool, err error) {
	s.applying.Lock()
	defer s.applying.Unlock()
	if c := s.machine.ConsumerByID(id); c != nil {
		return s.machine.CopyFor(c, seq)
	}
	return m, false, nil
}

// Letters returns the part of the replica that stores the dead letters of its consumers, and sends
// back dead letters that the stream holds.
func (s *Stream) Letters() *deadletters.Letters { return s.letters }

// mayStoreSubject reports whether a stream with the configuration c can hold messages on a subject.
func mayStoreSubject(c *api.StreamConfig, literal string) bool {
	matches := func(pattern string) bool { return subject.Match(literal, pattern) }
	if len(c.Sources) > 0 || c.Mirror != nil || slices.ContainsFunc(c.Subjects, matches) {
		return true
	}
	if c.SubjectTransform == nil {
		return false
	}
	// A mapping function may produce several tokens, so only the text before it is compared.
	fixed, _, function := strings.Cut(strings.ReplaceAll(c.SubjectTransform.Destination, "$", "{{"), "{{")
	return literal == fixed || function && strings.HasPrefix(literal, fixed)
}
