package offsite

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/klauspost/compress/s2"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// Backup is the state of a stream after one entry of its log.
type Backup struct {
	Account string    `json:"account"`
	Stream  string    `json:"stream"`
	History uint64    `json:"history,omitempty"`
	Index   uint64    `json:"index"` // index in the stream's log
	Time    time.Time `json:"time"`
	// Identity, Created and the ID of the Leader are as in Source. Releases up to 0.4.0 wrote none.
	Identity string    `json:"identity,omitempty"`
	Created  time.Time `json:"created,omitzero"`
	Leader   int64     `json:"leader,omitempty"`

	Config api.StreamConfig `json:"config"`
	State  api.StreamState  `json:"state"`
	// Parts have the messages, in their order.
	Parts []Part `json:"parts,omitempty"`
	// CopiedElsewhere means that the stream has had a mirror or source whose position a restore
	// cannot query, for example on a leaf node.
	CopiedElsewhere bool `json:"copied_elsewhere,omitempty"`

	dir string // with a slash at its end
	// head is the start of the archive, with the state and the consumers.
	head []byte
	// deleted are sequences that were deleted since their parts were written, see ranges.
	deleted ranges
}

// Part is an object with messages.
type Part struct {
	First    uint64 `json:"first"`
	Last     uint64 `json:"last"`
	Messages uint64 `json:"messages"`
	// Present is how many of the messages the backup has; the others were deleted since.
	Present uint64 `json:"present"`
	Bytes   int64  `json:"bytes"` // before compression
	// LastTime is the time of the last message, in Unix nanoseconds. It shows whether a stream
	// still has the history that the part was written from.
	LastTime int64  `json:"last_time"`
	Random   string `json:"random"`
	// Size is the size of the object, and Checked is when it was last written or read (Unix
	// seconds). Backups of 0.3.0 lack both.
	Size    int64 `json:"size,omitempty"`
	Checked int64 `json:"checked,omitempty"`
}

func (p *Part) name() string {
	return fmt.Sprintf("%s-%d-%d-%s", kindPart, p.First, p.Last, p.Random)
}

// encode returns the backup as the data of an object: the lengths of three sections, followed by
// the sections.
func (b *Backup) encode() ([]byte, error) {
	doc, err := json.Marshal(b)
	if err != nil {
		return nil, err
	}
	//lint:ignore SA1019 Other programs and releases read this as S2.
	sections := [][]byte{s2.Encode(nil, doc), b.head, b.deleted.text}
	out := make([]byte, headRoom, headRoom+3*binary.MaxVarintLen64+len(sections[0])+len(b.head)+len(b.deleted.text))
	for _, s := range sections {
		out = binary.AppendUvarint(out, uint64(len(s)))
	}
	for _, s := range sections {
		out = append(out, s...)
	}
	return out, nil
}

func decodeBackup(data []byte) (*Backup, error) {
	d := base.Decoder{Rest: data}
	lengths := [3]uint64{d.Uvarint(), d.Uvarint(), d.Uvarint()}
	var sections [3][]byte
	for i, n := range lengths {
		sections[i] = d.Bytes(n)
	}
	if d.Bad {
		return nil, unreadable("it is cut short")
	}
	doc, err := s2.Decode(nil, sections[0])
	if err != nil {
		return nil, unreadable("it does not decompress: " + err.Error())
	}
	b := &Backup{head: sections[1], deleted: ranges{text: sections[2]}}
	if err := json.Unmarshal(doc, b); err != nil {
		return nil, unreadable("it does not decode: " + err.Error())
	}
	for i, p := range b.Parts {
		if p.First > p.Last || i > 0 && b.Parts[i-1].Last >= p.First || p.Messages > p.Last-p.First+1 || p.Last == math.MaxUint64 {
			return nil, unreadable(fmt.Sprintf("the part with messages %d to %d is in a wrong place", p.First, p.Last))
		}
		if !isPlainName(p.Random) {
			return nil, unreadable(fmt.Sprintf("the part with messages %d to %d has a wrong name", p.First, p.Last))
		}
	}
	return b, nil
}

// checkNames refuses a backup that is in another stream's folder, or that has names that are not
// safe in a subject or a path.
func (b *Backup) checkNames() error {
	if streamDir(b.Account, b.Stream) != streamOf(b.dir) || b.Config.Name != b.Stream {
		return unreadable(fmt.Sprintf("it is a backup of %.80q > %.80q, in the folder of another stream", b.Account, b.Config.Name))
	}
	if err := checkNames(b.Account, b.Stream); err != nil {
		return err
	}
	head := b.openHead()
	if _, err := head.State(); err != nil {
		return unreadable(err.Error())
	}
	for {
		c, err := head.Consumer()
		if c == nil && err == nil {
			return nil
		}
		if err == nil {
			err = api.CheckName("a consumer", c.Config.Name)
		}
		if err != nil {
			return unreadable(err.Error())
		}
	}
}

// read reads the backup object with the given name.
func (s *Store) read(ctx context.Context, name string) (*Backup, error) {
	data, err := s.get(ctx, name)
	if err != nil {
		return nil, err
	}
	b, err := decodeBackup(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	b.dir = name[:strings.LastIndexByte(name, '/')+1]
	return b, nil
}
