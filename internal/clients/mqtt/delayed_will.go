package mqtt

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// delayedWill is the stored form of a will that is published only if its client does not come back
// within a delay (3.1.3.2.2).
//
// The will belongs to the session, not to a server. It is stored beside the session from CONNECT
// on, so that another server publishes it if this server dies. Before a server publishes the will,
// it claims the will by writing it again. The write fails if the client's next connection or
// another server has changed the will since it was read.
type delayedWill struct {
	ID      string     `json:"id"`            // the client id
	Cluster string     `json:"cluster"`       // the cluster whose servers look after the will
	Owner   string     `json:"owner"`         // store.inbox of the owning server; subscribed while that server runs
	Delay   uint32     `json:"delay"`         // seconds
	Due     *time.Time `json:"due,omitempty"` // nil while the client is connected
	User    string     `json:"user,omitempty"`
	// Claim is unique for each claim, and stays the same while that is repeated. After a write
	// without an answer, it tells the claim from the earlier will that a replica may still have.
	Claim string `json:"claim,omitempty"`

	Topic   string `json:"topic"`
	Subject string `json:"subject"`
	Reply   string `json:"reply,omitempty"`
	Header  []byte `json:"header"`
	Payload []byte `json:"payload,omitempty"`
	QoS     byte   `json:"qos,omitempty"`
	Retain  bool   `json:"retain,omitempty"`

	seq   uint64 // the sequence of the stored will
	timer base.Timer
}

func (w *delayedWill) message() *message {
	return &message{topic: w.Topic, subject: []byte(w.Subject), reply: []byte(w.Reply), header: w.Header, payload: w.Payload, qos: w.QoS, retain: w.Retain}
}

func (s *store) willSubject(id string) string {
	return subjectSessions + s.domain + base.ShortName(id) + ".will"
}

// willDelay returns how many seconds the client's will waits after the connection has ended. The
// delay is no longer than the session's expiry.
func (c *client) willDelay() uint32 {
	if c.will == nil {
		return 0
	}
	delay, _ := c.will.Properties.Number(packet.WillDelay)
	return min(delay, c.expiry)
}

// keepWill stores the will of a client that has connected, if it has a delay.
func (c *client) keepWill() error {
	delay := c.willDelay()
	if delay == 0 {
		return nil
	}
	m := c.willMessage(c.will)
	if !c.MayPublish(m.subject) || c.CheckImplied(m.routed()) != nil {
		c.Logger().Warnf("Will on %q: %v", c.will.Topic, errForbidden)
		c.will = nil
		return nil
	}
	if !c.MayStoreAnswers(m.routed()) { // the server that publishes the will does not know the user
		m.reply = nil
	}
	c.delayed = &delayedWill{
		ID: c.id, Cluster: c.service.cfg.Cluster, Owner: c.store.inbox, Delay: delay, User: c.Describe().User,
		Topic: m.topic, Subject: string(m.subject), Reply: string(m.reply), Header: m.header, Payload: m.payload, QoS: m.qos, Retain: m.retain,
	}
	return c.store.writeWill(c.delayed, false)
}

// writeWill stores a will. With claim, the write succeeds only if the stored will has not changed
// since it was read.
func (s *store) writeWill(w *delayedWill, claim bool) error {
	doc, err := json.Marshal(w)
	base.Assert(err == nil, "encoding a will: %v", err)
	seq := uint64(0)
	if claim {
		seq, err = s.replace(s.willSubject(w.ID), w.seq, doc)
	} else {
		header := wire.HeaderBlock(headerMsgID, newClientID())
		err = s.patiently(func() error {
			ack, err := s.publishNow(s.willSubject(w.ID), header, doc)
			seq = ack.Sequence
			return err
		})
	}
	if err == nil {
		w.seq = seq
	}
	return err
}

// willPause is the time between two attempts to claim or delete a will while JetStream does not
// answer.
const willPause = time.Second

// dropWill deletes a will that was published or is no longer wanted. It tries until JetStream
// answers, because other servers would publish a stored will when this server has gone.
func (s *store) dropWill(w *delayedWill) {
	s.deleteThen(streamSessions, w.seq, func(err error) {
		if !isTemporary(err) {
			return
		}
		s.service.cfg.Clock.AfterFunc(willPause, func() {
			if !s.service.isStopped() {
				s.dropWill(w)
			}
		})
	})
}

// awaitWill publishes a will after the given time, unless its client comes back before.
func (s *Service) awaitWill(st *store, w *delayedWill, wait time.Duration) {
	key := clientKey{st.account, w.ID}
	s.mu.Lock()
	defer s.mu.Unlock()
	if other := s.wills[key]; s.stopped || (other != nil && other.seq > w.seq) {
		return
	}
	s.cancelWillLocked(key)
	s.wills[key] = w
	if c := s.clients[key]; c != nil && (!c.leaving.Load() || c.movedTo != nil) {
		wait = max(wait, s.connectTime()) // the next connection has begun, here or elsewhere
	}
	w.timer = s.cfg.Clock.AfterFunc(max(wait, 0), func() {
		s.mu.Lock()
		due := s.wills[key] == w && !s.stopped
		if due {
			delete(s.wills, key)
			s.running.Add(1)
		}
		s.mu.Unlock()
		if due {
			defer s.running.Done()
			st.publishDelayed(w)
		}
	})
}

// connectTime is how long a will waits for the outcome of a CONNECT, whose requests may each take
// a timeout.
func (s *Service) connectTime() time.Duration { return 3 * s.apiTimeout() }

// postponeWillLocked is called for a CONNECT of a client whose will may wait here. The CONNECT may
// yet be refused, so it does not cancel the will. If it is accepted, it deletes the stored will,
// and the claim fails.
func (s *Service) postponeWillLocked(key clientKey) {
	if w := s.wills[key]; w != nil && w.timer.Stop() {
		w.timer.Reset(max(w.Due.Sub(s.now()), s.connectTime()))
	}
}

func (s *Service) cancelWillLocked(key clientKey) {
	if w := s.wills[key]; w != nil {
		w.timer.Stop()
		delete(s.wills, key)
	}
}

// lateClaim is how long after its due time the claim of a will may succeed without a check that
// the client is still absent.
const lateClaim = time.Second

// publishDelayed publishes a will that is due, if it can claim it.
func (s *store) publishDelayed(w *delayedWill) {
	if w.Owner != s.inbox && s.isPresent(w.Owner) {
		return // the owning server was only unreachable
	}
	switch err := s.claimWill(w); {
	case isWrongSequence(err): // the client is back, or another server was faster
	case isTemporary(err):
		s.fleetLog().Warnf("Will of client %q is late: %v", w.ID, err)
		s.service.awaitWill(s, w, willPause)
	case err != nil:
		s.fleetLog().Warnf("Will of client %q is not published: %v", w.ID, err)
	case s.service.now().Sub(*w.Due) > lateClaim && s.isConnectedAnywhere(w.ID):
		s.dropWill(w) // the client has returned while the claim or its answer was under way
	default:
		s.publishClaimed(w)
	}
}

// claimWill writes a will with this server as its owner, unless it has changed since it was read.
func (s *store) claimWill(w *delayedWill) error {
	if w.Owner != s.inbox || w.Claim == "" {
		w.Owner, w.Claim = s.inbox, newClientID()
	}
	return s.writeWill(w, true)
}

// isConnectedAnywhere reports whether a client is connected to any server, including this one.
func (s *store) isConnectedAnywhere(id string) bool {
	return s.askAll(subjectLeft, base.JSON(arrival{ID: id, Domain: s.domain, Left: true}))
}

// publishClaimed publishes a will that this server has claimed. The client had the permission when
// it connected.
func (s *store) publishClaimed(w *delayedWill) {
	done := s.retaining.until(func(err error) {
		if err != nil {
			s.fleetLog().Warnf("Will of client %q: %v", w.ID, err)
		}
		s.dropWill(w)
	})
	m := w.message()
	if router.IsReservedReply(s.account, m.reply) { // an earlier release may have stored the will
		m.reply = nil
	}
	routed := m.routed()
	if router.Map(s.account, &routed) {
		s.service.cfg.Router.Publish(s.account, router.Internal, &routed)
	}
	s.keep(m, string(routed.Subject), w.User, nil, done)
}

// settleWill handles the delayed will of a client that reconnects before the will is due. If the
// will's session is over, the will is published now. Otherwise it is deleted. The client must be
// refused after an error, because the stored will may still be published.
func (s *store) settleWill(id string, over bool) error {
	last, err := s.lastKnown(streamSessions, s.willSubject(id))
	if err != nil || last == nil {
		return err
	}
	w := &delayedWill{seq: last.seq}
	if err := json.Unmarshal(last.payload, w); err != nil {
		return fmt.Errorf("will of client %q: %w", id, err)
	}
	if !over {
		deleted := make(chan error, 1)
		s.deleteThen(streamSessions, w.seq, func(err error) { deleted <- err })
		err = <-deleted
	} else {
		w.Claim = "" // the stored claim may be this server's
		if err = s.claimWill(w); err == nil {
			s.publishClaimed(w)
		}
	}
	if isTemporary(err) {
		return err
	}
	if err != nil && !isWrongSequence(err) {
		s.fleetLog().Warnf("Will of client %q: %v", id, err)
	}
	return nil
}

// isPresent reports whether the server that owns the inbox is reachable.
func (s *store) isPresent(inbox string) bool {
	return s.service.cfg.Router.IsSubscribed(s.account, inbox+"*")
}

const (
	// adoptAfter is how long a server may be out of reach before others look after the wills of its
	// clients.
	adoptAfter = time.Second
	// maxAdoptions limits how often a server tries to adopt wills while JetStream does not answer.
	maxAdoptions = 60
)

// PeerDown is called when another server of the cluster goes down.
func (s *Service) PeerDown() {
	s.mu.Lock()
	s.lost = s.cfg.Clock.Now()
	for _, st := range s.stores {
		s.adoptWillsLocked(st, maxAdoptions)
	}
	s.mu.Unlock()
	s.RequestsLost()
}

// RequestsLost is called when requests or their replies may have been lost with a link to another
// server. The call can come a moment after PeerDown, and requests were sent over the link until
// then.
func (s *Service) RequestsLost() {
	s.mu.Lock()
	stores := slices.Collect(maps.Values(s.stores))
	s.mu.Unlock()
	for _, st := range stores {
		st.requestsLost()
	}
}

// lostServer returns the latest time at which a server that is now gone may still have been
// running.
func (s *Service) lostServer() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lost
}

// adoptWillsLocked takes over the wills of servers that are down, after a short delay.
func (s *Service) adoptWillsLocked(st *store, attempts int) {
	if s.stopped || attempts == 0 || st.adoption != nil {
		return
	}
	st.adoption = s.cfg.Clock.AfterFunc(adoptAfter, func() {
		s.mu.Lock()
		st.adoption = nil
		if s.stopped {
			s.mu.Unlock()
			return
		}
		s.running.Add(1)
		s.mu.Unlock()
		defer s.running.Done()
		if err := st.adoptWills(); err != nil {
			s.mu.Lock()
			s.adoptWillsLocked(st, attempts-1)
			s.mu.Unlock()
		}
	})
}

// adoptWills starts timers for the wills of servers that are down. All remaining servers do so, and
// the first server to claim a will publishes it.
func (s *store) adoptWills() error {
	found, err := s.lastOf(streamSessions, []string{subjectSessions + s.domain + "*.will"})
	if err != nil {
		return err
	}
	for i := range found {
		w := &delayedWill{seq: found[i].seq}
		if err := json.Unmarshal(found[i].payload, w); err != nil || w.Cluster != s.service.cfg.Cluster || w.Owner == s.inbox || s.isPresent(w.Owner) {
			continue
		}
		if w.Due == nil {
			w.Due = new(s.service.now().Add(time.Duration(w.Delay) * time.Second))
		}
		s.service.awaitWill(s, w, w.Due.Sub(s.service.now()))
	}
	return nil
}
