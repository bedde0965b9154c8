package source

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"

	"weir/internal/auth/account"
	"weir/internal/config"
	"weir/internal/jetstream/jsapi"
	"weir/internal/jetstream/quota"
	"weir/internal/jetstream/replica"
	"weir/internal/monitoring/monitor"
	"weir/internal/protocol/api"
	"weir/internal/state/meta"
)

// usageTime is how long the other nodes have to say what an account uses.
const usageTime = time.Second

// accountDetails gathers the usage of some accounts. It returns a function that describes one.
func (s *server) accountDetails(names []string, opts monitor.JszOptions) func(i int) *monitor.AccountDetail {
	used := s.Node.UsageOfAccounts(names, usageTime)
	return func(i int) *monitor.AccountDetail { return s.accountDetail(names[i], &used[i], opts) }
}

// accountDetail describes what an account uses and may use in the whole cluster, the same on every
// server, and its streams on this one.
func (s *server) accountDetail(name string, used *quota.Usage, opts monitor.JszOptions) *monitor.AccountDetail {
	acc := s.Accounts.Account(name)
	d := &monitor.AccountDetail{Name: name, ID: name}
	if acc != nil {
		d.Name = acc.DisplayName()
	}
	d.Memory, d.Store = used.Memory, used.Storage
	d.ReservedMemory, d.ReservedStore = jetStreamBounds(acc)
	d.API = api.APIStats{Total: used.Requests, Errors: used.Failed}
	streams := s.Node.StreamsOf(name)
	slices.SortFunc(streams, func(a, b *replica.Stream) int { return strings.Compare(a.Name(), b.Name()) })
	for _, st := range streams {
		if opts.Stream != "" && st.Name() != opts.Stream {
			continue
		}
		if len(st.Assignment().Replicas) > 1 {
			d.HAAssets++
		}
		if opts.Streams && (!opts.StreamLeaderOnly || st.Leads()) {
			d.Streams = append(d.Streams, s.streamDetail(st, opts))
		}
	}
	if opts.Streams {
		for _, a := range s.API.OfflineStreams(name) {
			if opts.Stream == "" || opts.Stream == a.Name {
				d.Streams = append(d.Streams, s.offlineDetail(a, opts))
			}
		}
	}
	return d
}

// jetStreamBounds returns the bytes that an account may store. No limit is reported as the largest
// uint64, as dashboards expect.
func jetStreamBounds(a *account.Account) (memory, store uint64) {
	if a == nil || a.JetStream() == nil {
		return 0, 0
	}
	return uint64(a.JetStream().MaxMemory), uint64(a.JetStream().MaxStore)
}

func (s *server) accountLimits(name string) *monitor.AccountLimits {
	a := s.Accounts.Account(name)
	if a == nil {
		return nil
	}
	l, js := a.Limits(), a.JetStream()
	limits := &monitor.AccountLimits{
		MaxConnections: l.MaxConnections, MaxLeafNodes: l.MaxLeafNodes, MaxSubscriptions: l.MaxSubscriptions, MaxPayload: l.MaxPayload,
		JetStream: map[string]api.AccountLimits{},
	}
	if js == nil {
		return limits
	}
	if len(js.Tiers) == 0 {
		limits.JetStream[""] = js.AccountLimits
	}
	for tier, of := range js.Tiers {
		limits.JetStream[tier] = of.AccountLimits
	}
	return limits
}

// offlineDetail describes a stream whose servers are all offline. It has no leader.
func (s *server) offlineDetail(a *meta.Assignment, opts monitor.JszOptions) *monitor.StreamDetail {
	info := s.API.OfflineInfo(a)
	s.API.CompleteCluster(info.Cluster)
	d := &monitor.StreamDetail{Name: a.Name, Created: info.Created, Cluster: info.Cluster}
	if opts.Config {
		d.Config = &info.Config
	}
	return d
}

func (s *server) streamDetail(st *replica.Stream, opts monitor.JszOptions) *monitor.StreamDetail {
	info := st.Info()
	s.API.CompleteCluster(info.Cluster)
	if info.Cluster == nil { // `nats server stream-check` needs this field
		info.Cluster = &api.ClusterInfo{Leader: s.Name}
	}
	d := &monitor.StreamDetail{Name: st.Name(), Created: info.Created, Cluster: info.Cluster, State: info.State}
	if st.Leads() { // only the leader copies from origins
		d.Mirror, d.Sources, d.Backup = info.Mirror, info.Sources, s.Backup(st)
	}
	if opts.Config {
		d.Config = &info.Config
	}
	if opts.RaftGroups && s.Mesh != nil { // even with one replica, as the name identifies the stream
		d.RaftGroup = st.Assignment().RaftName
	}
	if opts.StateHash {
		if applied, hash, err := st.StateHash(); err == nil {
			d.Applied, d.StateHash = applied, fmt.Sprintf("%016x", hash)
		}
	}
	if opts.Consumer || opts.DirectConsumer || opts.RaftGroups {
		s.consumerDetail(d, st, opts)
	}
	return d
}

func (s *server) consumerDetail(d *monitor.StreamDetail, st *replica.Stream, opts monitor.JszOptions) {
	names := st.ConsumerNames(true)
	st.SyncConsumers(names...)
	for _, name := range names {
		c := s.consumerInfo(st, name)
		if c == nil || !s.keeps(c) {
			continue
		}
		if c.Cluster != nil && c.Cluster.Leader != s.Name {
			c.NumPending, c.NumWaiting = 0, 0 // dashboards add up the values of all servers
		}
		direct := c.Config.Direct
		if group := jsapi.ConsumerGroup(st, c); opts.RaftGroups && !direct && group != "" {
			d.ConsumerRaftGroups = append(d.ConsumerRaftGroups, monitor.RaftGroupName{Name: name, RaftGroup: group})
		}
		if !opts.Config {
			c.Config = nil
		}
		switch {
		case direct && opts.DirectConsumer:
			d.DirectConsumer = append(d.DirectConsumer, c)
		case !direct && opts.Consumer:
			d.Consumer = append(d.Consumer, c)
		}
	}
}

// consumerInfo describes a consumer, or returns nil if it does not exist. It does not name this
// server as the leader while the state may be old, because autoscalers trust the leader's figures.
func (s *server) consumerInfo(st *replica.Stream, name string) *api.ConsumerInfo {
	awaits := st.AwaitsAppointment(name) // first, because the replica may catch up during the count
	c := s.API.ConsumerInfo(st, name)
	if awaits && c != nil && c.Cluster != nil && c.Cluster.Leader == s.Name {
		c.Cluster.Leader = ""
	}
	return c
}

// keeps reports whether this server is shown as one of a consumer's servers. All replicas of the
// stream hold the consumer, but a consumer with one replica is shown on one server only.
func (s *server) keeps(c *api.ConsumerInfo) bool {
	return c.Cluster == nil || len(c.Cluster.Replicas) > 0 || c.Cluster.Leader == s.Name
}

// describeOperators adds the trusted operators, in operator mode.
func (s *server) describeOperators(v *monitor.Varz) {
	for _, o := range s.Config().Operator.Trusted {
		v.OperatorJWTs, v.OperatorClaims = append(v.OperatorJWTs, o.Token), append(v.OperatorClaims, o.Claims)
	}
	v.PinnedAccountFails = uint64(s.Operator.PinnedFails())
}

// describeClaims adds the account's claims, in operator mode.
func (s *server) describeClaims(info *monitor.AccountInfo, a *account.Account) {
	facts := s.Operator.Facts(a)
	if facts == nil {
		return
	}
	info.LastUpdate, info.Expired = facts.Updated.UTC(), facts.Expired
	info.JWT, info.IssuerKey, info.Claims, info.Tags = facts.Token, facts.Claims.Issuer, facts.Claims, facts.Claims.Tags
	var result jwt.ValidationResults
	facts.Claims.Validate(&result)
	for _, i := range result.Issues {
		info.Issues = append(info.Issues, monitor.ClaimsIssue{Description: i.Description, Blocking: i.Blocking, TimeCheck: i.TimeCheck})
	}
}

var responseTypes = map[config.Response]string{
	config.SingleResponse: "Singleton", config.StreamResponse: "Streamed", config.ChunkedResponse: "Chunked",
}

func exportType(service bool) string {
	if service {
		return "service"
	}
	return "stream"
}

func describeMappings(a *account.Account) map[string][]config.Destination {
	mappings := map[string][]config.Destination{}
	for _, m := range a.Mappings() {
		mappings[m.Subject] = append(mappings[m.Subject], m.Destinations...)
	}
	return mappings
}

func describeExports(a *account.Account) (list []monitor.Export) {
	for _, e := range a.Exports() {
		list = append(list, monitor.Export{
			Subject: e.Subject, Type: exportType(e.Service), ResponseType: responseTypes[e.Response], ApprovedAccounts: e.Accounts,
		})
	}
	return list
}

func describeImports(a *account.Account) (list []monitor.Import) {
	for _, im := range a.StreamImports() {
		list = append(list, monitor.Import{
			Subject: im.Mapping.From(), Account: im.From.Name(), LocalSubject: im.Mapping.To(), Type: exportType(false),
		})
	}
	for _, im := range a.ServiceImports() {
		local := im.Mapping.From()
		list = append(list, monitor.Import{
			Subject: im.Mapping.To(), Account: im.From.Name(), To: local, LocalSubject: local, Type: exportType(true), Share: im.Share,
		})
	}
	return list
}
