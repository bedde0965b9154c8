package source

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"weir/internal/auth/operator"
	"weir/internal/base"
	"weir/internal/clients/conn"
	"weir/internal/config"
	"weir/internal/config/tlsconf"
	"weir/internal/host/diskwatch"
	"weir/internal/jetstream"
	"weir/internal/jetstream/replica"
	"weir/internal/monitoring/problems"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
	"weir/internal/state/meta"
	"weir/internal/state/stream"
)

var rejectionKinds = map[conn.Reason]problems.Kind{
	conn.ReasonMaxConnections:  problems.ClientsRefused,
	conn.ReasonMaxAccountConns: problems.ClientsRefused,
	conn.ReasonAuthFailure:     problems.LoginsRefused,
	conn.ReasonNoCallout:       problems.LoginsRefused,
	conn.ReasonSlowPending:     problems.SlowClients,
}

// facts reads what package problems needs to know, except for the consumers. It decides nothing.
func (s *server) facts() *problems.Facts {
	f := &problems.Facts{Server: s.Name, Draining: s.Leaving(), FailedReload: s.FailedReload(), Links: slices.Concat(s.Gateways.Problems(), s.Leaves.Problems())}
	f.FailedRenewal = s.FailedRenewal()
	now := s.Clock.Now()
	for _, c := range tlsconf.Certificates(s.Config()) {
		if warning := c.Warning(now); warning != "" {
			stage := c.Stage(now)
			f.Certificates = append(f.Certificates, problems.ExpiringCertificate{Invalid: stage == tlsconf.Invalid, Ended: stage == tlsconf.Ended, Warning: warning})
		}
	}
	for _, e := range operator.Endings(&s.Config().Operator, now) {
		f.Operators = append(f.Operators, problems.OperatorToken{Left: e.Until.Sub(now), Warning: e.Warning})
	}
	for _, r := range s.Clients.Rejections() {
		f.Rejected = append(f.Rejected, problems.Rejected{
			Kind: rejectionKinds[r.Reason], NoCallout: r.Reason == conn.ReasonNoCallout,
			Account: r.Account, Count: r.Count, First: r.First, IP: r.IP, Name: r.Name,
		})
	}
	if t := s.Takeover(); t != nil {
		f.Takeover = &problems.Takeover{From: t.From, Waits: t.Waits, Choice: s.Node == nil, Streams: t.Streams, Completed: t.Completed, Lost: t.Lost}
	}
	if s.Mesh != nil {
		for _, p := range s.Mesh.Problems() {
			if p.Name == "" || !s.wasRemoved(p.Name) { // the configured routes may still name a removed server
				f.Routes = append(f.Routes, problems.Route{Peer: p.Name, Unreached: p.Unreached, Error: p.Text})
			}
		}
	}
	if s.Node == nil {
		return f
	}
	failure := s.Node.Failure()
	if errors.Is(failure, diskwatch.ErrStalled) {
		f.DiskStalled = failure.Error()
		return f // the other facts may wait for the disk
	}
	if failure != nil {
		f.Failure, f.NeedsRestart = failure.Error(), s.Node.NeedsRestart() != nil
	}
	s.metaFacts(f)
	s.healingFacts(&f.Healing)
	s.storeFacts(f)
	s.streamFacts(f)
	f.UnusableAccounts = s.unusableAccounts()
	s.configuredFacts(f)
	f.TakeoverSkipped = s.TakeoverSkipped()
	return f
}

func (s *server) accountFacts(account string) (f problems.AccountFacts) {
	cfg := s.Config()
	f.InFile = account == config.GlobalAccount || slices.ContainsFunc(cfg.JetStream.Streams, func(x config.Stream) bool { return x.Account == account })
	if s.Node == nil || errors.Is(s.Node.Failure(), diskwatch.ErrStalled) { // the state may wait for the disk
		return f
	}
	s.Node.View(func(m *meta.State) {
		names := map[base.NodeID]string{}
		for _, n := range m.Nodes() {
			names[n.ID] = n.Name
		}
		m.All(func(a *meta.Assignment) bool {
			if a.Account == account {
				p := problems.Placement{Stream: a.Name}
				for _, r := range a.Members {
					p.Servers = append(p.Servers, names[r.Node])
				}
				f.Streams = append(f.Streams, p)
			}
			return true
		})
	})
	slices.SortFunc(f.Streams, func(a, b problems.Placement) int { return cmp.Compare(a.Stream, b.Stream) })
	return f
}

func (s *server) metaFacts(f *problems.Facts) {
	f.Removed = s.Node.Meta().Removed() != nil
	if f.Removed {
		return
	}
	if m := s.metaCluster(); m != nil {
		f.Voters = m.Size
		for _, peer := range m.Replicas {
			if peer.Offline && !peer.Pending {
				f.Offline = append(f.Offline, problems.Peer{Name: peer.Name, Away: peer.Active})
			}
		}
	}
	if x := s.Node.Meta().Stalemate(); x != nil {
		f.EmptyStores = &problems.EmptyStores{Servers: x.Empty, Cause: x.Cause(), Advice: x.Advice()}
	}
	f.TooOld = s.Node.Meta().TooOld()
	for _, peer := range f.Offline {
		if s.Mesh.IsTooOld(peer.Name) || s.Far.IsTooOld(peer.Name) {
			base.Put(&f.TooOld, peer.Name, "older than "+base.OldestPeer)
		}
	}
	err := s.Node.MetaHealth()
	status, joined := s.Node.Meta().Raft()
	f.MetaIndex = status.Applied
	switch {
	case err == nil || f.Failure != "" || f.Takeover != nil && f.Takeover.Waits != "":
	case joined && status.Err != nil:
		f.Failure = err.Error()
	case !joined || status.Leader.Leader == 0:
		f.NoLeader, f.Unjoined = err.Error(), !joined && !s.Node.Meta().HasFoundGroup()
	default:
		f.CatchingUp = err.Error()
	}
}

func (s *server) storeFacts(f *problems.Facts) {
	if free, size, err := s.Node.DiskUsage(); err == nil { // a store in memory has no disk
		f.DiskFree, f.DiskSize = free, size
	}
	f.Reserved, f.RoomForReserved = s.Reservations()
	if s.StoreIsTemporary && (s.Mesh == nil || s.Node.Room().MaxStore != 0) { // a cluster of memory streams needs no volume
		f.TemporaryStore = s.StoreDir
	}
	f.MaxStored, f.KeptRoom = s.Node.Room().MaxStore, s.Node.KeptRoom()
	for _, w := range s.Node.Warnings() {
		switch w.About {
		case jetstream.AboutRoom:
			f.DiskFull = w.Error()
		case jetstream.AboutSlowDisk:
			f.DiskSlow = w.Error()
		case jetstream.AboutClock:
			f.Clock = w.Error()
		case jetstream.AboutRoutes:
			f.Routes = append(f.Routes, problems.Route{Error: w.Error()})
		case jetstream.AboutBackups:
			f.BackupsDiffer = w.Error()
		case jetstream.AboutOlderDisks:
			f.OlderDisks = append(f.OlderDisks, w.Error())
		case jetstream.AboutEmptyStores:
			f.Continued = w.Error()
		case jetstream.AboutKeptCopies:
			f.KeptCopies = append(f.KeptCopies, w.Error())
		}
	}
}

// streamFacts lists the streams that may have a problem. It reads no messages, and describes a
// stream in full only if it is a mirror or has sources.
func (s *server) streamFacts(f *problems.Facts) {
	refusals := map[problems.Subject][]problems.Refusal{}
	for _, r := range s.Node.Measures().Ingest.Refusals() {
		name := problems.Subject{Account: r.Account, Stream: r.Stream}
		refusals[name] = append(refusals[name], problems.Refusal{Err: r.Err, Count: r.Count, Last: r.Last})
	}
	searchUntil := s.Clock.Elapsed() + searchTime
	for _, st := range s.Node.AllStreams() {
		a, state := st.Assignment(), st.Store().Reader().State()
		if !st.InMemory() {
			f.Stored += state.Bytes
		}
		x := problems.Stream{Account: a.Account, Name: a.Name, LastStored: time.Unix(0, state.LastTime)}
		x.Refusals = refusals[problems.Subject{Account: a.Account, Stream: a.Name}]
		slices.SortFunc(x.Refusals, func(a, b problems.Refusal) int { return b.Last.Compare(a.Last) })
		switch {
		case st.Leads():
			x.Used, x.Origins = usedShare(a.Config, state.Msgs, state.Bytes), failedOrigins(st, a)
			alarms, fault := streamAlarms(a.Config)
			x.ConsumerOption, x.UnknownOption = ignoredOptions(a.Config)
			x.BadOption, x.Unclaimed, x.Gaps = fault, unclaimed(st, s.Clock.Now(), searchUntil), originGaps(st, alarms)
			x.Future = problems.Future(st.Future(searchUntil))
			for _, b := range s.API.OutboxBacklogs(st, s.Clock.Now().Add(-problems.OutboxTime)) {
				x.Outbox = append(x.Outbox, problems.Outbox(b))
			}
			for _, p := range s.API.StuckFlows(st) {
				x.Parents = append(x.Parents, problems.StuckParents(p))
			}
			if b := s.Backup(st); b != nil {
				x.Backup, x.BackupLoss, x.Unsaved, x.BackupUnread = b.Error, b.Loss, b.Unsaved, b.Unread
			}
		case s.answersForLeaderless(st):
			x.Leaderless, x.Loss, x.Broken = true, s.Node.Loss(a), s.Node.Broken(a)
		}
		hasText := x.Backup+x.BackupLoss+x.ConsumerOption+x.UnknownOption+x.BadOption != ""
		hasLists := len(x.Origins)+len(x.Gaps)+len(x.Outbox)+len(x.Parents)+len(x.Refusals) > 0
		if x.Leaderless || x.Used > 0 || hasText || hasLists || x.Unclaimed != nil || x.Future != (problems.Future{}) {
			f.Streams = append(f.Streams, x)
		}
	}
	for _, a := range s.API.OfflineStreams("") {
		f.Streams = append(f.Streams, problems.Stream{Account: a.Account, Name: a.Name, Offline: true})
	}
	for _, p := range s.Node.Problems("", "", "") {
		s.replicaFacts(f, p)
	}
	// A report lists only the first streams with a problem, which must be the same each time.
	slices.SortStableFunc(f.Streams, func(a, b problems.Stream) int {
		return cmp.Or(cmp.Compare(a.Account, b.Account), cmp.Compare(a.Name, b.Name))
	})
}

// replicaFacts adds the facts about a replica on this server that is not healthy.
func (s *server) replicaFacts(f *problems.Facts, p *jetstream.Problem) {
	a, st := s.Node.AssignmentOf(p.Account, p.Stream), s.Node.Stream(p.Account, p.Stream)
	if a == nil {
		return // the stream was deleted meanwhile
	}
	r, _, _ := a.ReplicaOn(s.Node.ID())
	failed := s.Node.FailureOf(a.Group, r) != nil
	switch {
	case failed || p.Lasting || st != nil && (st.Failure() != nil || st.InstallFailure() != nil || st.Group().Status().Err != nil):
		// If no replica of a stream can be opened, none would report that it has no leader.
		f.Streams = append(f.Streams, problems.Stream{
			Account: p.Account, Name: p.Stream, Failed: p.Error(), Loss: s.Node.Loss(a), Leaderless: s.Node.Meta().WhyLeaderless(a) != nil,
			Broken: s.Node.Broken(a),
		})
	case f.CatchingUp == "" && (st == nil || st.LeaderNode() != 0):
		f.CatchingUp = p.Error()
	}
}

// usedShare returns how much of its limit a stream uses, if it refuses messages at that limit.
func usedShare(cfg *api.StreamConfig, messages, bytes uint64) (used float64) {
	if cfg == nil || cfg.Discard != api.DiscardNew {
		return 0
	}
	if cfg.MaxMsgs > 0 {
		used = float64(messages) / float64(cfg.MaxMsgs)
	}
	if cfg.MaxBytes > 0 {
		used = max(used, float64(bytes)/float64(cfg.MaxBytes))
	}
	return used
}

// ignoredOptions returns an option of consumers that a stream has in its metadata, and a key that
// only looks like an option. Either may be empty.
func ignoredOptions(cfg *api.StreamConfig) (ofConsumers, unknown string) {
	for key := range cfg.Metadata {
		switch {
		case !strings.HasPrefix(strings.ToLower(key), consumer.OptionPrefix), slices.Contains(stream.OptionKeys(), key):
		case slices.Contains(consumer.OptionKeys(), key):
			ofConsumers = min(cmp.Or(ofConsumers, key), key)
		default:
			unknown = min(cmp.Or(unknown, key), key)
		}
	}
	return ofConsumers, unknown
}

// failedOrigins lists the origins that a stream cannot copy from.
func failedOrigins(st *replica.Stream, a *meta.Assignment) (list []problems.Origin) {
	if a.Config == nil || a.Config.Mirror == nil && len(a.Config.Sources) == 0 {
		return nil
	}
	info := st.Info()
	if info.Mirror != nil {
		info.Sources = append(info.Sources, *info.Mirror)
	}
	for _, from := range info.Sources {
		if from.Error != nil {
			list = append(list, problems.Origin{Name: from.Name, Err: from.Error})
		}
	}
	return list
}
