package runner

import "strings"

// # What an ack covers under the ack policy all
//
// An ack says that its client has processed all that it has received before. It says nothing of the
// messages in the buffer of another client, which may have ended with them. The runner may learn of
// that end late or never, so it does not rely on it. The invariant: an ack covers only messages of
// the *reader* that has got the acknowledged delivery. The others stay pending. They come again at
// once if their connection is known to have ended, and at the latest after their ack wait.
//
// A reader is one of these:
//
//   - a connection that pulls, or that has sent a receipt as a member of a deliver group;
//   - behind a leaf node or a gateway, where the connection is not known, the program that has made
//     the inbox of a pull;
//   - the subscribers of a deliver subject without a group, until a subscription begins or ends;
//   - all clients that the runner does not know, such as those of a runner that has failed.
//
// The members of a deliver group that have sent no receipt, as behind a leaf node, cannot be told
// apart. Their acks cover only their own messages. The subscriptions of a connection are one
// reader, because a stopped Consume looks like a Fetch whose messages the application still has.
//
// Taking one client for two readers only repeats messages, so the runner does that when in doubt.

// readers is what a runner knows of its readers besides their workers.
type readers struct {
	// last has got all deliveries from the consumer sequence since on. It is nil if it is unknown.
	last  *worker
	since uint64
	// changes counts the pending messages that have come to another worker.
	changes uint64
}

// coverage spares a worker's acks the search among the messages of other readers. No message up to
// the stream sequence upTo is with the worker's reader, as long as readers.changes equals changes.
type coverage struct{ upTo, changes uint64 }

// programTokenLen is the length of the part of a unique token that a stock client chooses at random
// when it starts. It counts in the rest.
const programTokenLen = 12

// reader returns the same key for all workers of one reader.
func (k workerKey) reader() workerKey {
	k.unwatched = false
	for begin := 0; begin < len(k.inbox); {
		token, _, _ := strings.Cut(k.inbox[begin:], ".")
		if begin > 0 && len(token) == uniqueTokenLen && !strings.ContainsAny(token, "-_") {
			k.inbox = k.inbox[:begin+programTokenLen]
			break
		}
		begin += len(token) + 1
	}
	return k
}

// isOneReader reports whether two workers are the same reader. nil stands for the unknown one.
func isOneReader(a, b *worker) bool { return a == b || (a != nil && b != nil && a.reader == b.reader) }

// lastWorker returns the worker of the message's last delivery, also if that delivery has failed,
// and recipient.since.
func (p *pendingMsg) lastWorker() (x *worker, since uint64) {
	if p.to == nil {
		return nil, 0
	}
	return p.to.worker, p.to.since
}

// noteDelivery is called with the states of a message before and after a delivery.
func (rs *readers) noteDelivery(was, p *pendingMsg) {
	x, _ := p.lastWorker()
	if !isOneReader(x, rs.last) {
		rs.since = p.delivery
	}
	rs.last = x
	if was.state == notPending {
		return
	}
	before, since := was.lastWorker()
	if !isOneReader(x, before) {
		since = p.delivery
	}
	if since != 0 {
		to := p.recipient()
		to.since = since
		p.to = &to
	}
}

// senderOf returns a worker of the reader that has got the delivery of an ack. ok is false if that
// cannot be told, as for an earlier delivery of a message that another reader has now.
func (r *Runner) senderOf(a *Ack) (x *worker, ok bool) {
	p, isPending := r.pending.get(a.Stream)
	x, since := p.lastWorker()
	if !isPending {
		x, since = r.readers.last, r.readers.since
	}
	return x, a.Consumer >= since && !r.isWholeGroup(x)
}

// isCovered reports whether an ack from the reader of sender covers an earlier message.
func (p *pendingMsg) isCovered(a *Ack, sender *worker) bool {
	x, since := p.lastWorker()
	return isOneReader(x, sender) && a.Consumer >= since
}

// ackOnlyOwn handles an ack that does not cover all pending messages before its own. It reports
// false, and does nothing, for an ack that does.
func (r *Runner) ackOnlyOwn(a *Ack) bool {
	sender, isKnown := r.senderOf(a)
	if isKnown && sender != nil && sender.messages == r.pending.len() && r.pending.redelivered == 0 {
		return false // the only worker needs no search
	}
	for seq, p := range r.pending.all() {
		if seq >= a.Stream {
			break
		}
		if isKnown && p.isCovered(a, sender) {
			continue
		}
		if isKnown {
			r.ackEarlier(a, sender)
		}
		r.ackOne(a)
		return true
	}
	return false
}

// ackEarlier ends the messages before that of an ack which it covers. It repeats those of readers
// that may be the sender under another name, or may have ended. The sender believes that they are
// finished, so their ack waits would only hold up the ack floor.
func (r *Runner) ackEarlier(a *Ack, sender *worker) {
	searched, leavesOwn := coverage{changes: r.readers.changes}, false
	if sender != nil && sender.covered.changes == searched.changes {
		searched = sender.covered
	}
	for _, seq := range r.pending.after(searched.upTo) {
		if seq >= a.Stream {
			break
		}
		p, isPending := r.pending.get(seq)
		switch x, _ := p.lastWorker(); {
		case !isPending:
		case p.isCovered(a, sender):
			r.finish(seq, p)
		case isOneReader(x, sender):
			leavesOwn = true
		case x == nil || r.isFormerSubscribers(x):
			r.endAckWait(seq, p, a.Stream-seq)
		}
	}
	if sender != nil && !leavesOwn {
		sender.covered = coverage{max(searched.upTo, a.Stream), searched.changes}
	}
}

// endAckWait lets a message in flight come again at once. It comes before those with a lower lead.
func (r *Runner) endAckWait(seq uint64, p pendingMsg, lead uint64) {
	if p.state != inFlight {
		return
	}
	if p.worker() != nil {
		before, _ := p.to.progressBefore(p.delivery)
		before.front = nil
	}
	next := p.in(inFlight, r.wall.UnixNano()-int64(lead))
	r.change(seq, p, next)
	r.recordShifted(seq, next)
}

// repeatMessagesOf ends the ack waits of a worker that has left, so that the next client gets its
// messages in order, and before new ones.
func (r *Runner) repeatMessagesOf(x *worker) {
	seqs := r.workers.messagesOf(x)
	for i, seq := range seqs {
		r.endAckWait(seq, r.pending.msgs[seq], uint64(len(seqs)-i))
	}
}
