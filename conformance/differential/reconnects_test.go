package differential

import (
	"bytes"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/conformance/internal/trial"
)

// returning are the kinds of consumers whose client loses its connection.
var returning = map[string]struct {
	config string
	pulls  int // the first is sent before the cut, the second after it
}{
	"push":      {`"deliver_subject":"{inbox}","ack_policy":"explicit"`, 0},
	"queue":     {`"deliver_subject":"{inbox}","ack_policy":"explicit","deliver_group":"queue"`, 0},
	"ordered":   {`"deliver_subject":"{inbox}",` + orderedPush, 0},
	"waits":     {`"ack_policy":"explicit"`, 1},
	"pulls":     {`"ack_policy":"explicit"`, 2},
	"ephemeral": {`"ack_policy":"none","mem_storage":true,"num_replicas":1`, 1},
}

// returnTime is longer than any time for which Weir waits after a reconnect.
const returnTime = 1500 * time.Millisecond

// TestClientsReturnWithTheirInboxes cuts the connection of each kind of consumer, under the name of
// each client library. It compares deliveries, statuses and the consumer's counts.
func TestClientsReturnWithTheirInboxes(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint("R", nodes), func(t *testing.T) {
			pair := startPair(trial.Context(t), t, nodes)
			pair.createStream(t, nodes)
			var cases sync.WaitGroup // they only wait, so the limit of parallel tests need not apply
			for _, lang := range []string{"go", "nats.js", "java", "python3", "rust", "unknown"} {
				for kind := range returning {
					cases.Go(func() {
						pair.compareTalks(t, lang+"/"+kind, func(t *testing.T, nc *nats.Conn) object { return cutAndReturn(t, nc, lang, kind) })
					})
				}
			}
			cases.Wait()
		})
	}
}

func cutAndReturn(t *testing.T, admin *nats.Conn, lang, kind string) object {
	name, inbox, seen := strings.ReplaceAll(lang, ".", "")+kind, admin.NewInbox(), object{}
	doc, _ := decoded([]byte("{" + strings.ReplaceAll(returning[kind].config, "{inbox}", inbox) + "}"))
	config := doc.(object)
	config["filter_subject"], config["inactive_threshold"] = "s."+name, time.Minute
	if config["mem_storage"] == nil {
		config["durable_name"] = name
	}
	if answer := callAPI(t, admin, "CONSUMER.CREATE.S."+name, object{"stream_name": "S", "config": config}); answer["error"] != nil {
		t.Fatal(answer)
	}
	group, _ := config["deliver_group"].(string)
	for i, phase := range []string{"before", "after"} {
		nc, _ := trial.Connect(t, admin.ConnectedUrl(), nats.SetCustomDialer(language(lang)))
		sub := trial.Must(nc.QueueSubscribeSync(inbox, group))
		if i < returning[kind].pulls {
			pull := `{"batch":5,"expires":60000000000,"idle_heartbeat":30000000000}`
			if err := nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.S."+name, inbox, []byte(pull)); err != nil {
				t.Fatal(err)
			}
		}
		got := object{"idle": received(sub, returnTime)}
		trial.Must(admin.Request("s."+name, []byte(phase), answerTime))
		got["then"] = received(sub, answerTime)
		info := callAPI(t, admin, "CONSUMER.INFO.S."+name, nil)
		for _, field := range []string{"num_waiting", "num_pending", "num_ack_pending", "num_redelivered", "push_bound"} {
			got[field] = info[field]
		}
		seen[phase] = got
		nc.Close()
	}
	return seen
}

// received describes the messages that arrive until there is a pause.
func received(sub *nats.Subscription, wait time.Duration) (all []string) {
	for m, err := sub.NextMsg(wait); err == nil; m, err = sub.NextMsg(returnTime / 3) {
		if meta, err := m.Metadata(); err == nil {
			all = append(all, fmt.Sprintf("%s as %d", m.Data, meta.Sequence.Consumer))
		} else {
			all = append(all, strings.TrimSpace(statusOf(m)+" "+m.Header.Get("Nats-Pending-Messages")))
		}
	}
	return all
}

// language is a dialer that gives the Go client the name of another library.
type language string

func (l language) Dial(network, address string) (net.Conn, error) {
	conn, err := net.Dial(network, address)
	if err != nil {
		return nil, err
	}
	return renamed{conn, l}, nil
}

type renamed struct {
	net.Conn
	lang language
}

func (c renamed) Write(p []byte) (int, error) {
	_, err := c.Conn.Write(bytes.Replace(p, []byte(`"lang":"go"`), fmt.Appendf(nil, `"lang":%q`, c.lang), 1))
	return len(p), err
}
