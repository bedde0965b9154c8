package console

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
)

const (
	// minScan is the smallest window that is worth a batch. The newest messages are read in smaller
	// windows, and so come from the stream's leader; a replica that answers direct gets may be
	// behind.
	minScan      = 1000
	maxScan      = 10_000
	maxScanBytes = 8 << 20
)

// scan is the form of window for a text search in a stream that allows direct gets, where one
// request brings many messages. The matching messages are then read again singly, since a batch
// adds headers.
func (s *streamReader) scan(ctx context.Context, from, to uint64, q *searched) ([]*shownMessage, error) {
	var suits []uint64
	text := bytes.ToLower([]byte(q.Text))
	for from < to {
		request := map[string]any{
			"seq": from, "next_by_subj": cmp.Or(q.Subject, ">"), "batch": min(to-from, maxScan), "max_bytes": maxScanBytes,
		}
		next := to // where to continue if no message arrives
		err := s.getMany(ctx, request, func(seq uint64, m *nats.Msg) bool {
			next = min(seq+1, to)
			if seq < to && hasText(m, text) {
				suits = append(suits, seq)
			}
			return seq < to
		})
		if err != nil {
			return nil, err
		}
		from = next
	}
	return s.load(ctx, suits, q)
}

// getMany makes a direct get that has many answers. It passes each message and its sequence to
// take, until take returns false.
func (s *streamReader) getMany(ctx context.Context, request map[string]any, take func(seq uint64, m *nats.Msg) bool) error {
	ctx, forget := s.login.refusals.watch(ctx, s.direct)
	defer forget()
	ctx, cancel := context.WithTimeout(ctx, 2*patience)
	defer cancel()
	inbox := s.login.nc.NewInbox()
	sub, err := s.login.nc.SubscribeSync(inbox)
	if err != nil {
		return err
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection may be closed
	if err := s.login.nc.PublishRequest(s.direct, inbox, base.JSON(request)); err != nil {
		return err
	}
	for {
		m, err := sub.NextMsgWithContext(ctx)
		if err != nil {
			return explain(ctx, err)
		}
		seq, err := strconv.ParseUint(added(m, nats.JSSequence), 10, 64)
		if err != nil { // the status that ends the batch
			if status := added(m, "Status"); status != "204" && status != "404" {
				return fmt.Errorf("direct get: %s %s", status, added(m, "Description"))
			}
			return nil
		}
		if !take(seq, m) {
			return nil
		}
	}
}

// added returns the value of a header that the server added to an answer. The added headers follow
// the stored message's headers, which may have the same names.
func added(m *nats.Msg, name string) string {
	values := m.Header[name]
	if len(values) == 0 {
		return ""
	}
	return values[len(values)-1]
}

// addedHeaders lists the headers that the server adds to the answer of a direct get.
var addedHeaders = map[string]bool{
	nats.JSStream: true, nats.JSSequence: true, nats.JSTimeStamp: true, nats.JSSubject: true, "Nats-Num-Pending": true, "Nats-Last-Sequence": true,
}

// hasText is storedMessage.has for an answer.
func hasText(m *nats.Msg, text []byte) bool {
	if bytes.Contains(bytes.ToLower(m.Data), text) {
		return true
	}
	for name, values := range m.Header {
		if addedHeaders[name] {
			values = values[:len(values)-1]
		}
		for _, v := range values {
			if bytes.Contains(bytes.ToLower([]byte(name+": "+v)), text) {
				return true
			}
		}
	}
	return bytes.Contains(bytes.ToLower([]byte(added(m, nats.JSSubject))), text)
}

// load reads the messages in list that match the search, up to the search's limit.
func (s *streamReader) load(ctx context.Context, list []uint64, q *searched) (found []*shownMessage, err error) {
	if up := q.Before == 0; !up && len(list) > q.Limit {
		list = list[len(list)-q.Limit:]
	}
	text := bytes.ToLower([]byte(q.Text))
	for _, seq := range list {
		if len(found) == q.Limit {
			break
		}
		m, err := s.get(ctx, map[string]any{"seq": seq})
		if err != nil {
			return nil, err
		}
		if m != nil && m.has(text) {
			found = append(found, shorten(m))
		}
	}
	return found, nil
}
