package source

import (
	"cmp"
	"maps"
	"runtime"
	"slices"
	"strconv"
	"time"

	"weir/internal/base"
	"weir/internal/base/panics"
	"weir/internal/config/tlsconf"
	"weir/internal/jetstream"
	"weir/internal/jetstream/ingest"
	"weir/internal/jetstream/replica"
	"weir/internal/monitoring/metrics"
	"weir/internal/monitoring/monitor"
	"weir/internal/protocol/api"
	"weir/internal/raft/rafthost"
	"weir/internal/state/groupstate"
)

// NewMetrics returns the source for /metrics of a server. m makes the server's monitoring
// documents.
func NewMetrics(seen Server, m *monitor.Monitor) metrics.Source {
	s := &server{Server: seen}
	return metrics.Source{
		ServerName: s.Name, Monitor: m, Streams: s.measuredStreams, Consumers: s.measuredConsumers, Own: s.ownMetrics,
		Offline: s.offlineStreams, Work: m.ConsumersByStream, Surveyed: m.ConsumersOf, AccountName: s.accountName,
	}
}

func (s *server) measuredStreams(account, stream string, detailed int) []*metrics.Stream {
	if s.Node == nil {
		return nil
	}
	streams := slices.DeleteFunc(s.Node.Streams(), func(st *replica.Stream) bool {
		return account != "" && st.Account() != account || stream != "" && st.Name() != stream
	})
	slices.SortStableFunc(streams, func(a, b *replica.Stream) int { return cmp.Compare(a.Assignment().Created, b.Assignment().Created) })
	list := make([]*metrics.Stream, len(streams))
	for i, st := range streams {
		list[i] = s.measuredStream(st)
		if i < detailed {
			s.addDetails(list[i], st)
		}
	}
	return list
}

// measuredStream describes the state of a stream's replicas.
func (s *server) measuredStream(st *replica.Stream) *metrics.Stream {
	out := &metrics.Stream{StreamDetail: &monitor.StreamDetail{Name: st.Name()}, AccountID: st.Account(), AccountName: s.accountName(st.Account())}
	status := st.Group().Status()
	out.HasLeader = status.Leader.Leader != 0 && status.Err == nil
	out.Leads = status.Leader.Self
	if out.Leads {
		out.Backup = s.Backup(st)
		for _, p := range status.Peers {
			out.Lag = max(out.Lag, p.Lag)
			if !p.Active || p.Learner || p.Snapshot || !s.Node.Linked(p.Node) {
				out.Unavailable++
			}
		}
	}
	return out
}

// offlineStreams returns the streams whose servers are all offline, as the meta leader knows them.
func (s *server) offlineStreams(account, stream string) (list []*metrics.Stream) {
	if s.Node == nil {
		return nil
	}
	for _, a := range s.API.OfflineStreams(account) {
		if stream == "" || stream == a.Name {
			list = append(list, &metrics.Stream{
				StreamDetail: &monitor.StreamDetail{Name: a.Name}, AccountID: a.Account, AccountName: s.accountName(a.Account), Unavailable: len(a.Replicas),
			})
		}
	}
	return list
}

// accountName returns an account's display name.
func (s *server) accountName(id string) string {
	if a := s.Accounts.Account(id); a != nil {
		return a.DisplayName()
	}
	return id
}

func (s *server) addDetails(out *metrics.Stream, st *replica.Stream) {
	out.StreamDetail = s.streamDetail(st, monitor.JszOptions{Config: true})
	if s.Mesh != nil {
		out.RaftGroup = st.Assignment().RaftName
	}
	counts := st.DeliveryCounts()
	out.Redeliveries, out.GivenUp = counts.Redeliveries.Load(), counts.GivenUp.Load()
	st.View(func(m *groupstate.Machine) {
		out.Dropped = m.Unclaimed().Dropped.N
		name := m.Stream().Config().Metadata[api.QueueKey]
		if c := m.Consumer(api.QueueConsumer); c != nil && name != "" && out.Leads {
			out.Queue = &metrics.Queue{Name: name, Done: c.Totals.Done, Dead: c.Totals.Dead}
		}
		for c := range m.Consumers() {
			if c.Config.Durable == "" || c.Config.Direct {
				continue
			}
			out.Durable++
			if c.Runner == st.Group().Replica() {
				out.DurableHere++
			}
		}
	})
}

func (s *server) measuredConsumers(of *metrics.Stream, limit int) []*api.ConsumerInfo {
	st := s.Node.Stream(of.AccountID, of.Name)
	if st == nil || st.LacksLeader() {
		return nil // the stream was deleted, or another server may report its consumers
	}
	var names []string
	st.View(func(m *groupstate.Machine) {
		for c := range m.Consumers() {
			if c.Config.Durable != "" && !c.Config.Direct && c.Runner == st.Group().Replica() {
				names = append(names, c.Name)
			}
		}
	})
	names = slices.DeleteFunc(names, st.AwaitsAppointment)
	slices.Sort(names)
	var list []*api.ConsumerInfo
	for _, name := range names[:min(limit, len(names))] {
		if c := s.API.ConsumerInfo(st, name); c != nil {
			list = append(list, c)
		}
	}
	return list
}

// ownMetrics adds the metrics that only Weir has.
func (s *server) ownMetrics(p *metrics.Page) {
	labels := metrics.Labels{}
	p.Gauge("weir_build_info", "1, with the release and its Go version.",
		labels.With("version", base.Version, "go_version", runtime.Version()), 1)
	p.Counter("weir_slow_clients_total", "Clients that were disconnected as slow consumers.", nil, float64(s.Clients.Stats().SlowConsumers))
	p.Counter("weir_internal_errors_total", "Connections closed and requests failed because of a fault in Weir. Please report the stack in the log.", nil, float64(panics.Contained()))
	s.linkMetrics(p)
	s.certificateMetrics(p)
	if s.Node == nil {
		return
	}
	s.groupMetrics(p)
	s.snapshotMetrics(p)
	s.storeMetrics(p)
	s.publishMetrics(p)
	s.apiMetrics(p)
}

// certificateMetrics adds the expiry of certificates. Of certificates with the same labels, such as
// a renewed CA beside the old one, it reports the latest expiry.
func (s *server) certificateMetrics(p *metrics.Page) {
	type series struct{ use, kind, file, subject string }
	latest := make(map[series]*tlsconf.Certificate)
	for _, c := range tlsconf.Certificates(s.Config()) {
		for _, use := range c.Uses {
			kind := "certificate"
			if c.CA {
				kind = "ca"
			}
			if key := (series{use, kind, c.File, c.Subject}); latest[key] == nil || c.Until.After(latest[key].Until) {
				latest[key] = c
			}
		}
	}
	for key, c := range latest {
		labels := metrics.Labels{}.With("use", key.use, "kind", key.kind, "file", key.file, "subject", key.subject)
		p.Gauge("weir_certificate_expiry_timestamp_seconds", "When a TLS certificate in use expires.", labels, float64(c.Until.Unix()))
		p.Gauge("weir_certificate_lifetime_seconds", "How long a TLS certificate in use is valid in all.", labels, c.Until.Sub(c.From).Seconds())
	}
}

func (s *server) apiMetrics(p *metrics.Page) {
	const name, help = "weir_api_request_duration_seconds", "Time to answer a JetStream API request."
	reads, writes := s.API.Durations()
	p.Histogram(name, help, metrics.Labels{}.With("kind", "read"), reads)
	p.Histogram(name, help, metrics.Labels{}.With("kind", "write"), writes)
}

// snapshotMetrics describe whole streams that went from one server to another.
func (s *server) snapshotMetrics(p *metrics.Page) {
	m := s.Node.Measures().Raft
	for _, d := range []struct {
		name string
		t    *rafthost.Transfers
	}{{"in", &m.Received}, {"out", &m.Sent}} {
		direction := metrics.Labels{}.With("direction", d.name)
		for _, r := range []struct {
			result string
			n      uint64
		}{{"ok", d.t.OK.Load()}, {"failed", d.t.Failed.Load()}} {
			p.Counter("weir_snapshot_transfers_total", "Snapshots of streams sent to and received from other servers.", direction.With("result", r.result), float64(r.n))
		}
		p.Counter("weir_snapshot_transfer_bytes_total", "Bytes of snapshots sent to and received from other servers.", direction, float64(d.t.Bytes.Load()))
		p.Histogram("weir_snapshot_transfer_duration_seconds", "Duration of successful snapshots.", direction, &d.t.Durations)
	}
}

func (s *server) publishMetrics(p *metrics.Page) {
	m := s.Node.Measures().Ingest
	const acks, help = "weir_publish_ack_duration_seconds", "Time from a message's arrival at the stream's leader to its ack."
	p.Histogram(acks, help, metrics.Labels{}.With("storage", "file"), &m.FileAcks)
	p.Histogram(acks, help, metrics.Labels{}.With("storage", "memory"), &m.MemoryAcks)
	errors := m.Errors()
	for _, code := range slices.Sorted(maps.Keys(errors)) {
		p.Counter("weir_publish_errors_total", "Messages that a stream refused, by JetStream's error code.",
			metrics.Labels{}.With("err_code", strconv.Itoa(int(code))), float64(errors[code]))
	}
	// The latest refusals come first, because a scrape has room for only some of them.
	const mostRefusals = 300
	refusals := m.Refusals()
	slices.SortFunc(refusals, func(a, b ingest.Refusal) int { return b.Last.Compare(a.Last) })
	for _, r := range refusals[:min(len(refusals), mostRefusals)] {
		labels := metrics.StreamLabels(r.Account, s.accountName(r.Account), r.Stream).With("err_code", strconv.Itoa(int(r.Err.ErrCode)))
		p.Counter("weir_stream_refused_messages_total", "Messages that the stream refused, by JetStream's error code.", labels, float64(r.Count))
	}
}

// linkMetrics describes the links to each other server.
func (s *server) linkMetrics(p *metrics.Page) {
	type link struct {
		rtt     time.Duration
		pending int
	}
	links := make(map[string]link)
	for _, l := range s.Mesh.Stats() {
		sum := links[l.Peer.Name]
		links[l.Peer.Name] = link{max(sum.rtt, l.RTT), sum.pending + l.PendingBytes}
	}
	for _, name := range slices.Sorted(maps.Keys(links)) {
		labels := metrics.Labels{}.With("peer", name)
		p.Gauge("weir_route_rtt_seconds", "Round-trip time to another server.", labels, links[name].rtt.Seconds())
		p.Gauge("weir_route_pending_bytes", "Bytes that wait to be sent to another server.", labels, float64(links[name].pending))
	}
}

func (s *server) groupMetrics(p *metrics.Page) {
	lag := uint64(0)
	count := func(group string, states map[jetstream.ReplicaState]int) {
		for _, state := range jetstream.ReplicaStates {
			p.Gauge("weir_raft_groups", "Replicas on this server, by state.", metrics.Labels{}.With("group", group, "state", string(state)), float64(states[state]))
		}
	}
	note := func(states map[jetstream.ReplicaState]int, status *rafthost.Status) {
		states[jetstream.StateOf(status)]++
		lag = max(lag, status.Committed-min(status.Applied, status.Committed))
	}
	states := make(map[jetstream.ReplicaState]int)
	if status, ok := s.Node.Meta().Raft(); ok {
		note(states, &status)
	}
	count("meta", states)
	clear(states)
	for _, st := range s.Node.AllStreams() {
		status := st.Group().Status()
		note(states, &status)
	}
	count("stream", states)
	p.Gauge("weir_raft_apply_lag_entries", "Entries committed and not yet applied, of the slowest group.", nil, float64(lag))
	p.Histogram("weir_raft_apply_duration_seconds", "Time from the commit of log entries until they are applied.", nil, &s.Node.Measures().Raft.Applies)
	m := s.Node.Measures()
	s.healingMetrics(p)
	for reason, name := range replica.MoveReasons {
		p.Counter("weir_consumer_moves_total", "Consumers that moved to another server.", metrics.Labels{}.With("reason", name), float64(m.Moves[reason].Load()))
	}
	for group, n := range map[string]int64{"meta": m.MetaLeaders.Load(), "stream": m.StreamLeaders.Load()} {
		p.Counter("weir_raft_leader_changes_total", "Leader changes that replicas on this server saw.", metrics.Labels{}.With("group", group), float64(n))
	}
}

func (s *server) storeMetrics(p *metrics.Page) {
	m, log := s.Node.Measures(), s.Node.LogStats()
	p.Histogram("weir_raftlog_fsync_duration_seconds", "Duration of one sync of the Raft log to the disk.", nil, log.SyncTimes)
	p.Counter("weir_raftlog_fsync_entries_total", "Entries that were written to the Raft log.", nil, float64(log.Entries))
	p.Gauge("weir_raftlog_size_bytes", "Size of the Raft log's files.", nil, float64(log.Size))
	p.Histogram("weir_checkpoint_duration_seconds", "Duration of one checkpoint.", nil, &m.Checkpoints)
	p.Gauge("weir_checkpoint_last_success_timestamp_seconds", "When the last checkpoint succeeded; 0 before the first.", nil, float64(m.LastCheckpoint.Load())/1e9)
	p.Counter("weir_store_damaged_records_total", "Reads from the store whose checksum was wrong.", metrics.Labels{}.With("part", "messages"), float64(m.Corruptions.Load()))
	if free, size, err := s.Node.DiskUsage(); err == nil { // a store in memory has no disk
		p.Gauge("weir_store_free_bytes", "Free space on the store's disk.", nil, float64(free))
		p.Gauge("weir_store_size_bytes", "Size of the store's disk.", nil, float64(size))
		full := 0.0
		if s.Node.IsDiskFull() {
			full = 1
		}
		p.Gauge("weir_store_full", "1 while messages are refused because the disk is nearly full.", nil, full)
	}
	stats := s.jetStreamStats(s.Node.AllStreams())
	for part, n := range map[string]float64{"log": float64(log.Size), "messages": float64(stats.Store), "memory": float64(stats.Memory)} {
		p.Gauge("weir_store_used_bytes", "Bytes that the store uses, by part.", metrics.Labels{}.With("part", part), n)
	}
}
