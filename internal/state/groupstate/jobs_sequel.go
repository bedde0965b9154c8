package groupstate

import (
	"bytes"

	"weir/internal/base"
	"weir/internal/state/consumer"
)

// A job whose result is for another stream ends by the publish of that result. All else that
// belongs to its end, such as its record, is the publish's sequel. The result's stream owes that
// together with the acknowledgement, and the job's queue applies both in one entry.

// keySequel begins the keys of owed sequels. It is followed by the group, term and number of the
// publish (8 bytes each). No key of a stream or of a consumer begins with this byte.
const keySequel = 'Y'

// EncodeSequel returns the sequel that does what Request, Outcome, Send and Delete of a change say.
func EncodeSequel(c *ChangeJob) []byte {
	return (&ChangeJob{Request: c.Request, Outcome: c.Outcome, Send: c.Send, Delete: c.Delete}).append(nil)
}

// OwesSequel reports whether a publish that this stream has stored still has a sequel to deliver.
func (m *Machine) OwesSequel(by consumer.Holder) bool { return m.jobs.sequels[by] != nil }

func sequelKey(by consumer.Holder) []byte { return appendHolderKey([]byte{keySequel}, by) }

func (a *applier) oweSequel(by consumer.Holder, sequel []byte) {
	if len(sequel) > 0 {
		base.Put(&a.jobs.sequels, by, bytes.Clone(sequel))
		a.store.Set(sequelKey(by), sequel)
	}
}

func (a *applier) forgetSequel(by consumer.Holder) {
	if a.OwesSequel(by) {
		delete(a.jobs.sequels, by)
		a.store.Unset(sequelKey(by))
	}
}

// applySequel does not ask whether the job is still there, because its result is stored. A sequel
// may arrive again after its request is forgotten. Records and notes bear that, unless the id of
// the job has been used again.
func (a *applier) applySequel(now int64, sequel []byte) {
	a.raiseLevel(SafeChangeLevel)
	r := base.Decoder{Rest: sequel}
	c := decodeChangeJob(&r)
	// A repeat of the request may have found no job, and got another outcome.
	outcome, isKnown := a.jobs.requests.Outcome(c.Request)
	isRepeat := isKnown && bytes.Equal(outcome, c.Outcome)
	if r.Bad || isRepeat {
		return
	}
	for _, o := range c.Send {
		a.putOutgoing(o)
	}
	if a.stream.RefusesDeletes() == nil {
		a.deleteUntaken(c.Delete)
	}
	if !isKnown {
		a.jobs.requests.Remember(now, c.Request, c.Outcome)
	}
}

func (m *Machine) loadSequels() error {
	return base.Scan(m.store, []byte{keySequel}, func(key, value []byte) error {
		if len(key) != 25 {
			return base.Corruptf("key of an owed sequel has %d bytes", len(key))
		}
		base.Put(&m.jobs.sequels, holderInKey(key[1:]), bytes.Clone(value))
		return nil
	})
}
