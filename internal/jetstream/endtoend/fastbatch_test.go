package endtoend

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nuid"

	"weir/internal/server/servertest"
)

// fastBatch publishes the messages of a fast batch one by one, without any logic of a client
// library.
type fastBatch struct {
	r      *servertest.APICluster
	sub    *nats.Subscription
	prefix string
}

func fastBatchOf(r *servertest.APICluster, id string, flow int, gap string) *fastBatch {
	r.T.Helper()
	inbox := nats.NewInbox()
	f := &fastBatch{r: r, prefix: fmt.Sprintf("%s.%s.%d.%s", inbox, id, flow, gap)}
	var err error
	f.sub, err = r.App.SubscribeSync(inbox + ".>")
	if err != nil {
		r.T.Fatal(err)
	}
	r.T.Cleanup(func() { f.sub.Unsubscribe() })
	return f
}

// pub publishes the part seq of the batch.
func (f *fastBatch) pub(subj string, seq, op int, header ...string) {
	f.r.T.Helper()
	m := nats.NewMsg(subj)
	if len(header) == 2 {
		m.Header.Set(header[0], header[1])
	}
	m.Reply = fmt.Sprintf("%s.%d.%d.$FI", f.prefix, seq, op)
	if err := f.r.App.PublishMsg(m); err != nil {
		f.r.T.Fatal(err)
	}
}

// want checks that the next answers equal the given strings.
func (f *fastBatch) want(answers ...string) {
	f.r.T.Helper()
	for _, want := range answers {
		m, err := f.sub.NextMsg(basetest.Patience)
		if err != nil {
			f.r.T.Fatalf("no answer where %s was due: %v", want, err)
		}
		if string(m.Data) != want {
			f.r.T.Fatalf("answer to %s: %s, want %s", m.Subject, m.Data, want)
		}
	}
}

// TestFastBatch checks that the answers to a fast batch match nats-server's for the same messages.
func TestFastBatch(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("FB", 3, allowBatches)
		const unknown = `{"error":{"code":400,"err_code":10208,"description":"batch publish ID unknown"},"stream":"FB","seq":0}`

		f := fastBatchOf(r, "1", 100, "ok")
		f.pub("FB.a", 1, 0)
		f.want(`{"type":"ack","seq":0,"msgs":100}`)
		f.pub("FB.a", 2, 1)
		f.pub("FB.a", 4, 1)
		f.want(`{"type":"gap","last_seq":3,"seq":4}`)
		f.pub("FB.a", 4, 4)
		f.want(`{"type":"ack","seq":0,"msgs":100}`)
		f.pub("FB.a", 5, 1, "Nats-Expected-Last-Sequence", "99")
		f.want(`{"type":"err","seq":5,"error":{"code":400,"err_code":10071,"description":"wrong last sequence: 3"}}`)

		slow := fastBatchOf(r, "2", 100, "fail")
		slow.pub("FB.a", 1, 0)
		slow.want(`{"type":"ack","seq":0,"msgs":1}`, `{"type":"ack","seq":1,"msgs":2}`)
		slow.pub("FB.a", 2, 1)
		slow.pub("FB.a", 3, 1)
		slow.want(`{"type":"ack","seq":3,"msgs":4}`)
		slow.pub("FB.a", 5, 1)
		slow.pub("FB.a", 6, 1)
		slow.want(`{"type":"gap","last_seq":4,"seq":5}`, `{"stream":"FB","seq":6,"batch":"2","count":3}`, unknown)

		f.pub("FB.a", 6, 2)
		f.want(`{"stream":"FB","seq":7,"batch":"1","count":6}`)
		f.pub("FB.a", 7, 1)
		f.want(unknown)

		f = fastBatchOf(r, "3", 10, "fail")
		f.pub("FB.a", 1, 0)
		f.pub("FB.a", 2, 1, "Nats-Expected-Last-Sequence", "99")
		f.pub("FB.a", 3, 1)
		f.want(`{"type":"ack","seq":0,"msgs":10}`,
			`{"type":"err","seq":2,"error":{"code":400,"err_code":10071,"description":"wrong last sequence: 8"}}`,
			`{"stream":"FB","seq":8,"batch":"3","count":1}`, unknown)

		f = fastBatchOf(r, "4", 10, "fail")
		f.pub("FB.a", 1, 0)
		f.pub("FB.a", 2, 1, "Nats-Required-Api-Level", "99")
		f.pub("FB.a", 3, 1)
		f.want(`{"type":"ack","seq":0,"msgs":10}`,
			`{"error":{"code":412,"err_code":10185,"description":"JetStream minimum api level required"},"stream":"FB","seq":0}`, unknown)
		sameOnAll(r, "FB")
	})
}

func TestFastBatchRefused(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("FR", 1, allowBatches)
		r.Stream("FOFF", 1)
		for _, step := range []struct {
			subj, reply string
			code        int
			description string
		}{
			{"FR", "id.10.maybe.1.0", 10206, "batch publish pattern is invalid"},
			{"FR", "id.10.ok.1.9", 10206, "batch publish pattern is invalid"},
			{"FR", "id.10.ok.x.0", 10206, "batch publish pattern is invalid"},
			{"FR", "id.10.ok.1.1", 10206, "batch publish pattern is invalid"},
			{"FR", "id.10.ok.1.3", 10206, "batch publish pattern is invalid"},
			{"FR", "id.10.ok.2.0", 10206, "batch publish pattern is invalid"},
			{"FR", "id.10.ok.0.0", 10206, "batch publish pattern is invalid"},
			{"FR", "1.0", 10206, "batch publish pattern is invalid"},
			{"FR", "id.10.ok.5.1", 10208, "batch publish ID unknown"},
			{"FR", "id.10.ok.5.4", 10208, "batch publish ID unknown"},
			{"FR", "12345678901234567890123456789012345678901234567890123456789012345.10.ok.1.2", 10207, "batch publish ID is invalid"},
			{"FOFF", "id.10.ok.1.0", 10205, "batch publish is disabled"},
		} {
			sub, err := r.App.SubscribeSync("in." + nuid.Next() + "." + step.reply + ".$FI")
			if err != nil {
				t.Fatal(err)
			}
			r.App.PublishMsg(&nats.Msg{Subject: step.subj + ".a", Reply: sub.Subject})
			m, err := sub.NextMsg(basetest.Patience)
			want := fmt.Sprintf(`{"error":{"code":400,"err_code":%d,"description":%q},"stream":%q,"seq":0}`, step.code, step.description, step.subj)
			if err != nil || string(m.Data) != want {
				t.Errorf("%s: %v, %v, want %s", step.reply, m, err, want)
			}
		}
	})
}

// TestFastBatchLeaderChange changes the leader in the middle of batches. If no message is lost, the
// batches continue unaffected in both gap modes.
func TestFastBatchLeaderChange(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("FL", 3, allowBatches)
		batches := []*fastBatch{fastBatchOf(r, "1", 100, "ok"), fastBatchOf(r, "2", 100, "fail")}
		for _, f := range batches {
			f.pub("FL.a", 1, 0)
			f.pub("FL.a", 2, 1)
		}
		r.Until("four messages", func() bool { return r.Info("FL").State.Msgs == 4 })
		first := r.Info("FL").Cluster.Leader
		r.Must(r.App, "STREAM.LEADER.STEPDOWN.FL", nil)
		r.Until("another leader", func() bool { l := r.Info("FL").Cluster.Leader; return l != "" && l != first })
		for i, f := range batches {
			// The new leader's subscription may not have reached the client's server yet.
			r.Until("an answer to a ping", func() bool {
				f.pub("FL.a", 2, 4)
				for {
					m, err := f.sub.NextMsg(time.Second)
					if err != nil {
						return false
					}
					if string(m.Data) == `{"type":"ack","seq":2,"msgs":100}` || string(m.Data) == `{"type":"ack","seq":2,"msgs":1}` {
						return true
					}
				}
			})
			f.pub("FL.a", 3, 2)
			want := fmt.Sprintf(`{"stream":"FL","seq":%d,"batch":"%d","count":3}`, 5+i, i+1)
			for {
				m, err := f.sub.NextMsg(basetest.Patience)
				if err != nil {
					t.Fatalf("no PubAck of batch %d: %v", i+1, err)
				}
				if string(m.Data) == want {
					break
				}
				if !isFlowAck(m.Data) {
					t.Fatalf("batch %d: %s, want %s", i+1, m.Data, want)
				}
			}
		}
		sameOnAll(r, "FL")
	})
}

func isFlowAck(data []byte) bool { return bytes.Contains(data, []byte(`"type":"ack"`)) }

// TestFastBatchFlow checks that the number of messages per ack doubles until it reaches the maximum
// that the publisher requested.
func TestFastBatchFlow(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("FF", 1, allowBatches)
		fastBatchOf(r, "other", 1, "ok").pub("FF.a", 1, 0)
		f := fastBatchOf(r, "1", 60, "fail")
		f.pub("FF.a", 1, 0)
		f.want(`{"type":"ack","seq":0,"msgs":1}`)
		for seq := 2; seq <= 183; seq++ {
			f.pub("FF.a", seq, 1)
		}
		for acked, flow := 1, 2; acked <= 183; acked, flow = acked+flow, min(2*flow, 60) {
			f.want(fmt.Sprintf(`{"type":"ack","seq":%d,"msgs":%d}`, acked, flow))
		}
		f.pub("FF.a", 184, 3)
		f.want(`{"stream":"FF","seq":184,"batch":"1","count":183}`)
	})
}
