package groupstate

import (
	"cmp"
	"encoding/binary"
	"slices"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
	"weir/internal/state/stream"
)

// ChangeJob ends one job, and stores what takes its place. Either all of that happens, or the reply
// has Err or Late and nothing does. Late means that the job does not meet the condition, so the
// proposer has to read again. Without a job, the command only decides its request.
type ChangeJob struct {
	Time    int64  // Unix nanoseconds
	Request string // its id; may be empty
	// Outcome is remembered for the request. Reply.Outcome has this, or that of an earlier command.
	Outcome []byte

	Consumer uint64 // the consumer's ID
	Seq      uint64 // the job; 0 for none
	End      Ending
	Next     *NewJob // for this stream; may be nil. If it is a duplicate, all else still happens
	Send     []Outgoing

	// Delete lists further messages, which stay if a publish holds them. Reply.Purged counts those
	// that are deleted. Sent lists entries of the outbox that have arrived.
	Delete, Sent []uint64
	Spares       Spared
	// Swaps are independent of each other. If one is refused, the reply has Err although the rest
	// of the command has happened.
	Swaps []Swap
}

// Spared says which further messages of a ChangeJob's Delete stay. The values are stored in logs.
type Spared byte

const (
	// SparesRunning leaves those that a worker of the ChangeJob's Consumer may have.
	SparesRunning Spared = iota + 1
	// SparesHeld leaves those whose delivery a publish holds.
	SparesHeld
)

// Swap puts a message in the place of a schedule, unless that has fired or is deleted. It may
// exceed the limits of a work queue.
type Swap struct {
	Seq uint64
	stream.Pub
}

// Ending is the way in which a ChangeJob ends its job. No publish may hold the job. The values are
// stored in logs.
type Ending byte

const (
	// Deleted deletes a job, even one that runs.
	Deleted Ending = iota
	// Withdrawn deletes a job that is undelivered or handed back. It needs
	// consumer.Consumer.CommitsDeliveries.
	Withdrawn
	// Acknowledged acknowledges a job that is pending, and is not given up.
	Acknowledged
)

func (*ChangeJob) kind() Kind { return KindChangeJob }

func (c *ChangeJob) append(dst []byte) []byte {
	dst = base.AppendBlock(base.AppendBlock(binary.AppendVarint(dst, c.Time), c.Request), c.Outcome)
	dst = append(binary.AppendUvarint(binary.AppendUvarint(dst, c.Consumer), c.Seq), byte(c.End))
	dst = base.AppendBool(dst, c.Next != nil)
	if c.Next != nil {
		dst = AppendJob(dst, c.Next)
	}
	dst = binary.AppendUvarint(append(dst, byte(c.Spares)), uint64(len(c.Swaps)))
	for _, s := range c.Swaps {
		dst = AppendMessage(binary.AppendUvarint(dst, s.Seq), s.Subject, s.Header, s.Data)
	}
	for _, list := range [][]uint64{c.Delete, c.Sent} {
		dst = binary.AppendUvarint(dst, uint64(len(list)))
		for _, number := range list {
			dst = binary.AppendUvarint(dst, number)
		}
	}
	for i := range c.Send {
		dst = c.Send[i].append(dst)
	}
	return dst
}

func decodeChangeJob(r *base.Decoder) *ChangeJob {
	c := &ChangeJob{
		Time: r.Varint(), Request: base.View(r.Block()), Outcome: r.Block(),
		Consumer: r.Uvarint(), Seq: r.Uvarint(), End: Ending(r.Byte()),
	}
	if r.Byte() == 1 {
		c.Next = new(decodeJob(r))
	}
	c.Spares = Spared(r.Byte())
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		c.Swaps = append(c.Swaps, Swap{Seq: r.Uvarint(), Pub: decodePub(r)})
	}
	for _, list := range []*[]uint64{&c.Delete, &c.Sent} {
		for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
			*list = append(*list, r.Uvarint())
		}
	}
	for len(r.Rest) > 0 {
		c.Send = append(c.Send, decodeOutgoing(r))
	}
	if c.End > Acknowledged || c.Spares > SparesHeld {
		r.Fail()
	}
	return c
}

func (a *applier) changeJob() error {
	c := decodeChangeJob(&a.body)
	if a.body.Bad || a.isSettled(c.Request) {
		return nil
	}
	deletes := len(c.Delete) > 0 || (c.Seq != 0 && c.End != Acknowledged && !a.stream.IsPlanned(c.Seq))
	if refused := a.stream.RefusesDeletes(); deletes && refused != nil {
		return a.reply(Reply{Err: refused})
	}
	worker := a.byID[c.Consumer]
	if c.Seq != 0 && !a.mayEnd(worker, c.Seq, c.End) {
		return a.reply(Reply{Late: true})
	}
	if c.Next != nil { // it comes first, because only it can be refused
		c.Next.Admitted = true
		if result := a.addJob(c.Time, c.Next, c.Seq); result.Err != nil {
			return a.reply(Reply{Err: result.Err})
		}
	}
	if c.Seq != 0 {
		a.endJob(c.Time, worker, c.Seq, c.End)
	}
	for _, o := range c.Send {
		a.putOutgoing(o)
	}
	for _, number := range c.Sent {
		a.dropOutgoing(number)
	}
	switch {
	case c.Spares == SparesRunning && worker != nil:
		c.Delete = slices.DeleteFunc(c.Delete, func(seq uint64) bool { return mayRun(worker, seq) })
	case c.Spares == SparesHeld:
		c.Delete = slices.DeleteFunc(c.Delete, a.isHeld)
	}
	deleted := a.deleteUntaken(c.Delete)
	if refused := a.swap(c.Time, c.Swaps); refused != nil {
		return a.reply(Reply{Err: refused})
	}
	a.conclude(c.Time, c.Request, c.Outcome)
	if a.mine {
		a.out.Replies[len(a.out.Replies)-1].Purged = deleted
	}
	return nil
}

// mayEnd checks the condition of an Ending. worker is nil if there is no such consumer.
func (m *Machine) mayEnd(worker *consumer.Consumer, seq uint64, how Ending) bool {
	if _, taken := m.taken[seq]; taken || !m.store.Has(seq) || m.isDone(seq) {
		return false
	}
	if worker == nil {
		return how == Deleted
	}
	_, isPending := worker.PendingOf(seq)
	_, isHeld := worker.HolderOf(seq)
	_, isGivenUp := worker.DeadOf(seq)
	switch {
	case isHeld:
		return false
	case how == Acknowledged:
		return isPending && !isGivenUp && worker.Config.AckPolicy == api.AckExplicit
	case how == Withdrawn:
		return worker.CommitsDeliveries() && (!isPending || isGivenUp || worker.IsHandedBack(seq))
	}
	return true
}

func (a *applier) endJob(now int64, worker *consumer.Consumer, seq uint64, how Ending) {
	if how != Acknowledged {
		a.withdrawn(seq)
		return
	}
	a.from = consumerStream{applier: a, c: worker}
	worker.Finish(now, seq, &a.from)
	a.touch(worker)
	a.out.Ended = append(a.out.Ended, EndedJob{Seq: seq, AckedFor: worker.ID})
}

func (a *applier) deleteUntaken(seqs []uint64) (deleted uint64) {
	for _, seq := range seqs {
		if _, taken := a.taken[seq]; !taken && a.store.Has(seq) {
			a.deleteJob(seq)
			deleted++
		}
	}
	return deleted
}

// withdrawn deletes a job, and wakes the requests that wait for it.
func (m *Machine) withdrawn(seq uint64) {
	m.deleteJob(seq)
	m.out.Ended = append(m.out.Ended, EndedJob{Seq: seq})
}

// deleteJob tells the runners only of a message that they can have, which a schedule is not.
func (m *Machine) deleteJob(seq uint64) {
	m.out.Trimmed = m.out.Trimmed || !m.stream.IsPlanned(seq)
	m.stream.Moved(seq)
}

// mayRun reports whether the log knows of a worker or a publish that may have a job.
func mayRun(worker *consumer.Consumer, seq uint64) bool {
	_, isPending := worker.PendingOf(seq)
	_, isHeld := worker.HolderOf(seq)
	return isHeld || (isPending && !worker.IsHandedBack(seq))
}

func (a *applier) swap(now int64, swaps []Swap) (refused *apierr.Error) {
	for i := range swaps {
		s := &swaps[i]
		if !a.stream.IsPlanned(s.Seq) {
			continue
		}
		e := a.storeFollowUp(now, &s.Pub)
		if e == nil {
			a.withdrawn(s.Seq)
		}
		refused = cmp.Or(refused, e)
	}
	return refused
}
