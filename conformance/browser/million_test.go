package browser

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"weir/conformance/internal/trial"
	"weir/jobs"
)

// BenchmarkQueueWithAMillionJobs measures how long the page of a queue takes from the click until
// it shows its state, its counts and its first jobs. The queue has three replicas and 100 tenants,
// and a tenth of its jobs are delayed. first-ms is the first visit, which no cache has prepared.
//
//	go test -C conformance/browser -run '^$' -bench Million -benchtime 5x
func BenchmarkQueueWithAMillionJobs(b *testing.B) {
	c := startCluster(b, 3, accounts)
	nc, _ := connect(b, c.Nodes[0], "app")
	queue := trial.Must(jobs.Declare(b.Context(), nc, "mail", jobs.Settings{Replicas: 3}))
	const send jobs.Kind[int] = "send"
	for bundle := range 1000 {
		options := jobs.AddOptions{Tenant: fmt.Sprint("tenant-", bundle%100)}
		if bundle >= 900 {
			options.Delay = 24 * time.Hour
		}
		trial.Must(send.AddMany(b.Context(), queue, slices.Repeat([]jobs.Item[int]{{Data: bundle, Options: options}}, 1000)))
	}
	p := open(b, c.Nodes[1], 1280)
	p.login("app")
	for _, page := range []struct{ name, query, counts string }{
		{"waiting", "", "Waiting 900,000"}, {"delayed", "?tab=delayed", "Delayed 100,000"}, {"tenant", "?tenant=tenant-77", "Waiting 9,000"},
	} {
		b.Run(page.name, func(b *testing.B) {
			var took []float64
			for b.Loop() {
				p.visit("#/elsewhere", "Not found")
				took = append(took, read[float64](p, fmt.Sprintf(`new Promise((done) => {
					const begin = performance.now(), has = (selector) => document.querySelector(selector);
					location.hash = %q;
					const look = () => has(".jobs tbody tr") && has("h1 + span") && has(".tabs").innerText.includes(%q) ? done(performance.now() - begin) : setTimeout(look, 5);
					look();
				})`, "#/queues/APP/QUEUE_mail/workers"+page.query, page.counts)))
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(took[0], "first-ms")
			b.ReportMetric(slices.Max(took), "slowest-ms")
			b.ReportMetric(slices.Sorted(slices.Values(took))[len(took)/2], "median-ms")
		})
	}
}
