package differential

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
)

// exchange is a step with the answers of both servers.
type exchange struct {
	*step
	cluster    bool
	weir, nats *answer
	w, n       int // the error codes; 0 for none
	// before lists the recent steps that changed something.
	before []*step
}

// message reports whether the step publishes a message, rather than a request to the API.
func (x *exchange) message() bool { return !strings.HasPrefix(x.subject, "$JS.API.") }

// movesThere reports whether the answers differ only in that nats-server shows the stream as
// moving.
func (x *exchange) movesThere() bool {
	const at = "body.cluster."
	elsewhere := func(d difference) bool { return !strings.HasPrefix(d.path, at) }
	wanted := func(d difference) bool { return d.path == at+"desired" && d.weir == none }
	differences := compare("", x.weir.document(), x.nats.document())
	return slices.ContainsFunc(differences, wanted) && !slices.ContainsFunc(differences, elsewhere)
}

// to reports whether the step is an API request whose subject begins with verb.
func (x *exchange) to(verb string) bool { return strings.HasPrefix(x.subject, "$JS.API."+verb) }

// asks tells whether the body of an API request has all these pieces.
func (x *exchange) asks(pieces ...string) bool {
	missing := func(piece string) bool { return !strings.Contains(x.body, piece) }
	return !x.message() && !slices.ContainsFunc(pieces, missing)
}

// follows reports whether a recent change was a request for verb whose body contains piece.
func (x *exchange) follows(verb, piece string) bool {
	return slices.ContainsFunc(x.before, func(s *step) bool {
		return strings.HasPrefix(s.subject, "$JS.API."+verb) && strings.Contains(s.body, piece)
	})
}

// accepted tells whether answers differ on purpose. docs/developers/differences.md has the
// reasons.
func (p *Pair) accepted(s *step, weir, nats *answer) bool {
	x := &exchange{step: s, cluster: p.Lag > 0, weir: weir, nats: nats, w: failure(weir), n: failure(nats), before: p.before()}
	return slices.ContainsFunc(onPurpose, func(rule func(*exchange) bool) bool { return rule(x) })
}

// onPurpose has a rule for each kind of difference that is accepted.
var onPurpose = slices.Concat(ofRequests, ofStreams, ofReads)

var ofRequests = []func(*exchange) bool{
	// The text after "invalid JSON:" names Go types, which differ between the programs.
	func(x *exchange) bool { return x.w == badJSON && x.n == badJSON },
	// For a stream that does not exist, a cluster of nats-server returns an empty list of consumers
	// and no error.
	func(x *exchange) bool {
		return x.cluster && x.to("CONSUMER.LIST.") && x.w == streamNotFound && x.n == 0
	},
	// nats-server does not answer the reset of a consumer that does not exist. In a cluster, it
	// also does not answer if a stream to be backed up or a preferred meta leader does not exist.
	func(x *exchange) bool {
		return x.nats.err == "no answer" && (x.w == streamNotFound && (x.to("CONSUMER.RESET.") || x.to("STREAM.SNAPSHOT.")) ||
			x.w == consumerNotFound && x.to("CONSUMER.RESET.") || x.w == noPeers && x.to("META.LEADER.STEPDOWN"))
	},
	// A purge by subject moves a consumer's positions, and with them where a reset begins.
	func(x *exchange) bool {
		return x.to("CONSUMER.RESET.") && x.w == 0 && x.n == 0 && x.follows("STREAM.PURGE.", `"filter"`)
	},
	// Weir reports the bad body of a reset first, where nats-server does not answer.
	func(x *exchange) bool { return x.to("CONSUMER.RESET.") && x.w == badJSON && x.nats.err == "no answer" },
	// A single nats-server does not answer a request that needs a cluster.
	func(x *exchange) bool {
		return !x.cluster && x.as == systemUser && x.w == noCluster && x.nats.err == "no answer"
	},
	// Weir checks the required API level first. nats-server first checks the body of a consumer's
	// creation and, in a cluster, whether the stream exists.
	func(x *exchange) bool {
		return x.w == levelRequired && (x.cluster && x.n == streamNotFound || x.to("CONSUMER.") && x.n == badJSON)
	},
	func(x *exchange) bool {
		return x.to("DIRECT.") && x.header["Nats-Required-Api-Level"] != nil && status(x.weir) == "412" && x.nats.err == "no responders"
	},
	// nats-server lets any account move the streams of other accounts.
	func(x *exchange) bool { return x.to("ACCOUNT.STREAM.") && x.as != systemUser && x.weir.err != "" },
	// Weir refuses a move without a body as a bad request.
	func(x *exchange) bool { return x.to("ACCOUNT.STREAM.MOVE.") && x.w == badRequest && x.n == noPeers },
	// Past the last page, a cluster of nats-server reports a total of no streams.
	func(x *exchange) bool {
		return x.cluster && x.to("STREAM.LIST") && x.asks("offset") && pastTheEnd(x.weir) && pastTheEnd(x.nats)
	},
}

var ofStreams = []func(*exchange) bool{
	// A cluster of nats-server finds some faults only when its servers create the stream. It then
	// deletes the stream, and the answer to that deletion may overtake the error.
	func(x *exchange) bool {
		return x.cluster && x.to("STREAM.CREATE.") && x.w != 0 && len(x.nats.msgs) == 1 &&
			strings.Contains(string(x.nats.msgs[0].Data), "stream_delete_response")
	},
	// Weir's placement error also names the tags that did not match.
	func(x *exchange) bool {
		return x.w == noPeers && x.n == noPeers && x.asks(`"tags"`) && withoutTags(x.weir) == withoutTags(x.nats)
	},
	// nats-server accepts a counter with delete markers, and then does not find the stream after a
	// restart.
	func(x *exchange) bool {
		return x.w == badConfig && x.asks(`"allow_msg_counter":true`, `"subject_delete_marker_ttl"`)
	},
	// A cluster of nats-server seals neither a counter nor a stream with schedules, because sealing
	// would make it discard new messages.
	func(x *exchange) bool {
		return x.cluster && x.w == 0 && x.n == badConfig && x.asks(`"sealed":true`) &&
			(x.asks(`"allow_msg_counter":true`) || x.asks(`"allow_msg_schedules":true`))
	},
	// Weir lets a work queue with schedules discard new messages, and then finds any further fault.
	func(x *exchange) bool {
		return x.n == badConfig && x.asks(`"allow_msg_schedules":true`, `"discard":"new"`, `"retention":"workqueue"`)
	},
	// nats-server checks the account's limits before the rest of the configuration.
	func(x *exchange) bool { return x.w == badConfig && x.n == noMemory },
	func(x *exchange) bool {
		return x.n == tooManyStreams && (x.w == badConfig || x.w == maxBytesRequired || x.w == maxBytesExceeded)
	},
	// If the sources have both of these faults, the servers report different ones.
	func(x *exchange) bool { return x.w == duplicateSource && x.n == tooLargeSource },
	// The servers report different errors for a batch message with the sequence 0.
	func(x *exchange) bool {
		return x.w == incompleteBatch && x.n == tooLargeBatch && x.header.Get("Nats-Batch-Sequence") == "0"
	},
	// After an update that changes the duplicate window, nats-server forgets the ids of removed
	// messages.
	func(x *exchange) bool {
		return x.message() && duplicate(x.weir) && x.n == 0 && x.follows("STREAM.UPDATE.", "")
	},
	// nats-server lets one message hold a schedule and end another schedule.
	func(x *exchange) bool { return x.message() && x.w == badScheduler && x.n == 0 },
	// A replicated stream of nats-server checks the expected last message id after all other
	// conditions, and then refuses messages for some time.
	func(x *exchange) bool {
		return x.cluster && x.header.Get("Nats-Expected-Last-Msg-Id") != "" && (x.w != 0 || duplicate(x.weir)) && (x.n != 0 || duplicate(x.nats))
	},
	// A full replicated stream of nats-server also refuses rollups, and messages that no consumer
	// wants.
	func(x *exchange) bool { return x.cluster && x.message() && x.n == storeFailed && x.w == 0 },
	// On nats-server, an update that adds or removes a placement starts a move, even to where the
	// stream already is.
	func(x *exchange) bool {
		return x.cluster && x.to("STREAM.UPDATE.") && (x.asks(`"placement"`) || x.follows("STREAM.", `"placement"`)) && x.movesThere()
	},
	// nats-server loses a message that arrives just after an update that gave the stream a
	// placement.
	func(x *exchange) bool {
		return x.cluster && x.message() && x.nats.err == "no answer" && len(x.weir.msgs) > 0 && x.follows("STREAM.UPDATE.", `"placement"`)
	},
	// The other servers of a cluster may not know yet that the stream was deleted, or that its
	// subjects changed.
	func(x *exchange) bool {
		silence := func(a *answer) bool { return a.err == "no answer" || a.err == "no responders" }
		return x.cluster && (x.message() || x.to("DIRECT.")) && silence(x.weir) && silence(x.nats) && x.follows("STREAM.", "")
	},
}

var ofReads = []func(*exchange) bool{
	// After a purge, the index of last messages in nats-server can miss a message.
	func(x *exchange) bool {
		return x.reads() && x.w == 0 && wildcardLast(x.step) && (x.n == noMessage || status(x.nats) == "404")
	},
	// Weir follows ADR-52: with no_hdr, no message of a batch has headers.
	func(x *exchange) bool { return x.asks(`"no_hdr":true`) && x.many() },
	// Weir treats an up_to_seq past the last message as no bound, where nats-server answers 404.
	func(x *exchange) bool {
		return x.asks(`"up_to_seq"`) && status(x.nats) == "404" && status(x.weir) != "404"
	},
	// nats-server may also echo such a bound. Weir reports the last existing sequence, so that the
	// next read sees the same state.
	func(x *exchange) bool {
		weir, nats := upTo(x.weir), upTo(x.nats)
		return weir > 0 && weir < nats && x.asks(fmt.Sprintf(`"up_to_seq":%d`, nats)) && len(x.weir.msgs) == len(x.nats.msgs)
	},
}

// tagsTold matches the part of a placement error that names tags.
var tagsTold = regexp.MustCompile(`, tags (not matched|excluded) \[.*?\]`)

// withoutTags is the text of an error of placement, without the tags that it names.
func withoutTags(a *answer) string { return tagsTold.ReplaceAllString(string(a.msgs[0].Data), "") }

// apart reports whether only one server made a change, so that later steps cannot be compared.
func apart(s *step, weir, nats *answer) bool {
	if nats.err == "no answer" && failure(weir) == 0 && !s.reads() {
		return true
	}
	if failure(weir) == 0 && failure(nats) == 0 && duplicate(weir) != duplicate(nats) {
		return true
	}
	return (strings.HasPrefix(s.subject, "$JS.API.STREAM.") || !strings.HasPrefix(s.subject, "$")) && !s.reads() && (failure(weir) == 0) != (failure(nats) == 0)
}

// Error codes of the API.
const (
	badRequest       = 10003
	noPeers          = 10005
	noCluster        = 10010
	consumerNotFound = 10014
	badJSON          = 10025
	tooManyStreams   = 10027
	noMemory         = 10028
	noMessage        = 10037
	badConfig        = 10052
	nameInUse        = 10058
	streamNotFound   = 10059
	storeFailed      = 10077
	tooLargeSource   = 10046
	duplicateSource  = 10140
	badScheduler     = 10212
	maxBytesRequired = 10113
	maxBytesExceeded = 10122
	incompleteBatch  = 10176
	levelRequired    = 10185
	tooLargeBatch    = 10199
)

// pastTheEnd reports whether an answer is a list without streams.
func pastTheEnd(a *answer) bool {
	var doc struct{ Streams []json.RawMessage }
	return len(a.msgs) == 1 && json.Unmarshal(a.msgs[0].Data, &doc) == nil && len(doc.Streams) == 0
}

// duplicate reports whether a message was acknowledged as a duplicate.
func duplicate(a *answer) bool {
	var doc struct{ Duplicate bool }
	return len(a.msgs) == 1 && json.Unmarshal(a.msgs[0].Data, &doc) == nil && doc.Duplicate
}

// wildcardLast tells whether a get is for the last message of many subjects.
func wildcardLast(s *step) bool {
	var req struct {
		Last string `json:"last_by_subj"`
	}
	return json.Unmarshal([]byte(s.body), &req) == nil && strings.ContainsAny(req.Last, "*>")
}

// failure is the error code of an answer, 0 if it is none.
func failure(a *answer) int {
	if len(a.msgs) != 1 {
		return 0
	}
	var doc struct {
		Error struct {
			Code int `json:"err_code"`
		} `json:"error"`
	}
	_ = json.Unmarshal(a.msgs[0].Data, &doc) // a body that is not JSON is no error either
	return doc.Error.Code
}

// status returns the status code of the answer to a direct get, or "" for a message.
func status(a *answer) string {
	if len(a.msgs) == 0 {
		return ""
	}
	return statusOf(a.msgs[0])
}

// upTo returns the sequence up to which a batch was read, or 0 if its last message does not say.
func upTo(a *answer) uint64 {
	if len(a.msgs) == 0 {
		return 0
	}
	seq, _ := strconv.ParseUint(a.msgs[len(a.msgs)-1].Header.Get("Nats-UpTo-Sequence"), 10, 64)
	return seq
}

func statusOf(m *nats.Msg) string { return m.Header.Get("Status") }

// chosen lists the accepted differences of creates, configured values and reconnects. Each pattern
// is matched against "test: path: Weir's value | that of nats-server".
var chosen = []*regexp.Regexp{
	// Weir always syncs, has its own routes and compression between servers, and no default limit.
	regexp.MustCompile(`: /jsz\.config\.(sync_always|compress_ok): |: /varz\.cluster\.pool_size: `),
	regexp.MustCompile(`: /jsz\.limits\.default_max_consumers: \(none\) `),
	// nats-server shows the cluster's deadline for these links.
	regexp.MustCompile(`: /varz\.(gateway|leaf)\.write_deadline: `),
	// nats-server takes one second if these timeouts have a unit.
	regexp.MustCompile(`: /varz\.(mqtt|websocket)\.auth_timeout: \S+ \| 1$`),
	// nats-server shows client_advertise as its address. Weir shows the listener, to which
	// "weir status" connects.
	regexp.MustCompile(`/advertised[^:]*: /varz\.host: `),
	// Weir shows an advertised address as it uses it, without brackets or spaces.
	regexp.MustCompile(`\.advertise: (::1 \| \[::1\]|localhost:\d+ \|  localhost:\d+ )$`),
	// The next server of a client cannot know whether the pull or its messages were lost, so
	// it reports the pull as ended, although the consumer may still serve it. Go and JavaScript
	// have given it up, and need no status.
	regexp.MustCompile(`/((java|python3)/(waits|ephemeral)|(rust|unknown)/(waits|ephemeral|pulls)): after\.idle: \[408 4\] \| \[\]$`),
	// A new pull replaces that of the old connection, because the client has no room for both.
	regexp.MustCompile(`/pulls: after\.num_waiting: 1 \| 2$`),
	// An ordered reader gets its next heartbeat at once, to notice a gap. Some libraries notice one
	// only at a message, and get their last delivery again; see pulls.NeedsLastAgain.
	regexp.MustCompile(`/ordered: after\.idle: \[100\] \| \[\]$`),
	regexp.MustCompile(`/(nats\.js|java|go)/ordered: after\.idle: \[before as 1 100\] \| \[\]$`),
}

func isChosen(test string, d difference) bool {
	text := fmt.Sprintf("%s: %s: %s | %s", test, d.path, d.weir, d.nats)
	return slices.ContainsFunc(chosen, func(pattern *regexp.Regexp) bool { return pattern.MatchString(text) })
}
