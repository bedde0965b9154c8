package server

import (
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/state/groupstate"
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

// TakesAck knows the consumers of the streams that have a replica on this server.
func (f streamFacts) TakesAck(account, subj string) (takes bool) {
	ack, _ := runner.ReadSubject(subj)
	node, acc := f.s.Node(), f.s.accounts.Account(account)
	if node == nil || acc == nil || ack.Scope != "" && ack.Scope != runner.Scope(f.s.conf().JetStream.Domain, acc.Hash()) {
		return false
	}
	if st := node.Stream(account, ack.Stream); st != nil {
		st.View(func(m *groupstate.Machine) {
			c := m.Consumer(ack.Consumer)
			takes = c != nil && (c.Config.AckPolicy == api.AckExplicit || c.Config.AckPolicy == api.AckAll)
		})
	}
	return takes
}
