package configured

import (
	"fmt"
	"slices"

	"weir/internal/config"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
)

// Check returns the streams and consumers of a configuration that the API would refuse, as a
// config.Errors. It needs no server, so it knows neither limits nor the streams that exist.
func Check(file *config.Config) error { return check(file.JetStream.Streams, file.Cluster.Enabled()) }

func check(streams []config.Stream, clustered bool) error {
	var faults config.Errors
	var valid []*streamEntry
	for _, s := range streams {
		e := newStreamEntry(&s)
		if e.invalid == nil && e.want.Replicas > 1 && !clustered {
			e.invalid = apierr.JSStreamReplicasNotSupportedErr
		}
		if e.invalid != nil {
			faults.Addf(s.Pos(), "stream %q: %v", s.Config.Name, e.invalid)
			continue
		}
		if i := slices.IndexFunc(valid, e.overlaps); i >= 0 {
			faults.Addf(s.Pos(), "stream %q: its subjects overlap with those of stream %q", s.Config.Name, valid[i].name.Stream)
		}
		valid = append(valid, e)
		for i, c := range e.consumers {
			if c.invalid != nil {
				faults.Addf(s.Consumers[i].Pos(), "consumer %q: %v", c.name.Consumer, c.invalid)
			} else if j := slices.IndexFunc(e.consumers[:i], c.overlaps); j >= 0 && e.want.Retention == api.WorkQueueRetention {
				faults.Addf(s.Consumers[i].Pos(), "consumer %q: on a work queue it needs a filter that does not overlap with consumer %q", c.name.Consumer, e.consumers[j].name.Consumer)
			}
		}
	}
	return faults.Err()
}

// Warnings names the consumers that the API would refuse for their dead letters, if the streams of
// the configuration were the only ones.
func Warnings(file *config.Config) (list []string) {
	all := entriesOf(file.JetStream.Streams)
	for _, s := range file.JetStream.Streams {
		for i, c := range newStreamEntry(&s).consumers {
			to := c.file.Metadata[consumer.DeadLetterOption]
			if to == "" || c.invalid != nil {
				continue
			}
			var taking []string
			for _, e := range all {
				if e.name.Account == s.Account && overlap(e.want.Subjects, []string{to}) {
					taking = append(taking, e.name.Stream)
				}
			}
			if err := c.checkLetters(to, taking); err != nil {
				list = append(list, fmt.Sprintf("%s: consumer %q cannot be created with the streams of this file: %v", s.Consumers[i].Pos(), c.name.Consumer, err))
			}
		}
	}
	return list
}

func (e *streamEntry) overlaps(other *streamEntry) bool {
	return e.name.Account == other.name.Account && overlap(e.want.Subjects, other.want.Subjects)
}

func (e *consumerEntry) overlaps(other *consumerEntry) bool {
	return other.invalid == nil && filtersOverlap(&e.file, &other.file)
}

func filtersOverlap(a, b *api.ConsumerConfig) bool {
	return len(a.Filters()) == 0 || len(b.Filters()) == 0 || overlap(a.Filters(), b.Filters())
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(own string) bool {
		return slices.ContainsFunc(b, func(theirs string) bool { return subject.Overlap(own, theirs) })
	})
}
