package differential

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// The users besides the default user, whose name is "".
const (
	limitedUser = "limited"
	systemUser  = "system"
)

// step is one request.
type step struct {
	as      string // the user who sends it; "" is the user of the account without limits
	subject string
	header  nats.Header
	body    string
	// silent means that the request may get no answer, so the client waits only briefly.
	silent bool
}

// reads reports whether the request changes nothing. Such a request may be repeated while a lagging
// replica answers it.
func (s *step) reads() bool {
	verb, ok := strings.CutPrefix(s.subject, "$JS.API.")
	if !ok {
		return false
	}
	switch tokens := append(strings.Split(verb, "."), ""); tokens[0] + "." + tokens[1] {
	case "INFO.", "STREAM.INFO", "STREAM.LIST", "STREAM.NAMES", "DIRECT.GET", "CONSUMER.INFO", "CONSUMER.LIST", "CONSUMER.NAMES":
		return true
	case "STREAM.MSG":
		return tokens[2] == "GET"
	}
	return false
}

// many reports whether the request is a batched get, whose answers continue until a status ends
// them.
func (s *step) many() bool {
	var doc map[string]json.RawMessage
	if !strings.HasPrefix(s.subject, "$JS.API.DIRECT.GET.") || json.Unmarshal([]byte(s.body), &doc) != nil {
		return false
	}
	return doc["batch"] != nil || doc["multi_last"] != nil
}

// String formats the step as a line that parseStep can read, so that a failure can be repeated.
func (s *step) String() string {
	var b strings.Builder
	if s.silent {
		b.WriteString("~ ")
	}
	if s.as != "" {
		b.WriteString(s.as + ": ")
	}
	fmt.Fprintf(&b, "%s", s.subject)
	for _, k := range slices.Sorted(maps.Keys(s.header)) {
		fmt.Fprintf(&b, " [%s: %s]", k, strings.Join(s.header[k], ", "))
	}
	if s.body != "" {
		fmt.Fprintf(&b, " %s", s.body)
	}
	return b.String()
}

// parseStep reads a step as String writes it.
func parseStep(line string) (*step, error) {
	s := &step{}
	line, s.silent = strings.CutPrefix(line, "~ ")
	if as, rest, ok := strings.Cut(line, ": "); ok && !strings.ContainsAny(as, " [{.") {
		s.as, line = as, rest
	}
	s.subject, line, _ = strings.Cut(line, " ")
	for strings.HasPrefix(line, "[") {
		field, rest, ok := strings.Cut(line[1:], "]")
		name, value, named := strings.Cut(field, ": ")
		if !ok || !named {
			break // a body
		}
		if s.header == nil {
			s.header = nats.Header{}
		}
		s.header[name] = append(s.header[name], value)
		line = strings.TrimPrefix(rest, " ")
	}
	s.body = line
	if s.subject == "" {
		return nil, errors.New("no subject")
	}
	return s, nil
}

// answer holds the messages that a server sent in reply to a step.
type answer struct {
	msgs []*nats.Msg
	err  string // why an expected message did not come, if any did not
}

const (
	answerTime = 5 * time.Second
	silentTime = 150 * time.Millisecond
)

// ask performs a step and collects its answers.
func ask(nc *nats.Conn, s *step) (*answer, error) {
	inbox := nc.NewInbox()
	sub, err := nc.SubscribeSync(inbox)
	if err != nil {
		return nil, err
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection may be gone
	m := &nats.Msg{Subject: s.subject, Reply: inbox, Header: s.header, Data: []byte(s.withReplicas())}
	if err := nc.PublishMsg(m); err != nil {
		return nil, err
	}
	wait := answerTime
	if s.silent {
		wait = silentTime
	}
	a := &answer{}
	for {
		m, err := sub.NextMsg(wait)
		if errors.Is(err, nats.ErrTimeout) {
			a.err = "no answer"
			return a, nil
		}
		if errors.Is(err, nats.ErrNoResponders) {
			a.err = "no responders"
			return a, nil
		}
		if err != nil {
			return nil, err
		}
		a.msgs = append(a.msgs, m)
		if !s.many() || m.Header.Get("Status") != "" {
			return a, nil
		}
	}
}

// withReplicas returns the body, in which a new stream without a number of replicas asks for one.
// That is the default of nats-server, where a cluster of Weir would choose three.
func (s *step) withReplicas() string {
	fields, isObject := strings.CutPrefix(s.body, `{"`)
	if !isObject || !strings.Contains(s.subject, ".STREAM.CREATE.") || strings.Contains(fields, `"num_replicas"`) {
		return s.body
	}
	return `{"num_replicas":1,"` + fields
}
