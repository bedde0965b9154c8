package runner

import (
	"strconv"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/state/consumer"
)

// The flow control window is how many bytes a push consumer may have sent beyond its client's last
// confirmation. The window starts small, and doubles with each prompt confirmation. It shrinks
// after a late confirmation, because messages then queue on a slow link and delay all other traffic
// on that link.
const (
	// unansweredFlowWindow is the window until a client has answered once. It is that of
	// nats-server, on which users read so much without a permission to answer.
	unansweredFlowWindow = 2 << 20
	minFlowWindow        = 64 << 10
	maxFlowWindow        = 32 << 20
	// firstCopyWindow is the first window of a mirror or source. It is small because all copies
	// behind a link begin together when the link returns.
	firstCopyWindow = 16 << 10
	// longFlowTime is longer than the round trip of a line. A confirmation that takes so long has
	// waited in a queue.
	longFlowTime = time.Second
	// muteCopyBeats is after how many heartbeats a copy that has never answered gets a larger
	// window. It may lack the permission to answer, or wait behind many other copies.
	muteCopyBeats = 10
	// flowDelay is how much longer than the fastest confirmation a confirmation may take and still
	// count as prompt.
	flowDelay = 250 * time.Millisecond
	// interestPoll is how often a push consumer without a subscriber checks for one, in case it has
	// missed the router's hint.
	interestPoll = 30 * time.Second
)

// pushState is the state of a push consumer's deliver subject. It is nil for a pull consumer.
type pushState struct {
	r            *Runner
	to           []byte    // the deliver subject
	unreported   int       // bytes sent since the last call of Clients.Congested
	bound        bool      // a client was subscribed at the last check
	checkAt      time.Time // when to check again while no client is subscribed
	beatAt       time.Time // when the next heartbeat is due
	window       int       // bytes that may be unconfirmed
	unacked      int       // bytes sent since the last confirmed flow control request
	asked        string    // reply subject of the request under way; empty: none
	askedAt      int       // the value of unacked when that request was sent
	askedOn      time.Time // the time when that request was sent
	stalledBeats int       // heartbeats since then that found the consumer stalled
	// fastest is how long the fastest confirmation took; 0 before the first.
	fastest  time.Duration
	nextFlow uint64
	isCopy   bool // the client is a mirror or source
	wasLate  bool // a confirmation of the copy has been late
	// mayBeMute means that the client has never answered, and has the unansweredFlowWindow.
	mayBeMute bool
	// mayLackLast means that the last deliveries may be lost; see repeatLast.
	mayLackLast bool
	sentAt      time.Time // of the last delivery
	// listens and halted are the results of hasListener and Clients.IsHalted in the turn listensIn.
	listens, halted bool
	listensIn       uint64
	// node is the result of listenerNode until the elapsed time nodeUntil.
	node      base.NodeID
	nodeUntil time.Duration
	// subscribers is the recipient of deliveries, or nil without Runner.workers. With the ack
	// policy all, it is replaced whenever a subscription begins or ends. earlier is the worker of
	// the messages that earlier runners have delivered, or nil.
	subscribers *recipient
	earlier     *worker
	// receiptsLeft is for how many receipts it may ask until the elapsed time receiptsUntil.
	receiptsLeft  int
	receiptsUntil time.Duration
}

func (s *pushState) isBound() bool { return s != nil && s.bound }

// hasListener reports whether a client subscribes to the deliver subject. It asks once per turn.
func (s *pushState) hasListener() bool {
	if r := s.r; s.listensIn != r.turn {
		s.halted = r.env.IsHalted([]byte(r.cfg.DeliverSubject))
		s.listens, s.listensIn = r.env.HasListener(r.cfg.DeliverSubject, r.cfg.DeliverGroup), r.turn
	}
	return s.listens
}

// checkInterest checks whether a client subscribes to the deliver subject. It is called once per
// turn.
func (s *pushState) checkInterest(now time.Time) {
	if s == nil {
		return
	}
	r := s.r
	if s.to == nil {
		s.to = []byte(r.cfg.DeliverSubject)
		r.watch(r.cfg.DeliverSubject)
		s.sentAt, s.mayLackLast = r.state.LastUsed, now.Sub(r.env.LastLoss()) < takeoverTime
	}
	was := s.bound
	s.bound = s.hasListener()
	if r.resubscribed.Swap(false) || !s.bound {
		s.mayLackLast = true
		if r.acksAll() {
			s.changeSubscribers(was && !s.bound && !s.halted)
		}
	}
	if s.bound || was {
		r.active = now
	}
	switch {
	case !s.bound:
		// A client that returns knows nothing of earlier flow control requests.
		s.checkAt = now.Add(interestPoll)
		s.asked, s.unacked, s.window, s.fastest = "", 0, 0, 0
	case !was:
		s.checkAt = time.Time{}
		s.window, s.mayBeMute = unansweredFlowWindow, true
		s.isCopy = consumer.RoleOf(r.cfg) == consumer.MirrorOrSource
		if s.isCopy { // a server, which reports no error if it may not answer
			s.window, s.mayBeMute, s.wasLate = firstCopyWindow, false, false
		}
		if strings.HasPrefix(r.cfg.DeliverSubject, mqttSubjects) {
			r.repeatPending()
		}
		s.beatAt = now.Add(s.beatAfter())
	}
}

// mqttSubjects is the prefix of the deliver subjects of MQTT sessions.
const mqttSubjects = "$MQTT."

// isReady reports whether the deliver subject takes another message.
func (s *pushState) isReady() bool { return s.isBound() && !s.isStalled() && !s.r.pushesHeld.Load() }

// HoldPushes stops the deliveries of a push consumer, or allows them from its next turn on.
func (r *Runner) HoldPushes(held bool) { r.pushesHeld.Store(held) }

// isStalled reports whether the client must answer a flow control request before it gets more
// messages.
func (s *pushState) isStalled() bool {
	return s.r.cfg.FlowControl && s.asked != "" && s.unacked >= s.window
}

// sent accounts for a delivered message of size bytes, of which subject are its subject.
func (s *pushState) sent(size, subject int, now time.Time) {
	s.sentAt, s.mayLackLast = now, false
	s.unreported += size
	s.beatAt = now.Add(s.beatAfter())
	if !s.r.cfg.FlowControl {
		return
	}
	s.unacked += size
	if s.mayBeMute { // long keys must not make the window smaller than on nats-server
		s.unacked -= subject
	}
	if s.asked == "" && (s.unacked >= s.window/2 || s.takesAcks() && s.r.ackRoom() == 0) {
		s.ask()
	}
}

// takesAcks reports whether answers to flow control requests are the acks.
func (s *pushState) takesAcks() bool { return s.r.cfg.AckPolicy == api.AckFlowControl }

// ask sends a flow control request.
func (s *pushState) ask() {
	r := s.r
	s.nextFlow++
	s.asked = api.FlowPrefix + r.id.Scope + r.id.Stream + "." + r.id.Consumer + "." + strconv.FormatUint(r.id.Epoch, 36) + "-" + strconv.FormatUint(s.nextFlow, 36)
	s.askedAt, s.askedOn, s.stalledBeats = s.unacked, r.now, 0
	s.sendRequest(s.asked)
}

// askAgain repeats the flow control request from the second heartbeat of a stall on, because the
// request or its answer may be lost. Some clients ignore the subject in a heartbeat, and the Java
// client answers each subject only once. So the repetition has a suffix.
func (s *pushState) askAgain() {
	s.stalledBeats++
	if s.stalledBeats > 1 {
		s.sendRequest(s.asked + "-" + strconv.Itoa(s.stalledBeats))
		if s.stalledBeats%muteCopyBeats == 0 && s.fastest == 0 && s.window < unansweredFlowWindow {
			s.window = min(4*s.window, unansweredFlowWindow)
			s.mayBeMute = s.window == unansweredFlowWindow
			s.r.retryAt = s.r.now
		}
	}
}

func (s *pushState) sendRequest(asked string) {
	r := s.r
	hdr, to := wire.StatusBlock(100, "FlowControl Request"), r.cfg.DeliverSubject
	if r.numGated == 0 {
		r.env.Publish(to, asked, hdr, nil)
		return
	}
	r.deltas.afterCommit(func(r *Runner) { r.env.Publish(to, asked, hdr, nil) })
}

// confirm handles the answer to the flow control request subj, which confirms all messages sent
// before that request. With the ack policy flow_control, stored is the last stream sequence that
// the client has stored, or 0.
func (s *pushState) confirm(subj string, stored uint64) {
	if s == nil || s.asked == "" || s.asked != subj && !strings.HasPrefix(subj, s.asked+"-") {
		return
	}
	if s.takesAcks() && stored > 0 {
		s.r.ackAll(&Ack{Stream: stored})
	}
	if s.isCopy && s.fastest == 0 { // the first message may be larger than the window
		s.window = max(s.window, s.askedAt)
	}
	s.unacked -= s.askedAt
	s.asked = ""
	s.adaptWindow(s.r.now.Sub(s.askedOn))
	if s.unacked >= s.window/2 {
		s.ask()
	}
}

// adaptWindow grows or shrinks the window by how long a confirmation took.
func (s *pushState) adaptWindow(took time.Duration) {
	if s.mayBeMute {
		s.mayBeMute = false
		if took > flowDelay {
			// The request has waited behind many messages, so took is no round trip. The window
			// begins small, and later requests find a shorter one.
			s.window, s.fastest = minFlowWindow, took
			return
		}
	}
	if took = max(took, 1); s.fastest == 0 || took < s.fastest {
		s.fastest = took
	}
	switch limit := s.fastest + flowDelay; {
	case s.isCopy:
		s.adaptCopyWindow(took)
	case took > limit:
		s.window = max(scaled(s.window, limit, took), minFlowWindow)
	default:
		s.window *= 2
	}
	s.window = min(s.window, maxFlowWindow)
}

// adaptCopyWindow is adaptWindow for a mirror or source. Many of them may share a thin line, and
// each sees the queue of all. So they take small steps: large ones, taken together, would make the
// line alternate between a long queue and none.
func (s *pushState) adaptCopyWindow(took time.Duration) {
	// Only one request is under way, so a full line needs a queue of about one round trip.
	limit := s.fastest + min(max(s.fastest, flowDelay), longFlowTime)
	switch {
	case took > limit:
		// The smallest windows of many copies must not add up to a long queue.
		least := min(s.window, minFlowWindow, scaled(minFlowWindow, longFlowTime, took))
		s.window, s.wasLate = max(scaled(s.window, limit+took, 2*took), least, firstCopyWindow/4), true
	case s.wasLate || took > longFlowTime:
		s.window = min(scaled(s.window, took+flowDelay, took), 2*s.window)
	case took < s.fastest+flowDelay/10 && s.window >= minFlowWindow && s.window < unansweredFlowWindow:
		s.window *= 4 // a wide line makes up for the small first window
	default:
		s.window *= 2
	}
}

// scaled returns size times a / b, but no more than maxFlowWindow.
func scaled(size int, a, b time.Duration) int {
	return int(min(float64(size)*float64(a)/float64(b), maxFlowWindow))
}

// end tells a mirror or source that its consumer was deleted, so that it creates another consumer
// at once. Other clients notice that heartbeats are missing.
func (s *pushState) end(reason CloseReason) {
	if s != nil && s.r.cfg.Sourcing && reason == CloseDeleted {
		s.r.env.Publish(s.r.cfg.DeliverSubject, "", wire.StatusBlock(409, string(reason)), nil)
	}
}

// beatAfter returns the time until an idle client gets a heartbeat. With flow control acks, the
// heartbeat also asks the client to acknowledge its pending messages, so it comes within a second
// whatever the configured interval is.
func (s *pushState) beatAfter() time.Duration {
	if s.takesAcks() && s.r.pending.len() > 0 {
		return min(s.r.cfg.Heartbeat, time.Second)
	}
	return s.r.cfg.Heartbeat
}

// beat sends the heartbeat for an idle client, if it is due.
func (s *pushState) beat(now time.Time) {
	if !s.isBound() || s.r.cfg.Heartbeat <= 0 || now.Before(s.beatAt) {
		return
	}
	r := s.r
	s.beatAt = now.Add(s.beatAfter())
	hdr := r.heartbeat()
	if s.isStalled() || s.takesAcks() && s.asked != "" {
		hdr = wire.SetHeader(hdr, "Nats-Consumer-Stalled", s.asked)
	}
	r.publishInOrder(r.cfg.DeliverSubject, hdr)
	if s.isStalled() && !s.takesAcks() {
		s.askAgain()
	}
	if s.takesAcks() && s.asked == "" && r.pending.len() > 0 {
		s.ask()
	}
}
