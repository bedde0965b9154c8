package replica

import (
	"context"
	"strings"

	"weir/internal/jetstream/mirrors"
	"weir/internal/protocol/api"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
)

// A stream with workqueue or interest retention has a durable consumer for each mirror or source
// that copies from it, and keeps messages until that consumer has acknowledged them. This file has
// the duties of the stream's leader: it creates these consumers when the retention changes, and
// deletes them when their mirror or source is gone.

// sourcesToKeep lists the durable consumers that mirrors and sources need once this stream has the
// configuration cfg. The list is empty unless cfg changes the retention from limits to another
// policy.
func (s *Stream) sourcesToKeep(cfg *api.StreamConfig) (list []groupstate.Kept) {
	changes := false
	s.View(func(m *groupstate.Machine) {
		changes = cfg.Retention != api.LimitsRetention && m.Stream().Config().Retention == api.LimitsRetention
	})
	if !changes {
		return nil
	}
	consumers := s.configuredSources()
	s.View(func(m *groupstate.Machine) { list = m.Keep(cfg, consumers) })
	return list
}

// configuredSources returns the consumer configurations of all mirrors and sources that copy from
// this stream, connected or not. Mirrors and sources of other domains are not known here.
func (s *Stream) configuredSources() []api.ConsumerConfig {
	var list []api.ConsumerConfig
	s.env.Meta.View(func(m *meta.State) {
		m.All(func(a *meta.Assignment) bool {
			for _, src := range mirrors.WithOwnConsumer(a.Account, s.env.Domain, a.Config) {
				if s.isOriginOf(&src) {
					list = append(list, src.Consumer())
				}
			}
			return true
		})
	})
	return list
}

// isOriginOf reports whether src copies from this stream. It follows the source's request for a
// consumer through imports and the domain prefix.
func (s *Stream) isOriginOf(src *mirrors.Source) bool {
	acc := s.env.Accounts.Account(src.Account)
	if src.Config.Name != s.name || acc == nil {
		return false
	}
	acc, request := s.env.Router.Service(acc, src.CreateSubject())
	if s.env.Domain != "" {
		if rest, ok := strings.CutPrefix(request, api.DomainPrefix(s.env.Domain)); ok {
			request = api.Prefix + rest
		}
	}
	return acc == s.acc && request == api.Prefix+"CONSUMER.CREATE."+s.name
}

// deleteOrphans deletes the durable consumers whose mirror or source no longer exists. Usually the
// leader of the copying stream deletes its consumer. But that stream may have had no leader when it
// was deleted, or when the source was removed from it.
func (s *Stream) deleteOrphans(ctx context.Context) error {
	if len(s.orphanedConsumers()) == 0 {
		return nil
	}
	// A source is configured before it creates its consumer, but this node's meta state may be
	// behind.
	if err := s.env.Meta.Confirm(ctx); err != nil {
		return err
	}
	for _, c := range s.orphanedConsumers() {
		if err := s.proposeOK(ctx, &c); err != nil {
			return err
		}
	}
	return nil
}

// orphanedConsumers returns the commands that delete the orphaned consumers. Each command names the
// consumer's ID and epoch, so a consumer survives if its source has returned to it meanwhile.
func (s *Stream) orphanedConsumers() (list []groupstate.ConsumerDelete) {
	var kept []groupstate.ConsumerDelete
	var configs []*api.ConsumerConfig
	s.View(func(m *groupstate.Machine) {
		if m.Stream().Config().Retention == api.LimitsRetention {
			return
		}
		for c := range m.Consumers() {
			if c.Config.Sourcing && !c.Config.Direct {
				kept = append(kept, groupstate.ConsumerDelete{Name: c.Name, ID: c.ID, Epoch: c.Epoch})
				configs = append(configs, c.Config)
			}
		}
	})
	s.env.Meta.View(func(m *meta.State) {
		for i, cfg := range configs {
			if mirrors.IsOfOtherCluster(cfg, m.ClusterID()) {
				continue
			}
			if mirrors.IsOrphan(cfg, s.env.Domain, func(account, name string) (*api.StreamConfig, bool) {
				if a := m.Stream(account, name); a != nil {
					return a.Config, true
				}
				return nil, false
			}) {
				list = append(list, kept[i])
			}
		}
	})
	return list
}

// CheckOrigins wakes the reconcilers of the streams that this node leads and that another stream
// has stopped copying from, so that they look for orphans.
func (set *Set) CheckOrigins(c meta.Change) {
	if c.Before == nil || c.Before.Config == nil {
		return
	}
	var after *api.StreamConfig
	if c.After != nil {
		after = c.After.Config
	}
	for _, name := range mirrors.RemovedOrigins(c.Before.Config, after) {
		for _, s := range set.AllStreams() {
			if s.name == name && s.Leads() {
				s.reconcileSoon()
			}
		}
	}
}
