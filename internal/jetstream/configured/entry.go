package configured

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
	"weir/internal/state/stream"
)

// entry is a stream or consumer of the file, beside the one that exists.
type entry struct {
	Change
	wording config.Wording
	// resets is wording, but empty in a server: under a limit that changes a default, its status
	// would warn of a null for ever.
	resets  config.Wording
	invalid error // why the API would refuse it on any server
	unknown error // why the file lacks its settings, which also makes it invalid
}

// In both kinds of entries, file is without the API's defaults, and have is nil if it is missing.
// asked is have with the settings that the file names, and next is the result of all steps.
type streamEntry struct {
	entry
	file, asked, next api.StreamConfig
	have              *api.StreamConfig
	consumers         []*consumerEntry
	copies            []*streamEntry // the streams of the file that mirror or source it
}

type consumerEntry struct {
	entry
	file, asked, next api.ConsumerConfig
	have              *api.ConsumerConfig
}

func (p *planner) newEntry(name Name, title string, pos config.Pos, w config.Wording, unknown error, refused *apierr.Error) entry {
	e := entry{Change: Change{Name: name, Title: title, pos: pos}, wording: w, unknown: unknown, invalid: cmp.Or(unknown, asError(refused))}
	if s := p.Streams[name.Stream]; s != nil {
		e.Size = s.Size
	}
	if !p.ofServer {
		e.refuse(e.invalid)
		e.resets = w
	}
	return e
}

// read compares a stream and its consumers.
func (p *planner) read(s *config.Stream) *streamEntry {
	file := s.Config.Finished() // the file may include the info of a stream that was not finished
	// The info of a sealed stream or a former mirror has a setting that no new stream may have.
	file.MirrorDirect = file.MirrorDirect && file.Mirror != nil
	unsealed := file
	unsealed.Sealed = false
	want, refused := stream.Check(unsealed, stream.Limits{}, false)
	if refused == nil && want.Replicas > 1 && p.Standalone {
		refused = apierr.JSStreamReplicasNotSupportedErr
	}
	title := "stream " + file.Name
	if bucket := s.Wording().Bucket; bucket != "" {
		title = "bucket " + bucket
	}
	e := &streamEntry{file: file, asked: file, next: want}
	e.entry = p.newEntry(Name{Account: s.Account, Stream: file.Name}, title, s.Pos(), s.Wording(), s.Unknown, refused)
	if have := p.Streams[e.Stream]; have != nil {
		e.have = new(have.Config.Finished())
		e.compare()
	} else {
		if file.Sealed {
			e.invalid = cmp.Or(e.invalid, errSealed)
		}
		p.missing(&e.entry, file, streamRequest("CREATE", file))
	}
	if file.Replicas == 0 && !p.Standalone { // the cluster chooses the number, or has chosen it
		want.Replicas = stream.DefaultReplicas
		if e.have != nil {
			want.Replicas = e.have.Replicas
		}
	}
	for i := 0; i < len(s.Consumers) && (e.have != nil || refused == nil); i++ {
		e.consumers = append(e.consumers, p.readConsumer(&s.Consumers[i], e, &want))
	}
	return e
}

func (p *planner) readConsumer(c *config.Consumer, of *streamEntry, want *api.StreamConfig) *consumerEntry {
	_, refused := checkConsumer(c.Config, want)
	e := &consumerEntry{file: c.Config, next: c.Config}
	name := Name{of.Account, of.Stream, c.Config.Name}
	e.entry = p.newEntry(name, "consumer "+name.Stream+" > "+name.Consumer, c.Pos(), c.Wording(), c.Unknown, refused)
	limits := &of.next
	if !of.Creates {
		e.have = p.Streams[e.Stream].Consumers[e.Consumer]
	}
	if p.ofServer { // it does not change the stream
		limits = cmp.Or(of.have, limits)
	}
	if e.have != nil {
		e.compare(limits)
	} else {
		p.missing(&e.entry, e.file, consumerRequest(e.Stream, api.ActionCreate, withLimitsOf(limits, e.file)))
	}
	if to := e.next.Metadata[consumer.DeadLetterOption]; to != "" && e.changes() {
		p.letters = append(p.letters, to)
	}
	return e
}

// missing describes the creation of an entry.
func (p *planner) missing(e *entry, file any, creation Request) {
	e.Creates, e.Obstacle, e.Remedy = true, p.Obstacles[e.Name], creation
	if e.invalid != nil {
		e.Obstacle, e.Remedy = Obstacle{Refused, e.invalid}, Request{}
		e.refuse(e.invalid)
	}
	settings := settingsOf(file)
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if e.wording.Names(key) {
			e.Differences = append(e.Differences, Difference{Key: e.wording.Key(key), Want: asWritten(e.wording, key, settings[key]), setting: key})
		}
	}
}

func streamRequest(verb string, cfg api.StreamConfig) Request {
	return Request{api.Prefix + "STREAM." + verb + "." + cfg.Name, encode(keysOf(cfg))}
}

// withRemovals returns the metadata of an update that leads from have to next. Only an empty value
// removes one of the options.
func withRemovals(have, next map[string]string, options []string) map[string]string {
	next = maps.Clone(next)
	for _, key := range options {
		if have[key] != "" && next[key] == "" {
			base.Put(&next, key, "")
		}
	}
	return next
}

// update returns the request that gives an existing stream a configuration.
func (e *streamEntry) update(cfg api.StreamConfig) Request {
	cfg.Metadata = withRemovals(e.have.Metadata, cfg.Metadata, stream.OptionKeys())
	return streamRequest("UPDATE", cfg)
}

// update returns the request that gives an existing consumer a configuration.
func (e *consumerEntry) update(cfg api.ConsumerConfig) Request {
	cfg.Metadata = withRemovals(e.have.Metadata, cfg.Metadata, consumer.OptionKeys())
	return consumerRequest(e.Stream, api.ActionUpdate, cfg)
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

// differing describes the update of an entry. refused is the API's objection to it.
func (e *entry) differing(differences []Difference, update Request, refused *apierr.Error) {
	if e.unknown != nil {
		e.refuse(e.unknown)
		return
	}
	e.Differences = differences
	if slices.ContainsFunc(differences, func(d Difference) bool { return !d.Unnamed }) {
		e.refuse(asError(refused))
		if refused == nil {
			e.Remedy = update
		}
	}
}

// compare leaves out the defaults that depend on the limits of a server or on another stream. Its
// update changes only the settings that the file names.
func (e *streamEntry) compare() {
	file, have := e.file, e.have
	file.MirrorDirect = have.MirrorDirect
	file.Replicas = cmp.Or(file.Replicas, have.Replicas)
	file.Mirror, file.Sources = withTimesOf(have, file.Mirror), nil
	for _, from := range e.file.Sources {
		file.Sources = append(file.Sources, withTimesOf(have, from))
	}
	if file.Duplicates == 0 && !e.resets.Names("duplicate_window") && (file.MaxAge == 0 || have.Duplicates <= file.MaxAge) {
		file.Duplicates = have.Duplicates
	}
	asked, unreadable := overlay(*have, file, func(setting string) bool {
		// The window must fit into max_age, and a bucket's marker_ttl needs TTLs.
		return e.wording.Names(setting) || setting == applyMark || setting == "duplicate_window" || (setting == "allow_msg_ttl" && file.AllowMsgTTL)
	})
	asked.Mirror = withTimesOf(have, asked.Mirror)
	next, refused := stream.CheckUpdate(have, asked, stream.Limits{}, false)
	alone, _ := stream.CheckUpdate(have, file, stream.Limits{}, false) // no request asks for that
	e.asked, e.next = asked, next
	e.differing(differences(e.wording, *have, next, alone), e.update(asked), cmp.Or(unreadable, refused))
}

// compare leaves out a pause, and the defaults that depend on the limits of a server or an account.
// Its update changes only the settings that the file names.
func (e *consumerEntry) compare(of *api.StreamConfig) {
	file, have := e.file, e.have
	keepUnnamed := func(cfg *api.ConsumerConfig) {
		cfg.PauseUntil = have.PauseUntil
		if e.file.MaxAckPending == 0 && !e.resets.Names("max_ack_pending") {
			cfg.MaxAckPending = have.MaxAckPending
		}
		if e.file.MaxRequestBatch == 0 && !e.resets.Names("max_batch") {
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
	e.asked, e.next = withLimitsOf(of, asked), next
	e.differing(differences(e.wording, *have, next, alone), e.update(e.asked), cmp.Or(unreadable, refused))
	if want := e.file.PauseUntil; want != nil && e.resets.Names("pause_until") && (have.PauseUntil == nil || !have.PauseUntil.Equal(*want)) {
		e.Differences = append(e.Differences, Difference{Key: "pause_until", Want: show("", want), Unnamed: true, Note: "only a new consumer takes it; use nats consumer pause"})
	}
}
