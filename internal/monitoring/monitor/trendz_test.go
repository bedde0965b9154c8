package monitor

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/monitoring/problems"
)

// fakeStreams simulates numbered streams with one consumer each. Per stream it holds the messages
// stored so far, the messages added in 10 s, and the consumer's lag.
type fakeStreams struct {
	stored, grow, lag []uint64
	arrived           map[string]time.Time // when this server began to run the consumer of a stream
	moved             map[string]bool      // streams whose consumer another server runs
	look              time.Duration        // how long a visit of all consumers takes
}

func (f *fakeStreams) monitor() *Monitor {
	return New(Source{
		VisitStreams: func(visit func(account, stream string, lastSeq uint64)) {
			for i := range f.stored {
				visit("A", fmt.Sprint("S", i), f.stored[i])
			}
		},
		Consumers: func(visit func([]problems.Consumer)) {
			time.Sleep(f.look)
			for i, lag := range f.lag {
				visit([]problems.Consumer{{Account: "A", Stream: fmt.Sprint("S", i), Name: "c", NumPending: lag}})
			}
		},
		ConsumerSince: func(_, stream, _ string) (time.Time, bool) { return f.arrived[stream], !f.moved[stream] },
		Server:        func() *Varz { return &Varz{} },
	}, Options{Clock: base.SystemClock})
}

func (f *fakeStreams) run(m *Monitor, samples int) {
	for range samples {
		time.Sleep(10 * time.Second)
		for i, n := range f.grow {
			f.stored[i] += n
		}
		m.Remember()
	}
}

func TestTrendsAreOfTheBusiest(t *testing.T) {
	basetest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		const all = 1000
		f := &fakeStreams{stored: make([]uint64, all), grow: make([]uint64, all), lag: make([]uint64, all)}
		for i := range all {
			f.grow[i], f.lag[i] = uint64(10*i), uint64(i)
		}
		m := f.monitor()
		f.run(m, maxSamples+10)
		check := func(first string, rate, lag float64) {
			t.Helper()
			doc, err := m.Trendz(TrendzOptions{})
			if err != nil || len(doc.At) != maxSamples || len(doc.Streams) != maxTrends || len(doc.Consumers) != maxTrends {
				t.Fatalf("%d times, %d streams, %d consumers, %v", len(doc.At), len(doc.Streams), len(doc.Consumers), err)
			}
			s, c := doc.Streams[0], doc.Consumers[0]
			if s.Stream != first || s.Values[len(s.Values)-1] != rate || c.Name != "c" || c.Values[len(c.Values)-1] != lag {
				t.Errorf("the busiest is %+v, the one that lags most %+v", s, c)
			}
		}
		check("S999", 999, 999)

		// An idle stream becomes far busier than the others.
		f.grow[0], f.lag[1] = 1_000_000, 5000
		f.run(m, 3)
		check("S0", 100_000, 5000)

		doc, err := m.Trendz(TrendzOptions{Account: "A", Stream: "S0", Points: 60})
		if err != nil || len(doc.At) != 60 || len(doc.Streams) != 1 || len(doc.Streams[0].Values) != 60 {
			t.Errorf("%+v, %v", doc, err)
		}
		for _, points := range []int{math.MaxInt, math.MinInt, -1, maxSamples + 1} {
			if doc, err := m.Trendz(TrendzOptions{Points: points}); err != nil || len(doc.At) != maxSamples {
				t.Errorf("%d points: %d times, %v", points, len(doc.At), err)
			}
		}
		if doc, err := m.Trendz(TrendzOptions{Account: "B"}); err != nil || len(doc.Streams)+len(doc.Consumers) != 0 {
			t.Errorf("another account sees %+v, %v", doc, err)
		}
	})
}

// TestMovedConsumerIsKnownToOneServer moves consumers to and from another server. A server has
// values only for the time in which it ran the consumer. If visiting all consumers is slow, it is
// done rarely.
func TestMovedConsumerIsKnownToOneServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, look := range []time.Duration{0, time.Second} {
			f := &fakeStreams{lag: []uint64{7, 8, 0, 0}, look: look, arrived: map[string]time.Time{}}
			m := f.monitor()
			f.run(m, 2)
			f.moved = map[string]bool{"S1": true}
			f.arrived["S2"] = time.Now()
			f.run(m, 1)
			f.lag = []uint64{7, 0, 9, 9}
			time.Sleep(time.Hour)
			f.run(m, 1)
			doc, err := m.Trendz(TrendzOptions{})
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, c := range doc.Consumers {
				got = append(got, fmt.Sprint(c.Stream, c.Values, c.Elsewhere))
			}
			slices.Sort(got)
			want := []string{"S0[7 7 7 7] []", "S1[8 8 0 0] [2 3]", "S2[0 9] []", "S3[0 0 0 9] []"}
			if look > 0 { // samples that skip the visit are gaps, not zeros
				want[2], want[3] = "S2[0 9] [0]", "S3[0 0 0 9] [1 2]"
			}
			if !slices.Equal(got, want) {
				t.Errorf("a look takes %v: %v, want %v", look, got, want)
			}
			doc, err = m.Trendz(TrendzOptions{Stream: "S1", Points: maxSamples / 3})
			if c := doc.Consumers[0]; err != nil || fmt.Sprint(c.Values, c.Elsewhere) != "[8 8] []" {
				t.Errorf("averages of the known numbers: %+v, %v", c, err)
			}
		}
	})
}

// TestNewLeaderOfAStream checks that a server has rates for a stream only while it leads the
// stream, and that messages stored earlier do not count.
func TestNewLeaderOfAStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeStreams{}
		m := f.monitor()
		f.run(m, 2)
		f.stored, f.grow = []uint64{5000}, []uint64{10}
		f.run(m, 3)
		f.stored, f.grow = nil, nil
		f.run(m, 1)
		doc, err := m.Trendz(TrendzOptions{})
		if err != nil || len(doc.Streams) != 1 {
			t.Fatalf("%+v, %v", doc, err)
		}
		if s := doc.Streams[0]; fmt.Sprint(s.Values, s.Elsewhere) != "[1 1 0] [2]" {
			t.Errorf("%+v", s)
		}
	})
}

// BenchmarkSample measures the cost of the sample that is taken every 10 s.
func BenchmarkSample(b *testing.B) {
	const all = 10_000
	f := &fakeStreams{stored: make([]uint64, all), lag: make([]uint64, all)}
	for i := range all {
		f.lag[i] = uint64(i)
	}
	m := f.monitor()
	for b.Loop() {
		for i := range all {
			f.stored[i] += uint64(i)
		}
		m.rememberTrends()
	}
}
