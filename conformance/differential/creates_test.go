package differential

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"weir/conformance/internal/trial"
)

// createForms are the ways to ask for a consumer: the subject, and the names in the body.
var createForms = [][2]string{
	{"CREATE.S", ``},
	{"CREATE.S", `"name":"c",`},
	{"CREATE.S", `"durable_name":"c",`},
	{"CREATE.S.c", ``},
	{"CREATE.S.c", `"name":"c",`},
	{"CREATE.S.c", `"name":"other",`},
	{"CREATE.S.c", `"durable_name":"c",`},
	{"CREATE.S.c", `"name":"c","durable_name":"c",`},
	{"CREATE.S.c.s.a", `"filter_subject":"s.a",`},
	{"CREATE.S.c.s.a", `"filter_subject":"s.a","durable_name":"c",`},
	{"DURABLE.CREATE.S.c", ``},
	{"DURABLE.CREATE.S.c", `"durable_name":"c",`},
	{"DURABLE.CREATE.S.c", `"name":"c","durable_name":"c",`},
}

const orderedPush = `"ack_policy":"none","max_deliver":1,"flow_control":true,"idle_heartbeat":30000000000,"mem_storage":true,"num_replicas":1`

var createKinds = map[string]string{
	"pull":    `"ack_policy":"explicit"`,
	"backoff": `"ack_policy":"all","max_deliver":3,"backoff":[1000000000,2000000000],"metadata":{"a":"b"}`,
	"ordered": `"deliver_subject":"to",` + orderedPush,
}

var streamKinds = []string{
	`{}`,
	`{"name":"T"}`,
	`{"name":"T","subjects":["t.*"],"storage":"memory","retention":"workqueue","max_age":60000000000}`,
	`{"name":"T","max_msgs_per_subject":1,"allow_direct":true,"allow_msg_ttl":true,"subject_delete_marker_ttl":1000000000}`,
	`{"name":"T","republish":{"dest":"again.>"},"compression":"s2","consumer_limits":{"max_ack_pending":5}}`,
	`{"name":"T","mirror":{"name":"S"}}`,
	`{"name":"T","sources":[{"name":"S","filter_subject":"s.a"}]}`,
}

// TestCreatesAreSentBack compares the answers to every form of a create. It then sends each server
// its own answer back, as clients do that recreate an ordered consumer or change a stream.
func TestCreatesAreSentBack(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint("R", nodes), func(t *testing.T) {
			pair := startPair(trial.Context(t), t, nodes)
			pair.createStream(t, nodes)
			for _, form := range createForms {
				for kind, settings := range createKinds {
					pair.compareTalks(t, form[0]+" "+form[1]+kind, func(t *testing.T, nc *nats.Conn) object {
						return sendConsumerBack(t, nc, "CONSUMER."+form[0], "{"+form[1]+settings+"}")
					})
				}
			}
			for _, config := range streamKinds {
				pair.compareTalks(t, config, func(t *testing.T, nc *nats.Conn) object { return sendStreamBack(t, nc, config) })
			}
		})
	}
}

type object = map[string]any

func (p *Pair) createStream(t *testing.T, replicas int) {
	for _, side := range []Side{p.Weir, p.Nats} {
		answer := callAPI(t, side[""], "STREAM.CREATE.S", object{"name": "S", "subjects": []string{"s.*"}, "num_replicas": replicas})
		if answer["error"] != nil {
			t.Fatal(answer)
		}
	}
}

// compareTalks runs talk with each server, and compares the documents that it returns. While a
// group of nats-server has no leader, its answers list all three servers as replicas. Then only
// nats-server is asked again.
func (p *Pair) compareTalks(t *testing.T, name string, talk func(*testing.T, *nats.Conn) object) {
	t.Run(name, func(t *testing.T) {
		weir := talk(t, p.Weir[""])
		other := talk(t, p.Nats[""])
		for again := 0; again < 3 && strings.Contains(encoded(other), `"replicas":3`); again++ {
			other = talk(t, p.Nats[""])
		}
		reportUnchosen(t, weir, other)
	})
}

// reportUnchosen fails the test for each difference that has no reason in accepted.go.
func reportUnchosen(t *testing.T, weir, other object) {
	t.Helper()
	for _, d := range compare("", weir, other) {
		if !isChosen(t.Name(), d) {
			t.Error(d)
		}
	}
}

func callAPI(t *testing.T, nc *nats.Conn, verb string, body any) object {
	t.Helper()
	var data []byte
	if body != nil {
		data = trial.Must(json.Marshal(body))
	}
	m, err := nc.Request("$JS.API."+verb, data, answerTime)
	if err != nil {
		t.Fatalf("%s: %v", verb, err)
	}
	doc, ok := decoded(m.Data)
	if !ok {
		t.Fatalf("%s: %s", verb, m.Data)
	}
	return doc.(object)
}

func sendConsumerBack(t *testing.T, nc *nats.Conn, verb, config string) object {
	answers, names := object{}, map[string]string{}
	create := func(config any) object { return callAPI(t, nc, verb, object{"stream_name": "S", "config": config}) }
	first := create(json.RawMessage(config))
	if shown, ok := first["config"].(object); ok {
		answers["2 info"] = callAPI(t, nc, fmt.Sprint("CONSUMER.INFO.S.", first["name"]), nil)
		answers["3 as it is"] = create(shown)
		shown = maps.Clone(shown)
		shown["deliver_policy"], shown["opt_start_seq"] = "by_start_sequence", 2
		answers["4 new start"] = create(shown)
	}
	answers["1 create"] = first
	text := string(trial.Must(json.Marshal(answers)))
	for _, step := range trial.SortedKeys(answers) {
		if name, ok := answers[step].(object)["name"].(string); ok && names[name] == "" {
			names[name] = step
			callAPI(t, nc, "CONSUMER.DELETE.S."+name, nil)
			if name != "c" && name != "other" {
				text = strings.ReplaceAll(text, name, "(chosen at "+step+")")
			}
		}
	}
	doc, _ := decoded([]byte(text))
	return normal(doc).(object)
}

func sendStreamBack(t *testing.T, nc *nats.Conn, config string) object {
	create := &step{subject: "$JS.API.STREAM.CREATE.T", body: config}
	first := callAPI(t, nc, "STREAM.CREATE.T", json.RawMessage(create.withReplicas()))
	answers := object{"1 create": first}
	if shown, ok := first["config"].(object); ok {
		answers["2 as it is"] = callAPI(t, nc, "STREAM.CREATE.T", shown)
		answers["3 update"] = callAPI(t, nc, "STREAM.UPDATE.T", shown)
		shown = maps.Clone(shown)
		shown["first_seq"] = 2
		answers["4 new start"] = callAPI(t, nc, "STREAM.CREATE.T", shown)
		callAPI(t, nc, "STREAM.DELETE.T", nil)
	}
	return normal(answers).(object)
}
