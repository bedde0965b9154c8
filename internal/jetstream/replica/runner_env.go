package replica

import (
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

func (s *Stream) runnerEnv() *runner.Env {
	return &runner.Env{
		Clock: s.env.Clock, Agreed: s.runnerTime, Log: s.env.Logger, Account: s.account,
		Store: readStore{s.store.Reader().Quick(), s}, SlowStore: readStore{s.store.Reader(), s},
		Clients: runnerClients{s}, Group: runnerGroup{s},
	}
}

// runnerTime returns the time of deadlines. Those of a single replica stay on this server, so they
// use its clock, which it also has after a restart without the other servers.
func (s *Stream) runnerTime(now time.Time) (_ time.Time, isAgreed bool) {
	if s.copies() == 1 {
		return now, true
	}
	return s.env.Clocks.Agreed(now)
}

// runnerClients implements runner.Clients with the router.
type runnerClients struct{ *Stream }

func (c runnerClients) Publish(subj, reply string, header, payload []byte) {
	c.publish(&router.Msg{Subject: []byte(subj), Reply: []byte(reply), Header: header, Payload: payload})
}

func (c runnerClients) Ack(subj, reply string, header, payload []byte) {
	from := router.Within(api.AnswersOf(api.AckPrefix, c.name, subj))
	c.env.Router.Publish(c.acc, from, &router.Msg{Subject: []byte(subj), Reply: []byte(reply), Header: header, Payload: payload})
}

func (c runnerClients) Confirm(replies []string) {
	var out router.Batch
	for _, reply := range replies {
		c.Deliver(&out, &router.Msg{Subject: []byte(reply)})
	}
	out.Flush()
}

func (c runnerClients) Deliver(b *router.Batch, m *router.Msg) {
	c.env.Router.Publish(c.acc, router.Internal.InBatch(b), m)
}

func (c runnerClients) Refuses(to, subj string) string {
	return c.env.Router.RefusesDelivery(c.acc, to, subj)
}

func (c runnerClients) HasInterest(subj string) bool { return c.env.HasInterest(c.acc, subj) }

func (c runnerClients) HasListener(subj, queue string) bool {
	return !router.LeadsToCommand(c.acc, subj) && c.env.Router.HasListener(c.acc, subj, queue)
}

func (c runnerClients) ListenerNode(subj, queue string) base.NodeID {
	return c.env.Router.ListenerNode(c.acc, subj, queue, c.env.Self)
}

func (c runnerClients) Congested(to []byte, sent int, wake func()) bool {
	return c.env.Router.Congested(c.acc, to, sent, wake)
}

func (c runnerClients) IsHalted(to []byte) bool { return c.env.Router.IsHalted(c.acc, to) }

func (c runnerClients) Advise(id runner.Identity, e runner.Event) {
	c.env.Events.RunnerEvent(c.Stream, id, e)
}

func (runnerClients) NewPin() string { return router.NewID() }

// runnerGroup implements runner.Group with a replica.
type runnerGroup struct{ *Stream }

func (g runnerGroup) Send(d *runner.Delta) { g.outbox.Send(d) }

func (g runnerGroup) View(id uint64, read func(*consumer.Consumer)) {
	g.Stream.View(func(m *groupstate.Machine) {
		if c := m.ConsumerByID(id); c != nil {
			read(c)
		}
	})
}

func (g runnerGroup) Patience() time.Duration   { return g.outbox.Patience() }
func (g runnerGroup) Live() bool                { return g.MayDeliver() }
func (g runnerGroup) LastLoss() time.Time       { return g.env.Peers.LastLoss() }
func (g runnerGroup) Expire(id runner.Identity) { g.dropConsumer(id) }

func (g runnerGroup) Repetition(cfg *api.ConsumerConfig) api.Repetition {
	var limits consumer.Limits
	if js, _ := g.acc.JetStreamFor(g.ConsumerTier(cfg)); js != nil {
		limits.MaxConsumers = js.MaxConsumers
	}
	limits.SetDefault(g.Assignment().Config, int(g.env.defaultMaxConsumers.Load()))
	isFull := false
	g.Stream.View(func(m *groupstate.Machine) { isFull = m.HasMaxConsumers(limits) })
	switch {
	case isFull:
		return api.RepeatedAtLimit
	case cfg.Metadata[UnnamedKey] == "":
		return api.RepeatedWithName
	}
	return api.RepeatedFreely
}
