package sim

import (
	"encoding/json"
	"slices"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// ask is a request to the JetStream API that a client repeats until it succeeds.
type ask struct {
	domain  string // empty for the cluster's own domain
	subject string // the part after $JS.API.
	body    any
	again   time.Time // when to ask again
	done    time.Time // when the request succeeded; zero until then
}

const apiPrefix = "$JS.API."

// prepare lists the requests that create the streams and consumers of the run.
func (h *history) prepare() {
	h.asks = append(h.asks, &ask{subject: "STREAM.CREATE." + streamName, body: h.world.streamConfig()})
	h.world.drawSides()
	for _, k := range h.world.drawKinds() {
		c := &k.config
		c.Name = k.name
		c.Durable = k.name
		if k.brief {
			c.Durable = ""
		}
		if c.AckPolicy == "" {
			c.AckPolicy = api.AckExplicit
		}
		c.DeliverPolicy, c.ReplayPolicy = api.DeliverAll, api.ReplayInstant
		a := &ask{
			subject: "CONSUMER.CREATE." + streamName + "." + k.name,
			body:    api.ConsumerCreateRequest{Stream: streamName, Config: *c},
		}
		h.asks = append(h.asks, a)
		h.clients = append(h.clients, h.newClient(k, a))
	}
}

// askNext sends the first request that has not succeeded yet. It considers only the first limit
// requests.
func (h *history) askNext(n *node, limit int) {
	h.mu.Lock()
	var next *ask
	for _, a := range h.asks[:limit] {
		if a.done.IsZero() {
			next = a
			break
		}
	}
	if next == nil || now().Before(next.again) {
		h.mu.Unlock()
		return
	}
	next.again = now().Add(1500 * time.Millisecond)
	id := h.next()
	h.asked[id] = next
	h.mu.Unlock()
	body, err := json.Marshal(next.body)
	if err != nil {
		h.world.fail("%s: %v", next.subject, err)
	}
	prefix := apiPrefix
	if next.domain != "" {
		prefix = domainPrefix(next.domain) + "."
	}
	n.say(prefix+next.subject, "_INBOX."+n.name+".api."+id, nil, body)
}

// answered handles an answer of the API. A refused request is repeated later, because the nodes may
// be about to find each other. The caller holds mu.
func (h *history) answered(id string, body []byte) {
	a := h.asked[id]
	if a == nil {
		return
	}
	var r struct {
		Error *apierr.Error `json:"error"`
	}
	switch err := json.Unmarshal(body, &r); {
	case err != nil:
		h.world.fail("%s: answer %q: %v", a.subject, body, err)
	case r.Error != nil:
		h.world.logf("%s: %v", a.subject, r.Error)
	case a.done.IsZero():
		h.world.logf("%s: done", a.subject)
		a.done = now()
	case a.subject == "STREAM.UPDATE."+streamName:
		h.insist(a)
	}
}

// insist repeats the newest update of the stream, unless that update is a. It is needed when a copy
// of the older update a waited on some node and was applied late. If that node has died since, no
// client may learn of this, so after the last fault insist is called with nil to repeat the newest
// update in any case.
func (h *history) insist(a *ask) {
	for _, last := range slices.Backward(h.asks) {
		if last.subject == "STREAM.UPDATE."+streamName {
			if last != a {
				last.done = time.Time{}
			}
			return
		}
	}
}

// scale requests another number of replicas, provided that all earlier requests have succeeded.
func (h *history) scale() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, a := range h.asks {
		if a.done.IsZero() {
			return
		}
	}
	w := h.world
	numbers := []int{1, 3}
	if len(w.nodes) == 5 {
		numbers = append(numbers, 5)
	}
	if to := numbers[w.rand.IntN(len(numbers))]; to != w.replicas {
		h.scaleLocked(to)
	}
}

func (h *history) scaleLocked(to int) {
	w := h.world
	w.logf("scale from %d to %d replicas", w.replicas, to)
	w.replicas = to
	h.asks = append(h.asks, &ask{subject: "STREAM.UPDATE." + streamName, body: w.streamConfig()})
}

// made reports whether the first n requests have succeeded.
func (h *history) made(n int) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, a := range h.asks[:n] {
		if a.done.IsZero() {
			return false
		}
	}
	return true
}
