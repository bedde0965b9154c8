// Package metrics serves /metrics for Prometheus. It offers two sets of names that dashboards and
// alerts for nats-server already use: the default names of prometheus-nats-exporter, and with
// ?prefix=nats the names that the exporter has when the Helm chart installs it. Names of Weir's own
// metrics begin with weir_.
//
// The series are made from the monitoring documents at each scrape, so that the series of deleted
// streams end at once. There is a limit for each kind of object that users may have any number of;
// weir_metrics_omitted counts the objects above it.
package metrics

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"weir/internal/base"
	"weir/internal/monitoring/monitor"
	"weir/internal/monitoring/problems"
	"weir/internal/protocol/api"
)

// Source provides the data to measure. Its functions are called by one scrape at a time.
type Source struct {
	ServerName string
	Monitor    *monitor.Monitor
	// Streams returns the replicas of streams on this server, oldest first. Only the first detailed
	// streams are fully described; the others have just their name and the state of their replicas.
	// A non-empty account or stream limits the result.
	Streams func(account, stream string, detailed int) []*Stream
	// Offline returns the streams whose servers are all offline, which no replica can report. A
	// non-empty account or stream limits the result.
	Offline func(account, stream string) []*Stream
	// Consumers describes durable consumers of a stream that run on this server, in the order of
	// their names.
	Consumers func(s *Stream, limit int) []*api.ConsumerInfo
	// Work sums up, for each stream, the consumers that this server runs.
	Work func() []*monitor.StreamConsumers
	// Surveyed returns all consumers of a stream that run on this server, sorted by name.
	Surveyed func(account, stream string) []problems.Consumer
	// AccountName returns the name of the account with an id.
	AccountName func(id string) string
	// Own writes the metrics that only Weir has.
	Own func(*Page)
}

// Stream is the replica of a stream on this server.
type Stream struct {
	*monitor.StreamDetail  // with its configuration, without consumers
	AccountID, AccountName string
	HasLeader, Leads       bool
	// Lag is how many entries the slowest replica lacks. Unavailable is how many replicas do not
	// take part. Only the leader knows both.
	Lag         uint64
	Unavailable int
	// Durable counts the stream's durable consumers, DurableHere those of them that this server
	// runs.
	Durable, DurableHere int
	// Redeliveries and GivenUp count messages of the consumers that this server runs: delivered
	// again, and given up after max_deliver deliveries.
	Redeliveries, GivenUp uint64
	// Dropped counts the messages that the stream has dropped for lack of a consumer.
	Dropped uint64
	// Queue is set on the leader of the stream of a declared queue.
	Queue *Queue
}

// Limits of one scrape.
//
// A server with more than manyStreams streams or manyConsumers consumers is large. On other servers
// every stream has all series, which take 3 to 4 KB for each stream. On a large server only the
// first detailedStreams streams have all series. The next maxStreams streams report whether they
// have a leader, and up to maxTroubled of them also the other series that alerts need. So a scrape
// stays below 1 MB.
const (
	maxAccounts     = 100
	manyStreams     = 1000
	manyConsumers   = 10000
	detailedStreams = 100
	maxStreams      = 5000
	maxTroubled     = 300
	// A stream has series for its consumers until it has more than crowded consumers, and again
	// when it has fewer than quiet.
	crowded = 100
	quiet   = 80
	// maxConsumers bounds the consumers of all streams together.
	maxConsumers = 1000
	// freshness is how long an answer is reused for scrapes with the same options.
	freshness = time.Second
)

// Handler serves /metrics.
type Handler struct {
	clock   base.Clock
	log     base.Logger
	process *prometheus.Registry // the metrics of the Go process

	// mu lets one scrape run at a time.
	mu     sync.Mutex
	source Source
	last   scrape
	// crowds are the streams that have too many consumers.
	crowds map[StreamKey]bool
	// large is whether this server counts as large.
	large bool
}

// StreamKey names a stream, and its account by its id.
type StreamKey struct{ Account, Stream string }

func count(states map[problems.State]int) (n int) {
	for _, in := range states {
		n += in
	}
	return n
}

type scrape struct {
	options  options
	at       time.Time
	families []*dto.MetricFamily
}

// New returns a handler.
func New(source Source, clock base.Clock, log base.Logger) *Handler {
	h := &Handler{source: source, clock: clock, log: log, process: prometheus.NewRegistry(), crowds: make(map[StreamKey]bool)}
	h.process.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return h
}

// See makes scrapes measure another source from now on.
func (h *Handler) See(source Source) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.source, h.last = source, scrape{}
}

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o, err := parseOptions(r.URL.Query())
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	gather := prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) { return h.gather(o) })
	promhttp.HandlerFor(gather, promhttp.HandlerOpts{ErrorLog: errorLog{h.log}}).ServeHTTP(w, r)
}

// errorLog gets the errors of promhttp.
type errorLog struct{ base.Logger }

func (l errorLog) Println(v ...any) { l.Errorf("Metrics: %s", strings.TrimSpace(fmt.Sprintln(v...))) }

// options of a scrape.
type options struct {
	prefix          string // if empty, the exporter's two default prefixes
	streams         string // "all", or empty for the oldest streams
	consumers       string // "all", "none", or empty for the default limits
	account, stream string // only this stream, with all its consumers
}

// unbounded reports whether the request lifts the default limits.
func (o *options) unbounded() bool {
	return o.streams == "all" || o.consumers == "all" || o.stream != ""
}

var goodPrefix = regexp.MustCompile(`^[a-zA-Z_][a-zA-Z0-9_]{0,63}$`)

func parseOptions(q url.Values) (o options, err error) {
	o = options{prefix: q.Get("prefix"), streams: q.Get("streams"), consumers: q.Get("consumers"), account: q.Get("account"), stream: q.Get("stream")}
	switch {
	case o.prefix != "" && !goodPrefix.MatchString(o.prefix):
		return o, fmt.Errorf("prefix %q is no name of a metric: letters, digits and _ only", o.prefix)
	case o.streams != "" && o.streams != "all":
		return o, fmt.Errorf("streams=%q is unknown: it is all, or left out", o.streams)
	case o.consumers != "" && o.consumers != "all" && o.consumers != "none":
		return o, fmt.Errorf("consumers=%q is unknown: it is all, none, or left out", o.consumers)
	case o.account != "" && o.stream == "":
		return o, fmt.Errorf("account is given without stream")
	}
	return o, nil
}

func (h *Handler) gather(o options) ([]*dto.MetricFamily, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.clock.Now()
	if h.last.families != nil && h.last.options == o && now.Sub(h.last.at) < freshness {
		return h.last.families, nil
	}
	p := newPage(o.prefix)
	if o.stream != "" {
		if err := h.jetStream(p, o); err != nil {
			return nil, err
		}
	} else if err := h.everything(p, o); err != nil {
		return nil, err
	}
	families := p.sorted()
	h.last = scrape{}
	if !o.unbounded() { // an unbounded result may be hundreds of megabytes
		h.last = scrape{options: o, at: h.clock.Now(), families: families}
	}
	return families, nil
}

func (h *Handler) everything(p *Page, o options) error {
	for _, part := range []func(*Page){h.varz, h.routez, h.healthz, h.accstatz, h.leafz, h.gatewayz} {
		part(p)
	}
	if err := errors.Join(h.connz(p), h.subsz(p), h.jetStream(p, o)); err != nil {
		return err
	}
	h.problemz(p)
	h.source.Own(p)
	process, err := h.process.Gather()
	p.include(process)
	return err
}
