package groupstate

import (
	"encoding/binary"

	"weir/internal/base"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// loads reports whether a kind of command is for a stream that is being filled from a backup.
func loads(k Kind) bool {
	ofMessages := k == KindLoad || k == KindLoadSundayLast || k == KindLoadIDsOfOrigins
	ofConsumers := k == KindLoadConsumer || k == KindLoadPending || k == KindLoadOps
	return ofMessages || ofConsumers || k == KindLoadOutbox || k == KindLoadEnd
}

// loadBy returns the handler of a kind of Load.
func loadBy(sundayLast, idsOfOrigins bool) func(*applier) error {
	return func(a *applier) error {
		return a.load(stream.LoadRules{SundayLast: sundayLast, IDsOfOrigins: idsOfOrigins})
	}
}

func (a *applier) load(rules stream.LoadRules) error {
	r := &a.body
	now := r.Varint()
	for len(r.Rest) > 0 {
		c := decodeCopied(r)
		if r.Bad {
			break
		}
		m := msg.Message{Seq: c.Seq, Time: c.Time, Subject: c.Subject, Header: c.Header, Data: c.Data}
		a.stream.Load(now, &m, rules)
	}
	return a.reply(Reply{})
}

// loadConsumer creates a consumer at the position that the backup recorded.
func (a *applier) loadConsumer(cmd *LoadConsumer) error {
	if cmd.Losses {
		a.raiseLevel(LossesLevel)
	}
	if cmd.Declared {
		a.raiseLevel(DeclaredLevel)
	}
	cfg, options, refused := a.checkConsumer(cmd.Config, cmd.Limits, false, cmd.Options, cmd.Jobs)
	switch limit := a.maxConsumers(cmd.Limits); {
	case refused != nil:
	case options != nil && !options.ResumeClasses(cmd.Classes):
		refused = apierr.JSConsumerInvalidPolicyErrF("too many priorities")
	case a.byName[cfg.Name] != nil:
		refused = apierr.JSConsumerAlreadyExists
	case limit > 0 && consumer.IsUsers(&cfg) && a.counted >= limit:
		refused = apierr.JSMaximumConsumersLimitErr
	default:
		refused = a.checkWorkQueue(&cfg, nil)
	}
	if refused != nil {
		return a.reply(Reply{Err: refused})
	}
	c := consumer.New(a.index, cfg, cmd.Time, 1, a.spans)
	c.LastPerSubject, c.Refiltered, c.GivenBefore = cmd.LastPerSubject, cmd.Refiltered, a.store.State().LastSeq
	c.SetOptions(options)
	c.Resume(cmd.Delivered, cmd.AckFloor)
	c.ResumeOrder(cmd.Skipped, cmd.Waiting)
	a.link(c)
	a.touch(c)
	a.changed(ConsumerMade, c)
	a.reply(Reply{Consumer: c, Made: true})
	c.SaveConfig(a.store)
	return nil
}

// append encodes the body: the consumer's name, then each message.
func (c *LoadPending) append(dst []byte) []byte {
	dst = base.AppendBlock(dst, c.Consumer)
	for _, p := range c.Pending {
		dst = binary.AppendUvarint(dst, p.Seq)
		dst = binary.AppendUvarint(dst, p.ConsumerSeq)
		dst = binary.AppendVarint(dst, p.Time)
		dst = binary.AppendUvarint(dst, uint64(p.Deliveries))
	}
	return dst
}

func (a *applier) loadPending() error {
	r := &a.body
	c := a.byName[string(r.Block())]
	for len(r.Rest) > 0 {
		p := consumer.Pending{Seq: r.Uvarint(), ConsumerSeq: r.Uvarint(), Time: r.Varint(), Deliveries: uint32(r.Uvarint())}
		if !r.Bad && c != nil {
			c.ResumePending(p)
		}
	}
	if c == nil {
		return a.reply(Reply{Err: apierr.JSConsumerNotFoundErr})
	}
	a.touch(c)
	return a.reply(Reply{Consumer: c})
}

func (a *applier) loadOps(cmd *LoadOps) error {
	a.raiseLevel(JobsLevel)
	c := a.byName[cmd.Consumer]
	if c == nil {
		return a.reply(Reply{Err: apierr.JSConsumerNotFoundErr})
	}
	if err := consumer.CheckOps(cmd.Ops); err != nil { // they were made from an archive
		return a.reply(Reply{Err: apierr.JSConsumerInvalidPolicyErrF(err)})
	}
	a.touch(c)
	a.reply(Reply{Consumer: c})
	return c.ResumeOps(cmd.Ops)
}

// LoadOutbox restores entries of the outbox from a backup. It needs the format of SafeChangeLevel.
// The log itself gets that level only after the load.
type LoadOutbox struct {
	Body []byte // encoded by AppendOutgoing
}

func (*LoadOutbox) kind() Kind { return KindLoadOutbox }

func (c *LoadOutbox) append(dst []byte) []byte { return append(dst, c.Body...) }

// AppendOutgoing appends an entry without its number and its holder. Backups store this form.
func AppendOutgoing(dst []byte, o *Outgoing) []byte { return o.append(dst) }

func (a *applier) loadOutgoing() error {
	r := base.Decoder{Rest: a.body.Rest} // it comes from an archive, so damage must not stop the replica
	a.body.Rest = nil
	for len(r.Rest) > 0 {
		o := decodeOutgoing(&r)
		if r.Bad || o.Kind >= numOutgoingKinds || !subject.ValidLiteral(o.Subject) {
			return a.reply(Reply{Err: apierr.JSStreamRestoreErrF("an entry does not decode")})
		}
		a.putOutgoing(o)
	}
	return a.reply(Reply{})
}

// loadEnd opens the stream for normal use. Pending messages that were not in the backup stop being
// pending.
func (a *applier) loadEnd(cmd *LoadEnd) error {
	a.stream.EndLoad(cmd.Last, cmd.Time, cmd.Copied, cmd.Former)
	a.out.Outgoing = true
	if len(cmd.Former) > 0 {
		a.raiseLevel(FormerLevel)
	}
	for _, c := range a.byID {
		c.ResumeKeys(func(seq uint64) (consumer.Key, bool) {
			info, ok := a.store.Info(seq)
			if !ok {
				return consumer.NoKey, false
			}
			return a.keyOf(c, info.Subject, seq), true
		})
		a.dropGone(c, 0)
		a.keepAbandoned(c)
		a.touch(c)
	}
	a.out.StreamChanged, a.out.Trimmed = true, true
	return a.reply(Reply{})
}
