package source

import (
	"cmp"
	"fmt"

	"weir/internal/auth/operator"
	"weir/internal/config/tlsconf"
	"weir/internal/monitoring/monitor"
	"weir/internal/state/meta"
)

// health answers the probes.
func (s *server) health(opts monitor.HealthzOptions) monitor.Health {
	c := monitor.Conditions{Starting: s.Clients.Addr() == nil && !s.Config().DontListen, LameDuck: s.Leaving(), JetStream: s.Node != nil, Notices: s.notices}
	c.Unlisted = s.Mesh.Waiting()
	if opts.OperatorsValid {
		c.Connections = operator.Expired(&s.Config().Operator, s.Clock.Now())
	}
	if opts.LeafRemotesConnected {
		c.Connections = append(c.Connections, s.Leaves.Unconnected()...)
	}
	if s.Node != nil {
		c.NeedsRestart = s.Node.NeedsRestart()
		c.Meta = s.Node.MetaHealth
		c.Node = func() error { return cmp.Or(s.Node.Failure(), s.Configured.Starting()) }
		c.Streams = s.streamHealth
	}
	// No JetStream request works while a takeover waits, on whichever server it arrives.
	if t := s.Takeover(); t != nil && t.Waits != "" {
		c.JetStream, c.Meta = true, func() error { return fmt.Errorf("JetStream waits: %s", t.Waits) }
	}
	return c.Judge(opts)
}

func (s *server) notices() (list []monitor.HealthError) {
	connection := func(kind, text string) {
		list = append(list, monitor.HealthError{Type: monitor.HealthConnection, Kind: kind, Error: text})
	}
	now := s.Clock.Now()
	for _, c := range tlsconf.Certificates(s.Config()) {
		if warning := c.Warning(now); warning != "" {
			connection(monitor.KindTLS, warning)
		}
	}
	for _, text := range s.missingServers() {
		connection(monitor.KindCluster, text)
	}
	for _, text := range s.Gateways.Problems() {
		connection(monitor.KindGateway, text)
	}
	for _, text := range s.Leaves.Problems() {
		connection(monitor.KindLeafNode, text)
	}
	list = append(list, s.onMissingServers()...)
	if s.Node != nil {
		for _, err := range s.Node.Warnings() {
			list = append(list, monitor.HealthError{Type: monitor.HealthJetStream, Error: err.Error()})
		}
		list = append(list, s.failingBackups()...)
		list = append(list, s.backupLosses()...)
	}
	return list
}

// failingBackups names one stream for each reason why backups fail, and says how many other streams
// fail for the same reason.
func (s *server) failingBackups() (list []monitor.HealthError) {
	others := map[string]int{}
	for _, st := range s.Node.AllStreams() {
		b := s.Backup(st)
		if b == nil || b.Error == "" {
			continue
		}
		if _, known := others[b.Error]; known {
			others[b.Error]++
			continue
		}
		others[b.Error] = 0
		if len(list) < maxBackupReasons {
			list = append(list, monitor.HealthError{Type: monitor.HealthStream, Account: st.Account(), Stream: st.Name(), Error: b.Error})
		}
	}
	for i := range list {
		why := &list[i].Error
		if n := others[*why]; n > 0 {
			*why += fmt.Sprintf(" (%d more)", n)
		}
		*why = "backups fail: " + *why
	}
	return list
}

// backupLosses names the first few streams that have lost messages which a backup has.
func (s *server) backupLosses() (list []monitor.HealthError) {
	for _, st := range s.Node.AllStreams() {
		if b := s.Backup(st); b != nil && b.Loss != "" && len(list) < maxBackupReasons {
			list = append(list, monitor.HealthError{
				Type: monitor.HealthStream, Account: st.Account(), Stream: st.Name(), Error: "the stream has lost messages that a backup has. " + b.Loss,
			})
		}
	}
	return list
}

// maxBackupReasons bounds both lists about backups: reasons may have the stream's name in them.
const maxBackupReasons = 5

// missingServers names the servers that should be in the cluster and are not.
func (s *server) missingServers() (list []string) {
	if s.Mesh == nil {
		return nil
	}
	if m := s.metaCluster(); m != nil {
		for _, peer := range m.Replicas {
			if peer.Offline {
				list = append(list, fmt.Sprintf("server %q is offline", peer.Name))
			}
		}
	}
	for _, p := range s.Mesh.Problems() {
		if p.Name == "" || !s.wasRemoved(p.Name) { // the configured routes may still name a removed server
			list = append(list, p.Text)
		}
	}
	return list
}

// onMissingServers names one stream that only missing servers have, and says how many others there
// are.
func (s *server) onMissingServers() []monitor.HealthError {
	if s.Mesh == nil || s.Node == nil {
		return nil
	}
	offline := s.API.OfflineStreams("")
	if len(offline) == 0 {
		return nil
	}
	text := "stream is offline, as only missing servers have its data"
	if others := len(offline) - 1; others > 0 {
		text += fmt.Sprintf("; %d more are", others)
	}
	return []monitor.HealthError{{
		Type: monitor.HealthStream, Account: offline[0].Account, Stream: offline[0].Name,
		Error: text + ". Start these servers. Removing them from the cluster deletes such streams",
	}}
}

// wasRemoved reports whether an operator has taken a server out of the cluster.
func (s *server) wasRemoved(name string) (removed bool) {
	if s.Node == nil {
		return false
	}
	s.Node.View(func(m *meta.State) {
		n := m.Node(name)
		removed = n != nil && n.Removed
	})
	return removed
}

// streamHealth lists what is wrong with the streams on this server that a probe asks for.
func (s *server) streamHealth(opts monitor.HealthzOptions) (list []monitor.StreamCondition) {
	if opts.Account != "" {
		if a := s.Accounts.Account(opts.Account); a == nil || !jetStreamAccount(a) {
			return []monitor.StreamCondition{{Missing: true, HealthError: monitor.HealthError{
				Type: monitor.HealthAccount, Account: opts.Account, Error: fmt.Sprintf("JetStream account %q not found", opts.Account),
			}}}
		}
	}
	for _, a := range s.Node.Problems(opts.Account, opts.Stream, opts.Consumer) {
		kind := monitor.HealthStream
		if a.Consumer != "" {
			kind = monitor.HealthConsumer
		}
		list = append(list, monitor.StreamCondition{Missing: a.Missing, Lasting: a.Lasting, HealthError: monitor.HealthError{
			Type: kind, Account: a.Account, Stream: a.Stream, Consumer: a.Consumer, Error: a.Error(),
		}})
	}
	return list
}
