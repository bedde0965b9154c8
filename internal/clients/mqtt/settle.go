package mqtt

import "sync"

// A retained message goes to the current subscribers and to the stream. A client that subscribes on
// another server at that moment could miss both: the publisher's server does not know the
// subscription yet, and the message is not in the stream yet. So before a server reads retained
// messages for a new subscription, it sends a question to subjectSettle, to every server with MQTT
// clients in the account. An answer means that all earlier retained messages of that server are
// stored. The subscription is announced on the same link before the question, so the other server
// knows it by then.

const subjectSettle = "$MQTT.JSA.settle"

// pendingRetained tracks the changes of retained messages that this server has under way in an
// account.
type pendingRetained struct {
	mu   sync.Mutex
	last *changes
}

// changes is the group of changes that began between two questions.
type changes struct {
	left int // unfinished changes, plus 1 while earlier groups are unfinished
	then []func()
	next *changes
}

// until counts a change that is about to be published, and returns a wrapper of done. The change
// counts as pending until the wrapper is called, when the change is stored or has failed.
func (p *pendingRetained) until(done func(error)) func(error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.last == nil {
		p.last = new(changes)
	}
	c := p.last
	c.left++
	return func(err error) {
		p.finish(c)
		done(err)
	}
}

func (p *pendingRetained) finish(c *changes) {
	p.mu.Lock()
	var then []func()
	for ; c != nil; c = c.next {
		c.left--
		if c.left > 0 {
			break
		}
		then = append(then, c.then...)
		c.then = nil
	}
	p.mu.Unlock()
	for _, f := range then {
		f()
	}
}

// settled calls the function then once all changes that began earlier have ended.
func (p *pendingRetained) settled(then func()) {
	p.mu.Lock()
	c := p.last
	if c == nil || c.left == 0 {
		p.mu.Unlock()
		then()
		return
	}
	defer p.mu.Unlock()
	c.then = append(c.then, then)
	c.next = &changes{left: 1}
	p.last = c.next
}

// dropRetained deletes a retained message.
func (s *store) dropRetained(seq uint64) {
	s.deleteThen(streamRetained, seq, s.retaining.until(func(error) {}))
}

func (s *store) answerSettle() error {
	return s.answerServers(subjectSettle, func(_ []byte, answer func(bool)) {
		s.retaining.settled(func() { answer(false) })
	})
}

// awaitRetained waits until all servers have stored the retained messages that may have missed a
// subscription made before the call. Callers that arrive before the next question is sent share
// that question.
func (s *store) awaitRetained() {
	s.mu.Lock()
	done := s.settling
	if done != nil {
		s.mu.Unlock()
		<-done
		return
	}
	done = make(chan struct{})
	s.settling = done
	s.mu.Unlock()
	s.settlings.Lock() // one question at a time, so that other callers gather meanwhile
	defer s.settlings.Unlock()
	s.mu.Lock()
	s.settling = nil
	s.mu.Unlock()
	s.askServers(subjectSettle, nil)
	close(done)
}
