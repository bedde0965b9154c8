package differential

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"weir/conformance/internal/trial"
)

// document returns an answer in the form in which it is compared.
func (a *answer) document() any {
	if a.err != "" {
		return map[string]any{"answers": messages(a.msgs), "then": a.err}
	}
	if len(a.msgs) == 1 {
		return message(a.msgs[0])
	}
	return messages(a.msgs)
}

func messages(msgs []*nats.Msg) []any {
	var all []any
	for _, m := range msgs {
		all = append(all, message(m))
	}
	return all
}

// message is one answer: its headers and its body, which may be a document.
func message(m *nats.Msg) any {
	doc := map[string]any{}
	for _, k := range slices.Sorted(maps.Keys(m.Header)) {
		if !volatileHeaders[k] {
			doc["header "+k] = strings.Join(m.Header[k], ", ")
		}
	}
	body, ok := decoded(m.Data)
	if ok {
		doc["body"] = normal(body)
	} else {
		doc["body"] = string(m.Data)
	}
	return doc
}

func decoded(data []byte) (any, bool) {
	d := json.NewDecoder(strings.NewReader(string(data)))
	d.UseNumber()
	var doc any
	if d.Decode(&doc) != nil {
		return nil, false
	}
	_, ok := doc.(map[string]any)
	return doc, ok
}

var volatileHeaders = map[string]bool{
	"Nats-Time-Stamp":      true,
	"Nats-Stream-Identity": true,
}

// volatile lists the fields whose values differ between any two servers. Only their presence is
// compared.
var volatile = map[string]bool{
	"ts": true, "created": true, "time": true, "cluster": true, "first_ts": true, "last_ts": true, "last_active": true,
	"_nats.ver": true, "active": true, "leader": true, "leader_since": true, "raft_group": true, "traffic_account": true,
	"peer": true, "pause_remaining": true, "pinned_client_id": true, "pinned_ts": true,
}

// normal replaces or removes the values of a document that may differ between the servers.
func normal(doc any) any {
	switch doc := doc.(type) {
	case map[string]any:
		out := map[string]any{}
		for k, v := range doc {
			switch {
			case k == "streams" && v == nil: // a single server sends null
				out[k] = []any(nil)
			case k == "reserved_storage" || k == "reserved_memory": // a cluster may leave out replicas
			case k == "next_run": // only Weir says when a schedule is due
			case k == "did_create": // a single server also sets it if the stream existed
			case k == "cluster" && isMap(v):
				out[k] = cluster(v.(map[string]any))
			case k == "state" && isMap(v):
				out[k] = state(v.(map[string]any))
			case k == "error" && doc["lag"] != nil: // Weir reports an origin's error at once
			case k == "description" && fmt.Sprint(doc["err_code"]) == fmt.Sprint(badJSON):
				out[k] = strings.TrimSuffix(fmt.Sprint(v), trial.StrictAdvice)
			case k == "hdrs":
				out[k] = headerLines(v)
			// Weir does not show the stream's -1 on a consumer.
			case k == "inactive_threshold" && fmt.Sprint(v) == "-1":
			case k == "duplicate_window" && doc["mirror"] != nil: // a cluster may leave it out
			case k == "api" && isMap(v): // counts of requests
				out[k] = presence(v)
			// Consumer positions: see docs/developers/differences.md.
			case k == "delivered" || k == "ack_floor":
			case volatile[k] && v != nil:
				out[k] = presence(v)
			default:
				out[k] = normal(v)
			}
		}
		return out
	case []any:
		return normalList(doc)
	}
	return doc
}

func normalList(list []any) []any {
	var out []any
	for _, v := range list {
		out = append(out, normal(v))
	}
	// Sources come in any order.
	if len(list) > 0 && isMap(list[0]) && list[0].(map[string]any)["lag"] != nil {
		slices.SortFunc(out, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	}
	return out
}

// headerLines decodes a header block and sorts its lines, because a client writes them in any
// order.
func headerLines(v any) any {
	block, err := base64.StdEncoding.DecodeString(fmt.Sprint(v))
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(string(block), "\r\n")
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func isMap(v any) bool {
	_, ok := v.(map[string]any)
	return ok
}

// presence reduces a value that may differ to whether it is set.
func presence(v any) string {
	if v == "" || v == "0001-01-01T00:00:00Z" {
		return "(zero)"
	}
	return "(some)"
}

// cluster normalizes the cluster info of a stream or consumer. It drops the leader, the time of its
// election, and the progress of each replica.
func cluster(doc map[string]any) any {
	out := map[string]any{}
	for k, v := range doc {
		switch list, isList := v.([]any); {
		case k == "leader" || k == "leader_since": // there may be no leader at the moment
		case k == "replicas" && isList:
			out[k] = len(list)
		case k == "raft_group":
			out[k] = presence(v)
		default:
			out[k] = v
		}
	}
	return out
}

// state normalizes the state of a stream. For a stream that never had a message, it drops the first
// sequence and the deleted messages, on which the servers differ.
func state(doc map[string]any) any {
	out := map[string]any{}
	for k, v := range doc {
		switch {
		case (k == "deleted" || k == "num_deleted") && fmt.Sprint(doc["last_seq"]) == "0":
		case k == "first_seq" && fmt.Sprint(doc["last_seq"]) == "0": // 0 or 1
		case volatile[k]:
			out[k] = presence(v)
		default:
			out[k] = normal(v)
		}
	}
	return out
}

// ofThisRun are fields of advisories whose values differ between any two runs.
var ofThisRun = map[string]bool{
	"id": true, "timestamp": true, "ts": true, "created": true, "client": true, "leader": true, "replicas": true, "ack_time": true,
	"pinned_id": true, "response": true, "server": true, "_nats.ver": true, "cluster": true,
}

func withoutTimes(v any) any {
	switch v := v.(type) {
	case map[string]any:
		out := map[string]any{}
		for k, x := range v {
			if ofThisRun[k] {
				x = presence(x)
			}
			out[k] = withoutTimes(x)
		}
		return out
	case []any:
		var out []any
		for _, x := range v {
			out = append(out, withoutTimes(x))
		}
		return out
	}
	return v
}
