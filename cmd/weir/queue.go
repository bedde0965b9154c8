package main

import (
	"cmp"
	"errors"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
)

// queue is a consumer as the general requests of the JetStream API describe it.
type queue struct {
	*session
	*api.ConsumerInfo
}

func (s *session) queue(stream, name string) (*queue, error) {
	q := &queue{s, new(api.ConsumerInfo)}
	return q, s.ask("CONSUMER.INFO."+stream+"."+name, struct{}{}, q.ConsumerInfo)
}

// queuesOf returns the durable consumers of a stream that take acks, and the names of the consumers
// that have not answered.
func (s *session) queuesOf(stream string) (list []*queue, missing []string, err error) {
	for offset := 0; ; {
		var page api.ConsumerListResponse
		if err := s.ask("CONSUMER.LIST."+stream, api.PagedRequest{Offset: offset}, &page); err != nil {
			return nil, nil, err
		}
		for _, info := range page.Consumers {
			if c := info.Config; c != nil && c.AckPolicy != api.AckNone && (c.Durable != "" || c.InactiveThreshold == 0) {
				list = append(list, &queue{s, info})
			}
		}
		missing, offset = append(missing, page.Missing...), offset+page.Limit
		if offset >= page.Total || page.Limit == 0 {
			return list, missing, nil
		}
	}
}

// streamNames returns the streams that take a subject, or all for "".
func (s *session) streamNames(on string) (names []string, err error) {
	for {
		var page api.StreamNamesResponse
		err := s.ask("STREAM.NAMES", map[string]any{"subject": on, "offset": len(names)}, &page)
		names = append(names, page.Streams...)
		if err != nil || len(names) >= page.Total || len(page.Streams) == 0 {
			return names, err
		}
	}
}

func (q *queue) takes(literal string) bool {
	return subject.NewFilter(q.Config.Filters()...).Match(literal)
}

func (q *queue) letterSubject() string { return q.Config.Metadata[consumer.DeadLetterOption] }

// letterStream returns the stream that stores the queue's dead letters, or "".
func (q *queue) letterStream() (string, error) {
	if q.letterSubject() == "" {
		return "", nil
	}
	names, err := q.streamNames(q.letterSubject())
	return cmp.Or(names...), err
}

// message returns a message of a stream, or nil if there is none.
func (s *session) message(stream string, req api.StreamMsgGetRequest) (*api.StoredMsg, error) {
	var stored api.StreamMsgGetResponse
	if err := s.ask("STREAM.MSG.GET."+stream, req, &stored); err != nil && !errors.Is(err, apierr.JSNoMessageFoundErr) {
		return nil, err
	}
	return stored.Message, nil
}

// requestsAtOnce bounds the requests that a command has under way.
const requestsAtOnce = 16
