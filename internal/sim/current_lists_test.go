package sim

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"weir/internal/protocol/api"
)

// answerWithin sends a request and decodes the answer into doc. It waits twice as long as call,
// about as long as stock clients do.
func (p *placing) answerWithin(subject string, doc any) {
	p.t.Helper()
	answer := p.calls.call(p.leads, subject, nil)
	if answer == nil {
		answer = p.calls.next()
	}
	if answer == nil || json.Unmarshal(answer.Payload, doc) != nil {
		p.t.Fatalf("%s was answered with %+v", subject, answer)
	}
}

// On a busy machine a commit may take more than a second. The list and the info of consumers then
// wait for it, and never show less than a client has received.
func TestListsWaitForSlowDisks(t *testing.T) {
	withPlacing(t, 3, func(p *placing) {
		for i := range 3 {
			p.create(p.leads, fmt.Sprint("c", i), true)
		}
		p.publishFor(time.Second)
		for _, n := range p.nodes {
			n.disk.setSlow(time.Second)
		}
		const rounds = 12
		answered := 0
		for round := range rounds {
			name, received := fmt.Sprint("c", round%3), uint64(round/3+1)
			if !p.delivers(name) {
				p.t.Fatalf("%s delivers nothing", name)
			}
			var info *api.ConsumerInfo
			if round%2 == 0 {
				var list api.ConsumerListResponse
				p.answerWithin("$JS.API.CONSUMER.LIST."+streamName, &list)
				if list.Error == nil {
					info = list.Consumers[round%3]
				}
			} else {
				var one api.ConsumerCreateResponse
				p.answerWithin("$JS.API.CONSUMER.INFO."+streamName+"."+name, &one)
				info = one.ConsumerInfo
			}
			if info == nil {
				continue
			}
			answered++
			if info.Delivered.Stream < received {
				p.t.Errorf("round %d: %s has delivered %d messages, and the client has received %d", round, name, info.Delivered.Stream, received)
			}
		}
		if answered < rounds*3/4 {
			p.t.Errorf("only %d of %d requests were answered without an error", answered, rounds)
		}
	})
}
