package replica

import "weir/internal/base"

// HoldNewConsumer keeps a push consumer that is about to be created from delivering until release
// is called, so that the answer to its creation does not wait behind its messages. A runner on a
// follower is not held, because it learns of the consumer later than the leader. A name can have
// only one hold at a time.
func (s *Stream) HoldNewConsumer(name string) (release func()) {
	rs := &s.runners
	rs.mu.Lock()
	defer rs.mu.Unlock()
	base.Put(&rs.unanswered, name, true)
	return func() {
		rs.mu.Lock()
		defer rs.mu.Unlock()
		delete(rs.unanswered, name)
		if r := rs.byName[name]; r != nil {
			r.HoldPushes(false)
			r.Wake()
		}
	}
}
