package jsapi

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"weir/internal/auth/account"
	"weir/internal/jetstream/jsroute"
	"weir/internal/jetstream/replica"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/router"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
)

// StreamReady answers the request that created or updated a stream, and publishes the advisory.
func (s *Service) StreamReady(st *replica.Stream, origin meta.Origin, created bool, answered func() (last bool)) {
	acc := s.cfg.Accounts.Account(st.Account())
	if acc == nil {
		return
	}
	action := api.ModifyAction
	if created {
		action = api.CreateAction
	}
	s.whenSettled(ownWork, func() {
		s.node.AwaitInterestKnown(s.ctx, st)
		if !st.Leads() {
			return // the next leader answers
		}
		s.answerOrigin(st, origin, created)
		if answered() {
			s.adviseStream(acc, st.Name(), action)
		}
	})
}

// whenSettled runs f on a worker that may block. f waits for other nodes and then answers.
func (s *Service) whenSettled(account string, f func()) {
	if !s.waiters.Push(account, f) {
		s.laterFor(account, f)
	}
}

// StreamFailed answers a request to create or update a stream that has no working replica.
func (s *Service) StreamFailed(a *meta.Assignment, origin meta.Origin, created bool, why error) {
	c := s.originalCall(a.Account, origin)
	if c == nil {
		return
	}
	failure := apierr.JSStreamUpdateErrF
	if created {
		failure = apierr.JSStreamCreateErrF
	}
	s.later(func() { c.fail(failure(why)) })
}

// answerOrigin answers a request to create or update a stream, or to cancel its move, with the
// stream's info.
func (s *Service) answerOrigin(st *replica.Stream, origin meta.Origin, created bool) {
	c := s.originalCall(st.Account(), origin)
	if c == nil {
		return
	}
	info := s.describe(st)
	if created {
		c.answer(api.StreamCreateResponse{Response: c.response(), StreamInfo: info, DidCreate: true})
	} else {
		c.answer(api.StreamUpdateResponse{Response: c.response(), StreamInfo: info})
	}
}

// originalCall rebuilds the call that made the meta group change something, so that it can be
// answered. It returns nil if the account or the endpoint does not exist.
func (s *Service) originalCall(account string, origin meta.Origin) *call {
	acc := s.cfg.Accounts.Account(account)
	e, args := find(origin.Subject)
	if acc == nil || e == nil {
		return nil
	}
	r := &jsroute.Request{Account: account, Subject: origin.Subject, Reply: origin.Reply, Client: origin.Client, Origin: origin.Node}
	return &call{Request: r, svc: s, node: s.node, endpoint: e, acc: acc, args: args}
}

// StreamLeader publishes the advisory that this node now leads a replicated stream.
func (s *Service) StreamLeader(st *replica.Stream) {
	voters := st.Voters()
	if len(voters) < 2 {
		return
	}
	s.later(func() {
		s.adviseTwice(st, "STREAM.LEADER_ELECTED."+st.Name(), &api.LeaderElected{
			JSAdvisory: s.newAdvisory("stream_leader_elected", st.Name(), ""), Leader: s.cfg.Name, Replicas: s.allReplicas(st),
		})
	})
}

// QuorumLost publishes the advisories that a replicated stream and its consumers have no quorum.
func (s *Service) QuorumLost(st *replica.Stream) {
	s.later(func() {
		s.adviseConsumersLost(st)
		s.adviseTwice(st, "STREAM.QUORUM_LOST."+st.Name(), &api.QuorumLost{
			JSAdvisory: s.newAdvisory("stream_quorum_lost", st.Name(), ""), Replicas: s.allReplicas(st),
		})
	})
}

// OutOfSpace publishes the advisory that this server has no room for a stream.
func (s *Service) OutOfSpace(st *replica.Stream) {
	s.later(func() {
		s.advise(s.cfg.Accounts.System(), "SERVER.OUT_OF_STORAGE", &api.ServerOutOfSpace{
			JSAdvisory: s.newAdvisory("server_out_of_space", st.Name(), ""),
			Server:     s.cfg.Name, ServerID: meta.PeerID(s.cfg.Name), Cluster: s.cfg.Cluster,
		})
	})
}

// BatchAbandoned publishes the advisory for an atomic batch that was dropped.
func (s *Service) BatchAbandoned(st *replica.Stream, id, reason string) {
	s.later(func() {
		s.adviseTwice(st, "STREAM.BATCH_ABANDONED."+st.Name(), &api.StreamBatchAbandoned{
			JSAdvisory: s.newAdvisory("stream_batch_abandoned", st.Name(), ""), BatchID: id, Reason: reason,
		})
	})
}

// adviseConsumersLost publishes a quorum-lost advisory for each replicated consumer, if anyone
// listens to it.
func (s *Service) adviseConsumersLost(st *replica.Stream) {
	acc, system := s.cfg.Accounts.Account(st.Account()), s.cfg.Accounts.System()
	subj := func(name string) string { return "CONSUMER.QUORUM_LOST." + st.Name() + "." + name }
	var names []string
	st.View(func(m *groupstate.Machine) {
		of := m.Stream().Config()
		for c := range m.Consumers() {
			heard := s.heard(acc, subj(c.Name)) || s.heard(system, subj(c.Name))
			if heard && replica.ConsumerReplicas(c.Config, of) > 1 {
				names = append(names, c.Name)
			}
		}
	})
	replicas := s.allReplicas(st)
	for _, name := range names {
		s.adviseTwice(st, subj(name), &api.QuorumLost{
			JSAdvisory: s.newAdvisory("consumer_quorum_lost", st.Name(), name), Replicas: replicas,
		})
	}
}

// allReplicas returns the members of a stream's group, including the leader, as advisories list
// them.
func (s *Service) allReplicas(st *replica.Stream) []*api.PeerInfo {
	info := st.ClusterInfo()
	if info == nil {
		return nil
	}
	list := info.Replicas
	if info.Leader != "" {
		list = append(list, &api.PeerInfo{Name: info.Leader, Current: true, Peer: meta.PeerID(info.Leader)})
	}
	return list
}

// MetaLeader publishes the advisory that this node now leads the meta group.
func (s *Service) MetaLeader() {
	if s.cfg.Cluster == "" {
		return
	}
	s.later(func() {
		status, ok := s.node.Meta().Raft()
		if !ok {
			return
		}
		advisory := &api.DomainLeaderElected{
			JSAdvisory: s.newAdvisory("domain_leader_elected", "", ""), Leader: meta.PeerID(s.cfg.Name), Cluster: s.cfg.Cluster,
		}
		for _, p := range status.Peers {
			name := s.node.NodeName(p.Node)
			if name == "" {
				continue // the former identity of a server that was wiped
			}
			advisory.Replicas = append(advisory.Replicas, &api.PeerInfo{
				Name: name, Current: p.Current, Offline: !s.node.Linked(p.Node), Active: p.Since, Lag: p.Lag, Peer: meta.PeerID(name),
			})
		}
		advisory.Replicas = append(advisory.Replicas, &api.PeerInfo{Name: s.cfg.Name, Current: true, Peer: meta.PeerID(s.cfg.Name)})
		s.advise(s.cfg.Accounts.System(), "DOMAIN.LEADER_ELECTED", advisory)
	})
}

// ConsumerChanged publishes the advisories for a consumer that was created, deleted or paused, or
// has a new runner.
func (s *Service) ConsumerChanged(st *replica.Stream, c *consumer.Consumer, change groupstate.Change) {
	acc := s.cfg.Accounts.Account(st.Account())
	if acc == nil || c.Config.Direct {
		return
	}
	name := c.Name
	switch change {
	case groupstate.ConsumerMade:
		s.adviseConsumer(acc, st, name, "CREATED", api.CreateAction)
		s.adviseRunner(st, c)
		if c.Paused(s.cfg.Clock.Now()) {
			s.advisePause(acc, st, name, c.Config.PauseUntil)
		}
	case groupstate.ConsumerDeleted:
		s.adviseConsumer(acc, st, name, "DELETED", api.DeleteAction)
	case groupstate.ConsumerPaused:
		s.advisePause(acc, st, name, c.Config.PauseUntil)
	case groupstate.RunnerChanged:
		s.adviseRunner(st, c)
	}
}

func (s *Service) adviseConsumer(acc *account.Account, st *replica.Stream, name, event, action string) {
	s.advise(acc, "CONSUMER."+event+"."+st.Name()+"."+name, &api.Action{
		JSAdvisory: s.newAdvisory("consumer_action", st.Name(), name), Action: action,
	})
}

func (s *Service) advisePause(acc *account.Account, st *replica.Stream, name string, until *time.Time) {
	advisory := &api.ConsumerPauseAdvisory{JSAdvisory: s.newAdvisory("consumer_pause", st.Name(), name)}
	if until != nil {
		advisory.Paused, advisory.PauseUntil = s.cfg.Clock.Now().Before(*until), *until
	}
	s.advise(acc, "CONSUMER.PAUSE."+st.Name()+"."+name, advisory)
}

// adviseRunner publishes where a consumer of a replicated stream runs.
func (s *Service) adviseRunner(st *replica.Stream, c *consumer.Consumer) {
	subj := "CONSUMER.LEADER_ELECTED." + st.Name() + "." + c.Name
	acc := s.cfg.Accounts.Account(st.Account())
	if acc == nil || replica.ConsumerReplicas(c.Config, st.Assignment().Config) < 2 || !s.heard(acc, subj) && !s.heard(s.cfg.Accounts.System(), subj) {
		return
	}
	advisory := &api.LeaderElected{
		JSAdvisory: s.newAdvisory("consumer_leader_elected", st.Name(), c.Name), Leader: st.ConsumerNode(c.Runner),
	}
	s.later(func() {
		advisory.Replicas = s.allReplicas(st)
		s.adviseTwice(st, subj, advisory)
	})
}

// RunnerEvent publishes the advisory for an event of a consumer's runner.
func (s *Service) RunnerEvent(st *replica.Stream, id runner.Identity, e runner.Event) {
	acc := s.cfg.Accounts.Account(st.Account())
	if acc == nil {
		return
	}
	tail := "." + st.Name() + "." + id.Consumer
	about := func(kind string) api.JSAdvisory { return s.newAdvisory(kind, st.Name(), id.Consumer) }
	refused := func(kind string) *api.MsgRefused {
		return &api.MsgRefused{JSAdvisory: about(kind), ConsumerSeq: e.Consumer, StreamSeq: e.Stream, Deliveries: e.Deliveries, Reason: e.Reason}
	}
	switch e.Kind {
	case runner.EventNak:
		s.advise(acc, "CONSUMER.MSG_NAKED"+tail, refused("nak"))
	case runner.EventTerminated:
		s.advise(acc, "CONSUMER.MSG_TERMINATED"+tail, refused("terminated"))
	case runner.EventMaxDeliveries:
		advisory := &api.MaxDeliveries{JSAdvisory: about("max_deliver"), StreamSeq: e.Stream, Deliveries: e.Deliveries}
		advisory.ID = eventID(st, id, e)
		s.publishEvent(acc, advisoryPrefix+"CONSUMER.MAX_DELIVERIES"+tail, advisory, wire.SetHeader(nil, "Nats-Msg-Id", advisory.ID))
		s.remember(acc, "CONSUMER.MAX_DELIVERIES"+tail, advisory)
	case runner.EventLetterFailed:
		s.advise(acc, "CONSUMER.DEAD_LETTER_FAILED"+tail, &api.DeadLetterFailed{JSAdvisory: about("io.weir.jetstream.advisory.v1.dead_letter_failed"), Reason: e.Reason})
	case runner.EventAckSample:
		sample := &api.ConsumerAckMetric{ConsumerSeq: e.Consumer, StreamSeq: e.Stream, Deliveries: e.Deliveries, Delay: time.Duration(e.Delay)}
		sample.JSAdvisory = about("")
		sample.Type = "io.nats.jetstream.metric.v1.consumer_ack"
		s.publishEvent(acc, metricPrefix+"CONSUMER.ACK"+tail, sample, nil)
	case runner.EventResumed:
		var until *time.Time
		st.View(func(m *groupstate.Machine) {
			if c := m.Consumer(id.Consumer); c != nil {
				until = c.Config.PauseUntil
			}
		})
		s.advisePause(acc, st, id.Consumer, until)
	case runner.EventPinned:
		pinned := &api.ConsumerGroupPinned{JSAdvisory: about("consumer_group_pinned"), Group: e.Group, PinnedID: e.PinID}
		pinned.Account = acc.Name()
		s.advise(acc, "CONSUMER.PINNED"+tail, pinned)
	case runner.EventUnpinned:
		unpinned := &api.ConsumerGroupUnpinned{JSAdvisory: about("consumer_group_unpinned"), Group: e.Group, Reason: e.Reason}
		unpinned.Account = acc.Name()
		s.advise(acc, "CONSUMER.UNPINNED"+tail, unpinned)
	}
}

// eventID returns an ID that is the same whichever runner reports the event. If a server dies right
// after its report, the next runner repeats the report, and a stream that stores such advisories
// drops the duplicate.
func eventID(st *replica.Stream, id runner.Identity, e runner.Event) string {
	what := fmt.Sprint(st.Assignment().Group, st.Assignment().Created, " ", id.ID, " ", e.Kind, e.Stream, e.Consumer, e.Deliveries)
	sum := sha256.Sum256([]byte(what))
	return digits(sum[:22])
}

func (s *Service) adviseStream(acc *account.Account, name, action string) {
	event := map[string]string{api.CreateAction: "CREATED", api.ModifyAction: "UPDATED", api.DeleteAction: "DELETED"}[action]
	s.advise(acc, "STREAM."+event+"."+name, &api.Action{
		JSAdvisory: s.newAdvisory("stream_action", name, ""), Action: action,
	})
}

func (s *Service) adviseRemoved(n *meta.Node) {
	s.advise(s.cfg.Accounts.System(), "SERVER.REMOVED", &api.ServerRemoved{
		JSAdvisory: s.newAdvisory("server_removed", "", ""), Server: n.Name, ServerID: n.Peer(), Cluster: n.Cluster,
	})
}

const (
	advisoryPrefix = "$JS.EVENT.ADVISORY."
	metricPrefix   = "$JS.EVENT.METRIC."
)

// newAdvisory returns the common fields of an advisory. stream and consumer may be empty.
func (s *Service) newAdvisory(kind, stream, consumer string) api.JSAdvisory {
	common := api.Advisory{Type: documentType("io.nats.jetstream.advisory.v1.%s", kind), ID: randomName(22), Time: s.cfg.Clock.Now().UTC()}
	return api.JSAdvisory{Advisory: common, Stream: stream, Consumer: consumer, Domain: s.cfg.Domain}
}

// heard reports whether an advisory has a listener.
func (s *Service) heard(acc *account.Account, event string) bool {
	return acc != nil && s.cfg.Router.HasInterest(acc, advisoryPrefix+event)
}

func (s *Service) advise(acc *account.Account, event string, doc any) {
	s.publishEvent(acc, advisoryPrefix+event, doc, nil)
	s.remember(acc, event, doc)
}

// remember stores an advisory for the monitoring. doc must not change afterwards. The advisory's
// kind is the first two tokens of event, such as STREAM.CREATED for STREAM.CREATED.ORDERS.
func (s *Service) remember(acc *account.Account, event string, doc any) {
	if acc == nil || s.cfg.Remember == nil {
		return
	}
	kind := event
	if parts := strings.SplitN(event, ".", 3); len(parts) == 3 {
		kind = event[:len(event)-len(parts[2])-1]
	}
	s.cfg.Remember(kind, acc.Name(), advisoryPrefix+event, doc)
}

// adviseTwice publishes an advisory in the stream's account, and again in the system account with
// the name of the stream's account added.
func (s *Service) adviseTwice(st *replica.Stream, event string, doc interface{ Base() *api.JSAdvisory }) {
	acc, system := s.cfg.Accounts.Account(st.Account()), s.cfg.Accounts.System()
	s.publishEvent(acc, advisoryPrefix+event, doc, nil)
	if system != acc {
		doc.Base().Account = st.Account()
		s.publishEvent(system, advisoryPrefix+event, doc, nil)
	}
	s.remember(acc, event, doc)
}

// publishEvent publishes a document if it has a listener.
func (s *Service) publishEvent(acc *account.Account, subj string, doc any, header []byte) {
	if acc == nil || !s.cfg.Router.HasInterest(acc, subj) {
		return
	}
	body, err := json.Marshal(doc)
	if err != nil {
		s.cfg.Logger.Errorf("JetStream: advisory %s cannot be encoded: %v", subj, err)
		return
	}
	s.cfg.Router.Publish(acc, router.Within(api.EventPrefix+">"), &router.Msg{Subject: []byte(subj), Header: header, Payload: body})
}
