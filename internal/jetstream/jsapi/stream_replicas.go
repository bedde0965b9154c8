package jsapi

import (
	"slices"

	"weir/internal/protocol/api"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
	"weir/internal/state/stream"
)

// defaultReplicas returns the number of replicas for a new stream that names none. That is
// stream.DefaultReplicas, or as many as the nearest cluster that can take the stream allows now. So
// the default refuses no stream that could have one replica.
func (c *call) defaultReplicas(cfg api.StreamConfig, pedantic bool) int {
	replicas := 1 // if no number fits, the error for one replica says why
	// Earlier logs refuse ordered consumers on a replicated interest stream.
	if c.svc.cfg.Cluster == "" || c.node.Meta().Format() < groupstate.SafeChangeLevel {
		return replicas
	}
	c.node.Meta().Plan(func(p *meta.Planner) {
		// An equal request that is under way must not take the room from this one.
		p.Placed = slices.DeleteFunc(c.svc.placements.list(), func(s meta.Placed) bool {
			return s.Account == c.Account && s.Config.Name == cfg.Name
		})
		if a := p.State.Stream(c.Account, cfg.Name); a != nil && a.Config != nil {
			replicas = a.Config.Replicas // the stream was created in the meantime
			return
		}
		for _, cluster := range c.clusters(p.State) {
			p.Clusters = []string{cluster}
			for cfg.Replicas = stream.DefaultReplicas; cfg.Replicas >= 1; cfg.Replicas-- {
				if c.canCreate(p, cfg, pedantic) {
					replicas = cfg.Replicas
					return
				}
			}
		}
	})
	return replicas
}

// canCreate reports whether a new stream is valid, its account may have it, and the planner finds
// servers for it.
func (c *call) canCreate(p *meta.Planner, asked api.StreamConfig, pedantic bool) bool {
	if checkTier(c.acc, asked.Replicas) != nil {
		return false
	}
	cfg, refused := stream.Check(asked, c.svc.streamLimits(c.acc, &asked), pedantic)
	if refused == nil {
		refused = p.State.CheckLimits(c.Account, &cfg, metaLimits(c.acc, cfg.Replicas))
	}
	if refused == nil {
		_, _, _, refused = createWithin(*p, &cfg, defaultMaxReplicated)
	}
	return refused == nil
}
