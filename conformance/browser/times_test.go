package browser

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

// TestTimesOfPages reports how long each page takes on the large cluster while ten viewers use the
// console and a client publishes, and how long a publish takes with and without the viewers. It
// asserts nothing, because machines differ. TIMES selects the pages whose address contains it: #
// for all.
func TestTimesOfPages(t *testing.T) {
	pages := slices.Clone(allPages)
	pages = slices.DeleteFunc(pages, func(at visited) bool { return !strings.Contains(at.address, os.Getenv("TIMES")) })
	if os.Getenv("TIMES") == "" || len(pages) == 0 {
		t.Skip("TIMES does not say which pages, such as # for all")
	}
	c := startExample(t)
	addStores(t, c)
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "BUSY", Replicas: 3}, 1)
	var looking atomic.Bool
	for _, user := range []string{"app", "sys"} {
		p := open(t, c.Nodes[0], 1200)
		p.login(user)
		for _, at := range pages {
			p.timeOf(at.address)
		}
		for i := range 5 {
			go lookAgain(t, c.Nodes[i%3], user, p.asked, i, &looking)
		}
	}
	for range 3 {
		looking.Store(false)
		t.Logf("without viewers a publish takes %s", publishTimes(t, js))
		looking.Store(true)
		t.Logf("with ten viewers a publish takes %s", publishTimes(t, js))
	}
	publishUntilTheEnd(t, js, "BUSY.new")
	for _, user := range []string{"app", "sys"} {
		p := open(t, c.Nodes[0], 1200)
		p.login(user)
		for _, at := range pages {
			var took []time.Duration
			for range 3 {
				took = append(took, p.timeOf(at.address))
			}
			slices.Sort(took)
			t.Logf("%s sees %s after %v to %v", user, at.address, took[0], took[2])
		}
	}
}

// requestsOfAPage is about how many requests a page sends every 5 seconds.
const requestsOfAPage = 8

// lookAgain simulates a viewer by replaying recorded requests of pages, a few every 5 seconds. A
// real browser would take the processors from the servers.
func lookAgain(t *testing.T, n *procs.Node, user string, asked [][]byte, begin int, looking *atomic.Bool) {
	jar, _ := cookiejar.New(nil) // never fails
	client := http.Client{Jar: jar}
	send := func(path string, body []byte) (text []byte) {
		answer, err := client.Post(fmt.Sprintf("http://127.0.0.1:%d/console/api/%s", n.Monitor, path), "application/json", bytes.NewReader(body))
		if err == nil {
			text, _ = io.ReadAll(answer.Body) // only the server's work counts
			answer.Body.Close()
		}
		return text
	}
	// The recorded requests name the login of the page that made them.
	loginField := regexp.MustCompile(`"login":"\w+"`)
	ownLogin := loginField.Find(send("login", fmt.Appendf(nil, `{"user":%q,"password":"pw"}`, user)))
	tick := time.NewTicker(5 * time.Second)
	defer tick.Stop()
	for at := begin * requestsOfAPage; ; at += requestsOfAPage {
		select {
		case <-tick.C:
		case <-t.Context().Done():
			return
		}
		for i := range requestsOfAPage {
			if looking.Load() {
				send("ask", loginField.ReplaceAllLiteral(asked[(at+i)%len(asked)], ownLogin))
			}
		}
	}
}

// timeOf measures how long a page takes to receive all its data.
func (p *tab) timeOf(address string) time.Duration {
	p.t.Helper()
	p.visit("#/elsewhere", "Not found")
	ms := read[float64](p, fmt.Sprintf(`new Promise((done) => {
		const begin = performance.now(), before = document.querySelector("main h1");
		location.hash = %q;
		const look = () => {
			const main = document.querySelector("main"), title = main.querySelector("h1");
			if (title && title !== before && !main.innerText.includes("Loading…")) done(performance.now() - begin);
			else setTimeout(look, 5);
		};
		setTimeout(look, 5);
	})`, address))
	return time.Duration(ms * float64(time.Millisecond)).Round(time.Millisecond)
}

// publishTimes publishes sequentially for ten seconds, and returns the median and the 99th
// percentile of the latency.
func publishTimes(t *testing.T, js jetstream.JetStream) string {
	t.Helper()
	var took []time.Duration
	for begin := time.Now(); time.Since(begin) < 10*time.Second; {
		sent := time.Now()
		if _, err := js.Publish(t.Context(), "BUSY.new", []byte("hello")); err != nil {
			t.Fatal(err)
		}
		took = append(took, time.Since(sent))
	}
	slices.Sort(took)
	return fmt.Sprintf("%v, one in a hundred %v", took[len(took)/2], took[len(took)*99/100])
}
