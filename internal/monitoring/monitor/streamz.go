package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// StreamHealth says how many of a stream's replicas are online.
type StreamHealth int

const (
	StreamHealthy    StreamHealth = iota
	StreamDegraded                // a replica is offline or has stopped
	StreamLeaderless              // the stream cannot store messages
	StreamOffline                 // all of its replicas are offline
)

// MarshalText writes the health as a word.
func (h StreamHealth) MarshalText() ([]byte, error) {
	return []byte([]string{"healthy", "degraded", "leaderless", "offline"}[h]), nil
}

// ListedStream has the fields of a stream by which /streamz sorts and filters. Describe returns the
// rest.
type ListedStream struct {
	Account, Name   string
	Messages, Bytes uint64
	Newest          int64 // when the newest message was stored, in Unix nanoseconds
	Consumers       int
	Health          StreamHealth
	Loss            string // why the stream will never get a leader, and what to do; or empty
	Describe        func() *StreamDetail
	Backup          func() *StreamBackup // nil, or returns nil, if the stream has no backups

	rate   float32       // messages stored per second
	backup *StreamBackup // set only to sort by it
}

// StreamzOptions choose streams.
type StreamzOptions struct {
	Account string `json:"acc,omitempty" query:"acc"`
	Stream  string `json:"stream,omitempty" query:"stream"`
	Prefix  string `json:"prefix,omitempty" query:"prefix"` // KV_ selects buckets, OBJ_ object stores
	Name    string `json:"name,omitempty" query:"name"`     // a part of the name, in any case
	Sort    string `json:"sort,omitempty" query:"sort"`     // name (the default), messages, bytes, newest, consumers, rate, health, backup
	Limit   int    `json:"limit,omitempty" query:"limit"`
	Offset  int    `json:"offset,omitempty" query:"offset"`
}

// Streamz is a page of the streams that this server leads. Each stream without a leader is listed
// by one server. Total, Messages, Bytes and Health cover all streams that the options choose, not
// only the page.
type Streamz struct {
	ServerID string               `json:"server_id"`
	Now      time.Time            `json:"now"`
	Total    int                  `json:"total"`
	Messages uint64               `json:"messages"`
	Bytes    uint64               `json:"bytes"`
	Health   map[StreamHealth]int `json:"health"`
	Offset   int                  `json:"offset"`
	Limit    int                  `json:"limit"`
	Streams  []*StreamStatus      `json:"streams"`
}

// StreamStatus is a stream with its configuration.
type StreamStatus struct {
	Account string       `json:"account"`
	Health  StreamHealth `json:"health"`
	Loss    string       `json:"loss,omitempty"` // how its data was lost, and what to do about it
	Rate    float32      `json:"rate"`           // recent messages per second; set for the busiest streams
	*StreamDetail
}

// Streamz is the document of /streamz.
func (m *Monitor) Streamz(opts StreamzOptions) (*Streamz, error) {
	order := streamOrders[cmp.Or(opts.Sort, "name")]
	if order == nil {
		return nil, fmt.Errorf("invalid sorting option: %s", opts.Sort)
	}
	part := strings.ToLower(opts.Name)
	list := slices.DeleteFunc(m.source().ListedStreams(), func(s *ListedStream) bool {
		return opts.Account != "" && opts.Account != s.Account || opts.Stream != "" && opts.Stream != s.Name ||
			!strings.HasPrefix(s.Name, opts.Prefix) || !strings.Contains(strings.ToLower(s.Name), part)
	})
	m.trends.rates(list)
	for _, s := range list {
		if opts.Sort == "backup" && s.Backup != nil {
			s.backup = s.Backup()
		}
	}
	slices.SortFunc(list, func(a, b *ListedStream) int {
		return cmp.Or(order(a, b), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Account, b.Account))
	})
	z := &Streamz{ServerID: m.source().ServerID, Now: m.now(), Total: len(list), Health: map[StreamHealth]int{}, Streams: []*StreamStatus{}}
	for _, s := range list {
		z.Messages, z.Bytes = z.Messages+s.Messages, z.Bytes+s.Bytes
		z.Health[s.Health]++
	}
	list, z.Offset, z.Limit = page(list, opts.Offset, opts.Limit)
	for _, s := range list {
		d := s.Describe()
		if opts.Account != "" {
			d.hideBucket()
		}
		z.Streams = append(z.Streams, &StreamStatus{s.Account, s.Health, s.Loss, s.rate, d})
	}
	return z, nil
}

// streamOrders are the sort orders. Numbers sort the largest first, and health the worst first.
var streamOrders = map[string]func(a, b *ListedStream) int{
	"name":      func(_, _ *ListedStream) int { return 0 },
	"messages":  func(a, b *ListedStream) int { return cmp.Compare(b.Messages, a.Messages) },
	"bytes":     func(a, b *ListedStream) int { return cmp.Compare(b.Bytes, a.Bytes) },
	"newest":    func(a, b *ListedStream) int { return cmp.Compare(b.Newest, a.Newest) },
	"consumers": func(a, b *ListedStream) int { return cmp.Compare(b.Consumers, a.Consumers) },
	"rate":      func(a, b *ListedStream) int { return cmp.Compare(b.rate, a.rate) },
	"health":    func(a, b *ListedStream) int { return cmp.Compare(b.Health, a.Health) },
	"backup":    func(a, b *ListedStream) int { return compareBackups(a.backup, b.backup) },
}

// compareBackups sorts failing backups first, then the longest unsaved, and streams without backups
// last.
func compareBackups(a, b *StreamBackup) int {
	first := func(a, b bool) int {
		switch {
		case a == b:
			return 0
		case a:
			return -1
		}
		return 1
	}
	if a == nil || b == nil {
		return first(a != nil, b != nil)
	}
	return cmp.Or(first(a.Error != "", b.Error != ""), first(!a.Unsaved.IsZero(), !b.Unsaved.IsZero()), a.Unsaved.Compare(b.Unsaved))
}

// rates fills in the messages per second of the busiest streams.
func (h *trendHistory) rates(list []*ListedStream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range list {
		if t := h.streams.known[trendName{account: s.Account, stream: s.Name}]; t != nil {
			s.rate = t.weight
		}
	}
}
