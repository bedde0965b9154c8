package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestFormerLeaderReturnsNoOldValue lets a leader miss the election of its successor, which then
// confirms a new value. The former leader is suspended, or cut off. A client asks it for the value
// before it can have heard of the change.
func TestFormerLeaderReturnsNoOldValue(t *testing.T) {
	faults := map[string]func(p *placing){
		"suspended": func(p *placing) { p.leads.suspend() },
		// The followers' last answers reach the leader only after its pause.
		"suspended with answers under way": func(p *placing) {
			for _, n := range p.followers {
				p.network.SetDelay(n.name, p.leads.name, 20*time.Millisecond)
			}
			p.leads.say("s", "", nil, []byte("old"))
			sleep(5 * time.Millisecond)
			p.leads.suspend()
		},
		"cut off": func(p *placing) { p.partition(p.leads) },
	}
	for name, fault := range faults {
		for _, idle := range []time.Duration{0, 2 * time.Second} {
			t.Run(fmt.Sprint(name, " after ", idle), func(t *testing.T) {
				withPlacing(t, 3, func(p *placing) { p.getFromFormerLeader(idle, fault) })
			})
		}
	}
}

func (p *placing) getFromFormerLeader(idle time.Duration, fault func(*placing)) {
	const get = apiPrefix + "DIRECT.GET." + streamName + ".s"
	put := func(value string) bool {
		p.followers[0].say("s", p.calls.open(p.followers[0]), nil, []byte(value))
		m := p.calls.next()
		return m != nil && strings.Contains(string(m.Payload), `"seq"`) && !strings.Contains(string(m.Payload), "error")
	}
	if !put("old") || p.calls.call(p.leads, get, nil) == nil {
		p.t.Fatal("the first value cannot be written and read")
	}
	sleep(idle)
	fault(p)
	if !p.eventually(time.Minute, func() bool { return put("new") }) {
		p.t.Fatal("no successor takes the new value")
	}
	p.partition(p.leads) // so that the successor's messages do not come before the request
	p.leads.say(get, p.calls.open(p.leads), nil, nil)
	if !p.leads.runs() {
		p.leads.resume()
	}
	sleep(100 * time.Millisecond)
	p.mend(p.leads)
	if m := p.calls.next(); m != nil && string(m.Payload) == "old" {
		p.t.Error("a direct get returns a value that was replaced before it was sent")
	}
	isNew := func() bool {
		m := p.calls.call(p.leads, get, nil)
		return m != nil && string(m.Payload) == "new"
	}
	if !p.eventually(time.Minute, isNew) {
		p.t.Error("the former leader never returns the new value")
	}
}
