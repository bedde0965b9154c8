package jsroute

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/pulls"
	"weir/internal/router"
)

func (p *sentPulls) size() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.sent)
}

func keyFor(inbox string) pullKey { return pullKey{inbox: router.ClientInbox{Subject: inbox}} }

// TestPullsAreForgotten checks that the record of sent pulls is bounded and drops expired pulls. A
// client that repeats no_wait pulls leaves room for pulls that wait.
func TestPullsAreForgotten(t *testing.T) {
	var p sentPulls
	now := time.Now()
	pull := func(reply, body string, to base.NodeID) {
		p.sweep(now, func(_, _ string) bool { return true })
		p.note(keyFor(reply), &Request{Reply: reply, Body: []byte(body)}, to, now)
	}
	for i := range maxPulls + 10 {
		body := `{"expires":1000000000}`
		if i%2 == 0 {
			body = `{"batch":10,"no_wait":true}`
		}
		pull(fmt.Sprint(i), body, base.NodeID(i%3))
	}
	if p.size() != maxPulls {
		t.Errorf("%d remembered", p.size())
	}
	now = now.Add(silence + 2*time.Second)
	if n := len(p.take(1, now)); n < maxPulls/2/3 || n > maxPulls/2/3+1 {
		t.Errorf("%d were sent to one of three nodes", n)
	}
	now = now.Add(sweepPulls)
	pull("waits", `{"batch":10,"no_wait":false}`, 1)
	if p.size() != 1 {
		t.Errorf("%d are left", p.size())
	}
	if lost := p.take(1, now.Add(time.Minute)); len(lost) != 1 || lost[keyFor("waits")].reply != "waits" {
		t.Errorf("%d are remembered", len(lost))
	}
}

// TestPullEndsWhileItIsTried checks that a queued pull is not sent if its client has just been told
// that the pull ended. A later pull with the same reply subject is sent.
func TestPullEndsWhileItIsTried(t *testing.T) {
	var p sentPulls
	now := time.Unix(1000, 0)
	waited, later := &Request{Reply: "r", Since: now}, &Request{Reply: "r", Since: now.Add(time.Second)}
	if !p.note(keyFor("r"), waited, 1, now) {
		t.Error("a pull is not sent though nothing ended")
	}
	p.take(1, later.Since)
	if p.note(keyFor("r"), waited, 1, later.Since) || !p.endedSince(keyFor("r"), waited) {
		t.Error("a pull that has ended is sent")
	}
	if !p.note(keyFor("r"), later, 1, later.Since) || !p.note(keyFor("r"), &Request{Reply: "r"}, 1, later.Since) {
		t.Error("the next pull is not sent")
	}
	p.forget(keyFor("r"))
	if !p.endedSince(keyFor("r"), waited) {
		t.Error("a pull that has ended is tried again when the next one is served here")
	}
}

// TestHugeRequestsAreNotRemembered checks that huge or endless pulls and huge acks cannot make the
// server hold much memory.
func TestHugeRequestsAreNotRemembered(t *testing.T) {
	var p sentPulls
	now := time.Now()
	p.note(keyFor("r"), &Request{Reply: strings.Repeat("r", pulls.MaxSubject+1)}, 1, now)
	if p.size() > 0 {
		t.Error("a pull with a huge reply subject is remembered")
	}
	p.note(keyFor("r"), &Request{Reply: "r", Body: []byte(`{"expires":9223372036854775807}`)}, 1, now)
	if p.size() != 1 {
		t.Error("a pull that never expires is not remembered")
	}
	p.sweep(now.Add(checkPulls), func(_, _ string) bool { return false })
	if p.size() > 0 {
		t.Error("a pull outlives its client")
	}
	var a lastSent
	for _, r := range []Request{
		{Body: append([]byte("+ACK"), make([]byte, maxLastSentBytes)...)}, {Header: make([]byte, maxLastSentBytes+1)},
	} {
		a.note(&r, 1, now)
	}
	if len(a.take(1, now)) > 0 {
		t.Error("a huge ack is remembered")
	}
}

func TestLastSentIsBounded(t *testing.T) {
	var a lastSent
	now := time.Unix(1000, 0)
	for i := range 3 * maxLastSent / 2 {
		a.note(&Request{Reply: fmt.Sprint(i)}, 1, now)
	}
	list := a.take(1, now)
	if len(list) != maxLastSent || list[0].Reply != fmt.Sprint(maxLastSent/2) {
		t.Errorf("%d, from %s", len(list), list[0].Reply)
	}
	a.note(&Request{}, 1, now)
	if list := a.take(1, now.Add(answerTime)); len(list) > 0 {
		t.Errorf("%d late ones", len(list))
	}
}
