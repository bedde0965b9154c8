package groupstate

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
	"weir/internal/state/stream"
)

// A command is the data of one Raft entry:
//
//	version (1 byte), kind (1 byte), proposer (uvarint), seq (uvarint), body
//
// Rare commands have a JSON body. Publishes, deltas and appointments of runners have a binary body.
const commandVersion = 1

// Kind is the type of a command.
type Kind byte

// The kinds of commands. Values are stored in logs: never change or reuse one.
const (
	KindInit              Kind = 1
	KindPublish           Kind = 2
	KindUpdate            Kind = 3
	KindPurge             Kind = 4
	KindDeleteMsg         Kind = 5
	KindConsumerCreate    Kind = 6
	KindConsumerDelete    Kind = 7
	KindDeltas            Kind = 8
	KindRunners           Kind = 9
	KindConsumerPause     Kind = 10
	KindConsumerReset     Kind = 11
	KindExpire            Kind = 12
	KindCopy              Kind = 13
	KindLoad              Kind = 14
	KindLoadConsumer      Kind = 15
	KindLoadPending       Kind = 16
	KindLoadEnd           Kind = 17
	KindBatch             Kind = 18
	KindFastPublish       Kind = 19
	KindSetOriginIdentity Kind = 20
	KindSkip              Kind = 21
	KindStoreAndAck       Kind = 32
	KindSettle            Kind = 33
	KindAcksDelivered     Kind = 34
	KindTake              Kind = 35
	KindRaise             Kind = 36
	KindLoadOps           Kind = 37
	KindBeginLife         Kind = 38
	KindConsumerAlarms    Kind = 39
	KindLoadSundayLast    Kind = 40
	KindLoadIDsOfOrigins  Kind = 41
	KindAddJobs           Kind = 42
	KindChangeJob         Kind = 43
	KindLoadOutbox        Kind = 44
)

// Origin says who proposed a command, so that its result reaches the waiting client. Seq numbers
// the proposer's requests. A publish command takes one number per message, starting at Seq, and an
// atomic batch takes one number. A replica that restarts must not reuse numbers, because entries
// from before the restart may still be applied.
type Origin struct {
	Proposer base.ReplicaID
	Seq      uint64
}

// IsPublish reports whether a command stores messages that clients have published.
func IsPublish(cmd []byte) bool {
	return len(cmd) > 1 && (Kind(cmd[1]) == KindPublish || Kind(cmd[1]) == KindFastPublish || Kind(cmd[1]) == KindAddJobs)
}

// IsUpdate reports whether a command is an Update.
func IsUpdate(cmd []byte) bool { return len(cmd) > 1 && Kind(cmd[1]) == KindUpdate }

// IsVolatile reports whether a command creates or deletes a consumer that its proposer has found
// consumer.IsVolatile. The field comes first in both commands, and has no effect on the state.
func IsVolatile(cmd []byte) bool {
	k, _, body, err := decodeHeader(cmd)
	ofConsumer := k == KindConsumerCreate || k == KindConsumerDelete
	return err == nil && ofConsumer && bytes.HasPrefix(body, []byte(`{"volatile":true`))
}

// IsRoutine reports whether a command is a publish or a list of deltas. These occur for every
// message, and concern only the leader's clients and the runners of consumers.
func IsRoutine(cmd []byte) bool {
	return IsPublish(cmd) || len(cmd) > 1 && Kind(cmd[1]) == KindDeltas
}

// Command is one of the structs below, or a publish (see AppendPublish).
type Command interface{ kind() Kind }

// Init creates the stream. Config must have passed stream.Check.
type Init struct {
	Config  api.StreamConfig `json:"config"`
	Created int64            `json:"created"` // Unix nanoseconds
	// Account is not part of the state. It is for readers that have nothing but the log. Old
	// entries lack it.
	Account string `json:"account,omitempty"`
	// Loading means that a backup follows. Until LoadEnd, only Load… commands have any effect.
	Loading bool `json:"loading,omitempty"`
}

// Update applies a configuration that has passed stream.CheckUpdate. If the update changes the
// retention, it is refused when a mirror or source has started reading since Keep was computed,
// because the stream would lose track of that reader.
type Update struct {
	Time   int64            `json:"time"` // Unix nanoseconds
	Config api.StreamConfig `json:"config"`
	Keep   []Kept           `json:"keep,omitempty"` // the result of Machine.Keep
}

// Purge removes messages. The fields are as in stream.PurgeRequest.
type Purge struct {
	Filter string `json:"filter,omitempty"`
	Below  uint64 `json:"below,omitempty"`
	Keep   uint64 `json:"keep,omitempty"`
	UpTo   uint64 `json:"up_to,omitempty"`
	// SparesHeld needs SafeChangeLevel.
	SparesHeld bool `json:"spares_held,omitempty"`
}

// DeleteMsg removes one message.
type DeleteMsg struct {
	Seq     uint64 `json:"seq"`
	NoErase bool   `json:"no_erase,omitempty"`
}

// Action is the "action" of a consumer create request.
type Action string

// These are the actions: create or update, only create, and only update.
const (
	ActionAny    Action = ""
	ActionCreate Action = "create"
	ActionUpdate Action = "update"
)

// ConsumerCreate creates or updates a consumer. The proposer has already named an ephemeral
// consumer.
type ConsumerCreate struct {
	Volatile bool               `json:"volatile,omitempty"` // see IsVolatile
	Time     int64              `json:"time"`               // Unix nanoseconds
	Action   Action             `json:"action,omitempty"`
	Pedantic bool               `json:"pedantic,omitempty"`
	Config   api.ConsumerConfig `json:"config"`
	Limits   consumer.Limits    `json:"limits"`
	// Runner is the replica that will serve a new consumer.
	Runner base.ReplicaID `json:"runner"`
	// Options means that Weir's metadata keys are in force, because all replicas know them.
	Options bool `json:"options,omitempty"`
	// Jobs means that all replicas also know the options for jobs.
	Jobs bool `json:"jobs,omitempty"`
	// KeepsLetters means that waiting dead letters are still stored if the update removes the dead
	// letter option.
	KeepsLetters bool `json:"keeps_letters,omitempty"`
	// Losses means that all replicas know LossesLevel.
	Losses bool `json:"losses,omitempty"`
	// Declared means that all replicas know DeclaredLevel.
	Declared bool `json:"declared,omitempty"`
}

// ConsumerAlarms has an operator's changes of a consumer's alarms, which have passed
// consumer.CheckChanges.
type ConsumerAlarms struct {
	Name    string            `json:"name"`
	Changes map[string]string `json:"changes"`
}

// ConsumerDelete removes a consumer. ID, unless 0, must match the consumer's, so that deleting an
// idle ephemeral consumer cannot hit a newer consumer of the same name. Epoch, unless 0, must match
// too, because clients may have come back to the consumer.
type ConsumerDelete struct {
	Volatile bool   `json:"volatile,omitempty"` // see IsVolatile
	Name     string `json:"name"`
	ID       uint64 `json:"id,omitempty"`
	Epoch    uint64 `json:"epoch,omitempty"`
	// Time is set if a client or idleness ends the consumer, in Unix nanoseconds. It has no effect
	// below LossesLevel.
	Time int64 `json:"time,omitempty"`
}

// ConsumerPause suspends delivery until a time, or resumes it if Until is nil.
type ConsumerPause struct {
	Name  string     `json:"name"`
	Until *time.Time `json:"until,omitempty"`
}

// ConsumerReset restarts a consumer at the stream sequence Seq. 0 means just after its ack floor.
type ConsumerReset struct {
	Name string `json:"name"`
	Seq  uint64 `json:"seq,omitempty"`
	// Lasts means that, of the existing messages, the consumer gets only the last of each subject.
	Lasts bool `json:"lasts,omitempty"` // requires ConsumerLevel
}

// Expire advances the stream's time: messages that have expired at Time are deleted, and due
// schedules create their messages. Zoned holds the next times of the schedules that
// stream.Stream.ZonedDue listed.
type Expire struct {
	Time  int64 // Unix nanoseconds
	Zoned []stream.ZonedNext
}

// Copy stores messages of an origin in a mirror or a stream with sources. Body holds the messages,
// encoded by AppendCopied.
type Copy struct {
	Time   int64 // Unix nanoseconds
	Origin string
	Body   []byte
}

// Load stores messages from a backup. Body holds them, encoded by AppendCopied.
type Load struct {
	Time int64 // Unix nanoseconds
	Body []byte
	// SundayLast plans the schedules whose week ends with Sunday, too. It needs the format of
	// SafeQueueLevel. The log itself gets that level only after the load.
	SundayLast bool
	// IDsOfOrigins is as in stream.LoadRules, and implies SundayLast. It needs the format of
	// SafeChangeLevel.
	IDsOfOrigins bool
}

func (c *Load) kind() Kind {
	if c.IDsOfOrigins {
		return KindLoadIDsOfOrigins
	}
	if c.SundayLast {
		return KindLoadSundayLast
	}
	return KindLoad
}

// LoadConsumer restores a consumer from a backup. The consumer has no runner until one is
// appointed.
type LoadConsumer struct {
	Time      int64              `json:"time"` // Unix nanoseconds
	Config    api.ConsumerConfig `json:"config"`
	Limits    consumer.Limits    `json:"limits"`
	Delivered consumer.Pair      `json:"delivered"`
	AckFloor  consumer.Pair      `json:"ack_floor"`
	// LastPerSubject and Refiltered are as in consumer.Consumer.
	LastPerSubject uint64 `json:"last_per_subject,omitempty"`
	Refiltered     uint64 `json:"refiltered,omitempty"`
	// Options, Jobs, Losses and Declared are as in ConsumerCreate, and Classes as in
	// consumer.Options.
	Options  bool     `json:"options,omitempty"`
	Jobs     bool     `json:"jobs,omitempty"`
	Losses   bool     `json:"losses,omitempty"`
	Declared bool     `json:"declared,omitempty"`
	Classes  []string `json:"classes,omitempty"`
	// Skipped and Waiting are for a consumer that has keys. With Jobs, LoadOps has the waiting
	// keys.
	Skipped uint64                `json:"skipped,omitempty"`
	Waiting []consumer.WaitingKey `json:"waiting,omitempty"`
}

// LoadPending restores the pending messages of a consumer from a backup. An entry without
// deliveries is an abandoned message.
type LoadPending struct {
	Consumer string
	Pending  []consumer.Pending
}

// LoadOps restores the state of a consumer that LoadPending has no room for: retries, attempts and
// waiting keys.
type LoadOps struct {
	Consumer string `json:"consumer"`
	Ops      []byte `json:"ops"` // consumer.Ops
}

// LoadEnd ends the loading of a backup. Last is the last sequence that the original stream had
// assigned. Time is when it did so, in Unix nanoseconds, or 0 if that is unknown. Copied and Former
// are the results of stream.Stream.Copied and FormerOrigins at the time of the backup.
type LoadEnd struct {
	Last   uint64            `json:"last"`
	Time   int64             `json:"time,omitempty"`
	Copied []string          `json:"copied,omitempty"`
	Former map[string]uint64 `json:"former,omitempty"` // requires FormerLevel
}

// SetOriginIdentity records the identity of an origin before its messages are copied. A mirror also
// skips the sequences up to Before: the origin has no messages there any more.
type SetOriginIdentity struct {
	Origin   string `json:"origin"`
	Identity string `json:"identity"`
	Before   uint64 `json:"before,omitempty"`
}

// Skip leaves out Seqs sequences after a stream has lost its last messages.
type Skip struct {
	Seqs uint64 `json:"seqs"`
}

// Runners appoints runners.
type Runners []Appointment

// Appointment makes a replica the runner of a consumer, and starts a new epoch. Epoch is the
// consumer's epoch when the appointment was decided. The appointment is ignored if that epoch is
// over.
type Appointment struct {
	Consumer uint64 // the consumer's ID
	Epoch    uint64
	Runner   base.ReplicaID
}

// Deltas is a batch of deltas from runners.
type Deltas struct {
	Time int64 // Unix nanoseconds
	List []Delta
}

// Delta is a piece of one runner's work.
type Delta struct {
	Consumer uint64 // the consumer's ID
	Epoch    uint64
	Ticket   uint64 // numbers the deltas of an epoch from 1
	Ops      []byte // consumer.Ops
}

func (*Init) kind() Kind              { return KindInit }
func (*Update) kind() Kind            { return KindUpdate }
func (*Purge) kind() Kind             { return KindPurge }
func (*DeleteMsg) kind() Kind         { return KindDeleteMsg }
func (*ConsumerCreate) kind() Kind    { return KindConsumerCreate }
func (*ConsumerDelete) kind() Kind    { return KindConsumerDelete }
func (*ConsumerAlarms) kind() Kind    { return KindConsumerAlarms }
func (*ConsumerPause) kind() Kind     { return KindConsumerPause }
func (*ConsumerReset) kind() Kind     { return KindConsumerReset }
func (*Expire) kind() Kind            { return KindExpire }
func (*Copy) kind() Kind              { return KindCopy }
func (*SetOriginIdentity) kind() Kind { return KindSetOriginIdentity }
func (*Skip) kind() Kind              { return KindSkip }
func (*LoadConsumer) kind() Kind      { return KindLoadConsumer }
func (*LoadPending) kind() Kind       { return KindLoadPending }
func (*LoadOps) kind() Kind           { return KindLoadOps }
func (*LoadEnd) kind() Kind           { return KindLoadEnd }
func (Runners) kind() Kind            { return KindRunners }
func (*Deltas) kind() Kind            { return KindDeltas }

// Append encodes a command.
func Append(dst []byte, o Origin, c Command) []byte {
	dst = appendHeader(dst, c.kind(), o)
	switch c := c.(type) {
	case *Expire:
		dst = binary.AppendVarint(dst, c.Time)
		for _, z := range c.Zoned {
			dst = binary.AppendUvarint(dst, z.Seq)
			dst = binary.AppendVarint(dst, z.Due)
			dst = binary.AppendVarint(dst, int64(z.Offset))
		}
		return dst
	case *Copy:
		return append(base.AppendBlock(binary.AppendVarint(dst, c.Time), c.Origin), c.Body...)
	case *Load:
		return append(binary.AppendVarint(dst, c.Time), c.Body...)
	case interface{ append([]byte) []byte }:
		return c.append(dst)
	case Runners:
		for _, a := range c {
			dst = binary.AppendUvarint(dst, a.Consumer)
			dst = binary.AppendUvarint(dst, a.Epoch)
			dst = binary.AppendUvarint(dst, uint64(a.Runner))
		}
		return dst
	case *Deltas:
		dst = binary.AppendVarint(dst, c.Time)
		for _, d := range c.List {
			dst = AppendDelta(dst, d)
		}
		return dst
	}
	return append(dst, base.JSON(c)...)
}

func appendHeader(dst []byte, k Kind, o Origin) []byte {
	dst = append(dst, commandVersion, byte(k))
	dst = binary.AppendUvarint(dst, uint64(o.Proposer))
	return binary.AppendUvarint(dst, o.Seq)
}

// AppendDelta encodes one delta in the form that is sent to the leader. DecodeDelta decodes it.
func AppendDelta(dst []byte, d Delta) []byte {
	dst = binary.AppendUvarint(dst, d.Consumer)
	dst = binary.AppendUvarint(dst, d.Epoch)
	dst = binary.AppendUvarint(dst, d.Ticket)
	return base.AppendBlock(dst, d.Ops)
}

// DecodeDelta decodes the first delta in buf. Its Ops are validated and point into buf.
func DecodeDelta(buf []byte) (d Delta, rest []byte, err error) {
	r := base.Decoder{Rest: buf}
	d = Delta{Consumer: r.Uvarint(), Epoch: r.Uvarint(), Ticket: r.Uvarint()}
	d.Ops = r.Bytes(r.Uvarint())
	if r.Bad {
		return Delta{}, nil, fmt.Errorf("delta: %w", errCommand)
	}
	if err := consumer.CheckOps(d.Ops); err != nil {
		return Delta{}, nil, fmt.Errorf("delta of consumer %d: %w", d.Consumer, err)
	}
	return d, r.Rest, nil
}

// AppendPublish begins a publish command for messages that were accepted at now (Unix nanoseconds).
// Add at least one message with AppendMessage.
func AppendPublish(dst []byte, o Origin, now int64) []byte {
	return binary.AppendVarint(appendHeader(dst, KindPublish, o), now)
}

// AppendMessage adds a message to a publish command.
func AppendMessage[T string | []byte](dst []byte, subject T, header, data []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(subject)))
	dst = binary.AppendUvarint(dst, uint64(len(header)))
	dst = binary.AppendUvarint(dst, uint64(len(data)))
	dst = append(dst, subject...)
	dst = append(dst, header...)
	return append(dst, data...)
}

// AppendCopied adds a message to the body of a Copy or Load, with its original sequence and time
// (Unix nanoseconds).
func AppendCopied(dst []byte, seq uint64, time int64, subject string, header, data []byte) []byte {
	dst = binary.AppendUvarint(dst, seq)
	dst = binary.AppendVarint(dst, time)
	return AppendMessage(dst, subject, header, data)
}

// decodePub reads from r a message that AppendMessage wrote. The result points into r's buffer.
func decodePub(r *base.Decoder) stream.Pub {
	subjectLen, headerLen, dataLen := r.Uvarint(), r.Uvarint(), r.Uvarint()
	literal := r.Bytes(subjectLen)
	return stream.Pub{Subject: base.View(literal), Header: r.Bytes(headerLen), Data: r.Bytes(dataLen)}
}

// decodeCopied reads from r a message that AppendCopied wrote. The result points into r's buffer.
func decodeCopied(r *base.Decoder) stream.Copied {
	c := stream.Copied{Seq: r.Uvarint(), Time: r.Varint()}
	c.Pub = decodePub(r)
	return c
}

// HasLarge reports whether a command contains messages, and the header and data of the first
// message have at least least bytes.
func HasLarge(cmd []byte, least uint64) bool {
	k, _, body, err := decodeHeader(cmd)
	if err != nil {
		return false
	}
	r := base.Decoder{Rest: body}
	switch k {
	case KindPublish, KindBatch:
		r.Varint()
	case KindFastPublish:
		r.Varint()
		r.Varint()
		decodePart(&r)
	case KindCopy:
		r.Varint()
		r.Block()
		r.Uvarint()
		r.Varint()
	case KindLoad, KindLoadSundayLast, KindLoadIDsOfOrigins:
		r.Varint()
		r.Uvarint()
		r.Varint()
	case KindStoreAndAck:
		decodeStoreAndAck(&r)
	case KindAddJobs:
		r.Varint()
		r.Block()
		decodeJobHead(&r)
	default:
		return false
	}
	r.Uvarint()
	return r.Uvarint()+r.Uvarint() >= least && !r.Bad
}

var errCommand = errors.New("command cannot be read")

// decodeHeader splits a command into its header fields and its body.
func decodeHeader(cmd []byte) (k Kind, o Origin, body []byte, err error) {
	if len(cmd) < 2 || cmd[0] != commandVersion {
		return 0, o, nil, fmt.Errorf("%w: unknown version", errCommand)
	}
	r := base.Decoder{Rest: cmd[2:]}
	o = Origin{base.ReplicaID(r.Uvarint()), r.Uvarint()}
	if r.Bad {
		return 0, o, nil, errCommand
	}
	return Kind(cmd[1]), o, r.Rest, nil
}

// decodeJSON reads the body of a rare command.
func decodeJSON[T any](body []byte) (*T, error) {
	c := new(T)
	if err := json.Unmarshal(body, c); err != nil {
		return nil, fmt.Errorf("%w: %T: %w", errCommand, *c, err)
	}
	return c, nil
}
