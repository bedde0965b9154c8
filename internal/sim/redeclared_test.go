package sim

import (
	"encoding/json"
	"fmt"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// TestRedeclarations has a client that creates, updates and deletes a stream, and recreates and
// resets its consumer, while other servers stop, crash or are suspended. No answered request may
// take effect after a later one: the stream stays as the last answers have left it, and deliveries
// stay pending until the client acknowledges them.
func TestRedeclarations(t *testing.T) {
	eachSeed(t, *seeds, func(t *testing.T, seed uint64) {
		cryptotest.SetGlobalRandom(t, seed)
		synctest.Test(t, func(t *testing.T) {
			w := newCluster(Options{Seed: seed, Nodes: 3 + int(seed%3), T: t, Wait: synctest.Wait, Logf: t.Logf, Debug: *debug})
			r := &redeclarer{world: w, requests: calls{world: w}}
			w.ears = map[string]ear{"call": &r.requests}
			defer w.stopAll()
			for round := 0; round < size(10, 15) && len(w.failures()) == 0 && w.startAll(); round++ {
				sleep(quietTime)
				r.round()
			}
			for _, f := range w.failures() {
				t.Error(f)
			}
		})
	})
}

// quietTime is longer than any server keeps a request.
const quietTime = 15 * time.Second

// redeclarer is the client of TestRedeclarations, with what it expects.
type redeclarer struct {
	*world
	requests calls
	at       *node

	limit int64    // max_msgs of the stream; 0 if that does not exist
	held  []string // the ack subjects of the consumer's deliveries that are not acknowledged
}

func (r *redeclarer) round() {
	order := r.rand.Perm(len(r.nodes))
	r.at = r.nodes[order[0]]
	for range 12 {
		r.change()
	}
	sleep(time.Second) // until the deliveries are committed
	victim := r.nodes[order[1]]
	[]func(){victim.stop, func() { victim.crash(r.chance(50), 0) }, victim.suspend}[r.rand.IntN(3)]()
	for range r.rand.IntN(3) {
		r.change()
	}
	if victim.up() {
		sleep(r.between(0, 5*time.Second))
		victim.resume()
	}
	sleep(quietTime)
	r.compare()
}

// request sends a request to the API until its outcome is known, and returns whether it succeeded.
func (r *redeclarer) request(subject, body string, into any) bool {
	for range 20 {
		var answer api.Response
		m := r.requests.call(r.at, apiPrefix+subject, []byte(body))
		if m == nil {
			m = r.requests.next() // the loss of a silent server takes longer than callTime
		}
		switch {
		case m == nil || json.Unmarshal(m.Payload, &answer) != nil:
			sleep(quietTime)
		case answer.Error == nil || answer.Error.ErrCode != apierr.JSClusterNotAvailErr.ErrCode:
			r.logf("%s %s: %v", subject, body, answer.Error)
			return answer.Error == nil && (into == nil || json.Unmarshal(m.Payload, into) == nil)
		}
	}
	r.fail("%s has no outcome", subject)
	return false
}

func (r *redeclarer) change() {
	limit := 1000 + r.rand.Int64N(1000)
	config := fmt.Sprintf(`{"name":"R","num_replicas":3,"max_msgs":%d}`, limit)
	switch r.rand.IntN(8) {
	case 0, 1:
		if r.request("STREAM.UPDATE.R", config, nil) || r.request("STREAM.CREATE.R", config, nil) {
			r.limit = limit
		}
	case 2:
		r.request("STREAM.DELETE.R", "", nil)
		r.limit, r.held = 0, nil
	case 3:
		r.request("CONSUMER.DELETE.R.c", "", nil)
		r.held = nil
	case 4:
		r.request("CONSUMER.RESET.R.c", `{"seq":1}`, nil)
		r.held = nil
	default:
		r.work()
	}
}

// work acknowledges the deliveries that the client holds, and takes another one.
func (r *redeclarer) work() {
	for _, ack := range r.held {
		r.requests.call(r.at, ack, nil)
	}
	r.held = nil
	config := fmt.Sprintf(`{"stream_name":"R","config":{"durable_name":"c","ack_policy":"explicit","ack_wait":%d}}`, 24*time.Hour)
	if !r.request("CONSUMER.CREATE.R.c", config, nil) {
		return
	}
	r.requests.call(r.at, "R", nil)
	if m := r.requests.call(r.at, apiPrefix+"CONSUMER.MSG.NEXT.R.c", []byte(`{"no_wait":true}`)); m != nil && len(m.Reply) > 0 {
		r.held = append(r.held, string(m.Reply))
	}
}

func (r *redeclarer) compare() {
	var stream api.StreamInfo
	r.request("STREAM.INFO.R", "", &stream)
	if stream.Config.MaxMsgs != r.limit {
		r.fail("the stream's limit is %d, but the last answered request has left %d (0: no stream)", stream.Config.MaxMsgs, r.limit)
	}
	var consumer api.ConsumerInfo
	r.request("CONSUMER.INFO.R.c", "", &consumer)
	if consumer.NumAckPending < len(r.held) {
		r.fail("the client has not acknowledged %q, but nothing is ack pending", r.held)
	}
}
