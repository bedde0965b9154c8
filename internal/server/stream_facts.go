package server

import (
	"cmp"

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
	node := f.s.Node()
	known = node != nil && f.s.accounts.Account(account) != nil && node.View(func(m *meta.State) { has = m.Stream(account, stream) != nil })
	return known && has && (scope == "" || scope == f.Scope("", account)), known
}

func (f streamFacts) Scope(domain, account string) string {
	acc := f.s.accounts.Account(account)
	if acc == nil {
		return ""
	}
	return runner.Scope(cmp.Or(domain, f.s.conf().JetStream.Domain), acc.Hash())
}
