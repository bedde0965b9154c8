package takeover

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/store/backup"
	"weir/internal/store/natsstore"
)

// heldConsumers is one server's information about a stream's consumers.
type heldConsumers struct {
	// At is the position of the cluster's log at which Listed, the stream's list of consumers, was
	// valid.
	At     natsstore.Position          `json:"at"`
	Listed []*natsstore.ListedConsumer `json:"listed"`
	Held   []heldConsumer              `json:"held"`
}

type heldConsumer struct {
	*backup.Consumer
	Created time.Time          `json:"created"`
	At      natsstore.Position `json:"at"`
}

func (s *Service) handleConsumers(_ context.Context, _ base.NodeID, name streamName) (*heldConsumers, error) {
	cluster, err := s.cfg.From.Cluster()
	if err != nil {
		return nil, err
	}
	h := new(heldConsumers)
	if cluster != nil {
		h.At = cluster.At
		if st := cluster.Stream(name.Account, name.Stream); st != nil {
			h.Listed = st.Consumers
		}
	}
	if err := s.cfg.From.CheckStream(name.Account, name.Stream); err != nil {
		return nil, err
	}
	st, err := s.cfg.From.Stream(name.Account, name.Stream)
	if err != nil {
		return h, nil // this server has no replica
	}
	list, err := st.Consumers()
	if err != nil {
		return nil, err
	}
	for _, c := range list {
		one := heldConsumer{Consumer: c, Created: c.Created}
		if i := slices.IndexFunc(h.Listed, func(l *natsstore.ListedConsumer) bool { return l.Config.Name == c.Config.Name }); i >= 0 {
			one.At, err = s.cfg.From.Position(cluster, h.Listed[i].Group)
			if err != nil {
				return nil, err
			}
		} else if cluster == nil {
			h.Listed = append(h.Listed, &natsstore.ListedConsumer{Config: c.Config, Assignment: natsstore.Assignment{Created: c.Created}})
		}
		h.Held = append(h.Held, one)
	}
	return h, nil
}

// newestConsumers asks all servers for a stream's consumers. The newest list determines which
// consumers exist, and each consumer gets its newest position, from whichever server has it.
func (s *Service) newestConsumers(name streamName) ([]*backup.Consumer, error) {
	newest, err := s.handleConsumers(s.ctx, 0, name)
	if err != nil {
		return nil, err
	}
	answers := map[string]*heldConsumers{base.ShortName(s.cfg.Name): newest}
	if newest.At != (natsstore.Position{}) { // Otherwise the stream belongs to a standalone server.
		methodConsumers.CallAll(s.ctx, s.cfg.Node.Calls(), name, func(from base.NodeID, h *heldConsumers, failed error) {
			if failed != nil || h == nil {
				err = fmt.Errorf("ask server %s for consumers: %w", s.cfg.Node.NodeName(from), failed)
				return
			}
			answers[base.ShortName(s.cfg.Node.NodeName(from))] = h
			if h.At.Compare(newest.At) > 0 {
				newest = h
			}
		})
	}
	if err != nil {
		return nil, err
	}
	m, err := s.mark()
	if err != nil {
		return nil, err
	}
	var list []*backup.Consumer
	for _, l := range newest.Listed {
		if l.Config.Direct {
			continue
		}
		// A server that took part at the start may be down now, and it may have the newest
		// position.
		if err := s.awaitServers(l.Peers, func(id string) bool { return answers[id] != nil || m == nil || !slices.Contains(m.Servers, id) }); err != nil {
			return nil, err
		}
		c := &backup.Consumer{Config: l.Config, Created: l.Created}
		if best := newestPosition(l, answers); best != nil {
			c.State = best.State
		} else if !l.Config.MemoryStorage {
			s.lost(fmt.Errorf("stream %s > %s > %s is lost: no server has its position", name.Account, name.Stream, l.Config.Name))
			continue
		}
		list = append(list, c)
	}
	return list, nil
}

// newestPosition chooses among the replicas of a listed consumer, as assigner.choose does for a
// stream. It returns nil if there is no replica. answers is keyed by server ID.
func newestPosition(l *natsstore.ListedConsumer, answers map[string]*heldConsumers) *heldConsumer {
	var current, former []heldConsumer
	for _, server := range slices.Sorted(maps.Keys(answers)) {
		h := answers[server]
		known := slices.IndexFunc(h.Listed, func(x *natsstore.ListedConsumer) bool { return x.Config.Name == l.Config.Name })
		held := slices.IndexFunc(h.Held, func(x heldConsumer) bool { return x.Config.Name == l.Config.Name })
		if known < 0 || held < 0 || !isSame(&h.Listed[known].Assignment, &l.Assignment) {
			continue
		}
		c := h.Held[held]
		if h.Listed[known].Group != l.Group {
			c.At = natsstore.Position{}
		}
		if slices.Contains(l.Peers, server) {
			current = append(current, c)
		} else {
			former = append(former, c)
		}
	}
	// A position from a former replica causes redeliveries, but skips no message.
	if len(current) == 0 {
		current = former
	}
	if len(current) == 0 {
		return nil
	}
	best := slices.MaxFunc(current, func(x, y heldConsumer) int {
		return cmp.Or(x.At.Compare(y.At), cmp.Compare(x.State.Delivered.Consumer, y.State.Delivered.Consumer),
			cmp.Compare(len(y.State.Pending), len(x.State.Pending)))
	})
	return &best
}
