package main

import (
	"bytes"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

const replayQueue = `JOBS { subjects: ["jobs.>", "later.>"], retention: workqueue, allow_msg_schedules: true, discard: new
	metadata { weir.tenant_by: "subject:2" }, consumers { workers { filter_subject: "jobs.>" } } }`

// replayer runs weir replay as the user app, with one state file.
type replayer struct {
	*site
	state  string
	dialer nats.CustomDialer
}

func startReplayer(t *testing.T, streams string) *replayer {
	return &replayer{startConfigured(t, t.TempDir(), "", streams), filepath.Join(t.TempDir(), "state"), virtualtest.StockDialer(t)}
}

func (r *replayer) replay(args string, status int, texts ...string) {
	r.t.Helper()
	var out bytes.Buffer
	env := &environment{
		stdin: strings.NewReader("y\n"), stdout: &out, stderr: &out, network: virtualtest.Host(r.t), disk: vfs.Default,
		natsOptions: []nats.Option{nats.SetCustomDialer(r.dialer), nats.SkipHostLookup()},
	}
	got := env.run(strings.Fields("replay --user app --password pw --server " + r.ClientURL() + " --state-file " + r.state + " " + args))
	expectOutput(r.t, got, out.String(), status, texts...)
}

// add publishes a message with pairs of headers.
func (r *replayer) add(subject, word string, headers ...string) {
	r.t.Helper()
	m := nats.NewMsg(subject)
	m.Data = []byte(word + "0")
	for i := 0; i < len(headers); i += 2 {
		m.Header.Set(headers[i], headers[i+1])
	}
	if ack, err := r.app.RequestMsg(m, servertest.RequestTime); err != nil || bytes.Contains(ack.Data, []byte("error")) {
		r.t.Fatal(ack, err)
	}
}

func (r *replayer) plan(name, word, pattern string) {
	r.add("later.acme."+name, word, "Nats-Schedule", pattern, "Nats-Schedule-Target", "jobs.acme")
}

func TestReplayBringsBackAPurgedQueue(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := startReplayer(t, replayQueue)
		r.publish("jobs.acme", 40, "old")
		r.add("jobs.acme.key", "keyed", "Nats-Msg-Id", "1", "Nats-Expected-Last-Subject-Sequence", "0", "Nats-Rollup", "sub", "Trace", "t", "Weir-Msg-Id", "former")
		r.plan("nightly", "nightly", "@yearly")
		r.plan("changed", "former", "@yearly")
		r.saved()
		time.Sleep(2 * time.Second)
		before := time.Now().UTC().Format(time.RFC3339)
		time.Sleep(2 * time.Second)
		r.must("STREAM.PURGE.JOBS", "")
		r.plan("changed", "present", "@yearly")
		r.add("jobs.acme.key", "newer")
		r.restore("JOBS --as OLD --before "+before, 0, "weir replay OLD --to JOBS --schedules")

		r.replay("OLD --to JOBS --dry-run", 0, "Would publish 41 messages and 0 schedules", "Left out 2 schedules. To publish only them")
		r.replay("OLD --to JOBS --schedules --dry-run", 0, "Would publish 41 messages and 1 schedule", "1 schedule, because their subjects have")
		r.has("JOBS", words{"present": 1, "newer": 1})
		r.replay("OLD --to JOBS --schedules", 0, "Published 41 messages and 1 schedule", "1 schedule, because their subjects have")
		r.replay("OLD --to JOBS --schedules", 0, "Nothing was published")
		r.has("JOBS", words{"present": 1, "newer": 1, "old": 40, "keyed": 1, "nightly": 1})
		var schedule, job api.StreamMsgGetResponse
		r.ask("STREAM.MSG.GET.JOBS", `{"last_by_subj": "later.acme.nightly"}`, &schedule)
		r.ask("STREAM.MSG.GET.JOBS", `{"last_by_subj": "jobs.acme.key"}`, &job)
		header := string(job.Message.Header)
		if schedule.Message.NextRun == nil || !strings.Contains(header, "Trace: t") || strings.Contains(header, "former") {
			t.Errorf("the schedule is %+v, and the job has the headers %q", schedule.Message, job.Message.Header)
		}
		r.replay("OLD --to JOBS", 1, "belongs to other streams or flags")
	})
}

// A repeat's job is stored above the limit, so the backup is larger than the copy's max_bytes.
func TestReplayBringsBackAQueueThatWasAboveItsLimit(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := startReplayer(t, strings.Replace(replayQueue, "discard: new", "discard: new, max_bytes: 400", 1))
		r.plan("often", "often", "@every 10s")
		r.publish("jobs.other", 5, "old")
		time.Sleep(15 * time.Second)
		r.has("JOBS", words{"often": 2, "old": 5})
		r.saveNow()
		r.must("STREAM.PURGE.JOBS", "")
		r.restore("JOBS --as OLD", 0, "7 messages")
		r.has("OLD", words{"often": 2, "old": 5})
	})
}

func TestCopyWithinItsLimitDiscardsOldMessages(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		// Ten messages fill the stream to the last byte.
		r := startReplayer(t, `EVENTS { subjects: ["events"], max_bytes: 400, discard: new }`)
		r.publish("events", 10, "old")
		r.saveNow()
		r.restore("EVENTS --as OLD", 0, "10 messages")
		var info api.StreamInfoResponse
		r.ask("STREAM.INFO.OLD", "", &info)
		if info.State.Bytes != 400 || info.Config.Discard != api.DiscardOld {
			t.Errorf("the copy has %d bytes and discards %v messages, so the status calls it full", info.State.Bytes, info.Config.Discard)
		}
	})
}

func TestSourceOfARestoredStreamGetsTheJobsOfTenantsWithEqualIDs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := startReplayer(t, replayQueue)
		r.add("jobs.acme", "acme", "Nats-Msg-Id", "1")
		r.add("jobs.other", "other", "Nats-Msg-Id", "1")
		r.saveNow()
		r.restore("JOBS --as COPY", 0)

		var info api.StreamInfoResponse
		r.ask("STREAM.INFO.JOBS", "", &info)
		info.Config.Metadata["weir.tenant_by"] = ""
		r.must("STREAM.UPDATE.JOBS", string(base.JSON(info.Config)))
		r.saveNow()
		r.restore("JOBS --as LATER_COPY", 0)
		r.must("STREAM.DELETE.JOBS", "")
		r.restore("JOBS", 0)

		for _, origin := range []string{"COPY", "LATER_COPY", "JOBS"} {
			r.must("STREAM.CREATE.OF_"+origin, `{"name": "OF_`+origin+`", "sources": [{"name": "`+origin+`"}], "duplicate_window": 120000000000}`)
			time.Sleep(5 * time.Second)
			r.has("OF_"+origin, words{"acme": 1, "other": 1})
		}
	})
}

func TestReplayRunsTheLastHourAgain(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := startReplayer(t, replayQueue+", ARCHIVE { mirror { name: JOBS } }")
		at := func(d time.Duration) string { return "@at " + time.Now().Add(d).UTC().Format(time.RFC3339) }
		r.publish("jobs.acme", 3, "early")
		time.Sleep(2 * time.Minute)
		r.publish("jobs.acme", 20, "late")
		r.publish("jobs.other", 2, "other")
		r.plan("ran", "ran", at(time.Second))
		r.plan("missed", "missed", at(20*time.Second))
		time.Sleep(10 * time.Second)
		r.must("STREAM.PURGE.JOBS", "")
		time.Sleep(20 * time.Second)
		r.replay("ARCHIVE --to JOBS --since 1m --subject *.acme.> --schedules", 0, "0 messages and 1 schedule", "were replaced or have run")
		r.state += "2"
		r.replay("ARCHIVE --to JOBS --since 1m --until 10s --subject jobs.acme", 0, "Published 21 messages")
		time.Sleep(time.Second)
		r.has("JOBS", words{"late": 20, "ran": 1, "missed": 1})
	})
}

func TestReplayAddsSchedulesAfterTheJobs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := startReplayer(t, `S { subjects: [ "jobs.>", "later.>" ], allow_msg_schedules: true }`)
		r.publish("jobs.a", 3, "job")
		r.add("later.a", "nightly", "Nats-Schedule", "@daily", "Nats-Schedule-Target", "jobs.a")
		r.replay("S --to S", 0, "Published 3 messages", "add --schedules, and name their subjects with --subject")
		r.state += "2"
		r.replay("S --to S --schedules --subject later.>", 0, "Published 0 messages", "1 schedule, because")
		r.has("S", words{"job": 6, "nightly": 1})
	})
}

func TestReplayContinuesAfterARefusal(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := startReplayer(t, `S { subjects: "s.*", max_msgs: 70, discard: new }, OTHER {}`)
		r.publish("s.a", 50, "job")
		r.replay("S --to OTHER", 1, "expected stream does not match")
		r.state += "2"
		r.replay("S --to S", 1, "maximum messages exceeded", "run the same command again", "Published 20 messages")
		r.must("STREAM.UPDATE.S", `{"name": "S", "subjects": ["s.*"]}`)
		time.Sleep(5 * time.Minute) // the stream forgets the ids
		r.replay("S --to S", 0, "Continuing", "Published 50 messages")
		r.has("S", words{"job": 100})
	})
}

func TestReplayNamesTheWayPastARefusedMessage(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := startReplayer(t, `S { subjects: "s.*" }`)
		large := strings.Repeat("large", 100)
		r.publish("s.a", 1, large)
		r.publish("s.a", 20, "job")
		r.must("STREAM.UPDATE.S", `{"name": "S", "subjects": ["s.*"], "max_msg_size": 400}`)
		r.replay("S --to S", 1, "message 1 on s.a: message size exceeds", "sequences [1], select --from-seq 17 --to-seq 21")
		r.state += "2"
		r.replay("S --to S --from-seq 17 --to-seq 21", 0, "Published 5 messages")
		r.has("S", words{large: 1, "job": 40})
	})
}

// deafLine loses all answers once some messages were published.
type deafLine struct {
	net.Conn
	dialer nats.CustomDialer
	left   int
}

func (l *deafLine) Dial(network, address string) (_ net.Conn, err error) {
	if l.Conn != nil {
		return nil, net.ErrClosed
	}
	l.Conn, err = l.dialer.Dial(network, address)
	return l, err
}

func (l *deafLine) Write(p []byte) (int, error) {
	n, err := l.Conn.Write(p)
	l.left -= bytes.Count(p, []byte("HPUB s.a"))
	if l.left < 0 {
		l.Conn.Close()
	}
	return n, err
}

func TestReplayPublishesNothingTwiceAfterALostConnection(t *testing.T) {
	for pause, report := range map[time.Duration]string{time.Second: "Published 50 messages", 5 * time.Minute: "may be missing: [17"} {
		virtualtest.Case(t, pause.String(), func(t *testing.T) {
			r := startReplayer(t, `S { subjects: "s.*" }`)
			r.publish("s.a", 50, "job")
			stock := r.dialer
			r.dialer = &deafLine{dialer: stock, left: requestsAtOnce}
			r.replay("S --to S", 1, "got no answer")
			time.Sleep(pause)
			r.dialer = stock
			r.replay("S --to S", 0, report)
			if n := r.words("S")["job"]; n > 100 || (n < 100 && pause == time.Second) {
				t.Errorf("the stream has %d messages", n)
			}
		})
	}
}
