package server

import (
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/state/meta"
)

// streamFacts implements router.Streams. A server without JetStream knows of no stream.
type streamFacts struct{ s *Server }

func (f streamFacts) Storing(account, subj string) (cfg *api.StreamConfig, known bool) {
	node := f.s.Node()
	known = node != nil && node.View(func(m *meta.State) {
		if a := m.Stream(account, m.TakenBy(account, "", []string{subj})); a != nil {
			cfg = a.Config
		}
	})
	return cfg, known
}

func (f streamFacts) Has(account, scope, stream string) (has, known bool) {
	node, acc := f.s.Node(), f.s.accounts.Account(account)
	known = node != nil && acc != nil && node.View(func(m *meta.State) { has = m.Stream(account, stream) != nil })
	return known && has && (scope == "" || scope == runner.Scope(f.s.conf().JetStream.Domain, acc.Hash())), known
}
