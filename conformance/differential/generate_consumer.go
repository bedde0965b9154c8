package differential

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// converse makes the steps of a conversation about the consumers of one stream.
func converse(o Options) []*step {
	g := &talk{generator: &generator{Rand: rand.New(rand.NewPCG(o.Seed, 2)), Options: o, sent: map[string]document{}}, consumers: map[string]document{},
		created: map[string]document{}}
	switch g.IntN(3) {
	case 0:
		g.limited = true
	case 1:
		g.resets = true
	}
	g.stream = document{"name": "S", "subjects": []string{"s.>"}, "allow_rollup_hdrs": true}
	for range g.IntN(3) {
		g.set(g.stream, streamChoices)
	}
	if g.limited {
		delete(g.stream, "max_msgs")
		delete(g.stream, "max_msgs_per_subject")
		delete(g.stream, "discard_new_per_subject")
	}
	if g.stream["discard_new_per_subject"] != nil {
		g.stream["discard"], g.stream["max_msgs_per_subject"] = "new", 2
	}
	if o.Replicas > 1 {
		g.stream["num_replicas"] = o.Replicas
	}
	steps := []*step{g.api("STREAM.CREATE.S", g.stream)}
	if g.stream["retention"] != nil {
		steps = append(steps, g.create())
	}
	for range g.IntN(8) {
		steps = append(steps, g.publish())
	}
	steps = append(steps, g.create())
	for len(steps) < o.Steps {
		steps = append(steps, g.next())
	}
	for _, name := range consumerNames {
		steps = append(steps, g.api("CONSUMER.INFO.S."+name, nil))
	}
	return append(steps, g.api("STREAM.INFO.S", nil))
}

// talk generates a conversation.
type talk struct {
	*generator
	stream    document            // the configuration of the stream
	consumers map[string]document // the configurations of its consumers
	created   map[string]document // the first configuration of each consumer
	published int
	// limited allows consumers with max_ack_pending. Then only acks remove messages, because
	// nats-server does not notice at once that a message with a pending ack was removed. Pulls do
	// not use no_wait either, because nats-server would keep them waiting.
	limited bool
	// resets allows resets of consumers. Then no pull waits, because pulls on nats-server may keep
	// waiting after a reset.
	resets bool
	// noRollups rules out rollups and purges. nats-server would delete too much if the stream has
	// max_msgs, or forget to redeliver a message after -NAK.
	noRollups bool
}

var consumerNames = []string{"c", "d", "e"}

var streamChoices = map[string][]any{
	"retention":               {"interest", "workqueue", "limits"},
	"max_msgs":                {5, 10},
	"max_msgs_per_subject":    {1, 2},
	"discard":                 {"new"},
	"storage":                 {"memory"},
	"subject_transform":       {document{"src": "s.a", "dest": "s.c.a"}},
	"first_seq":               {10},
	"republish":               {document{"src": "s.>", "dest": republished + ".>"}, document{"src": "s.a", "dest": republished + ".a", "headers_only": true}},
	"allow_msg_ttl":           {true},
	"discard_new_per_subject": {true},
}

var consumerChoices = map[string][]any{
	"ack_policy":      {"explicit", "explicit", "explicit", "all", "none"},
	"filter_subject":  {"s.a", "s.b", "s.c.*", "s.>", "s.none"},
	"filter_subjects": {[]string{"s.a", "s.b"}, []string{"s.a", "s.c.>"}, []string{"s.b"}},
	"max_ack_pending": {1, 2, 3},
	"max_deliver":     {1, 2, 3},
	"deliver_policy":  {"all", "new", "last", "last_per_subject", "by_start_sequence"},
	"headers_only":    {true},
	"max_waiting":     {1, 2},
	"max_batch":       {2},
	"priority_policy": {"overflow", "pinned_client", "prioritized"},
	"mem_storage":     {true},
	"num_replicas":    {1},
	"backoff":         {[]int64{hour, 2 * hour}},
	"sample_freq":     {"100"},
	"deliver_subject": {"{inbox}.push", "{inbox}.push", "{inbox}.watched.x"},
}

func (g *talk) set(cfg document, choices map[string][]any) {
	field := oneOf(g.generator, slices.Sorted(maps.Keys(choices))...)
	cfg[field] = oneOf(g.generator, choices[field]...)
}

func (g *talk) next() *step {
	type kind struct {
		weight int
		make   func() *step
	}
	kinds := []kind{
		{25, g.publish}, {25, g.pull}, {25, g.ack}, {10, g.info}, {3, g.create}, {3, g.update}, {1, g.remove},
		{3, g.operate},
	}
	if !g.limited {
		kinds = append(kinds, kind{3, g.delete}, kind{2, g.purge}, kind{1, g.updateStream})
	}
	total := 0
	for _, k := range kinds {
		total += k.weight
	}
	n := g.IntN(total)
	for _, k := range kinds {
		n -= k.weight
		if n < 0 {
			return k.make()
		}
	}
	return nil
}

// consumer draws the name of a consumer, mostly of one that was created.
func (g *talk) consumer() string {
	if names := slices.Sorted(maps.Keys(g.consumers)); len(names) > 0 && g.percent(97) {
		return oneOf(g.generator, names...)
	}
	return oneOf(g.generator, consumerNames...)
}

func (g *talk) publish() *step {
	g.published++
	s := &step{subject: oneOf(g.generator, "s.a", "s.b", "s.c.a", "s.c.b", "s.d"), body: fmt.Sprint("message ", g.published)}
	if !g.limited && g.percent(4) && !g.noRollups && g.stream["max_msgs"] == nil {
		addHeader(s, "Nats-Rollup", oneOf(g.generator, "sub", "all"))
	}
	return s
}

func (g *talk) pull() *step {
	name := g.consumer()
	req := document{"batch": oneOf(g.generator, 1, 1, 1, 2, 3, 5, 10)}
	switch n := g.IntN(4); {
	case g.resets || n > 1 && !g.limited:
		req["no_wait"] = true
	case n > 0:
		req["expires"] = hour
	}
	if g.percent(10) {
		req["max_bytes"] = oneOf(g.generator, 10, 100, 200, 400)
	}
	if policy := g.consumers[name]["priority_policy"]; policy != nil && g.percent(95) {
		req["group"] = "g"
		switch policy {
		case "overflow":
			if g.percent(50) {
				req[oneOf(g.generator, "min_pending", "min_ack_pending")] = 1 + g.IntN(4)
			}
		case "pinned_client":
			if g.percent(70) {
				req["id"] = "{pin}"
			}
		case "prioritized":
			req["priority"] = g.IntN(3)
		}
	}
	return &step{subject: "$JS.API.CONSUMER.MSG.NEXT.S." + name, body: encoded(req)}
}

func (g *talk) ack() *step {
	first := 1
	if g.stream["first_seq"] != nil {
		first = 10
	}
	s := &step{subject: fmt.Sprintf("@%s.%d", g.consumer(), first+g.IntN(max(1, g.published)))}
	s.body = oneOf(g.generator, "", "+ACK", "+ACK", "+ACK", "+ACK", "+ACK", "-NAK", "-NAK", "-NAK", `-NAK {"delay":3600000000000}`, "+TERM", "+TERM reason", "+WPI",
		"+NXT", `+NXT {"batch":2,"no_wait":true}`, "+NXT 2", "nonsense")
	if g.resets && strings.HasPrefix(s.body, "+NXT") {
		s.body = "+ACK"
	}
	g.noRollups = g.noRollups || strings.HasPrefix(s.body, "-NAK")
	return s
}

func (g *talk) info() *step {
	if g.percent(30) {
		return g.api("STREAM.INFO.S", document{"deleted_details": true, "subjects_filter": ">"})
	}
	return g.api("CONSUMER.INFO.S."+g.consumer(), nil)
}

func (g *talk) create() *step {
	name := oneOf(g.generator, consumerNames...)
	cfg := document{"durable_name": name, "ack_policy": "explicit", "ack_wait": hour}
	for range g.IntN(4) {
		g.set(cfg, consumerChoices)
	}
	return g.configure(name, cfg)
}

func (g *talk) update() *step {
	name := g.consumer()
	cfg := maps.Clone(g.consumers[name])
	if cfg == nil {
		return g.create()
	}
	if field := oneOf(g.generator, slices.Sorted(maps.Keys(consumerChoices))...); cfg[field] != nil && g.percent(70) {
		delete(cfg, field)
	}
	g.set(cfg, consumerChoices)
	return g.configure(name, cfg)
}

// configure corrects settings that both servers would simply refuse, and creates or updates a
// consumer.
func (g *talk) configure(name string, cfg document) *step {
	if cfg["deliver_policy"] == "by_start_sequence" {
		cfg["opt_start_seq"] = oneOf(g.generator, 1, 3, 12)
	} else {
		delete(cfg, "opt_start_seq")
	}
	if g.stream["retention"] != nil && g.Replicas > 1 { // only Weir accepts fewer replicas here
		delete(cfg, "num_replicas")
	}
	delete(cfg, "priority_groups")
	if cfg["priority_policy"] != nil {
		cfg["priority_groups"] = []string{"g"}
	}
	if cfg["backoff"] != nil {
		cfg["max_deliver"] = 3
	}
	if cfg["filter_subjects"] != nil {
		delete(cfg, "filter_subject")
	}
	g.keepFields(name, cfg)
	if !g.limited {
		delete(cfg, "max_ack_pending")
	}
	if g.stream["retention"] == "workqueue" {
		cfg["ack_policy"], cfg["deliver_policy"] = "explicit", "all"
		delete(cfg, "opt_start_seq")
	}
	if g.consumers[name] == nil || g.percent(70) {
		g.consumers[name] = cfg
	}
	return g.api("CONSUMER.CREATE.S."+name, document{"stream_name": "S", "config": cfg})
}

// keptFields are never updated. After such an update, nats-server may leave waiting pulls
// unanswered or serve them by the old policy, and it keeps sampling acks.
var keptFields = []string{"filter_subject", "filter_subjects", "priority_policy", "priority_groups", "sample_freq"}

func (g *talk) keepFields(name string, cfg document) {
	if g.created[name] == nil {
		g.created[name] = maps.Clone(cfg)
	}
	for _, field := range keptFields {
		cfg[field] = g.created[name][field]
		if cfg[field] == nil {
			delete(cfg, field)
		}
	}
}

func (g *talk) remove() *step {
	name := g.consumer()
	delete(g.created, name)
	delete(g.consumers, name)
	return g.api("CONSUMER.DELETE.S."+name, nil)
}

func (g *talk) operate() *step {
	// After the end of a pause, pulls of the other server wait until the next message.
	verb := oneOf(g.generator, "PAUSE", "UNPIN")
	if g.resets && g.percent(70) {
		verb = "RESET"
	}
	body := map[string][]string{
		"PAUSE": {`{"pause_until":"2120-01-01T00:00:00Z"}`},
		"RESET": {"", `{"seq":1}`, fmt.Sprintf(`{"seq":%d}`, 1+g.IntN(max(1, g.published)))},
		"UNPIN": {`{"group":"g"}`},
	}[verb]
	return &step{subject: "$JS.API.CONSUMER." + verb + ".S." + g.consumer(), body: oneOf(g.generator, body...)}
}

func (g *talk) delete() *step {
	return g.api("STREAM.MSG.DELETE.S", document{"seq": 1 + g.IntN(max(1, g.published))})
}

// purge removes messages of all subjects. After a purge of a single subject, nats-server may ignore
// a -NAK of other messages.
func (g *talk) purge() *step {
	if g.noRollups {
		return g.publish()
	}
	doc := document{}
	switch g.IntN(3) {
	case 0:
		doc["seq"] = 1 + g.IntN(max(1, g.published))
	case 1:
		doc["keep"] = 1 + g.IntN(3)
	}
	return g.api("STREAM.PURGE.S", doc)
}

func (g *talk) updateStream() *step {
	cfg := maps.Clone(g.stream)
	g.set(cfg, map[string][]any{"max_msgs": {3, 5, 10, -1}, "max_msgs_per_subject": {1, 2, -1}, "subjects": {[]string{"s.>"}, []string{"s.a", "s.b"}}})
	g.noRollups = g.noRollups || cfg["max_msgs"] != nil
	return g.api("STREAM.UPDATE.S", cfg)
}
