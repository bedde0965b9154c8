package groupstate

import (
	"encoding/binary"
	"fmt"
	"hash"
	"maps"
	"slices"

	"weir/internal/base"
	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
)

// keyTaken begins the keys of stored messages that a publish holds. It is followed by the sequence
// (8 bytes), and the value is the Holder. No key of a stream or of a consumer begins with this
// byte.
const keyTaken = 'r'

// Take lets a publish hold a message that it moves to this or another stream. The message is one
// that a consumer has given up or, if Consumer is 0, a dead letter that is being returned. The
// reply has an Err if the message can no longer be moved, and has Late set if another publish holds
// it.
type Take struct {
	Consumer uint64 // the consumer's ID
	Seq      uint64
	By       consumer.Holder
}

func (*Take) kind() Kind { return KindTake }

func (c *Take) append(dst []byte) []byte {
	return c.By.Append(binary.AppendUvarint(binary.AppendUvarint(dst, c.Consumer), c.Seq))
}

func (a *applier) take() error {
	r := &a.body
	t := Take{Consumer: r.Uvarint(), Seq: r.Uvarint(), By: consumer.DecodeHolder(r)}
	if !r.Done() {
		return fmt.Errorf("take: %w", errCommand)
	}
	switch t.Consumer {
	case 0:
		return a.takeMessage(&t)
	case FromOutbox:
		return a.takeOutgoing(&t)
	}
	c := a.byID[t.Consumer]
	if c == nil {
		return a.reply(Reply{Err: apierr.WeirAckLost("the consumer was deleted")})
	}
	if _, dead := c.DeadOf(t.Seq); !dead {
		return a.reply(Reply{Err: apierr.WeirAckLost("its letter is stored")})
	}
	a.reply(Reply{Late: !c.Take(t.Seq, t.By)})
	a.touch(c)
	return nil
}

func (a *applier) takeMessage(t *Take) error {
	if refused := a.stream.RefusesDeletes(); refused != nil {
		return a.reply(Reply{Err: refused})
	}
	ok := a.store.Has(t.Seq)
	by, taken := a.taken[t.Seq]
	switch {
	case !ok:
		return a.reply(Reply{Err: apierr.JSNoMessageFoundErr})
	case taken:
		return a.reply(Reply{Late: by != t.By})
	}
	a.taken[t.Seq] = t.By
	a.out.Holders = append(a.out.Holders, t.By.Group)
	a.reply(Reply{})
	a.store.Set(takenKey(t.Seq), t.By.Append(nil))
	return nil
}

func takenKey(seq uint64) []byte { return binary.BigEndian.AppendUint64([]byte{keyTaken}, seq) }

// settleTaken releases a stored message that a publish held. If the publish has stored the message
// elsewhere, it is removed from this stream.
func (a *applier) settleTaken(s Settled) {
	if by, ok := a.taken[s.Seq]; !ok || by != s.By {
		return
	}
	delete(a.taken, s.Seq)
	a.store.Unset(takenKey(s.Seq))
	if !s.Stored {
		return
	}
	a.out.Trimmed = true
	a.stream.Moved(s.Seq)
}

func (m *Machine) loadTaken() error {
	return base.Scan(m.store, []byte{keyTaken}, func(key, value []byte) error {
		r := base.Decoder{Rest: value}
		by := consumer.DecodeHolder(&r)
		if len(key) != 9 || !r.Done() {
			return base.Corruptf("messages that publishes hold do not decode")
		}
		m.taken[binary.BigEndian.Uint64(key[1:])] = by
		return nil
	})
}

func (m *Machine) hashTaken(h hash.Hash) {
	for _, seq := range slices.Sorted(maps.Keys(m.taken)) {
		fmt.Fprint(h, "taken", seq, m.taken[seq])
	}
}
