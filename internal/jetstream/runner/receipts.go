package runner

import "fmt"

// ReceiptWord is the payload of an ack that only says that Ack.From has the delivery. See
// router.ReceiptHeader.
var ReceiptWord = []byte("+GOT")

// A runner's receipt has the workerKey, which counts if the worker is not watched. The inbox of the
// subscription follows, if it is known.
const (
	workerReceipt       = "+GOT %d %d %q"
	subscriptionReceipt = " %q"
)

// maxReceipt bounds the payload of a receipt, in bytes.
const maxReceipt = 8 << 10

// maxPlainReceipts bounds the receipts of a consumer that does not judge its workers. Each is a
// request between servers, and many consumers may move at once. It is above the default of
// max_ack_pending.
const maxPlainReceipts = 4 << 10

// receipts tell the next runner which workers have messages.
func (r *Runner) receipts() (acks []*Ack) {
	for seq, p := range r.pending.msgs {
		x := p.worker()
		if x == nil || x.key.subscribers != 0 || p.state == atGate {
			continue
		}
		if len(acks) == maxPlainReceipts && !r.judgesWorkers() {
			break
		}
		a := &Ack{Stream: seq, Consumer: p.delivery, Deliveries: uint64(p.deliveries), From: x.conn}
		a.Payload = fmt.Appendf(nil, workerReceipt, x.key.Node, x.key.ID, x.key.inbox)
		if s := p.to.subscription; s != nil {
			a.Payload = fmt.Appendf(a.Payload, subscriptionReceipt, s.inbox)
		}
		acks = append(acks, a)
	}
	return acks
}

// takeReceipt handles an ack that begins with ReceiptWord. It never takes a message from a known
// worker, because a late receipt may be for an earlier consumer of the same name.
func (r *Runner) takeReceipt(a *Ack) {
	p, _ := r.pending.get(a.Stream)
	isKnown := p.worker() != nil && p.worker().key.subscribers == 0
	if r.workers == nil || p.state != inFlight && p.state != onHold || uint64(p.deliveries) != a.Deliveries || isKnown {
		return
	}
	next := p
	if a.Consumer >= p.consumer && !p.wasPutOff {
		next.delivery = min(a.Consumer, p.delivery) // adopt has only an upper bound
	}
	key, inbox, fields := workerKey{unwatched: true}, "", 0
	if len(a.Payload) > len(ReceiptWord) { // the number of fields tells what a receipt lacks
		text := string(a.Payload[:min(len(a.Payload), maxReceipt)])
		fields, _ = fmt.Sscanf(text, workerReceipt+subscriptionReceipt, &key.Node, &key.ID, &key.inbox, &inbox)
	}
	if a.From != nil {
		r.claim(a, &next)
	} else if fields >= 3 {
		next = next.with(r.workers.unwatched(key))
	}
	if x := next.worker(); x != p.worker() && x != nil && inbox != "" {
		next.to.subscription = x.subscription(inbox, next.delivery) // with has made this recipient
	}
	r.change(a.Stream, p, next)
}

// claim records that the sender of a receipt or of a progress report has the message now. A client
// that has reconnected takes its messages along in this way.
func (r *Runner) claim(a *Ack, p *pendingMsg) {
	x, old := r.workerOf(a.From), p.worker()
	if x == nil && a.From != nil && r.workers != nil {
		x = r.workers.unwatched(workerKey{Client: a.From.Client(), unwatched: true})
	}
	if x != old && (x != nil || old.conn != nil) {
		*p = p.with(x)
	}
}

// awaitsReceipts reports whether a new runner must not deliver yet, because its predecessor may
// still say which workers have messages. They would get more than weir.worker_in_flight otherwise.
func (r *Runner) awaitsReceipts() bool {
	if r.elapsed >= r.receiptsUntil || r.workers.known >= r.pending.numWithClients() {
		r.receiptsUntil = 0
		return false
	}
	r.retryAt = r.now.Add(r.receiptsUntil - r.elapsed)
	return true
}
