package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"weir/internal/monitoring/problems"
)

// StreamConsumers sums up the consumers of one stream that this server runs.
type StreamConsumers struct {
	Account string                 `json:"account"`
	Stream  string                 `json:"stream"`
	States  map[problems.State]int `json:"states"`
	MaxLag  uint64                 `json:"max_lag"` // messages that the consumer furthest behind has not delivered
	// MaxAge is the age of the oldest message that a consumer has not processed. Pauses, rates and
	// the waits for retries do not count.
	MaxAge time.Duration `json:"max_age,omitempty"`
	// Lost sums up the losses of the consumers that may not skip messages.
	Lost uint64 `json:"lost,omitempty"`
}

// ListedConsumer is a consumer with its problem, if it has one.
type ListedConsumer struct {
	*problems.Consumer
	Problem *problems.Problem `json:"problem,omitempty"`
}

// ConsumerzOptions choose consumers.
type ConsumerzOptions struct {
	Account string         `json:"acc,omitempty" query:"acc"`
	Stream  string         `json:"stream,omitempty" query:"stream"` // used together with Account
	Name    string         `json:"name,omitempty" query:"name"`     // a part of the name or of its queue's, in any case
	State   problems.State `json:"state,omitempty" query:"state"`   // or "stuck": any state that needs attention
	Sort    string         `json:"sort,omitempty" query:"sort"`     // lag (the default), age, ack_pending, idle, lost, name
	Limit   int            `json:"limit,omitempty" query:"limit"`
	Offset  int            `json:"offset,omitempty" query:"offset"`
	// Streams adds a summary of each stream, or of each stream in StreamNames.
	Streams     bool     `json:"streams,omitempty" query:"streams"`
	StreamNames []string `json:"stream_names,omitempty"`
	// DeadLetters leaves out consumers that do not store dead letters.
	DeadLetters bool `json:"dead_letters,omitempty" query:"dead_letters"`
	// Holders is the name of a consumer of Stream. The answer lists the clients that have its
	// unacknowledged messages.
	Holders string `json:"holders,omitempty" query:"holders"`
}

// Consumerz is a page of the consumers that this server runs.
type Consumerz struct {
	ServerID string    `json:"server_id"`
	Now      time.Time `json:"now"` // when the consumers were surveyed
	// States counts the consumers that match all options but State. Total counts those that also
	// match State.
	States    map[problems.State]int `json:"states"`
	Total     int                    `json:"total"`
	Offset    int                    `json:"offset"`
	Limit     int                    `json:"limit"`
	Consumers []ListedConsumer       `json:"consumers"`
	Streams   []*StreamConsumers     `json:"streams,omitempty"`
	Holders   []Holder               `json:"holders,omitempty"`
}

// Holder is a client that received messages and did not acknowledge them.
type Holder struct {
	Server   string    `json:"server,omitempty"` // the client's server; empty if unknown
	CID      uint64    `json:"cid,omitempty"`    // the client's id on that server
	Messages int       `json:"messages"`
	Oldest   uint64    `json:"oldest_seq"`
	Sent     time.Time `json:"oldest_delivered"`
}

// Consumerz is the document of /consumerz.
func (m *Monitor) Consumerz(opts ConsumerzOptions) (*Consumerz, error) {
	order, err := opts.order()
	if err != nil {
		return nil, err
	}
	if opts.State != "" && opts.State != stuck && !slices.Contains(problems.States, opts.State) {
		return nil, fmt.Errorf("invalid consumer state: %s", opts.State)
	}
	opts.Name = strings.ToLower(opts.Name)
	all, at := m.consumers.look(m)
	z := &Consumerz{ServerID: m.source().ServerID, Now: at.UTC(), States: map[problems.State]int{}}
	var suits []*problems.Consumer
	for i := range all {
		c := &all[i]
		if !opts.suits(c) {
			continue
		}
		z.States[c.State]++
		if opts.State == "" || opts.State == c.State || opts.State == stuck && c.State.IsStuck() {
			suits = append(suits, c)
		}
	}
	slices.SortFunc(suits, func(a, b *problems.Consumer) int { return cmp.Or(order(a, b), byName(a, b)) })
	z.Total = len(suits)
	suits, z.Offset, z.Limit = page(suits, opts.Offset, opts.Limit)
	for _, c := range suits {
		z.Consumers = append(z.Consumers, ListedConsumer{c, c.Problem(at)})
	}
	if opts.Streams {
		z.Streams = sumUp(all, opts.suits)
	}
	if opts.Holders != "" {
		z.Holders = m.source().Holders(opts.Account, opts.Stream, opts.Holders)
	}
	return z, nil
}

// stuck, as a state in ConsumerzOptions, stands for all states that need an operator's attention.
const stuck problems.State = "stuck"

func (opts *ConsumerzOptions) suits(c *problems.Consumer) bool {
	hasName := func(name string) bool { return strings.Contains(strings.ToLower(name), opts.Name) }
	return (opts.Account == "" || opts.Account == c.Account) && (opts.Stream == "" || opts.Stream == c.Stream) &&
		(!opts.DeadLetters || c.DeadLetter != "") && (opts.StreamNames == nil || slices.Contains(opts.StreamNames, c.Stream)) &&
		(opts.Name == "" || hasName(c.Name) || hasName(c.Queue()))
}

func byName(a, b *problems.Consumer) int {
	return cmp.Or(cmp.Compare(a.Account, b.Account), cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Name, b.Name))
}

func (opts *ConsumerzOptions) order() (func(a, b *problems.Consumer) int, error) {
	switch opts.Sort {
	case "", "lag":
		return func(a, b *problems.Consumer) int { return cmp.Compare(b.NumPending, a.NumPending) }, nil
	case "age":
		return func(a, b *problems.Consumer) int { return cmp.Compare(b.OldestAge, a.OldestAge) }, nil
	case "ack_pending":
		return func(a, b *problems.Consumer) int { return cmp.Compare(b.NumAckPending, a.NumAckPending) }, nil
	case "idle":
		return func(a, b *problems.Consumer) int { return a.LastUsed.Compare(b.LastUsed) }, nil
	case "lost":
		return func(a, b *problems.Consumer) int { return cmp.Compare(b.NumLost(), a.NumLost()) }, nil
	case "name":
		return byName, nil
	}
	return nil, fmt.Errorf("invalid sorting option: %s", opts.Sort)
}

// ConsumersOf returns the consumers of a stream that this server runs, sorted by name. The data may
// be a few seconds old, and must not be changed.
func (m *Monitor) ConsumersOf(account, stream string) []problems.Consumer {
	all, _ := m.consumers.look(m)
	order := func(i int) int {
		return cmp.Or(cmp.Compare(all[i].Account, account), cmp.Compare(all[i].Stream, stream))
	}
	return all[sort.Search(len(all), func(i int) bool { return order(i) >= 0 }):sort.Search(len(all), func(i int) bool { return order(i) > 0 })]
}

// ConsumersByStream sums up the consumers that this server runs. The data may be a few seconds old.
func (m *Monitor) ConsumersByStream() []*StreamConsumers {
	all, _ := m.consumers.look(m)
	return sumUp(all, func(*problems.Consumer) bool { return true })
}

// sumUp sums up the consumers by stream. The consumers of a stream must be adjacent in all.
func sumUp(all []problems.Consumer, suits func(*problems.Consumer) bool) []*StreamConsumers {
	list := []*StreamConsumers{}
	for i := range all {
		c := &all[i]
		if !suits(c) {
			continue
		}
		if n := len(list); n == 0 || list[n-1].Stream != c.Stream || list[n-1].Account != c.Account {
			list = append(list, &StreamConsumers{Account: c.Account, Stream: c.Stream, States: map[problems.State]int{}})
		}
		s := list[len(list)-1]
		s.States[c.State]++
		s.MaxLag = max(s.MaxLag, c.NumPending)
		s.MaxAge = max(s.MaxAge, c.UnplannedAge())
		if !c.MaySkip {
			s.Lost += c.NumLost()
		}
	}
	return list
}
