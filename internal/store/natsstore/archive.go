package natsstore

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"path"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
	"weir/internal/store/backup"
	"weir/internal/store/natsfile"
)

// Archive reads a stream as if it were a backup. Damaged messages are left out, and Damages lists
// them once Message has returned false.
//
// If the index was written after the store's last change, it alone says which messages are deleted.
// Otherwise it covers the messages up to a certain record, and the blocks say what was deleted
// after that record. If the blocks do not have that record, it is unknown which messages the limits
// had removed. The limits then take effect again when the messages are restored.
type Archive struct {
	st     *Stream
	blocks []block
	index  natsfile.Index
	gone   natsfile.SeqSet // deleted according to the blocks themselves
	exact  bool            // the index was written after the store's last change
	last   uint64
	time   int64
	// sawMessage is set once the survey has passed a record that is not a tombstone.
	sawMessage bool
	// delivered is the highest sequence that any consumer has delivered.
	delivered uint64
	consumers []string // the consumers that are still to be read
	state     *backup.State
	// copies has the last header of each source in the blocks; nil if sources.db is current.
	copies map[string]string
	noted  uint64 // number of messages that were searched for such headers

	content blockFile
	next    int // index of the next block in blocks
	block   *natsfile.BlockReader
	fault   error // the block's error, reported after its readable records
	rec     natsfile.Record
	seq     uint64 // sequence of the last intact record
	count   uint64 // number of messages read or reported as lost
	losses
}

var _ backup.Archive = (*Archive)(nil)

// Open begins to read the stream.
func (st *Stream) Open() *Archive { return &Archive{st: st} }

// Close ends the reading.
func (a *Archive) Close() error { return nil }

// Missing returns 0, because missing messages are reported as damage.
func (a *Archive) Missing() uint64 { return 0 }

// State finds the deleted messages and the positions of the stream and its consumers. The state's
// Copied is complete only once Message has returned false.
func (a *Archive) State() (*backup.State, error) {
	var err error
	a.blocks, err = a.st.blocks()
	if err != nil {
		return nil, err
	}
	index, err := a.st.index()
	if err != nil {
		return nil, err
	}
	if index != nil && (len(a.blocks) == 0 || path.Base(a.blocks[0].dir) != purged) {
		a.index = *index
	}
	if err := a.survey(); err != nil {
		return nil, err
	}
	if a.index.Last >= a.last {
		a.last, a.time = a.index.Last, a.index.Time
	}
	if err := a.surveyConsumers(); err != nil {
		return nil, err
	}
	// Otherwise the consumer would skip the new messages that get these sequences.
	if a.delivered > a.last && a.st.Config.Mirror == nil {
		a.last, a.time = a.delivered, 0
	}
	if a.last == math.MaxUint64 {
		return nil, errors.New("the last sequence is impossible")
	}
	s := &backup.State{StreamState: api.StreamState{LastSeq: a.last, Consumers: len(a.consumers)}}
	if a.time != 0 {
		s.LastTime = time.Unix(0, a.time).UTC()
	}
	a.state = s
	s.Copied, err = a.copied()
	return s, err
}

// LastSeq finds the stream's last sequence without reading all of its blocks.
func (st *Stream) LastSeq() (uint64, error) {
	blocks, err := st.blocks()
	if err != nil {
		return 0, err
	}
	a := st.Open()
	if index, err := st.index(); err != nil {
		return 0, err
	} else if index != nil {
		a.index = *index
	}
	// The last blocks may have only the tombstones of older messages.
	for i := len(blocks) - 1; i >= 0 && !a.sawMessage; i-- {
		if err := a.surveyBlocks(blocks[i : i+1]); err != nil {
			return 0, err
		}
	}
	if a.index.Blocks() == nil && len(blocks) > 0 {
		a.blocks = blocks[len(blocks)-1:]
		err = a.readBlockIndexes()
	}
	return max(a.last, a.index.Last), err
}

// survey determines whether the index is valid, and reads the blocks that it does not cover. If the
// index is not valid, it reads all blocks.
func (a *Archive) survey() error {
	number, sum := a.index.End()
	from := len(a.blocks)
	for i, b := range a.blocks {
		if b.number == number && a.index.Blocks() != nil {
			from = i
		}
	}
	if from == len(a.blocks)-1 {
		records, err := a.content.read(a.st, &a.blocks[from])
		if err != nil && !isDamaged(err) {
			return err
		}
		a.index.Begin(number)
		if len(records) > 0 {
			a.index.Pass(lastSum(records))
		}
		if a.index.Holds() && (len(records) == 0 || lastSum(records) == sum) {
			a.exact = true
			return nil
		}
	}
	if err := a.surveyBlocks(a.blocks[from:]); err != nil || a.index.Holds() {
		return err
	}
	if err := a.surveyBlocks(a.blocks[:from]); err != nil || a.index.Blocks() != nil {
		return err
	}
	return a.readBlockIndexes()
}

// lastSum returns the checksum of the last record.
func lastSum(records []byte) (sum natsfile.Checksum) {
	if len(records) >= len(sum) {
		copy(sum[:], records[len(records)-len(sum):])
	}
	return sum
}

func (a *Archive) surveyBlocks(list []block) error {
	for i := range list {
		r, err := a.open(&list[i])
		if err != nil && !isDamaged(err) {
			return err
		}
		a.index.Begin(r.Number)
		for {
			ok, err := r.Next(&a.rec)
			if errors.As(err, new(natsfile.RecordError)) {
				continue
			}
			if err != nil || !ok {
				break // Message reports the damage
			}
			if a.rec.Seq >= a.last {
				a.last, a.time = a.rec.Seq, a.rec.Time
			}
			if a.rec.Kind != natsfile.Tombstone {
				a.sawMessage = true
			} else if err := a.gone.Add(a.rec.Seq); err != nil {
				return err
			}
			a.index.Pass(a.rec.Sum)
		}
	}
	return nil
}

// readBlockIndexes reads the per-block indexes that versions before 2.10 keep instead of index.db.
// In a block without an index, all messages count.
func (a *Archive) readBlockIndexes() error {
	var x natsfile.Index
	found := false
	for i := range a.blocks {
		b := &a.blocks[i]
		data, err := a.blockIndex(b)
		if err != nil {
			return err
		}
		// The checksum in the index does not match the last record if that message was erased
		// since, or if the block was rewritten without its deleted messages. A stream's index is
		// still valid then, because a deleted message stays deleted. Only a Raft log can be
		// truncated.
		fits := data != nil && x.ReadBlock(bytes.NewReader(data), b.number, func(sum natsfile.Checksum) bool {
			if !a.st.isLog {
				return true
			}
			records, _ := a.content.read(a.st, b) // Message reports the error.
			return sum == lastSum(records)
		}) == nil
		found = found || fits
		if !fits {
			if err := x.Trust(b.number); err != nil {
				return err
			}
		}
	}
	if found {
		a.index = x
	}
	return nil
}

// blockIndex returns the index of a block; nil if there is none.
func (a *Archive) blockIndex(b *block) ([]byte, error) {
	data, err := a.st.store.read(b.file(".idx"))
	if data == nil || err != nil {
		return nil, err
	}
	key, err := a.st.blockKey(b)
	if key != nil {
		data, _ = key.cipher.open(key.seed, append(bytes.Clone(key.nonce), data...))
	}
	return data, err
}

func isDamaged(err error) bool { return errors.As(err, new(damaged)) }

// open returns a reader for a block. With a damaged error, the reader has the records before the
// damage.
func (a *Archive) open(b *block) (*natsfile.BlockReader, error) {
	records, err := a.content.read(a.st, b)
	return natsfile.NewBlockReader(bytes.NewReader(records), int64(len(records)), a.st.Config.Name, b.number), err
}

// Message reads the next message that is not deleted.
func (a *Archive) Message(out *msg.Message) (bool, error) {
	for {
		if a.block == nil {
			if ok, err := a.nextBlock(); err != nil || !ok {
				return false, err
			}
		}
		if ok, err := a.block.Next(&a.rec); err != nil || !ok {
			a.stop(err)
			continue
		}
		m := &a.rec.Message
		if a.rec.Kind == natsfile.Tombstone || m.Seq <= a.seq {
			continue
		}
		a.mend(m.Seq - 1)
		a.seq = m.Seq
		if a.rec.Kind == natsfile.Message {
			a.noteCopy(m)
		}
		switch {
		case a.rec.Kind != natsfile.Message || a.gone.Has(m.Seq) || a.index.Gone(a.block.Number, m.Seq):
		case !a.st.isLog && !subject.ValidLiteral(m.Subject):
			a.seq--
			a.breaks(fmt.Errorf("message %d has the subject %q", m.Seq, m.Subject))
			a.mend(m.Seq)
			a.seq++
		default:
			a.count++
			*out = *m
			return true, nil
		}
	}
}

// stop handles a record that cannot be read, or the end of a block.
func (a *Archive) stop(err error) {
	if errors.As(err, new(natsfile.RecordError)) {
		a.breaks(err)
		return
	}
	if err != nil && a.fault == nil {
		a.fault = fmt.Errorf("its last %d bytes are no message", a.block.Left())
	}
	if a.fault != nil {
		a.breaks(a.fault)
	}
	a.block = nil
}

// errEmpty is the error of a block that nats-server was about to rewrite when it was killed.
var errEmpty = errors.New("the file is empty")

// nextBlock goes to the next block, if there is one.
func (a *Archive) nextBlock() (bool, error) {
	if a.next == 0 && a.exact {
		a.expect()
	}
	if a.next == len(a.blocks) {
		a.conclude()
		a.concludeCopies()
		return false, nil
	}
	b := &a.blocks[a.next]
	a.missBlocks(b.number)
	r, err := a.open(b)
	if err != nil && !isDamaged(err) {
		return false, err
	}
	a.next++
	if had, listed := a.index.Blocks()[b.number]; err == nil && r.Left() == 0 && listed && had.First <= had.Last && had.Last > 0 {
		err = errEmpty
	}
	a.block, a.fault = r, err
	return true, nil
}
