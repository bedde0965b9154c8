package metrics

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	dto "github.com/prometheus/client_model/go"

	"weir/internal/base"
)

// Page gathers the series of one scrape.
type Page struct {
	families map[string]*dto.MetricFamily
	// core and jetStream begin the names of nats-server's metrics.
	core, jetStream string
	omitted         map[string]int
}

func newPage(prefix string) *Page {
	p := &Page{families: make(map[string]*dto.MetricFamily), core: "gnatsd_", jetStream: "jetstream_", omitted: make(map[string]int)}
	if prefix != "" {
		p.core, p.jetStream = prefix+"_", prefix+"_"
	}
	return p
}

// Labels are the labels of a series, sorted by name.
type Labels []*dto.LabelPair

// maxLabel bounds the value of a label, which users may choose and which many series repeat.
const maxLabel = 512

// With returns these labels and others, given as names and values in turn.
func (l Labels) With(pairs ...string) Labels {
	all := make(Labels, len(l), len(l)+len(pairs)/2)
	copy(all, l)
	for i := 0; i < len(pairs); i += 2 {
		// Prometheus refuses a whole page for one wrong byte.
		value := strings.ToValidUTF8(pairs[i+1], "\uFFFD")
		if len(value) > maxLabel { // the hash keeps two series apart
			value = base.Shorten(value, maxLabel) + base.ShortName(value)
		}
		all = append(all, &dto.LabelPair{Name: &pairs[i], Value: &value})
	}
	slices.SortFunc(all, func(a, b *dto.LabelPair) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return all
}

func (p *Page) add(kind dto.MetricType, name, help string, m *dto.Metric) {
	f := p.families[name]
	if f == nil {
		f = &dto.MetricFamily{Name: &name, Help: &help, Type: kind.Enum()}
		p.families[name] = f
	}
	f.Metric = append(f.Metric, m)
}

// Gauge adds a value that goes up and down.
func (p *Page) Gauge(name, help string, labels Labels, value float64) {
	p.add(dto.MetricType_GAUGE, name, help, &dto.Metric{Label: labels, Gauge: &dto.Gauge{Value: &value}})
}

// Counter adds a value that only grows.
func (p *Page) Counter(name, help string, labels Labels, value float64) {
	p.add(dto.MetricType_COUNTER, name, help, &dto.Metric{Label: labels, Counter: &dto.Counter{Value: &value}})
}

// Histogram adds durations.
func (p *Page) Histogram(name, help string, labels Labels, h *base.Histogram) {
	bounds, counts, sum := h.Read()
	out := &dto.Histogram{Bucket: make([]*dto.Bucket, len(bounds))}
	total := uint64(0)
	for i, n := range counts {
		total += n
		if i < len(bounds) {
			limit, upTo := bounds[i].Seconds(), total
			out.Bucket[i] = &dto.Bucket{UpperBound: &limit, CumulativeCount: &upTo}
		}
	}
	seconds := sum.Seconds()
	out.SampleCount, out.SampleSum = &total, &seconds
	p.add(dto.MetricType_HISTOGRAM, name, help, &dto.Metric{Label: labels, Histogram: out})
}

// omit counts things of a kind that have no series of their own.
func (p *Page) omit(kind string, n int) { p.omitted[kind] += max(n, 0) }

func (p *Page) include(families []*dto.MetricFamily) {
	for _, f := range families {
		p.families[f.GetName()] = f
	}
}

// sorted returns all metric families, sorted by name.
func (p *Page) sorted() []*dto.MetricFamily {
	for kind, n := range p.omitted {
		p.Gauge("weir_metrics_omitted", "Accounts, streams, consumers and problems that this scrape leaves out.", Labels{}.With("kind", kind), float64(n))
	}
	if f := p.families["weir_metrics_omitted"]; f != nil {
		slices.SortFunc(f.Metric, func(a, b *dto.Metric) int {
			return cmp.Compare(a.GetLabel()[0].GetValue(), b.GetLabel()[0].GetValue())
		})
	}
	list := slices.Collect(maps.Values(p.families))
	slices.SortFunc(list, func(a, b *dto.MetricFamily) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return list
}
