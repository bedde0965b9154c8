package backup

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/klauspost/compress/s2"

	"weir/internal/protocol/api"
	"weir/internal/state/msg"
	"weir/internal/store/natsfile"
)

const (
	magic          = "NATSARC1"
	stateName      = "state.json"
	consumerPrefix = "consumers/"
)

// State is the stream's state. Copied says how far each source was copied, in the form of the start
// of a Nats-Stream-Source header: the origin, a sequence, and the filters and destinations. Former
// says how far other origins were copied, by stream.OriginKey. Alarms are those beside the stream's
// metadata. Only Weir writes these fields and Outbox, and nats-server ignores them.
type State struct {
	api.StreamState
	Copied []string          `json:"copied,omitempty"`
	Former map[string]uint64 `json:"former,omitempty"`
	Alarms *api.Alarms       `json:"weir_alarms,omitempty"`
	Outbox *Outbox           `json:"weir_outbox,omitempty"`
}

// Outbox has the results and records of finished jobs that had not reached their streams.
type Outbox struct {
	// Stream is the name of the queue. A stream with another name must not send them.
	Stream string `json:"stream"`
	// Parts are the bodies of groupstate.LoadOutbox commands.
	Parts [][]byte `json:"outgoing"`
}

// Consumer is a consumer's entry.
type Consumer struct {
	Config api.ConsumerConfig `json:"config"`
	State  ConsumerState      `json:"state"`
	// Created is zero if it is unknown, because archives do not store it.
	Created time.Time `json:"-"`
}

// ConsumerState is a consumer's progress.
type ConsumerState struct {
	natsfile.Positions
	// Own holds the fields that only Weir writes and nats-server ignores. It is nil in archives
	// from nats-server.
	Own *Own `json:"weir,omitempty"`
}

// Own is the consumer state that only Weir has. Most fields are as in consumer.Consumer. GivenUp
// lists the abandoned messages, which have reached max_deliver and are still kept for the consumer.
type Own struct {
	LastPerSubject uint64   `json:"last_per_subject,omitempty"`
	Refiltered     uint64   `json:"refiltered,omitempty"`
	GivenUp        []uint64 `json:"given_up,omitempty"`
	// Options means that Weir's metadata keys are in force. Skipped and Waiting are for a consumer
	// that has keys.
	Options bool         `json:"options,omitempty"`
	Skipped uint64       `json:"skipped,omitempty"`
	Waiting []WaitingKey `json:"waiting,omitempty"`
	Classes []string     `json:"classes,omitempty"`
	// Resting lists the pending messages that no client has. Their timestamp is when they are due.
	Resting []uint64 `json:"resting,omitempty"`
	// Attempts has the last failed deliveries of pending messages, by stream sequence.
	Attempts map[uint64][]Attempt `json:"attempts,omitempty"`
	// PutOff has the pending messages that a worker has ever put off, by stream sequence.
	PutOff map[uint64]PutOff `json:"put_off,omitempty"`
}

// PutOff has two fields of consumer.Pending.
type PutOff struct {
	Latest    uint64 `json:"latest"`
	Uncounted bool   `json:"uncounted,omitempty"`
}

// Attempt is consumer.Attempt.
type Attempt struct {
	Delivery uint32 `json:"delivery"`
	Time     int64  `json:"time"`
	Client   string `json:"client,omitempty"`
	Ended    string `json:"ended"`
}

// WaitingKey is consumer.WaitingKey.
type WaitingKey struct {
	Key   uint64 `json:"key"`
	First uint64 `json:"first"`
	Count uint64 `json:"count"`
	Last  uint64 `json:"last,omitempty"`
}

// Writer writes an archive. Write the state first, then as many consumers as the state says, then
// the messages. After an error the Writer is unusable.
type Writer struct {
	s2   *s2.Writer
	time int64
	buf  []byte
}

// compressors pools the unused compressors. Each takes 2 MB and has an internal pool, so only the
// third garbage collection frees it. Without pooling, many small archives would make the heap grow
// without bound.
var compressors = sync.Pool{New: func() any { return s2.NewWriter(nil, s2.WriterConcurrency(1)) }}

// NewWriter begins an archive made at now (unix ns). Close ends it.
func NewWriter(w io.Writer, now int64) *Writer {
	out := NewPart(w)
	out.time, out.buf = now, []byte(magic)
	return out
}

// NewPart returns a Writer that continues an archive. The concatenated output of several Writers is
// one archive if all but the last end with EndPart.
func NewPart(w io.Writer) *Writer {
	c := compressors.Get().(*s2.Writer)
	c.Reset(w)
	return &Writer{s2: c}
}

// State writes the stream's state.
func (w *Writer) State(st *State) error {
	return w.document(stateName, st)
}

// Consumer writes a consumer.
func (w *Writer) Consumer(c *Consumer) error {
	return w.document(consumerPrefix+c.Config.Name, c)
}

// Message writes a message.
func (w *Writer) Message(m *msg.Message) error {
	return w.entry(m.Subject, m.Time, m.Seq, m.Header, m.Data)
}

// EndPart flushes the buffered data without ending the archive.
func (w *Writer) EndPart() error {
	err := w.s2.Close()
	w.s2.Reset(nil)
	compressors.Put(w.s2)
	w.s2 = nil
	return err
}

// Close ends the archive and flushes the buffered data. It does not close the underlying writer.
func (w *Writer) Close() error {
	if err := w.entry("", 0, 0, nil, nil); err != nil {
		return err
	}
	return w.EndPart()
}

func (w *Writer) document(name string, doc any) error {
	data, err := json.Marshal(doc)
	if err != nil {
		return fmt.Errorf("backup of %s: %w", name, err)
	}
	return w.entry(name, w.time, 0, nil, data)
}

func (w *Writer) entry(name string, time int64, seq uint64, header, data []byte) error {
	b := binary.AppendUvarint(w.buf, uint64(len(name)))
	b = binary.AppendVarint(b, time)
	for _, v := range [...]uint64{seq, uint64(len(header)), uint64(len(data))} {
		b = binary.AppendUvarint(b, v)
	}
	b = append(append(append(b, name...), header...), data...)
	_, err := w.s2.Write(b)
	w.buf = b[:0]
	return err
}

// Padding returns bytes that may be inserted between two parts of an archive. Readers skip them.
func Padding() []byte { return []byte{0xfe, 1, 0, 0, 0} }
