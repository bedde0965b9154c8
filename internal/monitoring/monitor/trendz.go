package monitor

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sort"
	"sync"
	"time"

	"weir/internal/monitoring/problems"
)

// trendHistory records how busy streams were in the last hour, and how far consumers lagged.
type trendHistory struct {
	mu        sync.Mutex
	at        []time.Time // the times of the samples; at most maxSamples
	streams   trends      // messages stored per second
	consumers trends      // unprocessed messages
	// led holds the streams that this server led in the last sample, at most maxCounted of them.
	// older is the map of the sample before, kept for reuse.
	led, older map[trendName]ledStream
	// consumersDue is when the consumers are surveyed again.
	consumersDue time.Time
}

// ledStream is a stream in a sample.
type ledStream struct {
	lastSeq uint64
	since   int64 // Unix nanoseconds of the first sample in which this server led it
}

const (
	maxCounted = 20_000
	// consumerPause bounds the share of time spent on surveying consumers. The next survey waits
	// consumerPause times as long as the last survey took.
	consumerPause = 200
)

// rememberTrends takes a sample of the streams that this server leads and of the consumers that it
// runs.
func (m *Monitor) rememberTrends() {
	h, now := &m.trends, m.clock.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	m.sampleStreamsLocked(now)
	m.sampleConsumersLocked(now)
	if len(h.at) == maxSamples {
		h.at = h.at[1:]
	}
	h.at = append(h.at, now)
}

func (m *Monitor) sampleStreamsLocked(now time.Time) {
	h := &m.trends
	before := h.led
	h.led = h.older
	if h.led == nil {
		h.led = map[trendName]ledStream{}
	}
	clear(h.led)
	m.source().VisitStreams(func(account, stream string, lastSeq uint64) {
		name := trendName{account: account, stream: stream}
		last, known := before[name]
		if !known {
			last.since = now.UnixNano()
		} else if lastSeq > last.lastSeq {
			h.streams.take(name, float32(float64(lastSeq-last.lastSeq)/now.Sub(h.at[len(h.at)-1]).Seconds()))
		}
		if len(h.led) < maxCounted {
			h.led[name] = ledStream{lastSeq, last.since}
		}
	})
	h.older = before
	h.streams.end(h.at, func(name trendName) (time.Time, bool) {
		since := time.Unix(0, h.led[name].since)
		return since, since.Before(now) && h.led[name].since != 0 // the first sample has no rate
	})
}

func (m *Monitor) sampleConsumersLocked(now time.Time) {
	h := &m.trends
	since := func(n trendName) (time.Time, bool) { return m.source().ConsumerSince(n.account, n.stream, n.consumer) }
	if now.Before(h.consumersDue) {
		h.consumers.repeat(since)
		return
	}
	m.consumers.visit(m, func(ofStream []problems.Consumer) {
		for i := range ofStream {
			c := &ofStream[i]
			h.consumers.take(trendName{c.Account, c.Stream, c.Name}, float32(c.NumPending))
		}
	})
	h.consumers.end(h.at, since)
	end := m.clock.Now()
	h.consumersDue = end.Add(consumerPause * end.Sub(now))
}

// TrendzOptions choose trends.
type TrendzOptions struct {
	Account string `json:"acc,omitempty" query:"acc"`
	Stream  string `json:"stream,omitempty" query:"stream"`
	// Points is how many values to return for the hour, each the average of several samples; 0
	// returns all samples.
	Points int `json:"points,omitempty" query:"points"`
}

// Trendz is the document of /trendz. It covers the last hour of the busiest streams that this
// server leads, and of its consumers with the largest lag. At has the times of the values, oldest
// first. A list of values that is shorter than At ends with the newest time.
type Trendz struct {
	ServerID  string    `json:"server_id"`
	Now       time.Time `json:"now"`
	At        []int64   `json:"at"` // Unix milliseconds
	Streams   []*Trend  `json:"streams"`
	Consumers []*Trend  `json:"consumers"`
}

// Trend is the history of a stream's stored messages per second, or of a consumer's unprocessed
// messages.
type Trend struct {
	Account string    `json:"account"`
	Stream  string    `json:"stream"`
	Name    string    `json:"name,omitempty"` // the consumer's name
	Values  []float64 `json:"values"`
	// Elsewhere has the indexes of the values that this server does not know, because another one
	// led the stream or ran the consumer at that time, or it took no survey. They are 0 here.
	Elsewhere []int `json:"elsewhere,omitempty"`
}

// Trendz is the document of /trendz.
func (m *Monitor) Trendz(opts TrendzOptions) (*Trendz, error) {
	doc := &Trendz{ServerID: m.source().ServerID, Now: m.now(), At: []int64{}}
	h := &m.trends
	h.mu.Lock()
	defer h.mu.Unlock()
	size := 1
	if opts.Points > 0 {
		points := min(opts.Points, maxSamples)
		size = (maxSamples + points - 1) / points
	}
	for end := len(h.at); end > 0; end -= size {
		doc.At = append(doc.At, h.at[end-1].UnixMilli())
	}
	slices.Reverse(doc.At)
	doc.Streams, doc.Consumers = h.streams.list(opts, size), h.consumers.list(opts, size)
	return doc, nil
}

// list returns the trends that the options choose, the largest first.
func (t *trends) list(opts TrendzOptions, size int) []*Trend {
	list := []*Trend{}
	names := t.byWeight()
	for _, name := range slices.Backward(names) {
		if (opts.Account == "" || opts.Account == name.account) && (opts.Stream == "" || opts.Stream == name.stream) {
			values, elsewhere := averages(t.known[name].values, size)
			list = append(list, &Trend{name.account, name.stream, name.consumer, values, elsewhere})
		}
	}
	return list
}

// averages replaces each group of size values with its average, rounded to one decimal. It also
// returns the indexes of the groups in which this server knows no value. The first group may be
// smaller.
func averages(values []float32, size int) (joined []float64, unknown []int) {
	joined = make([]float64, 0, (len(values)+size-1)/size)
	for end := cmp.Or(len(values)%size, size); end <= len(values); end += size {
		known, sum := 0, 0.0
		for _, v := range values[max(0, end-size):end] {
			if v != elsewhere {
				known, sum = known+1, sum+float64(v)
			}
		}
		if known == 0 {
			unknown = append(unknown, len(joined))
		}
		joined = append(joined, math.Round(10*sum/float64(max(known, 1)))/10)
	}
	return joined, unknown
}

// maxTrends is how many streams, and how many consumers, a server keeps trends for.
const maxTrends = 200

// trendName identifies the subject of a trend: a stream, or one of its consumers.
type trendName struct{ account, stream, consumer string }

// elsewhere stands in a trend for a number that this server does not know.
const elsewhere = -1

// trend is the history of one value over the last hour.
type trend struct {
	values []float32 // the last samples, newest last; at most maxSamples
	now    float32   // the value in the current sample
	weight float32   // a moving average; the trends with the largest are kept
	idle   int       // samples in a row without a positive value
}

// trends keeps the histories of the maxTrends streams or consumers with the largest values. For
// each sample, call take for every value and then end. For a sample without a survey, call repeat
// instead.
type trends struct {
	known map[trendName]*trend
	// least is the smallest weight once the table is full. A newcomer must exceed it by far to
	// become a candidate, so that two trends of the same size do not keep replacing each other.
	least      float32
	candidates []candidate
	skipped    int // samples without a survey since the last one
}

type candidate struct {
	name  trendName
	value float32
}

const (
	trendInertia    = 0.9 // the share of the previous weight in the new one
	trendAdvantage  = 2   // how many times as large a newcomer must be
	trendCandidates = 4 * maxTrends
)

func (t *trends) take(name trendName, value float32) {
	if value <= 0 {
		return
	}
	if known := t.known[name]; known != nil {
		known.now = value
		return
	}
	if len(t.known) == maxTrends && value <= trendAdvantage*t.least {
		return
	}
	t.candidates = append(t.candidates, candidate{name, value})
	if len(t.candidates) == trendCandidates {
		t.sortCandidates()
		t.candidates = t.candidates[:maxTrends]
	}
}

func (t *trends) sortCandidates() {
	slices.SortFunc(t.candidates, func(a, b candidate) int { return cmp.Compare(b.value, a.value) })
}

// hereSince reports whether this server now knows the value of a trend, and since when.
type hereSince func(trendName) (time.Time, bool)

// end adds the current sample to all trends, and admits the largest candidates. at holds the times
// of the earlier samples.
func (t *trends) end(at []time.Time, since hereSince) {
	for name, known := range t.known {
		if _, here := since(name); !here {
			known.now = elsewhere
		}
		known.add(known.now)
		known.now = 0
		if known.idle == maxSamples {
			delete(t.known, name)
		}
	}
	t.sortCandidates()
	if t.known == nil {
		t.known = map[trendName]*trend{}
	}
	names := t.byWeight()
	for _, c := range t.candidates {
		if len(t.known) >= maxTrends {
			if len(names) == 0 || c.value <= trendAdvantage*t.known[names[0]].weight {
				break
			}
			delete(t.known, names[0])
			names = names[1:]
		}
		// Until now the value was either small, which is 0 in a graph, or known only on another
		// server.
		begin, _ := since(c.name)
		small := len(at) - sort.Search(len(at), func(i int) bool { return at[i].After(begin) })
		values := make([]float32, min(small, maxSamples-1))
		for i := max(0, len(values)-t.skipped); i < len(values); i++ {
			values[i] = elsewhere // the samples without a survey were not seen to be small
		}
		t.known[c.name] = &trend{values: append(values, c.value), weight: c.value}
	}
	t.candidates, t.skipped = t.candidates[:0], 0
	t.least = 0
	if len(t.known) == maxTrends {
		t.least = t.known[t.byWeight()[0]].weight
	}
}

// repeat adds a sample without a survey, by repeating each trend's last value.
func (t *trends) repeat(since hereSince) {
	t.skipped++
	for name, known := range t.known {
		value := known.values[len(known.values)-1]
		if _, here := since(name); !here {
			value = elsewhere
		}
		known.add(value)
	}
}

// byWeight returns the names of the trends, the smallest weight first.
func (t *trends) byWeight() []trendName {
	names := slices.AppendSeq(make([]trendName, 0, len(t.known)), maps.Keys(t.known))
	slices.SortFunc(names, func(a, b trendName) int { return cmp.Compare(t.known[a].weight, t.known[b].weight) })
	return names
}

func (t *trend) add(value float32) {
	if len(t.values) == maxSamples {
		t.values = t.values[1:]
	}
	t.values = append(t.values, value)
	t.weight = trendInertia*t.weight + (1-trendInertia)*max(value, 0)
	t.idle++
	if value > 0 {
		t.idle = 0
	}
}
