package groupstate

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash"
	"maps"
	"slices"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/ascii"
	"weir/internal/protocol/wire"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// A publish may atomically acknowledge deliveries; package ackpublish describes the protocol. Both
// sides of the protocol are state of a stream's group. The stream that stores the messages owes the
// acknowledgements until the streams of the deliveries have applied them. In those streams, the
// deliveries are held in the meantime (consumer.Holder).

// keyOwed begins the keys of owed acknowledgements. It is followed by the group that they are owed
// to and by the group, term and number of the publish (8 bytes each). The value lists the
// deliveries. No key of a stream or of a consumer begins with this byte.
const keyOwed = 'y'

// Delivery is a message that a consumer of some stream has delivered. If Consumer is 0, it is the
// stored message itself, which is acknowledged by removing it.
type Delivery struct {
	Group    base.GroupID
	Consumer uint64 // the consumer's ID, or 0 for the message itself
	Seq      uint64 // the message's stream sequence
}

// StoreAndAck stores the messages of one publish or atomic batch, and records in the same entry
// that deliveries are acknowledged. By.Group is this stream's group. The command is refused unless
// its entry is in the term that By names. So once a later leader says that the publish is not
// stored, it never will be.
type StoreAndAck struct {
	Time   int64 // Unix nanoseconds
	By     consumer.Holder
	Manner Manner
	Acks   []Delivery
	Body   []byte // encoded by AppendMessage
	// Sequel, unless empty, is owed with the acknowledgement, of which there must be one. See
	// EncodeSequel.
	Sequel []byte
}

// Manner is how the messages of a StoreAndAck come to the stream.
type Manner byte

// These are the manners. Their values are stored in logs.
const (
	Alone    Manner = 0
	Batch    Manner = 1 // an atomic batch
	Letter   Manner = 2 // a dead letter: see stream.Stream.PublishLetter
	Returned Manner = 3 // a returned dead letter: see stream.Stream.PublishReturned
	// ReturnedToOne is Returned for a message with the header stream.ReturnedToHeader. It is
	// refused unless that consumer would deliver it, because all others pass it by.
	ReturnedToOne Manner = 4
	// SentJob is a message whose data is a NewJob. It needs SafeChangeLevel.
	SentJob Manner = 5

	hasSequel = 0x80 // is set in the byte of the manner if a block with the sequel follows
)

// Settle releases held deliveries with the outcome of their publishes.
type Settle struct {
	Time int64 // Unix nanoseconds
	List []Settled
}

// Settled is the outcome of the publish that holds a delivery.
type Settled struct {
	Consumer uint64 // the consumer's ID
	Seq      uint64
	By       consumer.Holder
	Stored   bool
	Sequel   []byte `json:",omitempty"` // only if Stored
}

// These are the outcomes in a Settle.
const (
	settledStored     = 1
	settledWithSequel = 2 // a block follows
)

// AcksDelivered records that another stream has received the acknowledgements that it was owed.
type AcksDelivered struct {
	Group base.GroupID
	List  []consumer.Holder
}

func (*StoreAndAck) kind() Kind   { return KindStoreAndAck }
func (*Settle) kind() Kind        { return KindSettle }
func (*AcksDelivered) kind() Kind { return KindAcksDelivered }

func (c *StoreAndAck) append(dst []byte) []byte {
	dst = c.By.Append(binary.AppendVarint(dst, c.Time))
	if len(c.Sequel) == 0 {
		dst = append(dst, byte(c.Manner))
	} else {
		dst = base.AppendBlock(append(dst, byte(c.Manner)|hasSequel), c.Sequel)
	}
	dst = binary.AppendUvarint(dst, uint64(len(c.Acks)))
	for _, d := range c.Acks {
		dst = binary.AppendUvarint(dst, uint64(d.Group))
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, d.Consumer), d.Seq)
	}
	return append(dst, c.Body...)
}

func (c *Settle) append(dst []byte) []byte {
	dst = binary.AppendVarint(dst, c.Time)
	for _, s := range c.List {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, s.Consumer), s.Seq)
		dst = s.By.Append(dst)
		if len(s.Sequel) == 0 {
			dst = base.AppendBool(dst, s.Stored)
		} else {
			dst = base.AppendBlock(append(dst, settledWithSequel), s.Sequel)
		}
	}
	return dst
}

func (c *AcksDelivered) append(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(c.Group))
	for _, by := range c.List {
		dst = by.Append(dst)
	}
	return dst
}

// owed holds the acknowledgements that a stream owes, by the group of the deliveries.
type owed map[base.GroupID]map[consumer.Holder][]Delivery

func (o owed) put(d Delivery, by consumer.Holder) {
	if o[d.Group] == nil {
		o[d.Group] = make(map[consumer.Holder][]Delivery)
	}
	o[d.Group][by] = append(o[d.Group][by], d)
}

func owedKey(to base.GroupID, by consumer.Holder) []byte {
	return appendHolderKey(binary.BigEndian.AppendUint64([]byte{keyOwed}, uint64(to)), by)
}

func appendHolderKey(key []byte, by consumer.Holder) []byte {
	for _, part := range [...]uint64{uint64(by.Group), by.Term, by.Number} {
		key = binary.BigEndian.AppendUint64(key, part)
	}
	return key
}

// holderInKey reads what appendHolderKey wrote.
func holderInKey(key []byte) consumer.Holder {
	part := func(i int) uint64 { return binary.BigEndian.Uint64(key[8*i:]) }
	return consumer.Holder{Group: base.GroupID(part(0)), Term: part(1), Number: part(2)}
}

// decodeStoreAndAck decodes the command up to its messages, which stay in r.
func decodeStoreAndAck(r *base.Decoder) StoreAndAck {
	c := StoreAndAck{Time: r.Varint(), By: consumer.DecodeHolder(r), Manner: Manner(r.Byte())}
	if c.Manner&hasSequel != 0 {
		c.Manner &^= hasSequel
		c.Sequel = r.Block()
	}
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		c.Acks = append(c.Acks, Delivery{Group: base.GroupID(r.Uvarint()), Consumer: r.Uvarint(), Seq: r.Uvarint()})
	}
	return c
}

func (a *applier) storeAndAck() error {
	r := &a.body
	c := decodeStoreAndAck(r)
	var pubs []stream.Pub
	for len(r.Rest) > 0 {
		pubs = append(pubs, decodePub(r))
	}
	if r.Bad || len(pubs) == 0 {
		return fmt.Errorf("publish with acks: %w", errCommand)
	}
	if c.Manner == ReturnedToOne {
		a.raiseLevel(JobsLevel)
	}
	if len(c.Sequel) > 0 {
		a.raiseLevel(SafeChangeLevel)
	}
	if c.By.Term != a.Term {
		return a.reply(Reply{Late: true})
	}
	result := a.storeOf(&c, pubs)
	if result.Err == nil {
		a.owe(&c)
	}
	return a.reply(Reply{Published: &result})
}

// storeOf stores the messages of a publish, or refuses all of them.
func (a *applier) storeOf(c *StoreAndAck, pubs []stream.Pub) stream.Published {
	publish := a.stream.Publish
	switch c.Manner {
	case Alone:
		if slices.ContainsFunc(c.Acks, func(d Delivery) bool { return d.Group == c.By.Group }) {
			publish = a.stream.PublishFollowUp
		}
	case Batch:
		return a.stream.PublishBatch(c.Time, pubs, &a.message, a.stored)
	case SentJob:
		return a.addSentJob(c.Time, pubs[0].Data)
	case Letter:
		publish = a.stream.PublishLetter
	case Returned:
		publish = a.returnJob
	case ReturnedToOne:
		publish = a.returnToOne
	}
	result := publish(c.Time, &pubs[0], &a.message)
	if result.Stored {
		a.stored(result.Previous)
	}
	return result
}

// returnToOne stores a dead letter that returns to the consumer that gave it up.
func (a *applier) returnToOne(now int64, p *stream.Pub, stored *msg.Message) stream.Published {
	written, _ := wire.GetHeader(p.Header, stream.ReturnedToHeader)
	name, remove := string(written), wire.DelHeader
	if text, _ := ascii.GetHeader(p.Header, stream.ReturnedToHeader); text != name {
		a.raiseLevel(EscapedLevel)
		name, remove = text, ascii.DelHeader
	}
	switch c := a.byName[name]; {
	case c == nil:
		return stream.Published{Err: apierr.JSConsumerNotFoundErr}
	case !c.Filter.Match(p.Subject):
		return stream.Published{Err: apierr.WeirFilterGone(c.Name, p.Subject)}
	}
	if a.stream.Config().Retention == api.WorkQueueRetention {
		// The subject has only one consumer. If that is replaced, the next one must get the
		// message.
		p.Header = remove(p.Header, stream.ReturnedToHeader)
	}
	a.out.ReturnedToOne = true
	return a.returnJob(now, p, stored)
}

// owe notes the acknowledgements that come with stored messages.
func (a *applier) owe(c *StoreAndAck) {
	to := map[base.GroupID]bool{}
	for _, d := range c.Acks {
		a.owed.put(d, c.By)
		to[d.Group] = true
	}
	for group := range to {
		a.out.Owes = append(a.out.Owes, group)
		var value []byte
		for _, d := range a.owed[group][c.By] {
			value = binary.AppendUvarint(binary.AppendUvarint(value, d.Consumer), d.Seq)
		}
		a.store.Set(owedKey(group, c.By), value)
	}
	a.oweSequel(c.By, c.Sequel)
}

func (a *applier) acksDelivered() error {
	r := &a.body
	to := base.GroupID(r.Uvarint())
	for len(r.Rest) > 0 {
		by := consumer.DecodeHolder(r)
		if _, ok := a.owed[to][by]; r.Bad || !ok {
			continue
		}
		delete(a.owed[to], by)
		a.store.Unset(owedKey(to, by))
		a.forgetSequel(by)
	}
	if len(a.owed[to]) == 0 {
		delete(a.owed, to)
	}
	return a.reply(Reply{})
}

func (a *applier) settle() error {
	r := &a.body
	now := r.Varint()
	for len(r.Rest) > 0 {
		s := Settled{Consumer: r.Uvarint(), Seq: r.Uvarint(), By: consumer.DecodeHolder(r)}
		outcome := r.Byte()
		s.Stored = outcome == settledStored || outcome == settledWithSequel
		if outcome == settledWithSequel {
			a.applySequel(now, r.Block())
		}
		if !r.Bad && s.Consumer == 0 {
			a.settleTaken(s)
			continue
		}
		if !r.Bad && s.Consumer == FromOutbox {
			a.settleOutgoing(s)
			continue
		}
		c := a.byID[s.Consumer]
		if r.Bad || c == nil {
			continue
		}
		a.from = consumerStream{applier: a, c: c}
		if c.Settle(now, s.Seq, s.By, s.Stored, &a.from) {
			a.touch(c)
			a.out.Settled = append(a.out.Settled, s)
		}
	}
	return a.reply(Reply{})
}

// Owes reports whether this stream has stored the messages of a publish and still owes the group to
// the acknowledgements that came with them.
func (m *Machine) Owes(to base.GroupID, by consumer.Holder) bool {
	_, ok := m.owed[to][by]
	return ok
}

// OwedTo returns acknowledgements that a group is owed. It returns only whole publishes, and at
// most most entries and mostBytes of sequels unless a single publish has more.
func (m *Machine) OwedTo(to base.GroupID, most, mostBytes int) (list []Settled) {
	size := 0
	for by, deliveries := range m.owed[to] {
		sequel := m.jobs.sequels[by]
		size += len(sequel)
		fits := len(list)+len(deliveries) <= most && size <= mostBytes
		if len(list) > 0 && !fits {
			break
		}
		for _, d := range deliveries {
			list = append(list, Settled{Consumer: d.Consumer, Seq: d.Seq, By: by, Stored: true, Sequel: sequel})
		}
	}
	return list
}

// Creditors returns the groups that are owed acknowledgements.
func (m *Machine) Creditors() []base.GroupID {
	return slices.Collect(maps.Keys(m.owed))
}

// Held lists the messages of this stream, and the deliveries of its consumers, that publishes hold.
func (m *Machine) Held() (list []Settled) {
	for id, c := range m.holding {
		for _, seq := range c.Held() {
			by, _ := c.HolderOf(seq)
			list = append(list, Settled{Consumer: id, Seq: seq, By: by})
		}
	}
	for seq, by := range m.taken {
		list = append(list, Settled{Seq: seq, By: by})
	}
	return m.jobs.outbox.appendHeld(list)
}

// isHeld reports whether a publish holds a delivery of a message.
func (m *Machine) isHeld(seq uint64) bool {
	for _, c := range m.holding {
		if _, is := c.HolderOf(seq); is {
			return true
		}
	}
	return false
}

// noteHolding records whether publishes hold any deliveries of a consumer.
func (m *Machine) noteHolding(c *consumer.Consumer) {
	switch {
	case c.NumHeld() > 0:
		m.holding[c.ID] = c
		if m.out != nil {
			m.out.Holders = append(m.out.Holders, c.NewHolders()...)
		}
	case len(m.holding) > 0:
		delete(m.holding, c.ID)
	}
}

func (m *Machine) loadOwed() error {
	return base.Scan(m.store, []byte{keyOwed}, func(key, value []byte) error {
		if len(key) != 33 {
			return base.Corruptf("key of owed acknowledgements has %d bytes", len(key))
		}
		to := base.GroupID(binary.BigEndian.Uint64(key[1:]))
		by := holderInKey(key[9:])
		r := base.Decoder{Rest: value}
		for len(r.Rest) > 0 {
			m.owed.put(Delivery{Group: to, Consumer: r.Uvarint(), Seq: r.Uvarint()}, by)
		}
		if r.Bad {
			return base.Corruptf("owed acknowledgements do not decode")
		}
		return nil
	})
}

func (m *Machine) hashOwed(h hash.Hash) {
	type debt struct {
		consumer.Holder
		Delivery
	}
	var list []debt
	for _, of := range m.owed {
		for by, deliveries := range of {
			for _, d := range deliveries {
				list = append(list, debt{by, d})
			}
		}
	}
	slices.SortFunc(list, func(a, b debt) int {
		return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Number, b.Number), cmp.Compare(a.Delivery.Group, b.Delivery.Group),
			cmp.Compare(a.Consumer, b.Consumer), cmp.Compare(a.Seq, b.Seq))
	})
	for _, d := range list {
		fmt.Fprint(h, d)
		h.Write(m.jobs.sequels[d.Holder])
	}
}

// StoredBefore reports whether the stream knows the message IDs of all messages in the body of a
// StoreAndAck. seq is the sequence of the last of them.
func (m *Machine) StoredBefore(now int64, body []byte) (seq uint64, ok bool) {
	for r := (base.Decoder{Rest: body}); len(r.Rest) > 0; {
		pub := decodePub(&r)
		if seq, ok = m.stream.UsedID(&pub, now); !ok {
			return 0, false
		}
	}
	return seq, ok
}

// MapHeaders replaces the header blocks of messages that AppendMessage wrote.
func MapHeaders(body []byte, replace func(header []byte) []byte) []byte {
	out := make([]byte, 0, len(body))
	for r := (base.Decoder{Rest: body}); len(r.Rest) > 0; {
		pub := decodePub(&r)
		out = AppendMessage(out, pub.Subject, replace(pub.Header), pub.Data)
	}
	return out
}
