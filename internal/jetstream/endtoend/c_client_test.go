package endtoend

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/router"
)

// cWorker sends what js_PullSubscribeAsync of the C client sends. That function pulls without an
// expiry, does not pull again at a reconnect, and ends for good at any status.
type cWorker struct {
	net.Conn
	q     *jobQueue
	lines *bufio.Reader
}

func (q *jobQueue) connectC(user string, server int) *cWorker {
	addr, _, _ := q.Servers[server].Addrs()
	conn := virtualtest.Dial(q.t, addr.String())
	_, err := fmt.Fprintf(conn, `CONNECT {"lang":"C","user":%q,"pass":"pw","headers":true,"verbose":false}`+"\r\nSUB _INBOX.c.* 1\r\n", user)
	q.must(err)
	return &cWorker{conn, q, bufio.NewReader(conn)}
}

// startC returns a worker that has received the first message of a pull for three.
func (q *jobQueue) startC(server int) *cWorker {
	q.add("first")
	w := q.connectC("app", server)
	_, err := fmt.Fprint(w, "PUB $JS.API.CONSUMER.MSG.NEXT.JOBS.pool _INBOX.c.1 11\r\n{\"batch\":3}\r\n")
	q.must(err)
	w.expect("JOBS.first")
	return w
}

// expect compares the subjects of the messages, and the codes of the statuses, of the next 15 s.
func (w *cWorker) expect(want string) {
	w.q.t.Helper()
	w.expectWithin(15*time.Second, want)
}

func (w *cWorker) expectWithin(d time.Duration, want string) {
	w.q.t.Helper()
	w.q.must(w.SetReadDeadline(time.Now().Add(d)))
	var got []string
	for {
		line, err := w.lines.ReadString('\n')
		if err != nil {
			break
		}
		switch words := strings.Fields(line); {
		case strings.HasPrefix(line, "MSG "), strings.HasPrefix(line, "NATS/1.0 "):
			got = append(got, words[1])
		case line == "PING\r\n":
			_, err = fmt.Fprint(w, "PONG\r\n")
			w.q.must(err)
		}
	}
	if strings.Join(got, " ") != want {
		w.q.t.Fatalf("the worker gets %q, want %q", got, want)
	}
}

func TestAsynchronousPullOfCOutlivesReconnects(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*jobQueue)
		next  int
	}{
		"cut connection": {func(*jobQueue) {}, 1},
		"stopped server": {func(q *jobQueue) { q.Stop(1) }, 2},
		"killed server":  {func(q *jobQueue) { q.Kill(1) }, 2},
		"all restart": {func(q *jobQueue) {
			for i := range q.Servers {
				q.Kill(i)
			}
			q.StartAll()
			q.ConnectAll(q.t)
		}, 2},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			q := startJobs(t)
			q.create(jetstream.ConsumerConfig{}, "")
			q.moveTo(1)
			w := q.startC(1)
			c.fault(q)
			for range 2 {
				w.Close()
				w = q.connectC("app", c.next)
				w.expect("")
			}
			q.add("a b c")
			w.expect("JOBS.a JOBS.b")
		})
	}
}

// The worker comes back as a user who may not pull, or may not do what the pull's header asks for.
func TestPullIsNotRepeatedWithoutTheRightToPull(t *testing.T) {
	for name, denied := range map[string]string{"subject": "$JS.API.>", "header": "$JS.ACK.>"} {
		virtualtest.Case(t, name, func(t *testing.T) {
			q := startJobs(t)
			q.create(jetstream.ConsumerConfig{}, "")
			q.moveTo(1)
			q.Stop(2)
			q.Configs[2] = strings.Replace(q.Configs[2], `{user: "app", `,
				`{user: "reader", password: "pw", permissions { publish { deny: "`+denied+`" } } }, {user: "app", `, 1)
			q.Start(2)
			q.Ready(2)
			w := q.connectC("app", 1)
			const header, body = "NATS/1.0\r\n" + router.AckHeader + ": $JS.ACK.JOBS.pool.1.9.9.1.0\r\n\r\n", `{"batch":3}`
			_, err := fmt.Fprintf(w, "HPUB $JS.API.CONSUMER.MSG.NEXT.JOBS.pool _INBOX.c.1 %d %d\r\n%s\r\n", len(header), len(header+body), header+body)
			q.must(err)
			w.expect("")
			q.Kill(1)
			w = q.connectC("reader", 2)
			w.expect("408")
			q.add("a")
			w.expect("")
		})
	}
}

// The message arrives just before the connection ends, so the servers cannot know that it has.
func TestFinishedFetchTakesNoMessageAfterAReconnect(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{}, "")
		w := q.connectC("app", 1)
		_, err := fmt.Fprint(w, "PUB $JS.API.CONSUMER.MSG.NEXT.JOBS.pool _INBOX.c.1 33\r\n"+`{"batch":1,"expires":90000000000}`+"\r\n")
		q.must(err)
		w.expect("")
		q.add("first")
		q.must(w.SetReadDeadline(time.Now().Add(time.Second)))
		for line := ""; !strings.HasPrefix(line, "MSG JOBS.first"); {
			line, err = w.lines.ReadString('\n')
			q.must(err)
		}
		w.Close()
		w = q.connectC("app", 1)
		w.expect("408")
		q.add("a")
		w.expect("")
	})
}
