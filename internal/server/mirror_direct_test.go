package server_test

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
)

// directGets are requests of every form, for a stream with the subjects m.0 to m.9.
var directGets = []struct{ name, subject, body string }{
	{"by sequence", "", `{"seq":3}`},
	{"last of a subject", "", `{"last_by_subj":"m.4"}`},
	{"last of a subject in the subject", ".m.5", ""},
	{"next of a subject", "", `{"seq":2,"next_by_subj":"m.*"}`},
	{"batch", "", `{"seq":1,"batch":5,"next_by_subj":"m.>"}`},
	{"last of several subjects", "", `{"multi_last":["m.1","m.2","m.7"]}`},
	{"without headers", "", `{"seq":3,"no_hdr":true}`},
}

// directAnswers sends a direct get for the stream O, and returns its answers up to the end of a
// batch.
func directAnswers(t *testing.T, nc *nats.Conn, subj, body string) (answers []*nats.Msg) {
	t.Helper()
	sub, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Unsubscribe()
	if err := nc.PublishRequest("$JS.API.DIRECT.GET.O"+subj, sub.Subject, []byte(body)); err != nil {
		t.Fatal(err)
	}
	for {
		m, err := sub.NextMsg(basetest.Patience)
		if err != nil {
			t.Fatalf("direct get %s %s: %v", subj, body, err)
		}
		answers = append(answers, m)
		if m.Header.Get("Nats-Num-Pending") == "" || m.Header.Get("Status") != "" {
			return answers
		}
	}
}

// answeringStream returns the name of the stream that answers a direct get for a subject of O.
func answeringStream(t *testing.T, nc *nats.Conn, subj string) string {
	t.Helper()
	return directAnswers(t, nc, "."+subj, "")[0].Header.Get("Nats-Stream")
}

// startOrigin starts two clusters, of which CA has the stream O with ten messages. It returns a
// client of each.
func startOrigin(t *testing.T) (c *jetStreamClusters, inA, inB *nats.Conn) {
	c = startJetStreamClusters(t, 1, 2)
	inA = c.client("CA", 0).Conn()
	inB = c.client("CB", 0).Conn()
	mustAPI(t, inA, "STREAM.CREATE.O", `{"name":"O","subjects":["m.*"],"allow_direct":true}`)
	for i := range 10 {
		request(t, inA, fmt.Sprint("m.", i), fmt.Sprint(i))
	}
	return c, inA, inB
}

// mirrorInB creates the mirror M of O in the cluster CB, and waits until it answers there.
func mirrorInB(t *testing.T, inB *nats.Conn) {
	mustAPI(t, inB, "STREAM.CREATE.M", `{"name":"M","mirror":{"name":"O"},"num_replicas":1}`)
	untilMessages(t, inB, "M", 10)
	basetest.Until(t, "the mirror answers", func() bool { return answeringStream(t, inB, "m.1") == "M" })
}

func TestMirrorAnswersInAnotherCluster(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c, inA, inB := startOrigin(t)
		mirrorInB(t, inB)
		for _, get := range directGets {
			origin := directAnswers(t, inA, get.subject, get.body)
			mirror := directAnswers(t, inB, get.subject, get.body)
			if len(origin) != len(mirror) {
				t.Fatalf("%s: %d answers from the origin, %d from the mirror", get.name, len(origin), len(mirror))
			}
			for i, o := range origin {
				m := mirror[i]
				if o.Header.Get("Nats-Stream") == "O" {
					if m.Header.Get("Nats-Stream") != "M" {
						t.Errorf("%s: answer of %q, want M", get.name, m.Header.Get("Nats-Stream"))
					}
					m.Header.Set("Nats-Stream", "O")
				}
				if fmt.Sprint(o.Header) != fmt.Sprint(m.Header) || string(o.Data) != string(m.Data) {
					t.Errorf("%s: the mirror says %v %q, the origin %v %q", get.name, m.Header, m.Data, o.Header, o.Data)
				}
			}
		}
		c.Stop(c.first["CA"])
		for i := range 2 {
			if from := answeringStream(t, c.client("CB", i).Conn(), "m.1"); from != "M" {
				t.Errorf("%q answers while the origin is offline", from)
			}
		}
	})
}

// Such a mirror lacks some of the origin's messages, or stores them under other subjects.
func TestMirrorOfAPartDoesNotAnswer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		_, _, inB := startOrigin(t)
		for name, c := range map[string]struct {
			mirror   string
			messages int
		}{
			"FILTERED": {`"filter_subject":"m.1"`, 1},
			"LATE":     {`"opt_start_seq":2`, 9},
			"MOVED":    {`"subject_transforms":[{"src":"m.1","dest":"moved"}]`, 1},
		} {
			mustAPI(t, inB, "STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"mirror":{"name":"O",%s}}`, name, c.mirror))
			untilMessages(t, inB, name, c.messages)
		}
		for i := range 10 {
			if from := answeringStream(t, inB, fmt.Sprint("m.", i)); from != "O" {
				t.Errorf("%q answers for m.%d, want O", from, i)
			}
		}
	})
}

func TestPromotedMirrorDoesNotAnswer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		_, _, inB := startOrigin(t)
		mirrorInB(t, inB)
		mustAPI(t, inB, "STREAM.UPDATE.M", `{"name":"M","allow_direct":true,"num_replicas":1}`)
		basetest.Until(t, "the origin answers", func() bool { return answeringStream(t, inB, "m.1") == "O" })
	})
}
