package backup

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
	"weir/internal/store/natsfile"
)

// maxName bounds the name of an entry.
const maxName = 1 << 16

// Reader reads an archive of the form that Writer writes.
type Reader struct {
	in        *bufio.Reader
	consumers int // number of consumers that are still to be read
	last      uint64
	name      []byte
	body      bytes.Buffer
	budget    int64 // see decodeBudget; 0 until it is needed
}

// newReader reads the decompressed entries.
func newReader(plain io.Reader) *Reader { return &Reader{in: bufio.NewReader(plain)} }

// NewPartReader reads the messages that one Writer from NewPart has written. The caller has to know
// how many there are.
func NewPartReader(r io.Reader) *Reader { return newReader(decompress(r)) }

// Missing returns 0, because an archive of this format contains all messages that it refers to.
func (r *Reader) Missing() uint64 { return 0 }

// Close does nothing, because a Reader holds no resources.
func (r *Reader) Close() error { return nil }

// head is what precedes an entry.
type head struct {
	name         string
	time         int64
	seq          uint64
	header, data uint64
}

// State reads the stream's state.
func (r *Reader) State() (*State, error) {
	start, err := r.in.Peek(len(magic))
	if err != nil {
		return nil, cut(err)
	}
	if string(start) != magic {
		return nil, errors.New("the backup is not of a known format")
	}
	if _, err := r.in.Discard(len(magic)); err != nil {
		return nil, err
	}
	h, err := r.head()
	if err != nil {
		return nil, err
	}
	if h.name != stateName {
		return nil, fmt.Errorf("the backup begins with %q", h.name)
	}
	st := new(State)
	if err := r.stateDocument(h, st); err != nil {
		return nil, err
	}
	if st.Consumers < 0 || st.LastSeq == math.MaxUint64 {
		return nil, fmt.Errorf("the backup's state is impossible: %d consumers, last sequence %d", st.Consumers, st.LastSeq)
	}
	r.consumers = st.Consumers
	return st, nil
}

// Consumer reads the next consumer; nil when there is none left.
func (r *Reader) Consumer() (*Consumer, error) {
	if r.consumers == 0 {
		return nil, nil
	}
	r.consumers--
	h, err := r.head()
	if err != nil {
		return nil, err
	}
	name, ok := strings.CutPrefix(h.name, consumerPrefix)
	if !ok || h.seq != 0 {
		return nil, fmt.Errorf("the backup has %q in place of a consumer", h.name)
	}
	c := new(Consumer)
	if err := r.consumerDocument(h, c); err != nil {
		return nil, err
	}
	return c, c.Settle(name)
}

// Settle completes and validates a configuration that was read. name is the consumer's name
// according to the archive's entry.
func (c *Consumer) Settle(name string) error {
	if c.Config.Name == "" {
		c.Config.Name = name
	}
	if c.Config.Name != name {
		return fmt.Errorf("the backup has consumer %q under the name %q", c.Config.Name, name)
	}
	if t := c.Config.PauseUntil; t != nil && t.IsZero() {
		c.Config.PauseUntil = nil
	}
	// A time with a zone offset of 24 hours can be decoded, but not encoded again.
	if _, err := json.Marshal(c.Config); err != nil {
		return fmt.Errorf("consumer %q of the backup: %w", name, err)
	}
	return nil
}

// Message reads the next message into m; false at the end. Header and Data of m are valid until the
// next call.
func (r *Reader) Message(m *msg.Message) (bool, error) {
	h, err := r.head()
	if err != nil || h == (head{}) {
		return false, err
	}
	if err := checkMessage(h, r.last); err != nil {
		return false, err
	}
	if err := r.read(h.header + h.data); err != nil {
		return false, err
	}
	r.last = h.seq
	*m = msg.Message{Seq: h.seq, Time: h.time, Subject: h.name}
	body := r.body.Bytes()
	if h.header > 0 {
		m.Header = body[:h.header:h.header]
	}
	m.Data = body[h.header:]
	return true, nil
}

// checkMessage checks the head of a message that follows the sequence last.
func checkMessage(h head, last uint64) error {
	switch {
	case h.seq <= last || h.seq == math.MaxUint64:
		return fmt.Errorf("the backup has message %d behind %d", h.seq, last)
	case !subject.ValidLiteral(h.name):
		return fmt.Errorf("message %d of the backup has the subject %q", h.seq, h.name)
	case h.header > natsfile.MaxData || h.data > natsfile.MaxData: // letters and copies may exceed MaxHeader
		return fmt.Errorf("message %d of the backup has a header of %d bytes and data of %d", h.seq, h.header, h.data)
	}
	return nil
}

func (r *Reader) head() (h head, err error) {
	length, err := binary.ReadUvarint(r.in)
	if err == nil {
		h.time, err = binary.ReadVarint(r.in)
	}
	for _, v := range [...]*uint64{&h.seq, &h.header, &h.data} {
		if err == nil {
			*v, err = binary.ReadUvarint(r.in)
		}
	}
	if err != nil {
		return h, cut(err)
	}
	if length > maxName {
		return h, fmt.Errorf("the backup has a name of %d bytes", length)
	}
	r.name = slices.Grow(r.name[:0], int(length))[:length]
	if _, err := io.ReadFull(r.in, r.name); err != nil {
		return h, cut(err)
	}
	h.name = string(r.name)
	return h, nil
}

// read fills body with n bytes.
func (r *Reader) read(n uint64) error {
	r.body.Reset()
	_, err := io.CopyN(&r.body, r.in, int64(n))
	return cut(err)
}

// cut replaces an end-of-file error with an error that says that the backup is truncated.
func cut(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("the backup is cut short")
	}
	return err
}
