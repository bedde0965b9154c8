package console

import (
	"bytes"
	"cmp"
	"context"
	"net/url"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
)

// A search reads a window of the stream at a time, cut into pieces that are read side by side. The
// API only finds the next message after a sequence, never the one before, so each piece is read
// upwards in both directions of a search.
const (
	searchTime   = 2 * time.Second // for one request; the page then continues the search
	windowTime   = 300 * time.Millisecond
	minPiece     = 25
	maxPieces    = 8 // so that a search takes no more than its share of the server
	maxWindow    = 100_000
	windowGrowth = 8
)

// search finds messages until there are enough, or for searchTime.
func (s *streamReader) search(ctx context.Context, clock base.Clock, q *searched) (*foundMessages, error) {
	doc := &foundMessages{Messages: []*shownMessage{}}
	low, high := max(q.First, 1), q.Before // the range that is left to read; high is excluded
	up := q.Before == 0
	if up {
		low, high = max(q.From, low), q.Last+1
		if q.Since != nil {
			first, err := s.get(ctx, map[string]any{"start_time": q.Since})
			if err != nil {
				return nil, err
			}
			low = high
			if first != nil {
				low = first.Seq
			}
		}
	}
	begin := clock.Now()
	for width := uint64(q.Limit); low < high && len(doc.Messages) < q.Limit && clock.Now().Sub(begin) < searchTime; {
		from, to := low, min(high, low+width)
		if !up {
			from, to = high-min(width, high-low), high
		}
		started := clock.Now()
		found, err := s.window(ctx, from, to, q)
		if err != nil {
			return nil, err
		}
		low = to
		if !up {
			low, high = max(q.First, 1), from
			slices.Reverse(found)
		}
		if left := q.Limit - len(doc.Messages); len(found) >= left {
			found = found[:left]
			low = found[left-1].Seq + 1
			if !up {
				low, high = max(q.First, 1), found[left-1].Seq
			}
		}
		doc.Messages = append(doc.Messages, found...)
		width = nextWidth(width, clock.Now().Sub(started), len(found))
	}
	doc.Reached, doc.Done = high, low >= high
	if up {
		doc.Reached = low
	}
	return doc, nil
}

// nextWidth returns the width of the next window. Windows grow while they find little and take
// little time.
func nextWidth(width uint64, took time.Duration, found int) uint64 {
	switch {
	case took > windowTime:
		return max(width/2, minPiece)
	case found < minPiece:
		return min(width*windowGrowth, maxWindow)
	}
	return width
}

// window reads the matching messages with sequences in [from, to), oldest first.
func (s *streamReader) window(ctx context.Context, from, to uint64, q *searched) ([]*shownMessage, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if q.Direct && q.Text != "" && to-from >= minScan {
		found, err := s.scan(ctx, from, to, q)
		if err == nil {
			return found, nil
		}
		q.Direct = false // the user may not be allowed direct gets
	}
	pieces := min(max((to-from)/minPiece, 1), maxPieces)
	size := (to - from + pieces - 1) / pieces
	found := make([][]*shownMessage, pieces)
	var reading sync.WaitGroup
	for i := range found {
		reading.Go(func() {
			begin := from + uint64(i)*size
			var err error
			found[i], err = s.piece(ctx, begin, min(begin+size, to), q)
			if err != nil {
				cancel(err)
			}
		})
	}
	reading.Wait()
	return slices.Concat(found...), context.Cause(ctx)
}

// piece reads a piece of a window. It keeps as many messages as can be needed: the first ones for a
// search upwards, and the last ones otherwise.
func (s *streamReader) piece(ctx context.Context, from, to uint64, q *searched) (found []*shownMessage, err error) {
	text := bytes.ToLower([]byte(q.Text))
	up := q.Before == 0
	for from < to && !(up && len(found) == q.Limit) {
		m, err := s.get(ctx, map[string]any{"seq": from, "next_by_subj": cmp.Or(q.Subject, ">")})
		if err != nil {
			return nil, err
		}
		if m == nil || m.Seq >= to {
			break
		}
		if m.has(text) {
			if len(found) == q.Limit {
				found = append(found[:0], found[1:]...)
			}
			found = append(found, shorten(m))
		}
		from = m.Seq + 1
	}
	return found, nil
}

// shorten keeps the beginning of a long payload.
func shorten(m *storedMessage) *shownMessage {
	shown := &shownMessage{*m, len(m.Data)}
	if len(m.Data) > maxShown {
		shown.Data = bytes.Clone(m.Data[:maxShown])
	}
	return shown
}

// has reports whether a text in lower case is in the message.
func (m *storedMessage) has(text []byte) bool {
	return len(text) == 0 || bytes.Contains(bytes.ToLower(m.Data), text) || bytes.Contains(bytes.ToLower(bytes.TrimPrefix(m.Header, []byte("NATS/1.0"))), text) ||
		bytes.Contains(bytes.ToLower([]byte(m.Subject)), text) || hasEscaped(m.Header, text)
}

// hasEscaped reports whether a text in lower case is in a header that is escaped as in URLs, as
// those of dead letters and of MQTT messages may be.
func hasEscaped(header, text []byte) bool {
	for line := range bytes.Lines(header) {
		if !bytes.ContainsRune(line, '%') {
			continue
		}
		if plain, err := url.QueryUnescape(string(line)); err == nil && bytes.Contains(bytes.ToLower([]byte(plain)), text) {
			return true
		}
	}
	return false
}
