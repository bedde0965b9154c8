package mqtt

import (
	"encoding/json"
	"errors"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/clients/conn"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/router"
)

// subjectEntered announces clients that have connected, so that other servers end connections with
// the same id. A server answers when such a connection has ended and all servers have its will. The
// order matters, because devices report that they are offline with a retained will, and that they
// are online with their first message.
const subjectEntered = "$MQTT.JSA.entered"

// subjectLeft asks whether a client that has left a server is connected to another one.
const subjectLeft = "$MQTT.JSA.left"

// arrival is the payload of messages to subjectEntered and subjectLeft.
type arrival struct {
	ID     string `json:"id"`
	Domain string `json:"domain,omitempty"` // the session's domain, as in store.domain
	Since  int64  `json:"since"`
	Server string `json:"server"`
	// Left means that the client has closed this connection already, so it replaces no other.
	Left bool `json:"left,omitempty"`
	// Final asks subjectLeft for an answer that a will can rely on; see answerFinally.
	Final bool `json:"final,omitempty"`
}

// storeOf returns the store of an account, and creates it on first use.
func (s *Service) storeOf(acc *account.Account) (*store, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if st := s.stores[acc]; st != nil {
		return st, nil
	}
	st, err := newStore(s, acc)
	if err != nil {
		return nil, err
	}
	if err := st.answerSettle(); err != nil {
		return nil, err
	}
	err = st.answerServers(subjectEntered, func(question []byte, answer func(bool)) {
		var a arrival
		gone := func() { answer(false) }
		switch {
		case json.Unmarshal(question, &a) != nil || a.Server == s.id || a.Domain != st.domain:
			gone()
		case a.Left && s.isOpen(st, &a):
			answer(true)
		case !s.entered(st, &a, gone):
			gone()
		}
	})
	if err == nil {
		err = st.answerServers(subjectLeft, func(question []byte, answer func(bool)) {
			var a arrival
			switch {
			case json.Unmarshal(question, &a) != nil || a.Domain != st.domain:
				answer(false)
			case a.Final:
				s.answerFinally(st, &a, answer)
			default:
				answer(s.isConnected(st, &a))
			}
		})
	}
	if err != nil {
		return nil, err
	}
	s.stores[acc] = st
	return st, nil
}

var (
	errStopped = &packet.Error{Code: packet.CodeServerShuttingDown, Text: "the server shuts down"}
	errRivals  = &packet.Error{Code: packet.CodeConnectionRateExceeded, Text: "several clients use this client id"}
)

// Two clients with the same id that both reconnect at once would keep the servers busy replacing
// each other. So an id counts as shared for the time sharedFor after one of its connections has
// ended another. While an id is shared, a server accepts it only when shortestStay has passed since
// its last connection, here or elsewhere.
const (
	shortestStay   = time.Second
	sharedFor      = 10 * time.Second
	maxSharedKnown = 4096
)

// takeOver makes c the connection of its client id, here and on the other servers. It returns when
// any previous connection has ended.
func (s *Service) takeOver(c *client) error {
	// A server that was suspended finds old CONNECTs of clients that have moved on.
	if c.HasLeft() && c.isBack() {
		return errRivals
	}
	old, wait, err := s.register(c)
	if wait > 0 {
		var gone chan struct{}
		if old != nil {
			gone = old.gone
		}
		base.Sleep(s.cfg.Clock, wait, gone)
		old, wait, err = s.register(c)
	}
	switch {
	case err != nil:
		return err
	case wait > 0: // another connection was faster
		return errRivals
	case old != nil:
		old.refuse(packet.CodeSessionTakenOver, conn.ReasonTakenOver)
		<-old.gone
	}
	if c.announce() {
		return errRivals
	}
	return nil
}

// register records c as the connection of its client id on this server, and returns the previous
// connection. If wait is positive, nothing was recorded: c must wait that long, or until the
// previous connection has ended.
func (s *Service) register(c *client) (old *client, wait time.Duration, err error) {
	key := clientKey{c.Account(), c.id}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return nil, 0, errStopped
	}
	if other := s.clients[key]; other != nil && (c.wasQueued || c.HasLeft()) && other.isOpen() && other.Describe().ID > c.Describe().ID {
		return nil, 0, errRivals // the client gave up this attempt for the other one
	}
	now := s.cfg.Clock.Now()
	if last, isShared := s.shared.Get(key, now); isShared {
		if wait := shortestStay - now.Sub(last); wait > 0 {
			return s.clients[key], min(wait, shortestStay), nil
		}
		s.shared.Set(key, now, now)
	}
	s.latest = max(s.latest+1, base.UnixNano(s.stamp()))
	c.since = s.latest
	old = s.clients[key]
	s.clients[key] = c
	s.postponeWillLocked(key)
	return old, 0, nil
}

// errShared is the key with which Service.warned limits how often replaced warns.
var errShared = errors.New("client id in use")

// replaced notes that a new connection with the same id has ended the connection c, and logs a
// rate-limited warning. The client may just have reconnected, or two clients may share the id.
func (s *Service) replaced(c *client) {
	key, by := clientKey{c.Account(), c.id}, "another server"
	now := s.cfg.Clock.Now()
	s.mu.Lock()
	s.shared.Set(key, now, now)
	if newer := s.clients[key]; newer != nil && newer != c {
		by = newer.Describe().Host
	}
	s.mu.Unlock()
	if s.warned.DueFor(c.Account().Name()+" "+c.id, errShared, now) {
		c.Logger().Warnf("Client ID %q was in use from %s and connected again from %s, which ended the older connection. "+
			"If these are two clients, give each its own ID", c.id, c.Describe().Host, by)
	}
}

// left notes that a connection ended without being replaced, so its id is not shared. A client that
// reconnects quickly can replace its own connection before the server has seen that connection end.
func (s *Service) left(c *client) {
	key := clientKey{c.Account(), c.id}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.clients[key] == c {
		s.shared.Delete(key)
	}
}

func (c *client) arrival(left bool) []byte {
	return base.JSON(arrival{ID: c.id, Domain: c.store.domain, Since: c.since, Server: c.service.id, Left: left})
}

// entered ends the local connection of a client that has since connected to another server. It
// reports whether there is such a connection, and calls gone after that connection has ended. If
// the local connection is the newer one, this server announces it again instead.
func (s *Service) entered(st *store, a *arrival, gone func()) bool {
	key := clientKey{st.account, a.ID}
	s.mu.Lock()
	s.latest = max(s.latest, a.Since)
	now := s.cfg.Clock.Now()
	if _, isShared := s.shared.Get(key, now); isShared {
		s.shared.Set(key, now, now)
	}
	c := s.clients[key]
	s.postponeWillLocked(key)
	isNewer := c != nil && (c.since > a.Since || c.since == a.Since && s.id > a.Server)
	if c != nil && !isNewer {
		c.whenGone = append(c.whenGone, gone)
		if c.movedTo == nil || a.Since >= c.movedTo.Since {
			c.movedTo = a
		}
	}
	s.mu.Unlock()
	switch {
	case c == nil:
		return false
	case isNewer:
		s.cfg.Router.Publish(st.account, router.Requesting, &router.Msg{Subject: []byte(subjectEntered), Payload: c.arrival(c.HasLeft())})
		return false
	}
	c.refuse(packet.CodeSessionTakenOver, conn.ReasonTakenOver)
	return true
}

const (
	// longestContact bounds how long a will waits until this server is in contact with the others.
	longestContact = 10 * time.Second
	// contactPause is the longest pause between two checks for contact.
	contactPause = 100 * time.Millisecond
)

// isBack reports whether a client that has disconnected is connected to another server. It also
// works for a client that was never registered. For a registered one, it reports false as soon as
// the next connection is announced, because that waits; see isBackOnNextServer.
//
// A server that was suspended notices late that clients have left, and their wills would wrongly
// report that devices are offline. Such a server does not know yet that its links to the other
// servers are lost as well. So it asks the other servers only when it is in contact with all of
// them, and asks again if it has lost a link before the last answer.
func (c *client) isBack() bool {
	s := c.service
	ended, pause := s.cfg.Clock.Now(), time.Millisecond
	for c.since == 0 || c.nextConnection() == nil {
		if s.cfg.InContact(ended) {
			if isBack := c.store.askAll(subjectLeft, c.arrival(true)); isBack || s.cfg.InContact(ended) {
				return isBack
			}
		}
		waited := s.cfg.Clock.Now().Sub(ended)
		s.mu.Lock()
		isReplaced := c.since != 0 && s.clients[clientKey{c.Account(), c.id}] != c
		isOver := s.stopped || isReplaced || waited > longestContact
		s.mu.Unlock()
		if isOver {
			return c.store.askAll(subjectLeft, c.arrival(true))
		}
		base.Sleep(s.cfg.Clock, pause, nil)
		pause = min(2*pause, contactPause)
	}
	return false
}

// isConnected reports whether a client that has left another server is connected here. The local
// connection may be the older one; it was then not replaced because this server had no links when
// the other connection began.
func (s *Service) isConnected(st *store, a *arrival) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.clients[clientKey{st.account, a.ID}]
	return c != nil && a.Server != s.id && c.accepted.Load() && !c.leaving.Load()
}

// isOpen reports whether the client of an arrival has a connection here that it has not closed.
func (s *Service) isOpen(st *store, a *arrival) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.clients[clientKey{st.account, a.ID}]
	return c != nil && c.isOpen()
}

func (c *client) isOpen() bool { return !c.leaving.Load() && !c.HasLeft() }

// leave forgets a client that has disconnected.
func (s *Service) leave(c *client) {
	key := clientKey{c.Account(), c.id}
	s.mu.Lock()
	if s.clients[key] == c {
		delete(s.clients, key)
	}
	waiting := c.whenGone
	c.whenGone = nil
	s.mu.Unlock()
	if len(waiting) == 0 {
		return
	}
	// Wait until the will is stored and has reached every server, because the messages of the
	// client's next connection take other links and could overtake it.
	c.store.askServers(subjectSettle, nil)
	for _, answer := range waiting {
		answer()
	}
}

// replicas returns the number of replicas for new streams.
func (s *Service) replicas() int {
	if r := s.block.Load().StreamReplicas; r > 0 {
		return r
	}
	return min(max(s.cfg.Size(), 1), 3)
}
