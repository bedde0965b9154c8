package jsapi

import (
	"fmt"
	"slices"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// maxConfigText bounds each subject, prefix, tag and name in a configuration, as the default of
// max_control_line bounds the subjects of messages. Requests are checked and not the log, so that
// stores and backups with longer texts still open.
const maxConfigText = 4 << 10

// lengths remembers a field of a configuration that has a text above maxConfigText.
type lengths struct{ tooLong string }

func (l *lengths) check(field string, texts ...string) {
	if slices.ContainsFunc(texts, func(text string) bool { return len(text) > maxConfigText }) {
		l.tooLong = fmt.Sprintf("a subject or name in %s is too long, maximum allowed is %d", field, maxConfigText)
	}
}

func (l *lengths) checkOrigin(field string, s *api.StreamSource) {
	if s == nil {
		return
	}
	l.check(field, s.Name, s.FilterSubject)
	for _, t := range s.SubjectTransforms {
		l.check(field+".subject_transforms", t.Source, t.Destination)
	}
	if x := s.External; x != nil {
		l.check(field+".external", x.APIPrefix, x.DeliverPrefix)
	}
	if c := s.Consumer; c != nil {
		l.check(field+".consumer", c.Name, c.DeliverSubject)
	}
}

func checkStreamLengths(cfg *api.StreamConfig) *apierr.Error {
	var l lengths
	l.check("subjects", cfg.Subjects...)
	l.checkOrigin("mirror", cfg.Mirror)
	for _, s := range cfg.Sources {
		l.checkOrigin("sources", s)
	}
	if t := cfg.SubjectTransform; t != nil {
		l.check("subject_transform", t.Source, t.Destination)
	}
	if r := cfg.RePublish; r != nil {
		l.check("republish", r.Source, r.Destination)
	}
	if p := cfg.Placement; p != nil {
		l.check("placement", p.Cluster, p.Preferred)
		l.check("placement", p.Tags...)
	}
	if l.tooLong != "" {
		return apierr.JSStreamInvalidConfigF(l.tooLong)
	}
	return nil
}

// checkConsumerLengths leaves out the filters, because those of MQTT may be as long as a topic.
func checkConsumerLengths(cfg *api.ConsumerConfig) *apierr.Error {
	var l lengths
	l.check(api.DeliverField, cfg.DeliverSubject)
	l.check(api.DeadLetterField, cfg.Metadata[api.DeadLetterField])
	if l.tooLong != "" {
		return apierr.JSConsumerCreateErrF(l.tooLong)
	}
	return nil
}
