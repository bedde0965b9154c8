package meta

import (
	"cmp"
	"slices"

	"weir/internal/protocol/api"
)

// Imbalance names two servers between which balancing would move replicas. Either From is Crowded,
// or To has next to nothing.
type Imbalance struct {
	From, To string
	Crowded  bool
}

// Imbalance returns a glaring case in which Settings.RebalanceAfter would help, or nil. It needs
// only the servers' totals.
func (p *Planner) Imbalance() *Imbalance {
	all := p.candidates()
	for _, cluster := range p.State.Clusters() {
		servers := slices.DeleteFunc(slices.Clone(all), func(c Candidate) bool {
			return c.Cluster != cluster || !c.Online || c.Older || hasTag(c.Tags, "!jetstream")
		})
		if len(servers) < 2 {
			continue
		}
		for _, storage := range []api.Storage{api.FileStorage, api.MemoryStorage} {
			from, to := extremes(servers, func(c Candidate) int64 { return int64(c.Spaces.Of(storage).Percent()) })
			if from.Spaces.Of(storage).IsCrowdedWith(0) && p.couldMove(from, to, storage, all) {
				return &Imbalance{From: from.Name, To: to.Name, Crowded: true}
			}
		}
		weight := func(c Candidate) int64 {
			return c.Spaces.File.Stored + c.Spaces.Memory.Stored + int64(c.Streams)*replicaWeight
		}
		from, to := extremes(servers, weight)
		isGlaring := weight(to) < weight(from)/unevenPart && weight(from)-weight(to) > leastDifference && from.Streams > 1
		if isGlaring && (p.couldMove(from, to, api.FileStorage, all) || p.couldMove(from, to, api.MemoryStorage, all)) {
			return &Imbalance{From: from.Name, To: to.Name}
		}
	}
	return nil
}

func extremes(list []Candidate, measure func(Candidate) int64) (most, least Candidate) {
	compare := func(a, b Candidate) int { return cmp.Compare(measure(a), measure(b)) }
	return slices.MaxFunc(list, compare), slices.MinFunc(list, compare)
}

// couldMove reports whether the rules of placement let any replicated stream of a storage move
// between two servers.
func (p *Planner) couldMove(from, to Candidate, storage api.Storage, all []Candidate) bool {
	for _, a := range p.State.groups {
		i := onNode(a.Replicas, from.Node)
		if i < 0 || len(a.Replicas) < 2 || a.Storage() != storage || onNode(a.Replicas, to.Node) >= 0 {
			continue
		}
		rules := placer{PlacementRequest: p.request(a.Config), cluster: from.Cluster, causes: new(PlacementError)}
		rules.Strict, rules.Keep = true, slices.Delete(a.Nodes(), i, i+1)
		if rules.suits(&to) && len(rules.unique([]Candidate{to}, all)) > 0 {
			return true
		}
	}
	return false
}
