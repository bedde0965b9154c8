package replica

import (
	"context"
	"crypto/rand"
	"errors"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// This file has the leader's part in keeping mirrors and sources from taking new messages for lost
// messages that had the same sequences. The package mirrors describes the whole.

// LifeIsDue reports whether the stream continues after a survey, and has yet to begin its new life.
// The leader begins it before it takes messages or adds members.
func (s *Stream) LifeIsDue() (due bool) {
	if a := s.Assignment(); a.FollowsSurvey() && hasLives(a) {
		s.View(func(m *groupstate.Machine) { due = m.Stream().Survey() != a.Seed.Since })
	}
	return due
}

// hasLives reports whether the stream gets a new identity when it has lost messages. A mirror does
// not, because it copies them again under the same sequences.
func hasLives(a *meta.Assignment) bool { return a.Config.Mirror == nil }

// beginLife gives the stream a new identity. The name of the life is random, because a server that
// is set back would count to the same number again.
func (s *Stream) beginLife(ctx context.Context, a *meta.Assignment) error {
	if !hasLives(a) {
		return nil
	}
	cmd := &groupstate.BeginLife{Name: rand.Text()}
	if a.Seed != nil {
		cmd.Survey = a.Seed.Since
	}
	return s.proposeOK(ctx, cmd)
}

// ErrMirrorBehind is the error of SharedWith for a mirror that has fewer messages than its own
// copy. Only the messages that it has yet to get can show whether they are the same.
var ErrMirrorBehind = errors.New("the origin is a mirror that has not reached the position of this mirror or source yet")

// SharedWith returns the sequence up to which a mirror or source with the bookmark b has the
// messages of this stream that match filter. That is b.Seq, unless this stream has gone back.
func (s *Stream) SharedWith(b stream.Bookmark, filter subject.Filter) (uint64, error) {
	store, cfg := s.store.Reader(), s.Assignment().Config
	if store.State().LastSeq < b.Seq { // another replica may have applied more, or may lead by now
		if err := s.Await(Committed); err != nil {
			return 0, err
		}
	}
	last := store.State().LastSeq
	missed, err := s.isMissed(b, subject.Filter{}) // a search by filter may take long
	if missed {
		missed, err = s.isMissed(b, filter)
	}
	switch {
	case err != nil:
		return 0, err
	case missed:
		first, err := store.SeqAtTime(b.Time + 1)
		return min(first, b.Seq) - 1, err
	case last >= b.Seq:
		return b.Seq, nil
	case cfg.Mirror != nil:
		return 0, ErrMirrorBehind
	case b.Time == 0 && (s.memory || cfg.Retention != api.LimitsRetention):
		return 0, nil // the messages are likely to be new, and the copy may be their only safe place
	}
	return last, nil
}

// isMissed reports whether the last matching message up to a bookmark is newer than the bookmark.
func (s *Stream) isMissed(b stream.Bookmark, filter subject.Filter) (bool, error) {
	store := s.store.Reader()
	seq, found, err := store.LastMatching(filter, b.Seq)
	var m msg.Message
	if found {
		found, err = store.Load(seq, &m, nil)
	}
	if errors.Is(err, base.ErrCorrupt) { // one damaged message must not keep the later ones from being copied
		return false, nil
	}
	return found && b.Misses(seq, m.Time), err
}
