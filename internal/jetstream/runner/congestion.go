package runner

import "time"

const (
	// congestionCheckBytes is how many bytes a runner delivers before it checks whether the
	// receiving connection is congested.
	congestionCheckBytes = 256 << 10
	// congestionPause is the time between two checks of a congested connection.
	congestionPause = 10 * time.Millisecond
)

// congested reports whether the pull w, or the deliver subject if w is nil, must get no message
// now. That is so if its client, or the link to the client's node, does not keep up: more messages
// would end that connection. It is also so during a halt. Other pulls are served meanwhile.
func (r *Runner) congested(w *request, now time.Time) bool {
	if w != nil && w.halted || w == nil && r.pushing.halted {
		r.retryAt, r.congestedIn = now.Add(congestionPause), r.turn
		return true
	}
	if r.uncheckedBytes < congestionCheckBytes && (w == nil || w.uncheckedBytes < congestionCheckBytes) {
		return false
	}
	var to []byte
	var sent int
	if w == nil {
		to, sent = r.pushing.to, r.pushing.unreported
		r.pushing.unreported = 0
	} else {
		to, sent = w.to, w.unreported
		w.unreported = 0
	}
	if r.env.Congested(to, sent, r.Wake) {
		r.retryAt, r.congestedIn = now.Add(congestionPause), r.turn
		return true
	}
	if w != nil {
		w.uncheckedBytes = 0
	}
	if r.congestedIn != r.turn { // otherwise the congested pull is checked again before its next message
		r.uncheckedBytes = 0
	}
	return false
}
