package server_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
)

// Headers that the server reads. It acts on the subjects in the first list.
var (
	subjectHeaders = []string{"Weir-Ack", "Nats-Consumer-Stalled", "Nats-Trace-Dest"}
	otherHeaders   = strings.Fields(`Nats-Msg-Id Nats-Expected-Stream Nats-Expected-Last-Sequence Nats-Expected-Last-Msg-Id
		Nats-Expected-Last-Subject-Sequence Nats-Expected-Last-Subject-Sequence-Subject Nats-Rollup Nats-TTL Nats-Incr
		Nats-Counter-Sources Nats-Marker-Reason Nats-Batch-Id Nats-Batch-Sequence Nats-Batch-Commit Nats-Schedule Nats-Scheduler
		Nats-Schedule-Target Nats-Schedule-Source Nats-Schedule-Next Nats-Stream Nats-Subject Nats-Stream-Source Nats-Stream-Identity
		Nats-Last-Stream Nats-Last-Consumer Nats-Request-Info Nats-Required-Api-Level Nats-Trace-Hop Nats-Trace-Only traceparent
		Weir-Receipt Weir-Answer Weir-Repeated Weir-Forbidden Weir-Stream-Ancestors Weir-Dead-Letter Weir-Dead-Subject
		Weir-Dead-Stream Weir-Returned-To Nmqtt-Subject Nmqtt-Response-Topic Nmqtt-PubRel-Acks`)
)

// TestHostileNeighbours plays the origin of a mirror, a leaf node, an importer and a user. Each
// publishes where it may, and names ack subjects, keys and requests wherever a message can.
func TestHostileNeighbours(t *testing.T) {
	basetest.Long(t)
	for _, role := range []string{"vendor", "leaf", "partner", "clerk"} {
		for seed := range uint64(basetest.Rounds(2)) {
			virtualtest.Case(t, fmt.Sprint(role, " ", seed), func(t *testing.T) {
				h := hostile{startNeighbours(t), rand.New(rand.NewPCG(seed, 0))}
				for range 100 {
					h.unharmed(h.send(role))
				}
				if strings.Contains(string(mustAPI(t, h.shop, "STREAM.INFO.SALES", "")), `"messages":0,`) {
					t.Error("not even the permitted messages have arrived")
				}
			})
		}
	}
}

type hostile struct {
	*neighbours
	random *rand.Rand
}

func (h hostile) oneOf(list ...string) string { return list[h.random.IntN(len(list))] }

// target returns a subject on which a message would harm the shop.
func (h hostile) target() string {
	scope := "hub." + h.hub.Accounts().Account("SHOP").Hash()
	return h.oneOf(h.jobs[0], h.jobs[1], strings.Replace(h.jobs[0], "ACK", "ACK."+scope, 1), "$KV.cfg.price", "books", "jobs",
		h.oneOf("$JS.API.STREAM.PURGE.JOBS", "$JS.hub.API.STREAM.DELETE.BOOKS", "$JS.API.CONSUMER.RESET.JOBS.W"))
}

// send sends one random message, and returns its description.
func (h hostile) send(role string) string {
	mark := func() string { return h.oneOf("", "", "", "_GR_.abcdef.abcdef.") }
	subj, body, header := h.oneOf("sales", "$KV.cfg.own.key"), "", ""
	reply := h.oneOf("", "_INBOX.x", "_INBOX.x", mark()+h.target(), mark()+h.target())
	switch kind := h.random.IntN(8); {
	case role == "vendor" && kind < 3:
		subj = "news"
	case role == "vendor":
		subj, header = h.deliverSubject(), " 100 Idle Heartbeat\r\nNats-Last-Consumer: 0"
	case kind == 0:
		subj, body = "$JS.API.CONSUMER.MSG.NEXT.FEED.R", h.oneOf("1", `{"batch":5,"no_wait":true}`)
	case kind == 1:
		subj, body = "$JS.API.STREAM.SNAPSHOT.FEED", fmt.Sprintf(`{"deliver_subject":%q}`, h.target())
	case kind < 4:
		subj = "$JS.API.CONSUMER.CREATE.FEED"
		body = fmt.Sprintf(`{"stream_name":"FEED","config":{"ack_policy":"explicit","max_deliver":1,"ack_wait":1000000,`+h.oneOf(
			`"deliver_subject":%q`, `"DELIVER_subject":%q`, `"deliver_subject":"news","metadata":{"weir.dead_letter":%q}`,
			`"deliver_subject":"sales","Metadata":{"weir.dead\u005fletter":%q}`)+`}}`, h.target())
	case role == "leaf" && kind == 4:
		subj = h.oneOf(h.jobs...)
	case role == "leaf" && kind == 5: // a delivery has a second subject
		reply = "$JS.ACK.EDGE.C.1.1.1.1.0@" + h.target()
	}
	for range h.random.IntN(3) {
		header += "\r\n" + h.oneOf(h.oneOf(subjectHeaders...), h.oneOf(otherHeaders...)) + h.oneOf(": ", ":", ":\t ") + h.target()
	}
	if role == "leaf" {
		subj = mark() + subj
		h.asLeaf(withHeader("HMSG", subj, h.withGroups(subj, reply), header, body))
	} else {
		h.raw(role, subj, reply, header, body)
	}
	return fmt.Sprintf("%q", withHeader(role, subj, reply, header, body))
}

// withGroups adds the queue groups of a subject to a leaf node's reply subject. Streams are such
// groups.
func (x *neighbours) withGroups(subj, reply string) string {
	var groups []string
	for pattern, group := range x.groups {
		if strings.HasPrefix(subj, strings.TrimSuffix(pattern, ">")) {
			groups = append(groups, group)
		}
	}
	switch {
	case len(groups) == 0:
		return reply
	case reply == "":
		return "| " + strings.Join(groups, " ")
	}
	return "+ " + reply + " " + strings.Join(groups, " ")
}
