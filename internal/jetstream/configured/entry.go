package configured

import (
	"cmp"
	"slices"
	"strings"

	"weir/internal/config"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
	"weir/internal/state/stream"
)

// entry is a stream or consumer of the configuration, and what the service knows of it.
type entry struct {
	name     Name
	wording  config.Wording
	creation Request
	invalid  error // why the API would refuse it on any server
	unknown  error // why the file lacks its settings, which also makes it invalid

	seen    bool // it has existed since the last start or reload
	finding *Finding
}

type streamEntry struct {
	entry
	file, want api.StreamConfig // without and with the API's defaults
	consumers  []*consumerEntry
	copies     []*streamEntry // the streams of the file that mirror or source it
	origins    []*origin

	created  int64        // when the first stream of this name that the plan has seen was created
	awaiting api.Awaiting // as of the last round

	searched, saved bool // the bucket has answered; it has the stream
}

type consumerEntry struct {
	entry
	file api.ConsumerConfig
	have *api.ConsumerConfig // as it was last seen
	next api.ConsumerConfig  // the result of its creation or update
}

// entriesOf lists mirrors last, because a new mirror takes a setting from its origin.
func entriesOf(streams []config.Stream) []*streamEntry {
	var origins, mirrors []*streamEntry
	for i := range streams {
		if e := newStreamEntry(&streams[i]); e.file.Mirror == nil {
			origins = append(origins, e)
		} else {
			mirrors = append(mirrors, e)
		}
	}
	all := slices.Concat(origins, mirrors)
	linkCopies(all)
	return all
}

func newStreamEntry(s *config.Stream) *streamEntry {
	name := s.Config.Name
	// The file may include the info of a stream that was not finished.
	e := &streamEntry{file: s.Config.Finished(), entry: entry{name: Name{Account: s.Account, Stream: name}, unknown: s.Unknown, wording: s.Wording()}}
	var refused *apierr.Error
	// The info of a sealed stream or a former mirror has a setting that no new stream may have.
	e.file.MirrorDirect = e.file.MirrorDirect && e.file.Mirror != nil
	unsealed := e.file
	unsealed.Sealed = false
	e.want, refused = stream.Check(unsealed, stream.Limits{}, false)
	e.invalid = cmp.Or(s.Unknown, asError(refused))
	for _, c := range s.Consumers {
		_, refused := checkConsumer(c.Config, &e.want)
		e.consumers = append(e.consumers, &consumerEntry{file: c.Config, next: c.Config, entry: entry{
			name: Name{s.Account, name, c.Config.Name}, creation: consumerRequest(name, api.ActionCreate, c.Config),
			invalid: cmp.Or(c.Unknown, asError(refused)), unknown: c.Unknown, wording: c.Wording(),
		}})
	}
	return e
}

func streamRequest(verb string, cfg api.StreamConfig) Request {
	return Request{api.Prefix + "STREAM." + verb + "." + cfg.Name, encode(keysOf(cfg))}
}

func consumerRequest(stream, action string, cfg api.ConsumerConfig) Request {
	body := encode(map[string]any{"stream_name": stream, "action": action, "config": keysOf(cfg)})
	return Request{api.Prefix + "CONSUMER.CREATE." + stream + "." + cfg.Name, body}
}

// checkConsumer returns the configuration of a consumer with the API's defaults.
func checkConsumer(file api.ConsumerConfig, of *api.StreamConfig) (api.ConsumerConfig, *apierr.Error) {
	want, refused := consumer.Check(file, of, consumer.Limits{Relaxed: true}, false)
	if refused == nil {
		_, refused = consumer.ParseOptions(&want)
	}
	return want, refused
}

// withLimitsOf fills in the defaults of a stream, which may get them only after its consumers.
func withLimitsOf(of *api.StreamConfig, cfg api.ConsumerConfig) api.ConsumerConfig {
	cfg.MaxAckPending = cmp.Or(cfg.MaxAckPending, of.ConsumerLimits.MaxAckPending)
	cfg.InactiveThreshold = cmp.Or(cfg.InactiveThreshold, max(of.ConsumerLimits.InactiveThreshold, 0))
	return cfg
}

func asError(refused *apierr.Error) error {
	if refused == nil {
		return nil
	}
	return refused
}

func (e *entry) appendTo(list []Finding, meanwhile string) []Finding {
	if e.finding == nil {
		return list
	}
	f := *e.finding
	f.Meanwhile = meanwhile
	return append(list, f)
}

func (e *entry) missing(why Reason, err error) *Finding {
	f := &Finding{Name: e.name, Missing: why, Err: err}
	if why != Refused && e.invalid == nil {
		f.Remedy = e.creation
	}
	return f
}

// differing returns nil without differences. refused is the API's objection to the update.
func (e *entry) differing(differences []Difference, update Request, refused *apierr.Error) *Finding {
	if e.unknown != nil {
		return &Finding{Name: e.name, Err: e.unknown}
	}
	if len(differences) == 0 {
		return nil
	}
	f := &Finding{Name: e.name, Differences: differences, Err: asError(refused)}
	if !slices.ContainsFunc(differences, func(d Difference) bool { return !d.Unnamed }) {
		f.Err = nil
	} else if refused == nil {
		f.Remedy = update
	}
	return f
}

// resetting says whether a setting without a value goes back to a default that limits may change.
type resetting func(setting string) bool

// resetsNone is for the status, which would otherwise warn for ever under such a limit.
func resetsNone(string) bool { return false }

// compare leaves out the defaults that depend on the limits of a server or on another stream. Its
// update changes only the settings that the file names, and next is the result.
func (e *streamEntry) compare(have *api.StreamConfig, resets resetting) (f *Finding, next api.StreamConfig) {
	file, awaiting := e.file, have.Awaiting()
	have = new(have.Finished())
	file.MirrorDirect = have.MirrorDirect
	file.Mirror, file.Sources = withTimesOf(have, file.Mirror), nil
	for _, from := range e.file.Sources {
		file.Sources = append(file.Sources, withTimesOf(have, from))
	}
	if file.Duplicates == 0 && !resets("duplicate_window") && (file.MaxAge == 0 || have.Duplicates <= file.MaxAge) {
		file.Duplicates = have.Duplicates
	}
	asked, unreadable := overlay(*have, file, func(setting string) bool {
		// The window must fit into max_age, and a bucket's marker_ttl needs TTLs.
		return e.wording.Names(setting) || setting == "duplicate_window" || (setting == "allow_msg_ttl" && file.AllowMsgTTL)
	})
	asked.Mirror = withTimesOf(have, asked.Mirror)
	next, refused := stream.CheckUpdate(have, asked, stream.Limits{}, false)
	alone, _ := stream.CheckUpdate(have, file, stream.Limits{}, false) // no request asks for that
	list := differences(e.wording, *have, next, alone, deletingSettings(have, &next))
	return e.differing(list, streamRequest("UPDATE", asked.WithAwaiting(awaiting)), cmp.Or(unreadable, refused)), next
}

// compare leaves out a pause, and the defaults that depend on the limits of a server or an account.
// Its update changes only the settings that the file names.
func (e *consumerEntry) compare(have *api.ConsumerConfig, of *api.StreamConfig, resets resetting) *Finding {
	file := e.file
	keepUnnamed := func(cfg *api.ConsumerConfig) {
		cfg.PauseUntil = have.PauseUntil
		if e.file.MaxAckPending == 0 && !resets("max_ack_pending") {
			cfg.MaxAckPending = have.MaxAckPending
		}
		if e.file.MaxRequestBatch == 0 && !resets("max_batch") {
			cfg.MaxRequestBatch = have.MaxRequestBatch
		}
	}
	keepUnnamed(&file)
	namesFilter := e.wording.Names("filter_subject") || e.wording.Names("filter_subjects")
	asked, unreadable := overlay(*have, file, func(setting string) bool {
		return e.wording.Names(setting) || setting == "name" || setting == "durable_name" || (namesFilter && strings.HasPrefix(setting, "filter_"))
	})
	next, refused := checkConsumer(asked, of)
	if refused == nil {
		options, _ := consumer.ParseOptions(&next) // checkConsumer has parsed them
		_, refused = consumer.CheckUpdate(have, &asked, next)
		stored, _ := overlay(*have, file, func(string) bool { return false }) // without the status keys of an info
		if old, unknown := consumer.ParseOptions(&stored); unknown == nil {
			refused = cmp.Or(refused, consumer.FollowOptions(old, options))
		}
	}
	alone, _ := checkConsumer(file, of) // no request asks for that
	keepUnnamed(&next)
	keepUnnamed(&alone)
	if len(next.BackOff) > 0 && !e.wording.Names("backoff") && file.AckWait != 0 && file.AckWait != next.AckWait {
		next.AckWait = file.AckWait
		refused = cmp.Or(refused, apierr.JSConsumerCreateErrF(`its backoff replaces ack_wait: add "backoff: null", or remove ack_wait`))
	}
	e.next = next
	list := differences(e.wording, *have, next, alone, releasingSettings(have, &next, of))
	return e.differing(list, consumerRequest(e.name.Stream, api.ActionUpdate, withLimitsOf(of, asked)), cmp.Or(unreadable, refused))
}
