package monitor

import (
	"net/http"

	"weir/internal/monitoring/problems"
)

// HealthzOptions limit what is checked.
type HealthzOptions struct {
	JSEnabledOnly bool   `json:"js-enabled-only,omitempty" query:"js-enabled-only"`
	JSServerOnly  bool   `json:"js-server-only,omitempty" query:"js-server-only"`
	JSMetaOnly    bool   `json:"js-meta-only,omitempty" query:"js-meta-only"`
	Account       string `json:"account,omitempty" query:"account"`
	Stream        string `json:"stream,omitempty" query:"stream"`
	Consumer      string `json:"consumer,omitempty" query:"consumer"`
	Details       bool   `json:"details,omitempty" query:"details"`
	// OperatorsValid and LeafRemotesConnected add checks that no probe makes otherwise.
	OperatorsValid       bool `json:"operators-valid,omitempty" query:"operators-valid"`
	LeafRemotesConnected bool `json:"leaf-remotes-connected,omitempty" query:"leaf-remotes-connected"`
	// JSEnabled is the old name of JSEnabledOnly.
	JSEnabled bool `json:"-" query:"js-enabled"`
}

// The types of health errors. Stock tools refuse the whole document if it has a type that they do
// not know, so no type may be added.
const (
	HealthConnection = "CONNECTION"
	HealthBadRequest = "BAD_REQUEST"
	HealthJetStream  = "JETSTREAM"
	HealthAccount    = "ACCOUNT"
	HealthStream     = "STREAM"
	HealthConsumer   = "CONSUMER"
)

// Kinds of health errors of the type CONNECTION.
const (
	KindTLS      = "TLS"      // a certificate ends soon, or has expired
	KindCluster  = "CLUSTER"  // a server is missing
	KindGateway  = "GATEWAY"  // another cluster cannot be reached
	KindLeafNode = "LEAFNODE" // a hub cannot be reached
)

// HealthError is one thing that is wrong.
type HealthError struct {
	Type     string `json:"type"`
	Kind     string `json:"kind,omitempty"`
	Account  string `json:"account,omitempty"`
	Stream   string `json:"stream,omitempty"`
	Consumer string `json:"consumer,omitempty"`
	Error    string `json:"error,omitempty"`
}

// Health is the result of a check: healthy means no errors. Without details the answer has
// only the first error, so a check may stop there.
type Health struct {
	// Status is the HTTP status. It is 200 for a healthy server, even with errors that only details
	// show; 404 for something that does not exist; 500 for listeners that are not up; and 503
	// otherwise.
	Status int
	Errors []HealthError
}

// Healthz is the document of /healthz. Only answers on the system account have the code.
type Healthz struct {
	Status     string        `json:"status"`
	StatusCode int           `json:"status_code,omitempty"`
	Error      string        `json:"error,omitempty"`
	Errors     []HealthError `json:"errors,omitempty"`
	// Problems exists only in Weir. With details it is the list of /problemz.
	Problems []problems.Problem `json:"problems,omitempty"`
}

// Healthz is the document of /healthz with its code.
func (m *Monitor) Healthz(opts HealthzOptions) *Healthz {
	opts.JSEnabledOnly = opts.JSEnabledOnly || opts.JSEnabled
	health := opts.misfit()
	if health.Errors == nil {
		health = m.source().Health(opts)
	}
	z := &Healthz{Status: "ok", StatusCode: health.Status}
	if opts.Details && opts.Account == "" && health.Status != http.StatusBadRequest {
		z.Problems = m.Problemz(ProblemzOptions{}).Problems
		health.Errors = append(health.Errors, flowErrors(z.Problems)...)
	}
	if health.Status == http.StatusOK {
		z.Errors = health.Errors
		return z
	}
	z.Status = "unavailable"
	if opts.Details {
		z.Status, z.Errors = "error", health.Errors
		return z
	}
	if health.Status == http.StatusBadRequest || health.Status == http.StatusInternalServerError {
		z.Status = "error"
	}
	z.Error = health.Errors[0].Error
	return z
}

// misfit returns a bad request if an option lacks another option that it needs.
func (opts *HealthzOptions) misfit() Health {
	var text string
	switch {
	case opts.Account == "" && opts.Stream != "":
		text = `"account" must not be empty when checking stream health`
	case opts.Stream == "" && opts.Consumer != "":
		text = `"stream" must not be empty when checking consumer health`
	default:
		return Health{}
	}
	return Health{http.StatusBadRequest, []HealthError{{Type: HealthBadRequest, Error: text}}}
}

// Conditions are the facts that a server knows about its health. Probes differ in what they ask:
//   - The liveness probe (js-enabled-only) causes a restart, so it must fail only where a restart
//     helps.
//   - The readiness probe (js-server-only) keeps clients away, so it fails where they cannot be
//     served.
//   - The probe without options, also used for startup, decides whether the next server may be
//     restarted. It fails as long as time or work may still repair something.
type Conditions struct {
	Starting bool // the server does not accept clients yet
	LameDuck bool // the server no longer accepts new clients
	// Unlisted is the reason why the cluster has not admitted this server since its start.
	Unlisted error
	// JetStream means that the server has JetStream. The next four fields describe it.
	JetStream bool
	// NeedsRestart is the reason why nothing can be stored until the server restarts.
	NeedsRestart error
	// Meta returns a problem of the meta group on this server. Node returns a problem of the disk
	// or of all streams.
	Meta, Node func() error
	// Streams lists what is wrong with the streams that a probe asks for.
	Streams func(HealthzOptions) []StreamCondition
	// Connections lists the problems that OperatorsValid and LeafRemotesConnected have found.
	Connections []string
	// Notices lists further problems that an operator should know. Details show them, but no probe
	// fails for them, because neither a restart nor keeping clients away would help. It may be nil.
	Notices func() []HealthError
}

// StreamCondition is something that is wrong with a stream, a consumer or an account.
type StreamCondition struct {
	HealthError
	Missing bool // nothing of that name exists
	Lasting bool // neither time nor a restart repairs the problem
}

// Judge answers a probe.
func (c *Conditions) Judge(opts HealthzOptions) Health {
	h := c.judge(opts)
	for _, text := range c.Connections {
		h.Errors = append(h.Errors, HealthError{Type: HealthConnection, Error: text})
		if h.Status == http.StatusOK {
			h.Status = http.StatusServiceUnavailable
		}
	}
	if opts.Details && opts.Account == "" && c.Notices != nil {
		h.Errors = append(h.Errors, c.Notices()...)
	}
	return h
}

func (c *Conditions) judge(opts HealthzOptions) Health {
	switch {
	case c.Starting:
		return ill(http.StatusInternalServerError, HealthConnection, "client listener is not ready")
	case opts.JSEnabledOnly && !opts.JSServerOnly:
		if c.NeedsRestart != nil {
			return ill(http.StatusServiceUnavailable, HealthJetStream, c.NeedsRestart.Error())
		}
		return Health{Status: http.StatusOK}
	case c.LameDuck:
		return ill(http.StatusServiceUnavailable, HealthConnection, "server is in lame duck mode")
	case c.Unlisted != nil:
		return ill(http.StatusServiceUnavailable, HealthConnection, c.Unlisted.Error())
	case opts.JSServerOnly || !c.JetStream:
		return Health{Status: http.StatusOK}
	}
	if err := c.Meta(); err != nil {
		return ill(http.StatusServiceUnavailable, HealthJetStream, err.Error())
	}
	if opts.JSMetaOnly {
		return Health{Status: http.StatusOK}
	}
	return c.judgeStreams(opts)
}

// judgeStreams ignores lasting problems, unless the probe names an account: a rolling restart would
// otherwise wait for ever. Details still show them.
func (c *Conditions) judgeStreams(opts HealthzOptions) Health {
	h := Health{Status: http.StatusOK}
	for _, s := range c.Streams(opts) {
		switch {
		case s.Missing:
			h.Status = http.StatusNotFound
		case !s.Lasting || opts.Account != "":
			h.Status = http.StatusServiceUnavailable
		case !opts.Details:
			continue
		}
		h.Errors = append(h.Errors, s.HealthError)
	}
	if opts.Account != "" {
		return h
	}
	if err := c.Node(); err != nil {
		h.Status = http.StatusServiceUnavailable
		h.Errors = append(h.Errors, HealthError{Type: HealthJetStream, Error: err.Error()})
	}
	return h
}

func ill(status int, kind, text string) Health {
	return Health{Status: status, Errors: []HealthError{{Type: kind, Error: text}}}
}
