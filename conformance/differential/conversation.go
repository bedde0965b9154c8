package differential

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// Conversation gives both servers the same steps about consumers. A pull may wait while other steps
// are done, so the answers to all earlier steps are compared again after every step. The subject
// @c.12 is that of an ack: it answers the last delivery of message 12 by consumer c. {pin} in a
// body is the last id of a pinned client.
type Conversation struct {
	Weir, Nats *nats.Conn
	// Patience is how long the servers may take until their answers are equal.
	Patience time.Duration
}

const (
	// pauseTime is how long no message must arrive for a step to be over.
	pauseTime = 15 * time.Millisecond
	// apartTime is how long a difference may last on a server without replicas.
	apartTime = answerTime
)

// run does the steps and returns the first difference, nil if there is none.
func (c *Conversation) run(ctx context.Context, steps []*step) (*finding, error) {
	var ears [2]*ear
	prefix := c.Weir.NewInbox()
	for i, nc := range []*nats.Conn{c.Weir, c.Nats} {
		if err := clearStreams(ctx, nc); err != nil {
			return nil, err
		}
		e, err := listen(nc, prefix, c.Patience > apartTime)
		if err != nil {
			return nil, err
		}
		defer e.leave()
		ears[i] = e
	}
	for i, s := range steps {
		differences, err := c.do(ctx, ears[0], ears[1], steps[:i+1])
		if err != nil {
			return nil, fmt.Errorf("step %d, %s: %w", i, s, err)
		}
		if len(differences) > 0 {
			return &finding{i, s, differences}, nil
		}
	}
	return nil, nil
}

func (c *Conversation) do(ctx context.Context, weir, other *ear, steps []*step) ([]difference, error) {
	deadline := time.Now().Add(c.Patience)
	s, id, answered := steps[len(steps)-1], strconv.Itoa(len(steps)-1), true
	for try := 0; ; try++ {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if try == 0 || s.reads() && answered {
			for _, e := range []*ear{weir, other} {
				e.forget(id)
				if err := e.say(s, id, try); err != nil {
					return nil, err
				}
			}
		}
		answered = weir.rest(s, id) && other.rest(s, id)
		differences := slices.DeleteFunc(compare("", weir.heard(), other.heard()), func(d difference) bool {
			return acceptedTalk(steps, d)
		})
		if len(differences) == 0 && answered || time.Now().After(deadline) {
			return differences, nil
		}
	}
}

// acceptedTalk tells whether a difference of the answers so far is on purpose.
// docs/developers/differences.md has the reasons.
func acceptedTalk(steps []*step, d difference) bool {
	n, err := strconv.Atoi(d.path[:len(d.path)-len(d.place())])
	if err != nil || n >= len(steps) {
		return false
	}
	s := steps[n]
	follows := func(verb string) bool {
		return slices.ContainsFunc(steps, func(s *step) bool { return strings.HasPrefix(s.subject, "$JS.API.CONSUMER."+verb) })
	}
	field := d.path[strings.LastIndexByte(d.path, '.')+1:]
	switch {
	case strings.HasPrefix(field, "pinned_"):
		// Nats-server remembers the client after the policy has changed.
		return d.weir == none || d.weir == "(zero)"
	case field == "num_ack_pending" || field == "num_redelivered":
		// Nats-server still waits for the acks of removed messages.
		return slices.ContainsFunc(steps, (*step).removes)
	case strings.HasSuffix(d.path, "._nats.req.level"):
		return follows("PAUSE.") // an update of a consumer that is paused
	case d.weir == "maximum messages per subject exceeded" && d.nats == "maximum messages exceeded":
		return true // both limits are reached, and either may be named
	case s.header["Nats-Required-Api-Level"] != nil && strings.Contains(d.path, ".error."):
		return true // nats-server looks for the stream first
	case strings.HasPrefix(s.subject, "$JS.API.CONSUMER.CREATE."):
		// A cluster of nats-server may answer twice that the JSON is invalid.
		return d.place() == "[1]" && d.weir == none && strings.Contains(d.nats, "invalid JSON")
	case strings.HasPrefix(s.subject, "$JS.API.CONSUMER.RESET."):
		// nats-server does not answer for a missing consumer, and its ack floor, from which a reset
		// begins, may differ.
		return d.nats == none && strings.Contains(d.weir, "not found") || field == "reset_seq"
	case strings.HasPrefix(s.subject, "$JS.API.CONSUMER.UNPIN."):
		// A cluster of nats-server may answer twice that the consumer is missing.
		return d.place() == "[1]" && d.weir == none && strings.Contains(d.nats, "consumer not found")
	case strings.HasPrefix(s.subject, "@"):
		// An ack from before a reset, or for a consumer of the same name, may have no answer.
		return (d.weir == none || d.nats == none) && (follows("RESET.") || follows("DELETE."))
	}
	return false
}

// removes tells whether a step may remove messages that wait for an ack.
func (s *step) removes() bool {
	limits := strings.HasPrefix(s.subject, "$JS.API.STREAM.") && strings.Contains(s.body, `"max_msgs`)
	return limits || s.header["Nats-Rollup"] != nil || strings.HasPrefix(s.subject, "$JS.API.STREAM.PURGE.") ||
		strings.HasPrefix(s.subject, "$JS.API.STREAM.MSG.DELETE.")
}

// ear records the messages that a client receives from one server.
type ear struct {
	nc      *nats.Conn
	prefix  string
	cluster bool
	subs    []*nats.Subscription

	mu      sync.Mutex
	came    map[string][]any  // by step
	replies map[string]string // where to acknowledge a message, by consumer and sequence
	pin     string
	last    time.Time
}

func listen(nc *nats.Conn, prefix string, cluster bool) (*ear, error) {
	e := &ear{nc: nc, prefix: prefix, cluster: cluster, came: map[string][]any{}, replies: map[string]string{}}
	// A wildcard subscription does not count as interest in a push consumer's deliver subject.
	for _, subject := range []string{prefix + pushInbox, prefix + ".watched.*"} {
		if err := e.open(subject, "pushed"); err != nil {
			return nil, err
		}
	}
	for _, subject := range []string{republished + ".>", "$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED.>", "$JS.EVENT.METRIC.>"} {
		sub, err := nc.Subscribe(subject, e.overhear)
		if err != nil {
			return nil, err
		}
		e.subs = append(e.subs, sub)
	}
	return e, nil
}

// republished begins the subjects under which the stream publishes its messages again.
const republished = "rep"

// overhear records a republished message, an advisory or a metric.
func (e *ear) overhear(m *nats.Msg) {
	var doc map[string]any
	if strings.HasPrefix(m.Subject, republished) {
		doc = message(m).(map[string]any)
	} else if json.Unmarshal(m.Data, &doc) == nil {
		doc = withoutTimes(doc).(map[string]any)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.last = time.Now()
	e.came[m.Subject] = append(e.came[m.Subject], doc)
}

// open subscribes to a subject, and records its messages under id.
func (e *ear) open(subject, id string) error {
	sub, err := e.nc.Subscribe(subject, func(m *nats.Msg) { e.hear(id, m) })
	if err == nil {
		e.subs = append(e.subs, sub)
	}
	return err
}

// pushInbox ends the subject to which push consumers deliver.
const pushInbox = ".push"

func (e *ear) leave() {
	for _, sub := range e.subs {
		_ = sub.Unsubscribe() // the connection may be closed
	}
}

// say does a step. Answers come to an inbox that is named after it.
func (e *ear) say(s *step, id string, try int) error {
	e.mu.Lock()
	subject, body := s.subject, strings.ReplaceAll(s.body, "{pin}", e.pin)
	if name, ack := strings.CutPrefix(subject, "@"); ack {
		subject = e.replies[name]
	}
	e.last = time.Now()
	e.mu.Unlock()
	if subject == "" {
		return nil // there was no such delivery
	}
	body = strings.ReplaceAll(body, "{inbox}", e.prefix)
	reply := fmt.Sprintf("%s.%s.%d", e.prefix, id, try)
	if try == 0 {
		if err := e.open(fmt.Sprintf("%s.%s.*", e.prefix, id), id); err != nil {
			return err
		}
	}
	return e.nc.PublishMsg(&nats.Msg{Subject: subject, Reply: reply, Header: s.header, Data: []byte(body)})
}

var (
	ackSubject = regexp.MustCompile(`^\$JS\.ACK\.\w+\.(\w+)\.(\d+)\.(\d+)\.(\d+)\.\d+\.(\d+)$`)
	pinned     = "Nats-Pin-Id"
)

func (e *ear) hear(id string, m *nats.Msg) {
	of := ackSubject.FindStringSubmatch(m.Reply)
	if id == "pushed" && of != nil {
		id += " by " + of[1]
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.last = time.Now()
	if pin := m.Header.Get(pinned); pin != "" {
		e.pin = pin
		m.Header.Set(pinned, "(some)")
	}
	if strings.HasPrefix(m.Header.Get("Nats-Subject"), "$JS.ACK.") {
		// An ack for a deleted consumer; its subject contains a time.
		m.Header.Set("Nats-Subject", "(ack)")
	}
	doc := message(m).(map[string]any)
	if of != nil {
		e.replies[of[1]+"."+of[3]] = m.Reply
		doc["delivery"] = fmt.Sprintf("%s: %s of %s as %s", of[1], of[2], of[3], of[4])
		if !e.cluster { // in a cluster, the count depends on each replica's progress
			doc["pending"] = of[5]
		}
	}
	if status := m.Header.Get("Status"); e.cluster && (status == "404" || status == "408") {
		// The status may differ from that without replicas.
		doc = map[string]any{"header Status": "no more messages"}
	}
	if info, ok := decoded(m.Data); ok {
		positions(doc, info.(map[string]any))
	}
	e.came[id] = append(e.came[id], doc)
}

// positions adds the number of deliveries to a consumer info answer. It leaves out the position in
// the stream, which differs on purpose. From other answers it removes the figures that depend on
// work in progress.
func positions(doc, info map[string]any) {
	body := doc["body"].(map[string]any)
	delete(body, "cluster")
	if info["type"] != "io.nats.jetstream.api.v1.consumer_info_response" {
		for _, field := range []string{"num_ack_pending", "num_pending", "num_redelivered", "num_waiting", "push_bound"} {
			delete(body, field)
		}
		if state, ok := body["state"].(map[string]any); ok {
			delete(state, "consumer_count")
		}
		return
	}
	if at, ok := info["delivered"].(map[string]any); ok {
		body["deliveries"] = at["consumer_seq"]
	}
}

func (e *ear) forget(id string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.came, id)
}

// heard returns all received messages, by step.
func (e *ear) heard() map[string]any {
	e.mu.Lock()
	defer e.mu.Unlock()
	all := map[string]any{}
	for id, msgs := range e.came {
		msgs = slices.Clone(msgs)
		// A cluster may send the end of a pull before its last message, which waits for its commit.
		slices.SortStableFunc(msgs, func(a, b any) int { return cmp.Compare(isStatus(a), isStatus(b)) })
		all[id] = msgs
	}
	return all
}

func isStatus(m any) int {
	if m.(map[string]any)["header Status"] != nil {
		return 1
	}
	return 0
}

// rest waits until no more messages arrive, and reports whether the step has its answer or needs
// none.
func (e *ear) rest(s *step, id string) bool {
	for asked := false; ; {
		e.mu.Lock()
		quiet, answered := time.Since(e.last), len(e.came[id]) > 0
		e.mu.Unlock()
		switch {
		case quiet < pauseTime:
			time.Sleep(pauseTime - quiet)
		case answered || !s.waits():
			return answered
		case asked:
			return true
		default:
			e.pass(s)
			asked = true
		}
	}
}

// pass waits until the server has handled a pull or an ack, by requesting the consumer's info after
// it. Silence is no proof, because a busy server may be silent for long. If it then finds a pull
// and a nak together, it may redeliver a message before new messages.
func (e *ear) pass(s *step) {
	name, _, ack := strings.Cut(strings.TrimPrefix(s.subject, "@"), ".")
	if !ack || name == "$JS" {
		name = s.subject[strings.LastIndexByte(s.subject, '.')+1:]
	}
	_, _ = e.nc.Request("$JS.API.CONSUMER.INFO.S."+name, nil, answerTime) // the consumer may not exist
	e.mu.Lock()
	e.last = time.Now()
	e.mu.Unlock()
}

// waits tells whether a step may have no answer yet.
func (s *step) waits() bool {
	return s.silent || strings.HasPrefix(s.subject, "@") || strings.HasPrefix(s.subject, "$JS.API.CONSUMER.MSG.NEXT.")
}
