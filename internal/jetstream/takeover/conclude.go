package takeover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"weir/internal/base"
)

var errFilling = errors.New("streams are being filled")

// conclude logs whether the old store can be deleted, once no stream is being filled. It returns an
// error if it cannot tell yet.
func (s *Service) conclude() error {
	from := s.cfg.From.Path()
	m, err := s.mark()
	switch {
	case err != nil:
		return err
	case s.cfg.From.IsEmpty() && (m == nil || !m.Ended.IsZero()):
		return nil
	case m == nil:
		return s.concludeWithoutMark()
	}
	if m.Ended.IsZero() {
		// Another server may have assigned streams that this server does not know yet.
		ctx, cancel := context.WithTimeout(s.ctx, proposalTime)
		defer cancel()
		if err := s.cfg.Node.Meta().Confirm(ctx); err != nil {
			return err
		}
	}
	complete, filling := s.assigned()
	if filling > 0 {
		return errFilling
	}
	if m.Content == "" && m.From != from || m.Ended.IsZero() && complete == 0 && (m.Filled > 0 || m.Content == "") {
		s.warnOfOwnStreams()
		return nil
	}
	changed, err := s.cfg.From.Changed()
	if err != nil {
		return err
	}
	hasEnded := !m.Ended.IsZero()
	if m, err = s.endMark(m, changed); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(m.Left)) {
		s.cfg.Logger.Warnf("JetStream leaves the streams of account %s in %s alone: %s. It takes them over when the account has JetStream on all servers",
			name, from, m.Left[name])
	}
	switch at := changed.Format(time.RFC3339); {
	case s.cfg.From.IsEmpty():
	case changed.After(m.Changed) && m.Content == "":
		s.cfg.Logger.Warnf("nats-server wrote to %s at %s, after Weir took its streams over: what it stored then is missing here. "+
			"To take everything over again, stop Weir and run on all servers: weir takeover --again -c FILE", from, at)
	case len(m.Lost)+len(m.Left) > 0:
		s.cfg.Logger.Warnf("JetStream has taken over only a part of the data of nats-server. Keep %s on all servers until you can do without the rest: %s", from, m.rest())
	case changed.After(m.Changed):
		s.cfg.Logger.Warnf("nats-server wrote to %s at %s, after Weir took its streams over. Weir has found no change of their content", from, at)
	case s.cfg.IsTemporary:
		s.cfg.Logger.Warnf("JetStream has taken over all streams of nats-server. Keep %s, because the copy in %s is deleted with the container", from, s.cfg.Dir)
	case !hasEnded:
		s.cfg.Logger.Noticef("JetStream has taken over all streams of nats-server. You can delete %s. Until then, you can also go back: "+
			"nats-server finds everything there as it was", from)
	}
	return nil
}

// endMark records the end of the takeover in the mark, together with the losses of all servers.
// They matter here because this server's old store may have an intact replica of a stream that was
// damaged on another server.
func (s *Service) endMark(m *mark, changed time.Time) (*mark, error) {
	// Marks of 0.3.0 lack the fingerprint, so add it.
	if m.Content == "" && !changed.After(m.Changed) {
		content, err := s.cfg.From.Fingerprint()
		if err == nil {
			err = s.changeMark(func(now *mark) { now.Content, m = content, now })
		}
		if err != nil {
			return nil, err
		}
	}
	if !m.Ended.IsZero() {
		return m, nil
	}
	others := s.othersMarks()
	answered := func(id string) bool {
		_, ok := others[id]
		return ok
	}
	if err := s.awaitServers(m.Servers, answered); err != nil {
		return nil, err
	}
	err := s.changeMark(func(now *mark) {
		for _, id := range slices.Sorted(maps.Keys(others)) {
			if other := others[id]; other != nil {
				now.lose(other.Lost...)
			}
		}
		now.Ended, m = s.cfg.Clock.Now(), now
	})
	return m, err
}

// awaitServers returns an error if one of the other servers has not answered, unless the operator
// has chosen to continue without that server.
func (s *Service) awaitServers(ids []string, answered func(id string) bool) error {
	if s.cfg.Cluster == "" { // A standalone server may have another name at each start.
		return nil
	}
	without, err := readWithout(s.cfg.FS, s.cfg.Dir)
	for _, id := range ids {
		if err == nil && id != base.ShortName(s.cfg.Name) && !answered(id) && !names(without, id) {
			err = fmt.Errorf("the server with the id %s does not answer. If it is gone, run here: weir takeover --without %[1]s -c FILE", id)
		}
	}
	return err
}

// rest describes the first thing that was not taken over, and counts the others.
func (m *mark) rest() string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(m.Left)) {
		all = append(all, "the streams of account "+name)
	}
	if all = append(all, m.Lost...); len(all) > 1 {
		return fmt.Sprintf("%s (and %d more, see %s)", all[0], len(all)-1, markFile)
	}
	return all[0]
}

// Skipped returns the accounts whose streams in the old store are not taken over, because Weir has
// had streams of its own. It may be called on a nil service.
func (s *Service) Skipped() []string {
	if s == nil || !s.skipped.Load() {
		return nil
	}
	accounts, _ := s.cfg.From.Accounts() // the log has warned, also of a store that is unreadable
	return accounts
}

func (s *Service) warnOfOwnStreams() {
	s.skipped.Store(true)
	s.cfg.Logger.Warnf("JetStream does not take over the streams of nats-server in %s, as it has had streams of its own. "+
		"To take them in place of these, stop Weir and run on all servers: weir takeover --again -c FILE. "+
		"To add them, back them up with nats-server and restore them; if you do not need them, delete the directory", s.cfg.From.Path())
}

// concludeWithoutMark handles a server that has an old store but no mark. Either the server was
// absent during the takeover, or its Weir store was removed since.
func (s *Service) concludeWithoutMark() error {
	var begun time.Time
	for _, m := range s.othersMarks() {
		if m != nil && m.Begun.After(begun) {
			begun = m.Begun
		}
	}
	changed, err := s.cfg.From.Changed()
	switch complete, _ := s.assigned(); {
	case err != nil:
		return err
	case begun.IsZero() && complete == 0:
		s.warnOfOwnStreams()
	case !begun.IsZero() && changed.After(begun) && hasStreams(s.cfg.From):
		return &Conflict{From: s.cfg.From.Path(), Changed: changed}
	default:
		s.cfg.Logger.Warnf("JetStream has taken over the streams of nats-server without this server. Keep %s until you have checked that the cluster has all its streams", s.cfg.From.Path())
	}
	return nil
}
