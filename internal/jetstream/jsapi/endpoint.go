package jsapi

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"weir/internal/auth/account"
	"weir/internal/jetstream"
	"weir/internal/jetstream/jsroute"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
)

// endpoint is one subject of the API.
type endpoint struct {
	// subject is the pattern that follows "$JS.API.". Its wildcards are the arguments: first the
	// stream, then the consumer.
	subject string
	// by is the node that answers.
	by jsroute.Answerer
	// writes means that the request changes something. Such requests about one stream are kept in
	// order.
	writes bool
	// waits means that the call may block while it waits for other nodes or for a commit.
	waits bool
	// repeat says whether the client's server sends the request again when the node that should
	// answer it is lost.
	repeat jsroute.Repeat
	// sees is the barrier that the stream's replica passes before the request is handled.
	sees replica.Level
	// bodyFirst means that an error in the body takes precedence over a missing stream or consumer.
	// On a standalone server that holds for all endpoints.
	bodyFirst bool
	// clustered means that a standalone server refuses the request.
	clustered bool
	// system means that only the system account may use the endpoint. Other accounts get no answer.
	system bool
	// orGlobal opens such an endpoint to the global account, if the configuration has no accounts.
	// No user can log in to the system account then. These endpoints are Weir's own, and answer
	// other accounts with an error.
	orGlobal bool
	// forSystem means that the system account may use the endpoint too, although it has no streams.
	forSystem bool
	// response is the type of the answers. The table omits the prefix and suffix that all types of
	// nats-server share.
	response string
	// failure builds the error response, for endpoints whose error response has additional fields.
	failure func(api.Response) any
	handle  handler
	args    int  // number of wildcards in subject
	rest    bool // the last wildcard is ">"
}

// handler handles a call. If it returns an error, that error is sent as the answer. If it returns
// nil, it has answered or will answer later.
type handler func(*call) *apierr.Error

// endpoints indexes the endpoints by the literal prefix of their subjects.
var endpoints map[string][]*endpoint

func init() { endpoints = indexEndpoints(table()) }

func indexEndpoints(list []*endpoint) map[string][]*endpoint {
	index := make(map[string][]*endpoint, len(list))
	for _, e := range list {
		literal := e.subject
		if i := strings.IndexAny(literal, "*>"); i >= 0 {
			e.args = strings.Count(literal[i:], ".") + 1
			e.rest = strings.HasSuffix(literal, ">")
			literal = literal[:i-1]
		}
		if e.response != "" {
			e.response = documentType("io.nats.jetstream.api.v1.%s_response", e.response)
		}
		index[literal] = append(index[literal], e)
	}
	return index
}

// documentType returns the value of a document's type field. A name that starts with "io.weir." is
// already complete.
func documentType(format, name string) string {
	if strings.HasPrefix(name, "io.weir.") {
		return name
	}
	return fmt.Sprintf(format, name)
}

// RepeatOf returns whether a request to a subject may be sent again. It is jsroute.Config.RepeatOf.
func RepeatOf(subj string) jsroute.Repeat {
	if e, _ := lookUp(subj); e != nil {
		return e.repeat
	}
	return jsroute.Never
}

// find returns the endpoint of a subject and the arguments in the subject, or nil if there is no
// such endpoint.
func find(subj string) (*endpoint, []string) {
	e, tail := lookUp(subj)
	if tail == "" {
		return e, nil
	}
	return e, strings.SplitN(tail[1:], ".", e.args)
}

// lookUp returns the endpoint of a subject, or nil. tail is the subject after the endpoint's
// literal prefix, and is empty or starts with a dot.
func lookUp(subj string) (_ *endpoint, tail string) {
	rest, ok := strings.CutPrefix(subj, api.Prefix)
	if !ok {
		return nil, ""
	}
	for end := 0; end < len(rest); end++ {
		if i := strings.IndexByte(rest[end:], '.'); i < 0 {
			end = len(rest)
		} else {
			end += i
		}
		for _, e := range endpoints[rest[:end]] {
			if e.fits(rest[end:]) {
				return e, rest[end:]
			}
		}
	}
	return nil, ""
}

// fits reports whether the tail of a subject has the endpoint's arguments, none of them empty.
func (e *endpoint) fits(tail string) bool {
	for i := range e.args {
		if tail == "" {
			return false
		}
		tail = tail[1:]
		if e.rest && i == e.args-1 {
			return tail != ""
		}
		arg, _, _ := strings.Cut(tail, ".")
		tail = tail[len(arg):]
		if arg == "" {
			return false
		}
	}
	return tail == ""
}

// onlyReads reports whether a request has no effect but its answer.
func (e *endpoint) onlyReads() bool {
	return e.repeat == jsroute.Harmless || e.repeat == jsroute.HarmlessIfSingle
}

// queue returns the work queue for a call, which provides the ordering that the endpoint needs.
func (e *endpoint) queue(s *Service, c *call) *fairQueue {
	switch {
	case e.waits:
		return s.waiters
	case !e.writes:
		return s.readers
	}
	h := uint32(2166136261) // FNV-1a
	for _, part := range [...]string{c.Account, c.stream()} {
		for i := range len(part) {
			h = (h ^ uint32(part[i])) * 16777619
		}
	}
	return s.writers[h%uint32(len(s.writers))]
}

// call is one request being worked on.
type call struct {
	*jsroute.Request
	svc      *Service
	node     *jetstream.Node
	endpoint *endpoint
	acc      *account.Account
	args     []string
	// absent is the error that replica returns once the stream or consumer is known to be missing.
	// It is nil until then.
	absent *apierr.Error
	// replyHeader is the header of the answer, or nil.
	replyHeader []byte
	begun       time.Time // when the request arrived at this node
	quiet       bool      // no audit advisory is published
	scans       bool      // the call has moved to the scanners
	fetches     bool      // the call has moved to the fetchers
}

// newCall creates the call for a request. It returns nil if the account has no such endpoint.
func (s *Service) newCall(r *jsroute.Request) *call {
	e, args := find(r.Subject)
	acc := s.cfg.Accounts.Expect(r.Account)
	if e == nil || acc == nil || !s.mayUse(e, acc) && !e.orGlobal {
		return nil
	}
	begun := r.Since
	if begun.IsZero() {
		begun = s.cfg.Clock.Now()
	}
	return &call{Request: r, svc: s, node: s.node, endpoint: e, acc: acc, args: args, begun: begun}
}

func (s *Service) mayUse(e *endpoint, acc *account.Account) bool {
	return !e.system || acc.IsSystem() || (e.orGlobal && s.cfg.Accounts.IsOnlyGlobal())
}

// stream and consumer return the names in the subject, or "" if it has none.
func (c *call) stream() string   { return c.arg(0) }
func (c *call) consumer() string { return c.arg(1) }

// replica returns this node's replica of the stream that the subject names. It returns nil and an
// error if wrong is not nil, or else if the stream or consumer is missing. If this node has no
// replica yet, it holds the request and returns nil without an error.
func (c *call) replica(wrong *apierr.Error) (*replica.Stream, *apierr.Error) {
	if err := cmp.Or(wrong, c.absent); err != nil {
		return nil, err
	}
	st := c.node.Stream(c.Account, c.stream())
	if st == nil {
		c.svc.requests.Hold(c.Request)
	}
	return st, nil
}

func (c *call) arg(i int) string {
	if i < len(c.args) {
		return c.args[i]
	}
	return ""
}

// markerHeader is set on requests that the meta leader passes on to the stream's leader for the
// answer. It is only used between nodes, and is removed if a client sets it.
const markerHeader = "Weir-Answer"

func stripMarker(r *jsroute.Request) {
	if len(r.Header) > 0 {
		r.Header = wire.DelHeader(r.Header, markerHeader)
	}
}

// passedOn reports whether the meta leader wants the stream's leader to answer.
func (c *call) passedOn() bool {
	if len(c.Header) == 0 {
		return false
	}
	_, ok := wire.GetHeader(c.Header, markerHeader)
	return ok
}

// authorise returns an error if the account may not make the request.
func (c *call) authorise() *apierr.Error {
	switch {
	case !c.svc.mayUse(c.endpoint, c.acc):
		return apierr.WeirNeedsSystemAccount
	case c.acc.JetStream() == nil && !c.endpoint.system && !(c.endpoint.forSystem && c.acc.IsSystem()):
		return apierr.JSNotEnabledForAccountErr
	case api.LevelTooHigh(c.Header):
		return apierr.JSRequiredApiLevelErr
	case c.endpoint.clustered && c.svc.cfg.Cluster == "":
		return apierr.JSClusterRequiredErr
	}
	return nil
}

// handle calls the endpoint's handler once the stream's replica has passed the endpoint's barrier.
// Without a majority the wait ends after a second, and the handler sees the current state.
func (c *call) handle() *apierr.Error {
	e := c.endpoint
	if e.sees == replica.Local {
		return e.handle(c)
	}
	switch st := c.svc.requests.Stream(c.Account, c.stream()); {
	case st == nil || st.HasReached(e.sees):
	case e.writes || e.waits: // such a call keeps its order, or may block its worker anyway
		_ = st.Await(e.sees)
	case st.Leads() && st.After(e.sees, func() { c.later(func() *apierr.Error { return e.handle(c) }) }):
		return nil
	}
	return e.handle(c)
}
