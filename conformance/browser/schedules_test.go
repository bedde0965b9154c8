package browser

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

// requestsOfConsole counts the requests that the logins of a server's console have made.
func requestsOfConsole(t *testing.T, n *procs.Node) (sum int) {
	t.Helper()
	answer, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/connz", n.Monitor))
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	var doc struct {
		Connections []struct {
			Name     string
			Requests int `json:"in_msgs"`
		}
	}
	if err := json.NewDecoder(answer.Body).Decode(&doc); err != nil {
		t.Fatal(err)
	}
	for _, c := range doc.Connections {
		if c.Name == "weir console" {
			sum += c.Requests
		}
	}
	return sum
}

func (p *tab) waitForSchedules(n int) {
	p.t.Helper()
	p.until(fmt.Sprint("wait for ", n, " schedules"), fmt.Sprint(`document.querySelectorAll("table[aria-label=Schedules] tbody tr").length === `, n))
}

// TestSchedulesBehindABacklog finds two schedules among jobs that have a subject each.
func TestSchedulesBehindABacklog(t *testing.T) {
	c := startCluster(t, 1, withManualsQueue)
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "ONE", AllowMsgSchedules: true}, 0)
	makeConsumer(t, js, "ONE", jetstream.ConsumerConfig{Durable: "workers", FilterSubject: "ONE.jobs.>"})
	makeConsumer(t, js, "ONE", jetstream.ConsumerConfig{Durable: "audit"})
	makeStream(t, js, jetstream.StreamConfig{Name: "UNREAD", Subjects: []string{"unread.jobs.>", "unread.later.>"}, AllowMsgSchedules: true}, 0)
	namedQueue(t, js, "notifications", 1)
	p := open(t, c.Nodes[0], 1280)
	p.login("app")
	for _, s := range []struct {
		stream, prefix string
		mostRequests   int
	}{{"JOBS", "", 100}, {"QUEUE_notifications", "queue.notifications.", 100}, {"ONE", "ONE.", 100}, {"UNREAD", "unread.", 300}} {
		addJobs(t, js, s.prefix+"later.acme", 2, tomorrow(s.prefix+"jobs.acme")...)
		addJobs(t, js, s.prefix+"jobs.acme", 5000)
		before := requestsOfConsole(t, c.Nodes[0])
		p.visit("#/streams/APP/"+s.stream+"?tab=schedules", s.stream)
		p.wait("td[data-title=Subject]", s.prefix+"later.acme.00001")
		p.waitForSchedules(2)
		n := requestsOfConsole(t, c.Nodes[0]) - before
		t.Logf("%s: %d requests", s.stream, n)
		if n < 2 || n > s.mostRequests {
			t.Errorf("the schedules of %s took %d requests, want at most %d", s.stream, n, s.mostRequests)
		}
		p.shoot("schedules-" + s.stream)
	}
}

// TestManySchedules turns pages, filters, and finds a schedule that is stored among the jobs.
func TestManySchedules(t *testing.T) {
	c := startCluster(t, 1, withManualsQueue)
	_, js := connect(t, c.Nodes[0], "app")
	addJobs(t, js, "later.acme.send", 120, tomorrow("jobs.acme")...)
	addJobs(t, js, "later.globex", 1, jetstream.WithScheduleCron("0 0 3 29 2 *"), jetstream.WithScheduleTarget("jobs.globex"))
	addJobs(t, js, "jobs.acme.misplaced", 1, tomorrow("jobs.acme")...)
	p := open(t, c.Nodes[0], 1280)
	p.login("app")
	p.visit("#/streams/APP/JOBS?tab=schedules", "JOBS")
	const pages = "nav[aria-label='Pages of schedules']"
	p.wait("table[aria-label=Schedules] tbody tr:first-child", "later.globex") // the repeat
	for _, next := range []string{"1 to 50 of 121", "51 to 100 of 121"} {
		p.wait(pages, next)
		p.waitForSchedules(50)
		p.do("turn the page", click(pages+" button:last-child"))
	}
	p.waitForSchedules(21)
	p.wantAccessible()
	p.atBothWidths("schedules-many")
	p.do("turn back", click(pages+" button"))
	p.wait(pages, "51 to 100 of 121")
	p.do("filter", typeInto("main input[type=search]", "ACME"))
	p.wait(pages, "1 to 50 of 120")
	p.visit("#/streams/APP/JOBS?tab=schedules&find=globex", "JOBS")
	p.waitForSchedules(1)
	p.wait("td[data-title=When]", "0 0 3 29 2 *")
	p.wait("main", "This list leaves out the subjects of jobs: jobs.>")
	p.do("search all messages", click("main p a[href*='text=']"))
	p.wait("td", "jobs.acme.misplaced")
}
