package backup

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"weir/internal/host/limits"
)

// A few bytes of an archive may unpack to a huge JSON document, and decoding that takes several
// times its size. These limits bound the memory for one document.
const (
	maxState    = 8 << 20   // the stream's state, without its deleted sequences and its outbox
	maxDocument = 256 << 20 // a consumer with its pending messages, or a state with an outbox
	// decodedValue is about how many bytes one element of a list or map takes while it is decoded.
	decodedValue = 32
)

// decodeBudget returns the bytes of memory that decoding a document may take.
func decodeBudget() int64 {
	if size := limits.Size(); size > 0 {
		return size / 4
	}
	return 4 * maxDocument
}

// consumerDocument reads and decodes the entry of a consumer.
func (r *Reader) consumerDocument(h head, c *Consumer) error {
	if h.header != 0 || h.data > maxDocument {
		return errEntrySize(h)
	}
	if err := r.afford(h, 2*int64(h.data)); err != nil { // the buffer doubles as it grows
		return err
	}
	if err := r.read(h.data); err != nil {
		return err
	}
	return r.decodeLarge(h, r.body.Bytes(), c)
}

// afford returns an error if an entry may not take so many bytes of memory.
func (r *Reader) afford(h head, size int64) error {
	if r.budget == 0 {
		r.budget = decodeBudget()
	}
	if size > r.budget {
		return fmt.Errorf("%s of the backup is too large for the memory of this server", h.name)
	}
	return nil
}

func (r *Reader) decodeLarge(h head, data []byte, doc any) error {
	if err := r.afford(h, int64(len(data))+decodedValue*int64(bytes.Count(data, []byte(",")))); err != nil {
		return err
	}
	return decodeEntry(h, data, doc)
}

// stateDocument reads and decodes the stream's state. It skips the list of deleted sequences, which
// nats-server writes and no restore needs.
func (r *Reader) stateDocument(h head, st *State) error {
	if h.header != 0 || h.data > maxDocument {
		return errEntrySize(h)
	}
	entry := &io.LimitedReader{R: r.in, N: int64(h.data)}
	in := bufio.NewReader(entry)
	var doc []byte
	for skips := false; ; {
		delimiter := byte('[')
		if skips {
			delimiter = ']'
		}
		part, err := in.ReadSlice(delimiter)
		switch {
		case !skips:
			doc = append(doc, part...)
			skips = bytes.HasSuffix(doc, []byte(`"deleted":[`))
		case err == nil:
			doc, skips = append(doc, ']'), false
		}
		switch {
		case bytes.HasSuffix(doc, []byte(`"outgoing":[`)):
			return r.restOfState(h, doc, in, st)
		case len(doc) > maxState:
			return errEntrySize(h)
		case errors.Is(err, io.EOF) && entry.N == 0:
			return decodeEntry(h, doc, st)
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return cut(err)
		}
	}
}

// restOfState continues stateDocument at the outbox, which comes last and may be large.
func (r *Reader) restOfState(h head, begun []byte, in io.Reader, st *State) error {
	if err := r.afford(h, 2*int64(h.data)); err != nil {
		return err
	}
	doc := bytes.NewBuffer(begun)
	if _, err := doc.ReadFrom(in); err != nil {
		return cut(err)
	}
	return r.decodeLarge(h, doc.Bytes(), st)
}

func errEntrySize(h head) error {
	return fmt.Errorf("%s of the backup has a header of %d bytes and data of %d", h.name, h.header, h.data)
}

func decodeEntry(h head, data []byte, doc any) error {
	if err := json.Unmarshal(data, doc); err != nil {
		return fmt.Errorf("%s of the backup: %w", h.name, err)
	}
	return nil
}
