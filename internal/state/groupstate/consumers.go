package groupstate

import (
	"slices"
	"strings"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
)

func (a *applier) changed(change Change, c *consumer.Consumer) {
	a.out.Consumers = append(a.out.Consumers, ConsumerChange{change, c, a.mine})
}

// consumerCreate creates a consumer, or updates the existing consumer of that name.
func (a *applier) consumerCreate(cmd *ConsumerCreate) error {
	if cmd.Losses {
		a.raiseLevel(LossesLevel)
	}
	if cmd.Declared {
		a.raiseLevel(DeclaredLevel)
	}
	cfg, options, refused := a.checkConsumer(cmd.Config, cmd.Limits, cmd.Pedantic, cmd.Options, cmd.Jobs)
	if refused != nil {
		return a.reply(Reply{Err: refused})
	}
	old := a.byName[cfg.Name]
	cfg.Alarms = a.alarmsAfter(cmd.Action, old, &cfg)
	switch {
	case old == nil && cmd.Action == ActionUpdate:
		return a.reply(Reply{Err: apierr.JSConsumerDoesNotExist})
	case old != nil && isDurableSourcing(&cfg) && isDurableSourcing(old.Config):
		return a.resumeSourceConsumer(old, cfg)
	case old != nil:
		return a.consumerUpdate(cmd, old, cfg, options)
	}
	if consumer.IsUsers(&cfg) && a.HasMaxConsumers(cmd.Limits) {
		return a.reply(Reply{Err: apierr.JSMaximumConsumersLimitErr})
	}
	if refused := a.checkWorkQueue(&cfg, nil); refused != nil {
		return a.reply(Reply{Err: refused})
	}
	start := a.startOf(&cfg)
	c := consumer.New(a.index, cfg, cmd.Time, start, a.spans)
	c.SetOptions(options)
	if cfg.DeliverPolicy == api.DeliverLastPerSubject {
		c.LastPerSubject = a.store.State().LastSeq
	}
	a.reply(Reply{Consumer: c, Made: true})
	a.add(c, cmd.Runner)
	return nil
}

// alarmsAfter returns the alarms beside a configuration that replaces that of old, which may be
// nil. A create changes nothing, so that a repeated one finds the same configuration.
func (a *applier) alarmsAfter(action Action, old *consumer.Consumer, cfg *api.ConsumerConfig) *api.Alarms {
	switch {
	case a.level < DeclaredLevel:
		return nil
	case old == nil:
		return consumer.Declared{}.Redeclare(cfg.Metadata).Alarms
	case action == ActionCreate:
		return old.Config.Alarms
	}
	return consumer.DeclaredOf(old.Config).Redeclare(cfg.Metadata).Alarms
}

// checkConsumer validates the configuration of a new or updated consumer. It also parses the
// options if hasOptions is true, as far as the release that wrote the entry knew them.
func (a *applier) checkConsumer(asked api.ConsumerConfig, l consumer.Limits, pedantic, hasOptions, hasJobs bool) (cfg api.ConsumerConfig, o *consumer.Options, refused *apierr.Error) {
	switch {
	case hasJobs:
		a.raiseLevel(JobsLevel)
	case l.Relaxed:
		a.raiseLevel(ConsumerLevel)
	case hasOptions:
		a.raiseLevel(OptionsLevel)
	}
	cfg, refused = consumer.Check(asked, a.stream.Config(), l, pedantic)
	if refused == nil && a.level < SafeChangeLevel {
		refused = checkEqualReplicas(&cfg, a.stream.Config())
	}
	switch {
	case refused != nil || !hasOptions:
	case a.level >= DeclaredLevel:
		o, refused = consumer.ParseOptions(&cfg)
	case a.level >= LossesLevel:
		o, refused = consumer.ParsePlainOptions(&cfg)
	case hasJobs:
		o, refused = consumer.ParseOptionsWithoutAlarms(&cfg)
	default:
		o, refused = consumer.ParseOptionsWithoutJobs(&cfg)
	}
	hasAnyPeriod := o != nil && (o.Rate.HasAnyPeriod || o.TenantRate.HasAnyPeriod)
	if refused == nil && hasAnyPeriod && a.level < SafeChangeLevel {
		refused = apierr.WeirNeedsUpgrade("a rate with this period needs Weir 0.11.0 on all servers, and then weir upgrade finish")
	}
	return cfg, o, refused
}

// checkEqualReplicas is a rule of the logs before SafeChangeLevel. It protects nothing, as every
// replica of a stream has all consumers, and it refuses the ordered consumers of stock clients.
func checkEqualReplicas(c *api.ConsumerConfig, of *api.StreamConfig) *apierr.Error {
	differs := c.Replicas != 0 && c.Replicas != max(of.Replicas, 1)
	if differs && of.Retention != api.LimitsRetention {
		return apierr.JSConsumerReplicasShouldMatchStream
	}
	return nil
}

// add registers a new consumer.
func (a *applier) add(c *consumer.Consumer, runner base.ReplicaID) {
	c.GivenBefore = a.store.State().LastSeq
	c.SetRunner(runner)
	a.link(c)
	a.noteReturn(c)
	a.touch(c)
	a.changed(ConsumerMade, c)
	c.SaveConfig(a.store)
}

func (a *applier) consumerUpdate(cmd *ConsumerCreate, old *consumer.Consumer, cfg api.ConsumerConfig, options *consumer.Options) error {
	refused := consumer.FollowOptions(old.Options, options)
	if refused == nil && consumer.Same(&cfg, old.Config) {
		return a.reply(Reply{Consumer: old})
	}
	if cmd.Action == ActionCreate {
		return a.reply(Reply{Err: apierr.JSConsumerAlreadyExists})
	}
	if refused == nil {
		cfg, refused = consumer.CheckUpdate(old.Config, &cmd.Config, cfg)
	}
	if refused == nil {
		refused = a.checkWorkQueue(&cfg, old)
	}
	if refused != nil {
		return a.reply(Reply{Err: refused})
	}
	a.reply(Reply{Consumer: old})
	if !slices.Equal(old.Config.Filters(), cfg.Filters()) {
		a.noteWorkerLeaves(old, cmd.Time)
	}
	sentLetters, before, newEpoch := old.SendsLetters(), old.Options, old.NeedsNewEpoch(&cfg, options)
	if a.passesSchedules(old.Config, before) && !a.passesSchedules(&cfg, options) {
		// The schedules that the consumer has passed by must not count as finished from now on,
		// and neither must those in a delta that is under way.
		old.GivenBefore, newEpoch = a.store.State().LastSeq, true
	}
	old.SetOptions(options)
	switch {
	case !sentLetters || old.SendsLetters() || old.NumDead() == 0:
	case cmd.KeepsLetters:
		a.raiseLevel(LettersLevel)
		old.KeepDead(before.DeadLetter)
	default:
		a.from = consumerStream{applier: a, c: old}
		old.GiveUpDead(&a.from)
	}
	return a.reconfigure(old, cfg, newEpoch)
}

// reconfigure gives a consumer a validated configuration, and its runner a new epoch if it needs
// one.
func (a *applier) reconfigure(c *consumer.Consumer, cfg api.ConsumerConfig, newEpoch bool) error {
	before, from := c.Filter, c.Hold()
	widens := a.Widens(c, &cfg)
	newEpoch = newEpoch || widens
	a.unlinkFilters(c)
	c.Update(cfg, newEpoch)
	if !slices.Equal(before.Subjects(), c.Filter.Subjects()) {
		c.Refiltered = a.store.State().LastSeq
	}
	a.linkFilters(c)
	if !a.goesBack(c) { // or a wider filter would deliver the abandoned jobs again
		a.keepAbandoned(c)
	}
	if widens {
		a.widen(c, before)
	}
	a.touch(c)
	a.changed(ConsumerUpdated, c)
	if newEpoch {
		c.SetRunner(c.Runner)
		a.changed(RunnerChanged, c)
	}
	c.SaveConfig(a.store)
	a.reconsider(c, before, from)
	return nil
}

// keepAbandoned forgets the abandoned messages that the consumer's filter no longer matches.
func (a *applier) keepAbandoned(c *consumer.Consumer) {
	c.KeepAbandoned(func(seq uint64) bool { return a.matches(c, seq) })
}

// reconsider releases messages after a consumer has lost interest in those that f matches, starting
// at the sequence from. In a work queue that matters only for the consumer of a mirror or source,
// because processed messages were kept for it.
func (a *applier) reconsider(c *consumer.Consumer, f subject.Filter, from uint64) {
	switch retention := a.stream.Config().Retention; {
	case retention == api.InterestRetention:
	case retention == api.WorkQueueRetention && !consumer.IsUsers(c.Config) && a.counted > 0:
	default:
		return
	}
	a.releaseUnwanted(f, from)
}

// HasMaxConsumers reports whether the stream has no room for another consumer.
func (m *Machine) HasMaxConsumers(l consumer.Limits) bool {
	limit := m.maxConsumers(l)
	return limit > 0 && m.counted >= limit
}

func (m *Machine) maxConsumers(l consumer.Limits) int {
	limit := m.stream.Config().MaxConsumers
	if l.MaxConsumers > 0 && (limit <= 0 || l.MaxConsumers < limit) {
		limit = l.MaxConsumers
	}
	return limit
}

// checkWorkQueue refuses a consumer of a work queue whose filters overlap with another consumer's.
// The consumers of mirrors and sources are ignored.
func (a *applier) checkWorkQueue(cfg *api.ConsumerConfig, old *consumer.Consumer) *apierr.Error {
	if a.stream.Config().Retention != api.WorkQueueRetention || !consumer.IsUsers(cfg) {
		return nil
	}
	filters := cfg.Filters()
	if len(filters) == 0 {
		others := a.counted
		if old != nil && consumer.IsUsers(old.Config) {
			others--
		}
		if others > 0 {
			return apierr.JSConsumerWQMultipleUnfilteredErr
		}
		return nil
	}
	var refused *apierr.Error
	for _, f := range filters {
		a.Machine.index.Overlapping(f, func(_, _ string, c *consumer.Consumer) bool {
			if c != old && consumer.IsUsers(c.Config) {
				refused = apierr.JSConsumerWQConsumerNotUniqueErr
			}
			return refused == nil
		})
	}
	return refused
}

// startOf returns the first sequence that a new consumer may deliver.
func (a *applier) startOf(cfg *api.ConsumerConfig) uint64 {
	state := a.store.State()
	first := max(state.FirstSeq, 1)
	switch cfg.DeliverPolicy {
	case api.DeliverNew:
		return state.LastSeq + 1
	case api.DeliverLast:
		seq, ok := a.store.LastMatching(subject.NewFilter(cfg.Filters()...), state.LastSeq)
		if !ok {
			return state.LastSeq + 1
		}
		return seq
	case api.DeliverByStartSequence:
		return max(cfg.OptStartSeq, first)
	case api.DeliverByStartTime:
		seq := a.store.SeqAtTime(base.UnixNano(*cfg.OptStartTime))
		return max(seq, first)
	case api.DeliverLastPerSubject:
		return a.startOfLasts(cfg, first)
	}
	return first
}

// lookAhead limits how many messages startOfLasts inspects.
const lookAhead = 1024

// startOfLasts returns the first message that matches the filter and is the last of its subject. If
// that takes too long to find, it returns an earlier sequence.
func (a *applier) startOfLasts(cfg *api.ConsumerConfig, from uint64) uint64 {
	f := subject.NewFilter(cfg.Filters()...)
	for left := lookAhead; left > 0; {
		info, ok := a.store.NextInfo(from)
		if !ok {
			return max(from, a.store.State().LastSeq+1)
		}
		left--
		from = info.Seq + 1
		if !f.Match(info.Subject) {
			next, passed := a.store.PassOthers(from, f, left)
			left -= passed
			from = next
		} else if last, _ := a.store.LastFor(info.Subject); last == info.Seq {
			return info.Seq
		}
	}
	return from
}

func (a *applier) consumerDelete(cmd *ConsumerDelete) error {
	c := a.byName[cmd.Name]
	if c == nil || cmd.ID != 0 && cmd.ID != c.ID || cmd.Epoch != 0 && cmd.Epoch != c.Epoch {
		return a.reply(Reply{Err: apierr.JSConsumerNotFoundErr})
	}
	// A removal that is under way may count messages itself, so the sum hides those.
	kept := func() uint64 { return a.store.State().Msgs + a.unclaimed.Dropped.N }
	from, before := c.Hold(), kept()
	a.noteWorkerLeaves(c, cmd.Time)
	a.handOverPending(c)
	a.remove(c)
	a.reply(Reply{Consumer: c})
	a.reconsider(c, c.Filter, from)
	a.noteMissing(c, cmd, before-kept())
	return nil
}

// remove deletes a consumer without releasing the messages that it needed.
func (a *applier) remove(c *consumer.Consumer) {
	a.unlink(c)
	a.changed(ConsumerDeleted, c)
	c.Erase(a.store)
}

func (a *applier) consumerPause(cmd *ConsumerPause) error {
	c := a.byName[cmd.Name]
	if c == nil {
		return a.reply(Reply{Err: apierr.JSConsumerNotFoundErr})
	}
	if c.Pause(cmd.Until) {
		a.changed(ConsumerPaused, c)
	}
	a.reply(Reply{Consumer: c})
	c.SaveConfig(a.store)
	return nil
}

func (a *applier) consumerAlarms(cmd *ConsumerAlarms) error {
	a.raiseLevel(DeclaredLevel)
	c := a.byName[cmd.Name]
	if c == nil {
		return a.reply(Reply{Err: apierr.JSConsumerNotFoundErr})
	}
	c.ChangeAlarms(cmd.Changes)
	a.changed(ConsumerUpdated, c)
	c.SaveConfig(a.store)
	return a.reply(Reply{Consumer: c})
}

func (a *applier) consumerReset(cmd *ConsumerReset) error {
	c := a.byName[cmd.Name]
	if c == nil {
		return a.reply(Reply{Err: apierr.JSConsumerNotFoundErr})
	}
	start, refused := a.resetStart(c, cmd.Seq)
	if refused != nil {
		return a.reply(Reply{Err: refused})
	}
	a.reply(Reply{Consumer: c, Start: start})
	if cmd.Lasts {
		c.LastPerSubject = a.store.State().LastSeq
		a.raiseLevel(ConsumerLevel)
	}
	a.handOverPending(c)
	a.restart(c, start)
	return nil
}

// restart makes a consumer continue at the sequence start, as if it had just been created.
func (a *applier) restart(c *consumer.Consumer, start uint64) {
	from := c.Hold()
	c.Reset(start, a.store.State().LastSeq)
	c.SetRunner(c.Runner)
	a.touch(c)
	a.changed(ConsumerRestarted, c)
	c.SaveConfig(a.store)
	a.reconsider(c, c.Filter, from)
}

// resetStart decides where a reset consumer continues. If seq is 0, that is just after its ack
// floor, or the stream's first message if that is later.
func (a *applier) resetStart(c *consumer.Consumer, seq uint64) (uint64, *apierr.Error) {
	if seq == 0 {
		return max(c.AckFloor.Stream+1, a.store.State().FirstSeq), nil
	}
	switch c.Config.DeliverPolicy {
	case api.DeliverAll:
	case api.DeliverByStartSequence:
		if seq < c.Config.OptStartSeq {
			return 0, apierr.JSConsumerInvalidResetErr("below start seq")
		}
	case api.DeliverByStartTime:
		first := a.store.SeqAtTime(base.UnixNano(*c.Config.OptStartTime))
		if seq < first {
			return 0, apierr.JSConsumerInvalidResetErr("below start time")
		}
	default:
		return 0, apierr.JSConsumerInvalidResetErr("not allowed")
	}
	return seq, nil
}

func (a *applier) runners() error {
	r := &a.body
	for len(r.Rest) > 0 {
		p := Appointment{Consumer: r.Uvarint(), Epoch: r.Uvarint(), Runner: base.ReplicaID(r.Uvarint())}
		c := a.byID[p.Consumer]
		if r.Bad || c == nil || c.Epoch != p.Epoch {
			continue
		}
		c.SetRunner(p.Runner)
		a.touch(c)
		a.changed(RunnerChanged, c)
	}
	return a.reply(Reply{})
}

func (a *applier) deltas() error {
	now := a.body.Varint()
	a.time = now
	for rest := a.body.Rest; len(rest) > 0; {
		d, next, err := DecodeDelta(rest)
		if err != nil {
			return err
		}
		rest = next
		if a.level < RecentOpsLevel && consumer.HasRecentOps(d.Ops) { // also if the delta is refused
			a.raiseLevel(RecentOpsLevel)
		}
		result := DeltaResult{Consumer: a.byID[d.Consumer], ID: d.Consumer, Epoch: d.Epoch, Ticket: d.Ticket, Verdict: consumer.Stale}
		if c := result.Consumer; c != nil {
			result.Verdict, err = a.delta(c, now, d)
			if err != nil {
				return err
			}
			result.TooLate = a.from.tooLate
		}
		a.out.Deltas = append(a.out.Deltas, result)
	}
	return nil
}

func (a *applier) delta(c *consumer.Consumer, now int64, d Delta) (consumer.Verdict, error) {
	a.from = consumerStream{applier: a, c: c}
	before := c.Delivered.Stream
	verdict, err := c.Apply(now, d.Epoch, d.Ticket, d.Ops, &a.from)
	if err != nil || verdict != consumer.Applied {
		return verdict, err
	}
	if c.Skipped > 0 && a.goesBack(c) {
		c.FollowSkip()
	}
	a.touch(c)
	if a.from.rest != nil {
		a.releaseLater(a.from.rest)
	}
	a.releaseSuperseded(c, before+1)
	a.dropGone(c, before+1)
	return verdict, nil
}

// releaseSuperseded releases the messages of an interest stream that a consumer with the policy
// last_per_subject has passed from the sequence from on. It has held them, and acknowledges none.
func (a *applier) releaseSuperseded(c *consumer.Consumer, from uint64) {
	last := min(c.Delivered.Stream, c.LastPerSubject)
	hasPassed := from <= last
	if hasPassed && a.level >= SafeChangeLevel && a.stream.Config().Retention == api.InterestRetention {
		a.releaseLater(&interestGC{Filters: c.Filter.Subjects(), From: from, Last: last})
	}
}

// dropGone finishes the pending messages from the sequence from on that are no longer in the
// stream. These are messages that were removed after their delivery but before its delta was
// applied.
func (a *applier) dropGone(c *consumer.Consumer, from uint64) {
	if c.HasKeys() {
		return // such a consumer decides that itself
	}
	if s := a.store.State(); from >= s.FirstSeq && s.Msgs == s.LastSeq+1-s.FirstSeq {
		return // the stream has no gaps from there on
	}
	var gone []uint64
	c.AscendPending(from, func(p consumer.Pending) bool {
		ok := a.store.Has(p.Seq)
		if d, _ := c.DeadOf(p.Seq); !ok && !d.Copied {
			gone = append(gone, p.Seq)
		}
		return true
	})
	for _, seq := range gone {
		c.EndedUnacked(seq)
		c.Removed(seq)
		a.touch(c)
		a.out.Lost = append(a.out.Lost, Lost{Consumer: c, Seq: seq})
	}
}

// consumerStream implements consumer.Stream while a delta of the consumer c is applied.
type consumerStream struct {
	*applier
	c        *consumer.Consumer
	released int
	rest     *interestGC // released messages left for later entries, or nil
	tooLate  []uint64
}

// Released handles a message that the consumer has finished. One ack may release very many
// messages. Under interest retention, those beyond the limit for one entry are removed by later
// entries.
func (o *consumerStream) Released(seq uint64) {
	o.released++
	switch {
	case o.released <= o.stream.StepMost || o.stream.Config().Retention != api.InterestRetention:
		o.through(o.c, seq)
	case o.rest == nil:
		o.rest = &interestGC{From: seq, Last: seq}
	default:
		o.rest.From, o.rest.Last = min(o.rest.From, seq), max(o.rest.Last, seq)
	}
}

func (o *consumerStream) TooLate(seq uint64) { o.tooLate = append(o.tooLate, seq) }

func (o *consumerStream) Lost(seq uint64) {
	o.out.Lost = append(o.out.Lost, Lost{Consumer: o.c, Seq: seq})
}

func (o *consumerStream) Keeps(seq uint64) bool {
	return o.stream.Config().Retention != api.LimitsRetention && o.Has(seq)
}

// Has reports whether the stream has a message.
func (o *consumerStream) Has(seq uint64) bool {
	if s := o.store.State(); s.Msgs == s.LastSeq+1-s.FirstSeq { // the stream has no gaps
		return seq >= s.FirstSeq && seq <= s.LastSeq
	}
	return o.store.Has(seq)
}

// CheckConsumersAgainst returns an error if any of the stream's consumers would violate the
// consumer limits of cfg.
func (m *Machine) CheckConsumersAgainst(cfg *api.StreamConfig) *apierr.Error {
	var names []string
	for _, c := range m.byID {
		if !consumer.Within(c.Config, &cfg.ConsumerLimits) {
			names = append(names, c.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return apierr.JSStreamUpdateErrF("change to limits violates consumers: " + strings.Join(names, ", "))
}
