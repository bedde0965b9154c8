package router

import (
	"bytes"
	"math"

	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
)

// ReceiptHeader marks a delivery of a push consumer that has to know which member of its deliver
// group gets the message. Only the member's server knows that. The value is the group's name.
const ReceiptHeader = "Weir-Receipt"

// Receipts is told which connection has got a delivery with ReceiptHeader. It must not block.
type Receipts interface {
	Received(account, ackSubject string, connection uint64)
}

// noConnection is the id of no connection. It is in the receipt for a delivery that no member has
// taken, so that the consumer treats it like one whose client has disconnected.
const noConnection = math.MaxUint64

// ServeReceipts sets the receiver of receipts.
func (r *Router) ServeReceipts(to Receipts) { r.receipts.Store(&to) }

// withoutReceiptHeader returns a message as the member of a queue group gets it.
func withoutReceiptHeader(m *Msg) *Msg {
	if len(m.Header) == 0 || !bytes.HasPrefix(m.Reply, []byte(api.AckPrefix)) {
		return m
	}
	header := wire.DelHeader(m.Header, ReceiptHeader)
	if len(header) == len(m.Header) {
		return m
	}
	plain := *m
	plain.Header = header
	return &plain
}

// giveReceipt reports that the member s of a queue group has got m, if m asks for that.
func (r *Router) giveReceipt(s *Sub, from *Source, m *Msg) {
	member := s
	if s.of != nil { // the member is in an account that imports the deliveries
		member = s.of
	}
	if to, group := r.wantsReceipt(from, m); to != nil && group == s.Queue && member.client != nil {
		to.Received(s.subs.name, string(m.Reply), member.client.Describe().ID)
	}
}

// giveEmptyReceipt reports that no subscriber has got m, if m asks for that.
func (r *Router) giveEmptyReceipt(subs *accountSubs, from *Source, m *Msg) {
	if to, _ := r.wantsReceipt(from, m); to != nil {
		to.Received(subs.name, string(m.Reply), noConnection)
	}
}

// wantsReceipt returns nil unless a consumer of this cluster has sent m with ReceiptHeader. Clients
// cannot publish with the reply subject of a delivery.
func (r *Router) wantsReceipt(from *Source, m *Msg) (_ Receipts, group string) {
	to := r.receipts.Load()
	if to == nil || !bytes.HasPrefix(m.Reply, []byte(api.AckPrefix)) || from.Crossed() || from.entry != "" ||
		from.kind != KindInternal && from.kind != KindRoute {
		return nil, ""
	}
	value, ok := wire.GetHeader(m.Header, ReceiptHeader)
	if !ok {
		return nil, ""
	}
	return *to, string(value)
}
