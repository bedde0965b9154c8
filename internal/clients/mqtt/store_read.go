package mqtt

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
)

// stored is a message that was read from a stream.
type stored struct {
	subject         string
	seq             uint64
	time            time.Time
	header, payload []byte
}

// lastOf reads the last messages of all subjects that the filters match, in the order of the
// stream. If they do not fit into one answer, the stream has to have one message for each subject.
func (s *store) lastOf(stream string, filters []string) ([]stored, error) {
	all, err := s.lastOfFew(stream, filters)
	if err != errTooMany {
		return all, err
	}
	for _, filter := range filters {
		next := func(from uint64) ([]stored, error) { return s.readFrom(stream, filter, from, pageMessages) }
		if err := eachPage(next, func(m *stored) { all = append(all, *m) }); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// lastOfFew is like lastOf for results that fit into one reply. For larger results it returns
// errTooMany.
func (s *store) lastOfFew(stream string, filters []string) ([]stored, error) {
	return s.read(stream, api.StreamMsgGetRequest{MultiFor: filters, MaxBytes: pageBytes})
}

// readFrom reads a page of up to most messages, beginning at the sequence from. An empty page means
// that there are no more messages.
func (s *store) readFrom(stream, filter string, from uint64, most int) ([]stored, error) {
	return s.read(stream, api.StreamMsgGetRequest{Seq: from, NextFor: filter, Batch: most, MaxBytes: pageBytes})
}

// eachPage calls take for the messages of all pages.
func eachPage(read func(from uint64) ([]stored, error), take func(*stored)) error {
	for from := uint64(1); ; {
		page, err := read(from)
		if err != nil || len(page) == 0 {
			return err
		}
		for i := range page {
			take(&page[i])
		}
		from = page[len(page)-1].seq + 1
	}
}

func (s *store) read(stream string, request api.StreamMsgGetRequest) (found []stored, err error) {
	body := base.JSON(request)
	err = s.patiently(func() error {
		found = nil
		done := make(chan error, 1)
		s.request(s.api+"DIRECT.GET."+stream, nil, body, func(a answer) bool {
			code, text, isStatus := wire.Status(a.header)
			switch {
			case a.err != nil:
			case !isStatus:
				found = append(found, readStored(a))
				return false
			case request.MultiFor != nil && (code == 413 || code == 204 && !isComplete(a)):
				a.err = errTooMany
			case code != 204 && code != 404:
				a.err = fmt.Errorf("read from %s: %s", stream, text)
			}
			done <- a.err
			return true
		})
		return <-done
	})
	if err != nil {
		return nil, err
	}
	return found, nil
}

// isComplete reports whether the final status of a reply says that no requested message is left.
func isComplete(a answer) bool {
	pending, _ := wire.GetHeader(a.header, "Nats-Num-Pending")
	return string(pending) == "0"
}

// errTooMany means that the result does not fit into one reply, which holds the last messages of at
// most 1024 subjects, and about pageBytes bytes.
var errTooMany = errors.New("too many messages")

// The limits of one page of messages that is read from a stream.
const (
	pageMessages = 1000
	pageBytes    = maxWaiting / 2
)

// last reads the last message of a subject. It returns nil if there is none.
func (s *store) last(stream, subj string) (*stored, error) {
	all, err := s.lastOf(stream, []string{subj})
	if err != nil || len(all) == 0 {
		return nil, err
	}
	return &all[0], nil
}

// lastKnown is like last, but reads from the stream's leader. A read by last may come from a
// replica that lacks the most recent messages.
func (s *store) lastKnown(stream, subj string) (*stored, error) {
	var found api.StreamMsgGetResponse
	err := s.do("STREAM.MSG.GET."+stream, api.StreamMsgGetRequest{LastFor: subj}, &found)
	m := found.Message
	switch {
	case errors.Is(err, apierr.JSNoMessageFoundErr):
		return nil, nil
	case err != nil || m == nil:
		return nil, err
	}
	return &stored{subject: m.Subject, seq: m.Sequence, time: m.Time, header: m.Header, payload: m.Data}, nil
}

func readStored(a answer) (m stored) {
	m.header, m.payload = append([]byte(nil), a.header...), append([]byte(nil), a.payload...)
	subj, _ := wire.GetHeader(a.header, "Nats-Subject")
	seq, _ := wire.GetHeader(a.header, "Nats-Sequence")
	stamp, _ := wire.GetHeader(a.header, "Nats-Time-Stamp")
	m.subject = string(subj)
	m.seq, _ = strconv.ParseUint(string(seq), 10, 64)
	m.time, _ = time.Parse(time.RFC3339Nano, string(stamp))
	return m
}
