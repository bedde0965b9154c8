package leaf

import (
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/links/textlink"
	"weir/internal/router"
)

// run runs a link after the handshake, until it ends. A hub may still refuse the leaf: then run
// returns an error, and Config.Connected is not called.
func (s *Server) run(l *link, setup *textlink.Setup) error {
	setup.SetDeadline(time.Time{})
	cfg := s.linkConfig()
	cfg.AlwaysPing = l.info.Kind == router.KindHub
	if l.user != nil {
		if limit := l.user.PayloadLimit(); limit >= 0 {
			cfg.Limits.MaxPayload = min(cfg.Limits.MaxPayload, limit)
		}
	}
	cfg.Slow, cfg.Measured = l.noteSlow, l.measured
	l.Link = textlink.New(setup, cfg)
	if err := s.add(l); err == nil {
		l.Contain(l.start)
	} else {
		l.Close(asEnd(err))
	}
	end := l.Run(newReceiver(l))
	s.Faults.Ended(end)
	info := l.describe() // before its interest is forgotten
	begun := l.forget()
	s.mu.Lock()
	delete(s.links, l)
	s.mu.Unlock()
	if !begun {
		return end
	}
	if s.cfg.Disconnected != nil {
		s.cfg.Disconnected(&info, end.Reason)
	}
	s.cfg.Log.Noticef("%s - Leafnode connection closed: %v - Account: %s", l, end, l.account.Name())
	return nil
}

func asEnd(err error) *textlink.End {
	if end, ok := errors.AsType[*textlink.End](err); ok {
		return end
	}
	return &textlink.End{Reason: textlink.ReasonShutdown, Cause: err}
}

// add registers the link with the server. A leaf that reconnects replaces its previous link, whose
// loss may not have been noticed yet.
func (s *Server) add(l *link) (err error) {
	l.loop, err = s.loopSubject(l.account)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil || l.remote != nil && base.IsClosed(l.remote.ended) {
		return ErrClosed
	}
	leaves := s.elsewhere[l.account]
	for other := range s.links {
		switch {
		case other.account != l.account || other.user == nil || other.Ended():
		case l.user != nil && other.peer.Load().ServerID == l.peer.Load().ServerID && other.peer.Load().Cluster == l.peer.Load().Cluster && other.peer.Load().Account == l.peer.Load().Account:
			other.Close(&textlink.End{Reason: duplicate, Text: duplicate})
		default:
			leaves++
		}
	}
	if limit := l.account.Limits().MaxLeafNodes; l.user != nil && limit >= 0 && leaves >= int64(limit) {
		return &textlink.End{Reason: "Maximum Account Connections Exceeded", Text: "maximum account active connections exceeded"}
	}
	s.links[l] = true
	s.announceLocked(l) // the cluster may have changed during the handshake
	return nil
}

const duplicate = "Duplicate Remote LeafNode Connection"

// secondInfo is how long a hub may take to answer CONNECT, unless remote.patience is longer.
const secondInfo = 2 * time.Second

// start begins the link, unless the leaf has to wait for another INFO.
func (l *link) start() {
	if l.remote == nil || !l.remote.awaitsInfo {
		l.begin()
		l.expire()
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.begun && !l.gone {
		l.timer = l.server.cfg.Clock.AfterFunc(max(secondInfo, l.remote.patience()), func() {
			const stale = "Stale Leaf Node Connection - Closing"
			l.Close(&textlink.End{Reason: textlink.ReasonStale, Text: stale})
		})
	}
}

// expire sets a timer that ends the link of a leaf when its user expires.
func (l *link) expire() {
	if l.user == nil || l.user.Expires.IsZero() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.gone {
		l.timer = base.NewAlarm(l.server.cfg.Clock, l.user.Expires, func() {
			l.Close(&textlink.End{Reason: "Authentication Expired", Text: "User Authentication Expired"})
		})
	}
}

// loopSubject returns the subject by which an account's links find loops. It has no messages, but
// interest in it spreads like any other, and comes back here only if there is a loop.
func (s *Server) loopSubject(acc *account.Account) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if subj := s.loops[acc]; subj != "" {
		return subj, nil
	}
	subj := router.LoopPrefix + rand.Text()[:loopLength]
	discard := func(*router.Sub, router.Source, *router.Msg) {}
	if _, err := s.cfg.Router.Subscribe(acc, subj, "", discard, router.SubOptions{}); err != nil {
		return "", fmt.Errorf("leaf nodes of account %s: %w", acc.Name(), err)
	}
	s.loops[acc] = subj
	return subj, nil
}

const loopLength = 22

// adaptCompression follows the round-trip time in mode s2_auto.
func (l *link) adaptCompression(rtt time.Duration) {
	if l.compressed == nil || l.compression != textlink.CompressionAuto {
		return
	}
	thresholds := l.server.cfg.Settings().Compression.Thresholds
	if l.remote != nil {
		thresholds = l.remote.conf.Compression.Thresholds
	}
	l.compressed.SetLevel(textlink.LevelFor(rtt, thresholds))
}

func (l *link) noteSlow() {
	l.server.Faults.Slow()
	l.server.cfg.Log.Noticef("%s - Slow Consumer State: WriteDeadline of %v exceeded", l, l.server.linkConfig().WriteDeadline)
}
