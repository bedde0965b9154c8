package main

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"time"

	"weir/conformance/procs"
)

// clockTicks is how many ticks of /proc/<pid>/stat a second has.
const clockTicks = 100

// figure is the result of measuring a row. The CPU time per message depends less on other load on
// the machine than the rate does.
type figure struct {
	rate float64 // messages per second
	cpu  float64 // CPU time of all servers per message, µs

	// The median and the 99th percentile of an operation's duration, in µs; 0 if not measured.
	p50, p99 float64
	// neighbour is the rate of the neighbour meanwhile, in messages per second; 0 without a
	// neighbour.
	neighbour float64
	// longest is how long a client waited after a fault, µs; 0 without a fault.
	longest float64
	// reported is the seconds until the server reported a fault; 0 if it did not.
	reported float64
	// peak is the most resident memory that a single server has had, in bytes; 0 if not measured.
	peak float64
}

// middle has the medians of figures.
func middle(figures []figure) figure {
	of := func(field func(figure) float64) float64 {
		var values []float64
		for _, f := range figures {
			values = append(values, field(f))
		}
		return median(values)
	}
	return figure{
		rate:      of(func(f figure) float64 { return f.rate }),
		cpu:       of(func(f figure) float64 { return f.cpu }),
		p50:       of(func(f figure) float64 { return f.p50 }),
		p99:       of(func(f figure) float64 { return f.p99 }),
		neighbour: of(func(f figure) float64 { return f.neighbour }),
		longest:   of(func(f figure) float64 { return f.longest }),
		reported:  of(func(f figure) float64 { return f.reported }),
		peak:      of(func(f figure) float64 { return f.peak }),
	}
}

// String formats the figure for the progress lines that are printed before the table.
func (f figure) String() string {
	if f.longest > 0 {
		return fmt.Sprintf("%8.2f s", f.longest/1e6)
	}
	text := fmt.Sprintf("%8.0f/s", f.rate)
	if f.cpu > 0 {
		text += fmt.Sprintf(", %.1f µs of CPU", f.cpu)
	}
	if f.p50 > 0 {
		text += fmt.Sprintf(", %.2f ms, 99 %% %.2f ms", f.p50/1000, f.p99/1000)
	}
	if f.neighbour > 0 {
		text += fmt.Sprintf(", neighbour %.0f/s", f.neighbour)
	}
	return text
}

// meter measures work from its beginning on.
type meter struct {
	cluster *procs.Cluster
	ticks   int64
	begun   time.Time
}

func beginMeter(c *procs.Cluster) (*meter, error) {
	ticks, err := ticksOf(c)
	return &meter{c, ticks, time.Now()}, err
}

// done returns the figure for n messages since the meter began.
func (m *meter) done(n int) (figure, error) {
	length := time.Since(m.begun)
	ticks, err := ticksOf(m.cluster)
	return figure{rate: float64(n) / length.Seconds(), cpu: float64(ticks-m.ticks) * (1e6 / clockTicks) / float64(n)}, err
}

// ticksOf is the CPU time that the processes of a cluster have used.
func ticksOf(c *procs.Cluster) (sum int64, err error) {
	for _, n := range c.Nodes {
		ticks, err := ticksOfProcess(n.PID())
		if err != nil {
			return 0, fmt.Errorf("CPU time of %s: %w", n.Name, err)
		}
		sum += ticks
	}
	return sum, nil
}

func ticksOfProcess(pid int) (sum int64, err error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	// Behind the command in parentheses: state is field 3, utime 14, stime 15.
	fields := bytes.Fields(text[bytes.LastIndexByte(text, ')')+1:])
	for _, f := range fields[11:13] {
		v, err := strconv.ParseInt(string(f), 10, 64)
		if err != nil {
			return 0, err
		}
		sum += v
	}
	return sum, nil
}
