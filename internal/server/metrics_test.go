package server_test

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	dto "github.com/prometheus/client_model/go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// testdata/dashboard-metrics.txt lists the metric names and labels that public dashboards and
// alerts for nats-server use. All of them must exist.
func TestMetricsOfPublicDashboardsExist(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("MDB", 3)
		r.Consumer("MDB", "c", `"durable_name":"c"`)
		list, err := os.ReadFile("testdata/dashboard-metrics.txt")
		if err != nil {
			t.Fatal(err)
		}
		var s *server.Server
		r.Until("the consumer has series", func() bool { // it has none while its stream has no leader
			s = runnerOf(r, "MDB", "c")
			return len(servertest.Scrape(t, s, "?stream=MDB")["jetstream_consumer_num_pending"].GetMetric()) > 0
		})
		for prefix, replaced := range map[string]*strings.Replacer{
			"": strings.NewReplacer(), "?prefix=nats": strings.NewReplacer("gnatsd_", "nats_", "jetstream_", "nats_"),
		} {
			families := servertest.Scrape(t, s, prefix)
			for line := range strings.Lines(string(list)) {
				fields := strings.Fields(line)
				if len(fields) == 0 || fields[0] == "#" {
					continue
				}
				name := fields[0]
				old, rest, _ := strings.Cut(name, "_")
				if prefix != "" {
					name = replaced.Replace(old+"_") + rest
				}
				f := families[name]
				if len(f.GetMetric()) == 0 {
					t.Errorf("/metrics%s has no %s", prefix, name)
					continue
				}
				labels := make(map[string]bool)
				for _, l := range f.GetMetric()[0].GetLabel() {
					labels[l.GetName()] = true
				}
				for _, want := range fields[1:] {
					if !labels[want] {
						t.Errorf("%s of /metrics%s has no label %s", name, prefix, want)
					}
				}
			}
		}
	})
}

// runnerOf waits until a server runs the consumer, and returns that server.
func runnerOf(r *servertest.APICluster, stream, consumer string) (runs *server.Server) {
	r.T.Helper()
	r.Until(consumer+" runs", func() bool {
		i := slices.IndexFunc(r.Servers, func(s *server.Server) bool {
			st := s.Node().Stream("APP", stream)
			return st != nil && st.Runner(consumer) != nil
		})
		if i >= 0 {
			runs = r.Servers[i]
		}
		return i >= 0
	})
	return runs
}

// Dashboards sum a consumer's metrics over all servers, so the sums must be correct.
func TestMetricsOfReplicasAddUp(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("MSUM", 3)
		r.Consumer("MSUM", "c", `"durable_name":"c"`)
		for range 7 {
			if _, err := r.JS.Publish(r.Ctx, "MSUM.x", nil); err != nil {
				t.Fatal(err)
			}
		}
		r.Until("the sums over all servers", func() bool {
			var pending, messages, leaders float64
			for _, s := range r.Servers {
				families := servertest.Scrape(t, s, "?stream=MSUM")
				pending += servertest.Total(families["jetstream_consumer_num_pending"], "consumer_name", "c")
				messages += servertest.Total(families["jetstream_stream_total_messages"], "is_stream_leader", "true")
				leaders += servertest.Total(families["weir_stream_has_leader"], "stream", "MSUM")
			}
			return pending == 7 && messages == 7 && leaders == 3
		})
		var families map[string]*dto.MetricFamily
		// The count appears after the server's next survey of all consumers.
		r.Until("the server that runs the only consumer counts it", func() bool {
			families = servertest.Scrape(t, runnerOf(r, "MSUM", "c"), "")
			return servertest.Total(families["weir_stream_consumers"], "stream", "MSUM") == 1
		})
		if n := acked(families["weir_publish_ack_duration_seconds"]); n == 0 {
			for _, s := range r.Servers {
				n += acked(servertest.Scrape(t, s, "")["weir_publish_ack_duration_seconds"])
			}
			if n < 7 {
				t.Errorf("%d publishes were timed", n)
			}
		}
	})
}

func TestMetricsOfRedeliveries(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("MAGAIN", 1)
		r.Consumer("MAGAIN", "c", `"durable_name":"c","ack_policy":"explicit","ack_wait":1000000,"max_deliver":3`)
		if _, err := r.JS.Publish(r.Ctx, "MAGAIN.x", nil); err != nil {
			t.Fatal(err)
		}
		c, err := r.JS.Consumer(r.Ctx, "MAGAIN", "c")
		if err != nil {
			t.Fatal(err)
		}
		for range 3 {
			if _, err := c.Next(jetstream.FetchMaxWait(basetest.Patience)); err != nil {
				t.Fatal(err)
			}
		}
		r.Until("the message is given up", func() bool {
			families := servertest.Scrape(t, runnerOf(r, "MAGAIN", "c"), "?stream=MAGAIN")
			return servertest.Total(families["weir_stream_redeliveries_total"], "stream", "MAGAIN") == 2 &&
				servertest.Total(families["weir_stream_given_up_messages_total"], "stream", "MAGAIN") == 1
		})
	})
}

// occasional lists the metrics that appear only after the first error, or that need certificates or
// a bucket.
var occasional = []string{"weir_stream_consumer_lost_messages", "weir_stream_dropped_messages_total", "weir_publish_errors_total", "weir_stream_refused_messages_total", "weir_problem", "weir_certificate_expiry_timestamp_seconds", "weir_certificate_lifetime_seconds", "weir_stream_unsaved_since_timestamp_seconds"}

var updateManual = flag.Bool("update", false, "write the table of docs/reference/metrics.md anew")

// The table of Weir's own metrics in the manual must match /metrics. Run this test with -update
// after a change.
func TestManualHasOwnMetrics(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const page = "../../docs/reference/metrics.md"
		r := servertest.StartAPICluster(t, 3)
		r.Stream("MDOC", 3)
		r.Consumer("MDOC", "c", `"durable_name":"c","ack_policy":"explicit"`)
		r.Publish("MDOC.a", 1)
		mailQueue(t, r.App).declare(api.QueueSettings{})
		time.Sleep(time.Minute) // lets a checkpoint and other periodic work run
		manual, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		row := regexp.MustCompile("(?m)^\\| `(weir_[a-z_]+)` \\|.*\n")
		described := make(map[string]string)
		for _, m := range row.FindAllStringSubmatch(string(manual), -1) {
			described[m[1]] = m[0]
		}
		found := make(map[string]string)
		for _, s := range r.Servers {
			for name, f := range servertest.Scrape(t, s, "") {
				if strings.HasPrefix(name, "weir_") {
					found[name] = metricRow(f)
				}
			}
		}
		for name := range described {
			if found[name] == "" && slices.Contains(occasional, name) {
				found[name] = described[name]
			} else if found[name] == "" && !*updateManual {
				t.Errorf("/metrics has no %s", name)
			}
		}
		if !*updateManual {
			if !maps.Equal(found, described) {
				t.Errorf("%s differs from /metrics: run go test ./internal/server -run TestManualHasOwnMetrics -update", page)
			}
			return
		}
		var table strings.Builder
		for _, name := range slices.Sorted(maps.Keys(found)) {
			table.WriteString(found[name])
		}
		at := row.FindIndex(manual)
		text := string(manual[:at[0]]) + table.String() + row.ReplaceAllString(string(manual[at[0]:]), "")
		if err := os.WriteFile(page, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	})
}

// metricRow returns a metric's row in the manual: name, labels and help text.
func metricRow(f *dto.MetricFamily) string {
	var labels []string
	for _, l := range f.GetMetric()[0].GetLabel() {
		if name := l.GetName(); name != "server_id" {
			labels = append(labels, "`"+name+"`")
		}
	}
	return fmt.Sprintf("| `%s` | %s | %s |\n", f.GetName(), strings.Join(labels, ", "), f.GetHelp())
}

// acked returns the total number of samples in a histogram.
func acked(f *dto.MetricFamily) (n uint64) {
	for _, m := range f.GetMetric() {
		n += m.GetHistogram().GetSampleCount()
	}
	return n
}
