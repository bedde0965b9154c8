package configured

import (
	"cmp"
	"slices"

	"weir/internal/config"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
	"weir/internal/state/stream"
)

// entry is a stream or consumer of the configuration, and what the service knows of it.
type entry struct {
	name             Name
	creation, update Request
	invalid          error // why the API would refuse it on any server

	seen    bool // it has existed since the last start or reload
	finding *Finding
}

type streamEntry struct {
	entry
	file, want api.StreamConfig // without and with the API's defaults
	consumers  []*consumerEntry

	searched, saved bool // the bucket has answered; it has the stream
}

type consumerEntry struct {
	entry
	file api.ConsumerConfig
	have *api.ConsumerConfig // as it was last seen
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
	return slices.Concat(origins, mirrors)
}

func newStreamEntry(s *config.Stream) *streamEntry {
	name, body := s.Config.Name, encode(keysOf(s.Config))
	e := &streamEntry{file: s.Config, entry: entry{
		name:     Name{Account: s.Account, Stream: name},
		creation: Request{api.Prefix + "STREAM.CREATE." + name, body}, update: Request{api.Prefix + "STREAM.UPDATE." + name, body},
	}}
	var refused *apierr.Error
	e.want, refused = stream.Check(s.Config, stream.Limits{}, false)
	e.invalid = asError(refused)
	for _, c := range s.Consumers {
		request := func(action string) Request {
			body := encode(map[string]any{"stream_name": name, "action": action, "config": keysOf(c.Config)})
			return Request{api.Prefix + "CONSUMER.CREATE." + name + "." + c.Config.Name, body}
		}
		_, refused := checkConsumer(c.Config, &e.want)
		e.consumers = append(e.consumers, &consumerEntry{file: c.Config, entry: entry{
			name: Name{s.Account, name, c.Config.Name}, creation: request(api.ActionCreate), update: request(api.ActionUpdate), invalid: asError(refused),
		}})
	}
	return e
}

// checkConsumer returns the configuration of a consumer with the API's defaults.
func checkConsumer(file api.ConsumerConfig, of *api.StreamConfig) (api.ConsumerConfig, *apierr.Error) {
	want, refused := consumer.Check(file, of, consumer.Limits{Relaxed: true}, false)
	if refused == nil {
		_, refused = consumer.ParseOptions(&want)
	}
	return want, refused
}

func asError(refused *apierr.Error) error {
	if refused == nil {
		return nil
	}
	return refused
}

func (e *entry) appendTo(list []Finding) []Finding {
	if e.finding == nil {
		return list
	}
	return append(list, *e.finding)
}

func (e *entry) missing(why Reason, err error) *Finding {
	f := &Finding{Name: e.name, Missing: why, Err: err}
	if why != Refused && e.invalid == nil {
		f.Remedy = e.creation
	}
	return f
}

// differing returns nil without differences. refused is the API's objection to an update.
func (e *entry) differing(differences []string, refused *apierr.Error) *Finding {
	if len(differences) == 0 {
		return nil
	}
	f := &Finding{Name: e.name, Differences: differences, Err: asError(refused)}
	if refused == nil {
		f.Remedy = e.update
	}
	return f
}

// compare leaves out the defaults that depend on the limits of a server or on another stream.
func (e *streamEntry) compare(have *api.StreamConfig) *Finding {
	want, refused := stream.CheckUpdate(have, e.file, stream.Limits{}, false)
	want.MirrorDirect = have.MirrorDirect
	if e.file.Duplicates == 0 {
		want.Duplicates = have.Duplicates
	}
	return e.differing(differences(*have, want), refused)
}

// compare leaves out a pause, and the defaults that depend on the limits of a server or an account.
func (e *consumerEntry) compare(have *api.ConsumerConfig, of *api.StreamConfig) *Finding {
	want, refused := checkConsumer(e.file, of)
	if refused == nil {
		asked, _ := consumer.ParseOptions(&want) // checkConsumer has parsed them
		_, refused = consumer.CheckUpdate(have, &e.file, want)
		if old, unknown := consumer.ParseOptions(have); unknown == nil {
			refused = cmp.Or(refused, consumer.FollowOptions(old, asked))
		}
	}
	want.PauseUntil = have.PauseUntil
	want.MaxAckPending = cmp.Or(e.file.MaxAckPending, have.MaxAckPending)
	want.MaxRequestBatch = cmp.Or(e.file.MaxRequestBatch, have.MaxRequestBatch)
	return e.differing(differences(*have, want), refused)
}
