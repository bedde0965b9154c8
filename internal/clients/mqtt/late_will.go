package mqtt

import (
	"slices"
	"time"

	"weir/internal/base"
)

// A will must not follow the first message of the client's next connection, or a device that is
// online would be retained as offline. The next connection waits for the will, but only for
// serversWait, and not for a server that has just failed to answer. Only its server knows whether
// it still waits, and whether it was accepted. So that server has the last word on the will.

// entry is the progress of a CONNECT from its announcement on. Service.mu guards it.
type entry struct {
	isPending bool      // the connection is announced, and neither accepted nor refused
	awaited   []string  // the servers whose wills the CONNECT waits for; nil once it has stopped
	promised  time.Time // until when it waits at least, as it has told a server with a will
	heard     []string  // the servers that it has told so
	whenOver  []func()  // called when the client is accepted or refused
}

// announce tells the other servers of the connection, and waits until they have ended earlier
// ones. It reports whether one of them has a connection that stays instead.
func (c *client) announce() (hasRival bool) {
	s := c.service
	servers := c.store.responsive(s.cfg.Router.QueueGroups(c.store.account, subjectEntered))
	s.mu.Lock()
	c.entry = entry{isPending: true, awaited: servers}
	s.mu.Unlock()
	stopWaiting := func() (promisedLeft time.Duration) {
		s.mu.Lock()
		defer s.mu.Unlock()
		c.entry.awaited = nil
		return c.entry.promised.Sub(s.cfg.Clock.Now())
	}
	hasRival, silent := c.store.gather(servers, subjectEntered, c.arrival(c.HasLeft()), stopWaiting)
	s.mu.Lock()
	c.entry.awaited = nil
	// A server that has asked about its will does not hang. It may wait for one that does.
	silent = slices.DeleteFunc(silent, func(server string) bool { return slices.Contains(c.entry.heard, server) })
	s.mu.Unlock()
	c.store.giveUpOn(silent)
	return hasRival
}

// endEntry is called when a CONNECT was accepted or refused.
func (c *client) endEntry() {
	c.service.mu.Lock()
	waiting := c.entry.whenOver
	c.entry = entry{}
	if c.accepted.Load() {
		c.service.cancelWillLocked(clientKey{c.Account(), c.id})
	}
	c.service.mu.Unlock()
	for _, answer := range waiting {
		answer()
	}
}

// answerFinally tells a server with a will whether the client is connected here. A CONNECT that
// still waits for that server gives it time to store the will. If a CONNECT is under way and does
// not wait, the answer is its outcome.
func (s *Service) answerFinally(st *store, a *arrival, answer func(bool)) {
	s.mu.Lock()
	c := s.clients[clientKey{st.account, a.ID}]
	switch {
	case c == nil || !c.entry.isPending:
	case slices.Contains(c.entry.awaited, a.Server):
		c.entry.promised = s.cfg.Clock.Now().Add(serversWait)
		c.entry.heard = append(c.entry.heard, a.Server)
	default:
		c.entry.whenOver = append(c.entry.whenOver, func() { answer(c.accepted.Load()) })
		s.mu.Unlock()
		return
	}
	s.mu.Unlock()
	answer(s.isConnected(st, a))
}

// hasReturned reports whether a client that has left is connected to another server, so that its
// will comes too late. Each step may take seconds, in which the client can return, so the quickest
// comes last. A server that stops takes only that one.
func (c *client) hasReturned(goingDown bool) bool {
	if !goingDown && c.isBack() {
		return true
	}
	if !goingDown && c.nextConnection() == nil && c.hasOtherOwner() {
		return true
	}
	return c.isBackOnNextServer()
}

// nextConnection returns the latest connection that the client is known to have begun on another
// server, or nil. Its announcement may have reached a later connection on this server, which waits
// for the end of c.
func (c *client) nextConnection() *arrival {
	s := c.service
	s.mu.Lock()
	defer s.mu.Unlock()
	if latest := s.clients[clientKey{c.Account(), c.id}]; latest != nil && latest.movedTo != nil {
		return latest.movedTo
	}
	return c.movedTo
}

// isBackOnNextServer reports whether the client's next connection, if it has one on another server,
// was accepted there. That server's silence is no "no": the client was last heard of there, so it
// counts as back if the server is out of reach, or gives no answer within longestContact.
//
// Call it once for a will. A CONNECT that has promised to wait does not answer a later question
// before it ends, so each would wait for the other.
func (c *client) isBackOnNextServer() bool {
	s := c.service
	for began := s.cfg.Clock.Now(); ; {
		next := c.nextConnection()
		if next == nil {
			return false
		}
		asked := s.cfg.Clock.Now()
		if asked.Sub(began) > longestContact || !c.store.reaches(next.Server) {
			return true
		}
		question := base.JSON(arrival{ID: c.id, Domain: c.store.domain, Since: c.since, Server: s.id, Left: true, Final: true})
		isBack, _ := c.store.gather([]string{next.Server}, subjectLeft, question, nil)
		// After serversWait there is no answer yet, or this server was suspended and the next
		// connection has stopped waiting.
		isAnswered := s.cfg.Clock.Now().Sub(asked) < serversWait
		if isBack || (isAnswered && c.store.reaches(next.Server) && c.nextConnection() == next) {
			return isBack
		}
	}
}

// reaches reports whether questions get to the server with the given Service.id.
func (s *store) reaches(server string) bool {
	return slices.Contains(s.service.cfg.Router.QueueGroups(s.account, subjectLeft), server)
}
