package metrics

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"weir/internal/monitoring/monitor"
	"weir/internal/monitoring/problems"
	"weir/internal/protocol/api"
)

// jetStream makes the metrics of accounts, streams and consumers.
func (h *Handler) jetStream(p *Page, o options) error {
	doc, err := h.source.Monitor.Jsz(monitor.JszOptions{Accounts: true, Limit: maxAccounts})
	if err != nil {
		return err
	}
	name := h.source.ServerName
	labels := h.server().With("server_name", name, "domain", doc.Config.Domain)
	if m := doc.Meta; m != nil {
		labels = labels.With("cluster", m.Name, "meta_leader", m.Leader, "is_meta_leader", strconv.FormatBool(m.Leader == name))
	} else {
		labels = labels.With("cluster", "", "meta_leader", "", "is_meta_leader", "true")
	}
	if o.stream == "" {
		summary(p, doc, labels)
		p.omit("account", doc.Total-len(doc.AccountDetails))
	}
	if doc.Disabled {
		return nil
	}
	h.streams(p, o, labels, doc.Streams)
	offlineStreams(p, h.source.Offline(o.account, o.stream))
	return nil
}

// offlineStreams adds the series that alerts need for streams that no replica reports.
func offlineStreams(p *Page, list []*Stream) {
	p.omit("stream", len(list)-maxStreams)
	for _, s := range list[:min(len(list), maxStreams)] {
		labels := ownLabels(s)
		hasLeader(p, s, labels)
		replicas(p, s, labels)
	}
}

func summary(p *Page, doc *monitor.Jsz, labels Labels) {
	js := p.jetStream
	p.Gauge(js+"server_jetstream_disabled", "1 when JetStream is off.", labels, flag(doc.Disabled))
	p.Gauge(js+"server_total_streams", "Streams on this server.", labels, float64(doc.Streams))
	p.Gauge(js+"server_total_consumers", "Consumers on this server.", labels, float64(doc.Consumers))
	p.Gauge(js+"server_total_messages", "Messages in the streams on this server.", labels, float64(doc.Messages))
	p.Gauge(js+"server_total_message_bytes", "Bytes of the streams on this server.", labels, float64(doc.Bytes))
	p.Gauge(js+"server_max_memory", "Bytes that memory streams may have on this server.", labels, float64(doc.Config.MaxMemory))
	p.Gauge(js+"server_max_storage", "Bytes that file streams may have on this server.", labels, float64(doc.Config.MaxStore))
	for _, a := range doc.AccountDetails {
		labels := labels.With("account", a.Name, "account_name", a.Name, "account_id", a.ID)
		p.Gauge(js+"account_memory_used", "Bytes of the account's memory streams, on all servers.", labels, float64(a.Memory))
		p.Gauge(js+"account_storage_used", "Bytes of the account's file streams, on all servers.", labels, float64(a.Store))
		p.Gauge(js+"account_max_memory", "Bytes that the account's memory streams may have.", labels, float64(a.ReservedMemory))
		p.Gauge(js+"account_max_storage", "Bytes that the account's file streams may have.", labels, float64(a.ReservedStore))
	}
}

// judgeSize decides whether the server is large. A large server stays large until it is a fifth
// below the thresholds, so that series do not come and go.
func (h *Handler) judgeSize(streams, consumers int) {
	if h.large {
		streams, consumers = streams*5/4, consumers*5/4
	}
	h.large = streams > manyStreams || consumers > manyConsumers
}

// streams makes the series of streams and those of their consumers.
func (h *Handler) streams(p *Page, o options, server Labels, onServer int) {
	work := map[StreamKey]monitor.StreamConsumers{}
	for _, w := range h.source.Work() {
		work[StreamKey{w.Account, w.Stream}] = *w
	}
	if o.stream == "" {
		consumers := 0
		for _, w := range work {
			consumers += count(w.States)
		}
		h.judgeSize(onServer, consumers)
	}
	budget, detailed := maxConsumers, math.MaxInt
	everyConsumer := o.consumers == "all" || o.stream != ""
	if everyConsumer {
		budget = math.MaxInt
	} else if h.large {
		budget = 0
	}
	if h.large && o.streams != "all" && o.stream == "" {
		detailed = detailedStreams
	}
	list := h.source.Streams(o.account, o.stream, detailed)
	detailed = min(detailed, len(list))
	p.omit("stream", len(list)-detailed)
	p.omit("consumer", 0)
	crowds := make(map[StreamKey]bool)
	for _, s := range list[:detailed] {
		labels := server.With("account", s.AccountName, "account_name", s.AccountName, "account_id", s.AccountID,
			"stream_name", s.Name, "stream_leader", s.Cluster.Leader, "is_stream_leader", strconv.FormatBool(s.Cluster.Leader == h.source.ServerName),
			"stream_raft_group", s.RaftGroup)
		streamSeries(p, s, labels)
		key := StreamKey{s.AccountID, s.Name}
		ownStreamSeries(p, s, work[key])
		if s.Durable > crowded || s.Durable >= quiet && h.crowds[key] {
			crowds[key] = true
		}
		if o.consumers == "none" || s.DurableHere == 0 {
			continue
		}
		if crowds[key] && !everyConsumer || s.DurableHere > budget {
			p.omit("consumer", s.DurableHere)
			continue
		}
		budget -= s.DurableHere
		surveyed := h.source.Surveyed(s.AccountID, s.Name)
		for _, c := range h.source.Consumers(s, s.DurableHere) {
			h.consumerSeries(p, c, surveyed, labels)
		}
	}
	troubled := 0
	for _, s := range list[detailed:min(len(list), detailed+maxStreams)] {
		labels := ownLabels(s)
		hasLeader(p, s, labels)
		if troubled < maxTroubled && trouble(p, s, work[StreamKey{s.AccountID, s.Name}], labels) {
			troubled++
		}
	}
	for _, s := range list[detailed:] {
		p.omit("consumer", count(work[StreamKey{s.AccountID, s.Name}].States))
	}
	if o.stream == "" {
		h.crowds = crowds
	}
}

func streamSeries(p *Page, s *Stream, labels Labels) {
	name := p.jetStream + "stream_"
	p.Gauge(name+"total_messages", "Messages in this replica of the stream.", labels, float64(s.State.Msgs))
	p.Gauge(name+"total_bytes", "Bytes of this replica of the stream.", labels, float64(s.State.Bytes))
	p.Gauge(name+"first_seq", "Sequence of the first message.", labels, float64(s.State.FirstSeq))
	p.Gauge(name+"last_seq", "Sequence of the last message.", labels, float64(s.State.LastSeq))
	p.Gauge(name+"consumer_count", "Consumers of the stream.", labels, float64(s.State.Consumers))
	p.Gauge(name+"subject_count", "Subjects in the stream.", labels, float64(s.State.NumSubjects))
	p.Gauge(name+"limit_messages", "Messages that the stream may have; -1 is any number.", labels, float64(s.Config.MaxMsgs))
	p.Gauge(name+"limit_bytes", "Bytes that the stream may have; -1 is any number.", labels, float64(s.Config.MaxBytes))
	seen := make(map[[3]string]bool) // one stream may be the source several times, with other filters
	for i := range s.Sources {
		from := &s.Sources[i]
		origin := [3]string{from.Name}
		if x := from.External; x != nil {
			origin[1], origin[2] = x.APIPrefix, x.DeliverPrefix
		}
		if !seen[origin] {
			seen[origin] = true
			originSeries(p, "source", from, labels)
		}
	}
	if s.Mirror != nil {
		originSeries(p, "mirror", s.Mirror, labels)
	}
}

// originSeries adds the progress of a mirror or source.
func originSeries(p *Page, kind string, from *api.StreamSourceInfo, labels Labels) {
	var external api.ExternalStream
	if from.External != nil {
		external = *from.External
	}
	labels = labels.With(kind+"_name", from.Name, kind+"_api", external.APIPrefix, kind+"_deliver", external.DeliverPrefix)
	name := p.jetStream + "stream_" + kind
	p.Gauge(name+"_lag", "Messages that are still to be copied.", labels, float64(from.Lag))
	p.Gauge(name+"_active_duration_ns", "Time since the origin was last heard of, in nanoseconds; -1 is never.", labels, float64(from.Active))
}

func ownLabels(s *Stream) Labels { return StreamLabels(s.AccountID, s.AccountName, s.Name) }

// StreamLabels are the labels of a stream in Weir's own metrics.
func StreamLabels(accountID, accountName, stream string) Labels {
	labels := Labels{}.With("account", accountName, "stream", stream)
	if accountID != accountName { // several accounts may have one name
		labels = labels.With("account_id", accountID)
	}
	return labels
}

// commonStates are the states of consumers that have a series even if no consumer is in them.
var commonStates = []problems.State{problems.Paused, problems.AcksFull, problems.Redelivering, problems.NoClient, problems.Active, problems.CaughtUp}

// lateAge is the age of an unprocessed message from which on a stream without detailed series
// reports it.
const lateAge = time.Minute

func oldestAge(p *Page, work monitor.StreamConsumers, labels Labels) {
	p.Gauge("weir_stream_oldest_unprocessed_seconds", "Age of the oldest message that a consumer on this server has not processed. Pauses, rates and waits for retries do not count.", labels, work.MaxAge.Seconds())
}

// ownStreamSeries adds the series of a stream that only Weir has.
func ownStreamSeries(p *Page, s *Stream, work monitor.StreamConsumers) {
	labels := ownLabels(s)
	hasLeader(p, s, labels)
	for _, state := range problems.States {
		if work.States[state] > 0 || slices.Contains(commonStates, state) {
			consumersIn(p, state, work, labels)
		}
	}
	oldestAge(p, work, labels)
	p.Gauge("weir_stream_consumer_lag_max_messages", "Unprocessed messages of the consumer furthest behind, among those on this server.", labels, float64(work.MaxLag))
	p.Counter("weir_stream_redeliveries_total", "Messages that were delivered again.", labels, float64(s.Redeliveries))
	p.Counter("weir_stream_given_up_messages_total", "Messages that reached max_deliver without an ack.", labels, float64(s.GivenUp))
	if work.Lost > 0 {
		lostMessages(p, work, labels)
	}
	if s.Dropped > 0 {
		p.Counter("weir_stream_dropped_messages_total", "Messages that a work queue or an interest stream dropped for lack of a consumer.", labels, float64(s.Dropped))
	}
	if s.Leads {
		replicas(p, s, labels)
	}
	if s.Queue != nil {
		queueSeries(p, s.Queue, labels)
	}
	if s.Backup != nil {
		unsaved(p, s, labels)
	}
}

// trouble adds the series that alerts need for a stream without detailed series, and reports
// whether it added any. It adds none for a healthy stream. That rule does not work for hasLeader: a
// server that has lost contact sees no leader, and the other servers must contradict it.
func trouble(p *Page, s *Stream, work monitor.StreamConsumers, labels Labels) (found bool) {
	for _, state := range problems.States {
		if state.IsStuck() && work.States[state] > 0 {
			consumersIn(p, state, work, labels)
			found = true
		}
	}
	if work.States[problems.Losing] > 0 {
		lostMessages(p, work, labels)
	}
	if work.MaxAge >= lateAge {
		oldestAge(p, work, labels)
		found = true
	}
	if s.Leads && (s.Lag > 0 || s.Unavailable > 0) {
		replicas(p, s, labels)
		found = true
	}
	if s.Backup != nil && s.Backup.Error != "" {
		unsaved(p, s, labels)
		found = true
	}
	return found
}

// unsaved adds the time since which a stream's changes would be lost together with the cluster.
func unsaved(p *Page, s *Stream, labels Labels) {
	since := 0.0
	if at := s.Backup.Unsaved; !at.IsZero() {
		since = float64(at.UnixMilli()) / 1000
	}
	p.Gauge("weir_stream_unsaved_since_timestamp_seconds", "Since when the stream has changes that no backup has; 0: all are in one.", labels, since)
}

func lostMessages(p *Page, work monitor.StreamConsumers, labels Labels) {
	p.Gauge("weir_stream_consumer_lost_messages", "Messages that went away unprocessed, summed over the consumers on this server that may not skip.", labels, float64(work.Lost))
}

// lossSeries adds a series for each cause by which a consumer has lost messages.
func lossSeries(p *Page, l *problems.Losses, labels Labels) {
	name := p.jetStream + "consumer_"
	for _, by := range []struct {
		cause string
		n     uint64
	}{{"limit", l.Limit}, {"expired", l.Expired}, {"unacked", l.Unacked}, {"max_deliver", l.MaxDeliver}, {"terminated", l.Terminated}} {
		if by.n > 0 {
			p.Counter(name+"lost_messages_total", "Messages that went away before the consumer had finished them, by cause.", labels.With("cause", by.cause), float64(by.n))
		}
	}
}

func hasLeader(p *Page, s *Stream, labels Labels) {
	p.Gauge("weir_stream_has_leader", "1 while the stream has a leader. Without one it accepts no messages.", labels, flag(s.HasLeader))
}

func consumersIn(p *Page, state problems.State, work monitor.StreamConsumers, labels Labels) {
	p.Gauge("weir_stream_consumers", "Consumers that run on this server, by state.", labels.With("state", string(state)), float64(work.States[state]))
}

func replicas(p *Page, s *Stream, labels Labels) {
	p.Gauge("weir_stream_replica_lag_entries", "Log entries by which the slowest replica is behind.", labels, float64(s.Lag))
	p.Gauge("weir_stream_replicas_unavailable", "Replicas that are offline, failed or catching up.", labels, float64(s.Unavailable))
}

// maxDescription bounds the label with a consumer's description.
const maxDescription = 64

// consumerSeries adds the series of a consumer. surveyed has those of its stream, sorted by name.
func (h *Handler) consumerSeries(p *Page, c *api.ConsumerInfo, surveyed []problems.Consumer, labels Labels) {
	leader, description := "", ""
	if c.Cluster != nil {
		leader = c.Cluster.Leader
	}
	if c.Config != nil {
		description = cut(c.Config.Description, maxDescription)
	}
	labels = labels.With("consumer_name", c.Name, "consumer_leader", leader, "is_consumer_leader", "true", "consumer_desc", description)
	name := p.jetStream + "consumer_"
	p.Gauge(name+"num_pending", "Unprocessed messages of the consumer.", labels, float64(c.NumPending))
	p.Gauge(name+"num_ack_pending", "Messages delivered and not acknowledged.", labels, float64(c.NumAckPending))
	p.Gauge(name+"num_redelivered", "Messages delivered more than once and not acknowledged.", labels, float64(c.NumRedelivered))
	p.Gauge(name+"num_waiting", "Pull requests that wait.", labels, float64(c.NumWaiting))
	p.Gauge(name+"delivered_consumer_seq", "Deliveries so far.", labels, float64(c.Delivered.Consumer))
	p.Gauge(name+"delivered_stream_seq", "Sequence of the last message delivered.", labels, float64(c.Delivered.Stream))
	p.Gauge(name+"ack_floor_consumer_seq", "Deliveries up to which all are acknowledged.", labels, float64(c.AckFloor.Consumer))
	p.Gauge(name+"ack_floor_stream_seq", "Sequence up to which all messages are acknowledged.", labels, float64(c.AckFloor.Stream))
	if i, ok := slices.BinarySearchFunc(surveyed, c.Name, func(x problems.Consumer, name string) int { return strings.Compare(x.Name, name) }); ok {
		p.Gauge(name+"oldest_unprocessed_seconds", "Age of the oldest message that waits for its delivery, ack or retry. 0: none does.", labels, surveyed[i].OldestAge.Seconds())
		if l := surveyed[i].Lost; l != nil {
			lossSeries(p, l, labels)
		}
	}
	if o := c.Order; o != nil {
		p.Gauge(name+"keys_in_flight", "Keys with messages that wait for their ack, of a consumer that delivers in order by key.", labels, float64(o.KeysInFlight))
		p.Gauge(name+"keys_waiting", "Keys with messages that wait for earlier ones, of a consumer that delivers in order by key.", labels, float64(o.KeysWaiting))
		awaited := uint64(0)
		if o.Longest != nil {
			awaited = o.Longest.WaitsFor
		}
		p.Gauge(name+"awaited_stream_seq", "Message that has kept later ones of its key waiting for the longest time. 0: none.", labels, float64(awaited))
	}
	if c.Jobs != nil {
		jobSeries(p, c, labels)
	}
	if l := c.DeadLetters; l != nil {
		p.Gauge(name+"dead_letters_waiting", "Messages that were given up and whose dead letters are not stored yet.", labels, float64(l.Waiting))
	}
	if c.NumHeld > 0 {
		p.Gauge(name+"num_held", "Deliveries that wait for the outcome of a publish with Weir-Ack.", labels, float64(c.NumHeld))
	}
	if at := c.Delivered.Last; at != nil {
		p.Gauge(name+"last_delivery_seconds", "Time since the last delivery.", labels, c.Timestamp.Sub(*at).Seconds())
	}
	if at := c.AckFloor.Last; at != nil {
		p.Gauge(name+"last_ack_seconds", "Time since the last acknowledgement.", labels, c.Timestamp.Sub(*at).Seconds())
	}
}

// cut shortens a text to at most n bytes, between two characters.
func cut(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}
