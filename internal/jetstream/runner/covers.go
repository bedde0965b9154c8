package runner

import (
	"cmp"
	"strings"
)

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
// apart. Their acks cover only their own messages.
//
// Within a reader, an ack covers the messages of its own subscription, and of those that were
// plain batches. Any other may have been stopped with messages in its buffer.
//
// Taking one client for two readers only repeats messages, so the runner does that when in doubt.

// readers is what a runner knows of its readers besides their workers.
type readers struct {
	// last has got all deliveries from the consumer sequence since on. It is nil if it is unknown.
	last  *recipient
	since uint64
	// changes counts the pending messages that have come to another worker.
	changes uint64
}

// coverage spares the acks of a subscription or worker the search among the messages of others.
// They cover no further message up to the stream sequence upTo, as long as readers.changes equals
// changes.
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

// unknownClient is the recipient of which nothing is known.
var unknownClient = new(recipient)

// last returns the recipient of the message's last delivery, also if that delivery has failed.
func (p *pendingMsg) last() *recipient { return cmp.Or(p.to, unknownClient) }

// isSame reports whether two recipients are one subscription of one reader.
func (to *recipient) isSame(other *recipient) bool {
	return isOneReader(to.worker, other.worker) && isOneSubscription(to.subscription, other.subscription)
}

// covers reports whether the acks of a recipient cover the earlier deliveries to another one.
func (to *recipient) covers(other *recipient) bool {
	return to.isSame(other) || (isOneReader(to.worker, other.worker) && other.subscription.isBatch)
}

// noteDelivery is called with the states of a message before and after a delivery.
func (rs *readers) noteDelivery(was, p *pendingMsg) {
	if !p.last().isSame(cmp.Or(rs.last, unknownClient)) {
		rs.since = p.delivery
	}
	rs.last = p.to
	if was.state == notPending {
		return
	}
	since := was.last().since
	if !p.last().isSame(was.last()) {
		since = p.delivery
	}
	if since != 0 {
		to := p.recipient()
		to.since = since
		p.to = &to
	}
}

// senderOf returns the recipient of the delivery of an ack. ok is false if that cannot be told, as
// for an earlier delivery of a message that another reader has now.
func (r *Runner) senderOf(a *Ack) (sender *recipient, ok bool) {
	sender, since := cmp.Or(r.readers.last, unknownClient), r.readers.since
	if p, isPending := r.pending.get(a.Stream); isPending {
		sender, since = p.last(), p.last().since
	}
	return sender, a.Consumer >= since && !r.isWholeGroup(sender.worker)
}

// isCovered reports whether an ack from sender covers an earlier message.
func (p *pendingMsg) isCovered(a *Ack, sender *recipient) bool {
	return sender.covers(p.last()) && a.Consumer >= p.last().since
}

// ackOnlyOwn handles an ack that does not cover all pending messages before its own. It reports
// false, and does nothing, for an ack that does.
func (r *Runner) ackOnlyOwn(a *Ack) bool {
	sender, isKnown := r.senderOf(a)
	x := sender.worker
	hasAll := x != nil && x.messages == r.pending.len() && len(x.subscriptions) <= 1
	if isKnown && hasAll && r.pending.redelivered == 0 {
		return false // the only subscription needs no search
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
// that may be the sender under another name, or may have ended, and those of the sender's ended
// subscriptions. The sender believes that they are finished, so their ack waits would only hold up
// the ack floor.
func (r *Runner) ackEarlier(a *Ack, sender *recipient) {
	covered := new(coverage)
	if sender.subscription != nil {
		covered = &sender.subscription.covered
	} else if sender.worker != nil {
		covered = &sender.worker.covered
	}
	searched, leavesOwn := coverage{changes: r.readers.changes}, false
	if covered.changes == searched.changes {
		searched = *covered
	}
	for _, seq := range r.pending.after(searched.upTo) {
		if seq >= a.Stream {
			break
		}
		p, isPending := r.pending.get(seq)
		switch to := p.last(); {
		case !isPending:
		case p.isCovered(a, sender):
			r.finish(seq, p)
		case sender.covers(to):
			leavesOwn = true
		case to.worker == nil || r.isFormerSubscribers(to.worker),
			isOneReader(to.worker, sender.worker) && r.hasEnded(to.subscription):
			r.endAckWait(seq, p, a.Stream-seq)
		}
	}
	if !leavesOwn {
		*covered = coverage{max(searched.upTo, a.Stream), searched.changes}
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
