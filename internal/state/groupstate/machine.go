// Package groupstate combines a stream and its consumers into the state machine of the stream's
// Raft group. Apply depends only on the store's contents and the command: it uses no clock,
// randomness or goroutines. It takes no locks, so a reader on another goroutine must exclude Apply
// itself.
package groupstate

import (
	"fmt"
	"hash/fnv"
	"iter"
	"maps"
	"slices"
	"strings"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// Machine is the state of one stream's group.
type Machine struct {
	self   base.ReplicaID
	store  *stream.ApplyStore
	stream *stream.Stream
	exists bool

	byName map[string]*consumer.Consumer
	byID   map[uint64]*consumer.Consumer
	// index holds every consumer under each of its filters, or under ">" if it has none.
	index    subject.Index[*consumer.Consumer]
	unlinked int // number of consumers that were removed from index
	spans    *consumer.Spans
	// furthest is at least the position of every consumer. A consumer may start beyond the stream's
	// end.
	furthest uint64
	counted  int // number of consumers for which consumer.IsUsers is true
	direct   int // number of direct consumers of mirrors and sources
	// refiltered has the consumers whose filters were changed.
	refiltered []*consumer.Consumer
	// lettered has the consumers that store dead letters.
	lettered []*consumer.Consumer
	// touched has the consumers that need a call of Flush, possibly with duplicates.
	touched []*consumer.Consumer

	// release is the running removal of messages that no consumer needs; nil when there is none.
	release *interestGC

	// ledger is nil until a limit removes a message of a stream with consumers.
	ledger    *consumer.Ledger
	evicting  eviction // the last one in the entry being applied
	unclaimed Unclaimed
	copies    queueCopies

	owed owed
	// holding has the consumers with deliveries that publishes hold, by ID.
	holding map[uint64]*consumer.Consumer
	// taken has the stored messages that publishes hold (see Take), by sequence.
	taken map[uint64]consumer.Holder
	jobs  jobState
	level int // see Level
	// Term is the term of the entry being applied. The caller of Apply sets it.
	Term uint64

	time    int64       // of the entry being applied if it is an Update, an Expire or deltas, else 0
	message msg.Message // the message being published
	out     *Effects    // the effects of the entry being applied
}

// New loads the state from the store. self is this replica; only its own requests get results.
func New(store stream.Store, self base.ReplicaID) (*Machine, error) {
	m := &Machine{self: self, index: subject.NewIndex[*consumer.Consumer](),
		byName: map[string]*consumer.Consumer{}, byID: map[uint64]*consumer.Consumer{},
		store: &stream.ApplyStore{Store: store}, spans: consumer.NewSpans(), owed: owed{}, holding: map[uint64]*consumer.Consumer{}, taken: map[uint64]consumer.Holder{}}
	s, ok, err := stream.Open(m.store)
	if err != nil {
		return nil, fmt.Errorf("load stream: %w", err)
	}
	m.stream, m.exists = s, ok
	s.Interested, s.Removed, s.Purged, s.Leaving = m.wanted, m.removed, m.purged, m.leaving
	s.Dropped, s.Unfinished = m.dropped, m.isUnfinished
	s.Withdraw = m.withdraw
	s.IsHeld = m.isHeld
	s.ScheduleEnded = func(by, ended string) {
		m.out.ScheduleEnded = EndedSchedule{By: strings.Clone(by), Subject: strings.Clone(ended)}
	}
	consumers, err := consumer.Load(store, m.spans)
	if err != nil {
		return nil, fmt.Errorf("load consumers: %w", err)
	}
	for _, c := range consumers {
		m.link(c)
	}
	if slices.ContainsFunc(consumers, (*consumer.Consumer).NeedsLedger) {
		m.openLedger()
	}
	for _, load := range []func() error{m.loadRelease, m.loadOwed, m.loadTaken, m.loadLevel, m.loadUnclaimed, m.loadCopies, m.loadJobs} {
		if err := load(); err != nil {
			return nil, fmt.Errorf("load stream: %w", err)
		}
	}
	return m, m.store.Err()
}

// Exists reports whether the stream was created.
func (m *Machine) Exists() bool { return m.exists }

// Stream returns the stream. Read it only while Apply is excluded.
func (m *Machine) Stream() *stream.Stream { return m.stream }

// Consumer returns the consumer with the given name, or nil.
func (m *Machine) Consumer(name string) *consumer.Consumer { return m.byName[name] }

// ConsumerByID returns the consumer with the given ID, or nil.
func (m *Machine) ConsumerByID(id uint64) *consumer.Consumer { return m.byID[id] }

// NumConsumers counts the consumers.
func (m *Machine) NumConsumers() int { return len(m.byID) }

// NumListed counts the consumers, except the direct consumers of mirrors and sources.
func (m *Machine) NumListed() int { return len(m.byID) - m.direct }

// Consumers visits all consumers, in no order.
func (m *Machine) Consumers() iter.Seq[*consumer.Consumer] { return maps.Values(m.byID) }

// NextExpiry returns when an Expire command is due, in Unix nanoseconds, or 0 if none is.
func (m *Machine) NextExpiry() int64 {
	if !m.exists {
		return 0
	}
	if m.release != nil {
		return stream.Now
	}
	return m.jobs.requests.NextExpiry(m.stream.NextExpiry())
}

// Hash returns a hash of the state, without the store's messages. It is equal on replicas that have
// applied the same entries.
func (m *Machine) Hash() uint64 {
	h := fnv.New64a()
	fmt.Fprintln(h, m.exists, m.stream.Hash())
	if m.release != nil {
		fmt.Fprintln(h, *m.release)
	}
	m.hashOwed(h)
	m.hashTaken(h)
	m.hashJobs(h)
	if u := &m.unclaimed; u.Dropped.N > 0 || u.Missing != "" {
		h.Write(u.encode())
	}
	if m.level >= JobsStayLevel {
		h.Write(m.copies.encode())
	}
	if m.level > 0 {
		fmt.Fprintln(h, "level", m.level)
	}
	for _, id := range slices.Sorted(maps.Keys(m.byID)) {
		fmt.Fprintln(h, id, m.byID[id].Hash())
	}
	return h.Sum64()
}

// Apply executes the command of the entry at index, and records its effects in out. An error means
// that the command cannot be decoded or the store has failed, and this replica cannot continue.
func (m *Machine) Apply(index uint64, cmd []byte, out *Effects) error {
	out.Reset()
	m.out, m.time, m.evicting = out, 0, eviction{}
	kind, origin, body, err := decodeHeader(cmd)
	if err != nil {
		return fmt.Errorf("entry %d: %w", index, err)
	}
	a := applier{Machine: m, index: index, origin: origin, mine: origin.Proposer == m.self, body: base.Decoder{Rest: body}}
	if m.exists == (kind == KindInit) || m.exists && m.stream.Loading() != loads(kind) && kind != KindBeginLife {
		return a.rejectOutOfOrder(kind)
	}
	if kind >= KindStoreAndAck {
		m.raiseLevel(AckPublishLevel)
	}
	if err := a.apply(kind); err != nil {
		return fmt.Errorf("entry %d: %w", index, err)
	}
	if err := m.flush(); err != nil {
		return fmt.Errorf("entry %d: %w", index, err)
	}
	return nil
}

// rejectOutOfOrder answers and skips a command that does not fit the stream's current phase. Two
// successive leaders may both propose an Init: the first takes effect and the second succeeds
// without effect. All other commands get "stream not found": before Init, while a backup is being
// loaded, or, for Load… commands, when none is.
func (a *applier) rejectOutOfOrder(k Kind) error {
	if k == KindInit {
		return a.reply(Reply{})
	}
	return a.reply(Reply{Err: apierr.JSStreamNotFoundErr})
}

// flush writes the keys that the entry changed.
func (m *Machine) flush() error {
	m.stream.Flush()
	m.flushUnclaimed()
	m.flushCopies()
	for _, c := range m.touched {
		if m.byID[c.ID] != c {
			continue // the consumer was removed since
		}
		c.Flush(m.store)
		if c.NumHeld() > 0 {
			m.raiseLevel(AckPublishLevel)
		}
		m.noteHolding(c)
		if c.HasNewDead() {
			m.out.Dead = append(m.out.Dead, c)
		}
	}
	clear(m.touched)
	m.touched = m.touched[:0]
	return m.store.Err()
}

// touch must be called after every change of a consumer's position or pending messages.
func (m *Machine) touch(c *consumer.Consumer) {
	m.flushLater(c)
	m.furthest = max(m.furthest, c.Delivered.Stream)
	if m.ledger != nil {
		m.ledger.Move(c)
	}
}

func (m *Machine) flushLater(c *consumer.Consumer) {
	if n := len(m.touched); n == 0 || m.touched[n-1] != c {
		m.touched = append(m.touched, c)
	}
}

// applier is the machine while it applies one entry.
type applier struct {
	*Machine
	index  uint64
	origin Origin
	mine   bool           // this replica proposed the entry
	from   consumerStream // the stream as the current delta's consumer sees it
	body   base.Decoder   // the command's body; reading past its end fails the entry
}

// appliers maps each kind of command to the function that applies it.
var appliers = [...]func(*applier) error{
	KindInit:              document((*applier).init),
	KindPublish:           (*applier).publish,
	KindUpdate:            document((*applier).update),
	KindPurge:             document((*applier).purge),
	KindDeleteMsg:         document((*applier).deleteMsg),
	KindConsumerCreate:    document((*applier).consumerCreate),
	KindConsumerDelete:    document((*applier).consumerDelete),
	KindDeltas:            (*applier).deltas,
	KindRunners:           (*applier).runners,
	KindConsumerPause:     document((*applier).consumerPause),
	KindConsumerReset:     document((*applier).consumerReset),
	KindExpire:            (*applier).expire,
	KindCopy:              (*applier).copy,
	KindLoad:              loadBy(false, false),
	KindLoadSundayLast:    loadBy(true, false),
	KindLoadIDsOfOrigins:  loadBy(true, true),
	KindLoadConsumer:      document((*applier).loadConsumer),
	KindLoadPending:       (*applier).loadPending,
	KindLoadOps:           document((*applier).loadOps),
	KindLoadEnd:           document((*applier).loadEnd),
	KindBatch:             (*applier).batch,
	KindFastPublish:       (*applier).fastPublish,
	KindSetOriginIdentity: document((*applier).setOriginIdentity),
	KindSkip:              document((*applier).skip),
	KindStoreAndAck:       (*applier).storeAndAck,
	KindSettle:            (*applier).settle,
	KindAcksDelivered:     (*applier).acksDelivered,
	KindTake:              (*applier).take,
	KindRaise:             document((*applier).raise),
	KindBeginLife:         document((*applier).beginLife),
	KindConsumerAlarms:    document((*applier).consumerAlarms),
	KindAddJobs:           (*applier).addJobs,
	KindChangeJob:         (*applier).changeJob,
	KindLoadOutbox:        (*applier).loadOutgoing,
}

// document applies a command whose body is JSON.
func document[T any](apply func(*applier, *T) error) func(*applier) error {
	return func(a *applier) error {
		c, err := decodeJSON[T](a.body.Rest)
		if err != nil {
			return err
		}
		return apply(a, c)
	}
}

func (a *applier) apply(kind Kind) error {
	if int(kind) >= len(appliers) || appliers[kind] == nil {
		return fmt.Errorf("%w: unknown kind %d", errCommand, kind)
	}
	if err := appliers[kind](a); err != nil {
		return err
	}
	if a.body.Bad {
		return fmt.Errorf("%w: kind %d", errCommand, kind)
	}
	return nil
}

// reply records the result for the command's proposer. It returns nil, which the caller can return
// directly.
func (a *applier) reply(r Reply) error {
	if a.mine {
		r.Request = a.origin.Seq
		a.out.Replies = append(a.out.Replies, r)
	}
	return nil
}

// stored records the message that was just stored. previous is the sequence of the previous message
// on its subject.
func (a *applier) stored(previous uint64) {
	a.out.Stored = append(a.out.Stored, a.message)
	if a.stream.Config().RePublish != nil {
		a.out.Previous = append(a.out.Previous, previous)
	}
}

func (a *applier) expire() error {
	r := &a.body
	now := r.Varint()
	var zoned []stream.ZonedNext
	for len(r.Rest) > 0 {
		zoned = append(zoned, stream.ZonedNext{Seq: r.Uvarint(), Due: r.Varint(), Offset: int(r.Varint())})
	}
	if r.Bad {
		return nil
	}
	a.out.Expired, a.time = true, now
	before := a.store.State().Msgs
	a.sweep()
	a.goOnReleasing()
	a.out.Trimmed = a.out.Trimmed || a.store.State().Msgs != before
	visit := func(m *msg.Message, previous uint64) {
		a.message = *m
		a.stored(previous)
	}
	a.stream.Fire(now, zoned, visit)
	a.stream.Expire(now, visit)
	a.jobs.requests.Forget(now, a.stream.StepMost)
	return nil
}

func (a *applier) skip(c *Skip) error {
	a.stream.Skip(c.Seqs)
	return a.reply(Reply{})
}

func (a *applier) init(c *Init) error {
	a.Machine.exists = true
	a.out.StreamChanged = true
	if c.Loading {
		a.stream.InitLoading(c.Config, c.Created)
	} else {
		a.stream.Init(c.Config, c.Created)
	}
	return a.reply(Reply{})
}

func (a *applier) update(c *Update) error {
	before := a.stream.Config().Retention
	if a.turnsFromLimits(&c.Config) && !a.covers(c.Keep) {
		// The leader retries the update.
		return a.reply(Reply{Err: apierr.JSStreamUpdateErrF("a mirror or source has just begun to read the stream")})
	}
	a.time = c.Time
	keptJobs := !a.maySkipWorkers()
	a.stream.Update(c.Config)
	a.out.StreamChanged, a.out.Trimmed = true, true
	a.reply(Reply{})
	if c.Config.Retention != before {
		a.replaceSourceConsumers(c)
		if c.Config.Retention == api.InterestRetention {
			a.releaseUnwanted(subject.Filter{}, 0)
		}
	}
	if keptJobs && a.maySkipWorkers() && a.IsCopied() {
		a.releaseUnwanted(subject.Filter{}, 0)
	}
	return nil
}

func (a *applier) purge(c *Purge) error {
	n, done, refused := a.stream.Purge(stream.PurgeRequest{
		Filter: c.Filter, Below: c.Below, Keep: c.Keep, UpTo: c.UpTo, Proposer: uint64(a.origin.Proposer), Request: a.origin.Seq,
		SparesHeld: c.SparesHeld && a.level >= SafeChangeLevel,
	})
	a.out.Trimmed = n > 0
	if done {
		a.reply(Reply{Purged: n, Err: refused})
	} else if a.mine {
		a.out.Unfinished = append(a.out.Unfinished, a.origin.Seq)
	}
	return nil
}

// sweep continues running removals, and answers the purges that are done.
func (a *applier) sweep() {
	a.stream.Sweep(func(p stream.Swept) {
		switch {
		case p.Proposer != uint64(a.self):
		case p.Done:
			a.out.Replies = append(a.out.Replies, Reply{Request: p.Request, Purged: p.Removed})
		default:
			a.out.Unfinished = append(a.out.Unfinished, p.Request)
		}
	})
}

func (a *applier) deleteMsg(c *DeleteMsg) error {
	refused := a.stream.DeleteMsg(c.Seq, c.NoErase)
	a.reply(Reply{Err: refused})
	a.out.Trimmed = refused == nil
	return nil
}
