package offsite

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/state/msg"
)

const (
	// partSize is the most bytes of messages that a part has before compression, unless a single
	// message is larger.
	partSize = 16 << 20
	// An Image keeps deleted files on the disk, so it is used for at most imageBytes and imageTime.
	// The backup then continues from a new Image.
	imageBytes = 1 << 30
	imageTime  = 10 * time.Minute
	// staleAfter is how long a Series relies on its knowledge of the newest backup. saveTime is how
	// long a backup, or a step of it, may then take. See the package comment.
	staleAfter = time.Hour
	saveTime   = time.Hour
	day        = 24 * time.Hour
)

// Source is the state of a stream after one entry of its log.
type Source struct {
	Config api.StreamConfig
	State  api.StreamState
	Index  uint64 // index in the stream's log
	// Identity and Ancestors are as in package stream. They, Created and Leader may be zero.
	Identity, Ancestors string
	Created             time.Time
	Leader              Leader
	// CopiedElsewhere is as in Backup, but describes only the present.
	CopiedElsewhere bool
	// Head writes the start of an archive, with the state and the consumers.
	Head func(io.Writer) error
	Image
}

// Image has the messages of a Source.
type Image interface {
	// Deleted visits the maximal inclusive ranges of sequences without a message, from the stream's
	// first message to its last sequence, until visit returns false.
	Deleted(visit func(first, last uint64) bool) error
	// MessagesFrom visits the messages from a sequence on. Each message is valid only during the
	// call of visit.
	MessagesFrom(first uint64, visit func(*msg.Message) error) error
	// ErasedSince visits the messages that were erased after an index of the log. The sequence 0
	// means that any message deleted since may have been erased.
	ErasedSince(index uint64, visit func(seq uint64)) error
	Close() error
}

// Series makes the successive backups of one incarnation of a stream. The stream's leader has one
// Series per term. It is not safe for concurrent use.
type Series struct {
	// ProveEvery is how often a backup first checks the bucket for damage.
	ProveEvery time.Duration

	store *Store
	id    ID
	dir   string
	clock base.Clock
	log   base.Logger

	known    time.Time // when the newest backup was last read or written, or zero
	newest   Entry
	identity string    // of the stream in the newest backup
	history  uint64    // of the next backup
	proved   time.Time // when this Series last verified parts, or zero
	parts    []Part
	copied   bool    // see Backup.CopiedElsewhere
	found    *Backup // the newest backup, until its history was compared with the stream's

	// These are from the last listing.
	lost       time.Time // see Lost
	superseded time.Time // see life.supersededSince
}

// Series returns a Series that continues the stream's existing backups in the bucket.
func (s *Store) Series(id ID, clock base.Clock, log base.Logger) *Series {
	return &Series{ProveEvery: time.Hour, store: s, id: id, dir: id.dir(), clock: clock, log: log}
}

// Save makes a backup, or one step of it. If complete is false, the caller should continue soon.
// take is called once the newest backup is known. It must make sure that this server leads the
// stream and has everything that was stored before the call.
func (r *Series) Save(ctx context.Context, take func() (*Source, error)) (complete bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, saveTime)
	defer cancel()
	isRead := r.known.IsZero() || r.clock.Now().Sub(r.known) > staleAfter || r.clock.Now().Sub(r.proved) > r.ProveEvery
	if isRead {
		if err := r.read(ctx); err != nil {
			return false, err
		}
	}
	now := r.clock.Now()
	src, err := take()
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, src.Close()) }()
	if r.found != nil {
		if err := r.compare(ctx, src); err != nil {
			return false, err
		}
	} else if !isRead && (src.Identity != r.identity || src.Index < r.newest.Index) {
		r.known = time.Time{} // the next step compares the stream with its newest backup
		return false, nil
	}
	spans, err := survey(src, r.parts, r.newest.Index)
	if err != nil {
		return false, err
	}
	r.parts, complete, err = r.writeAll(ctx, src, plan(spans, r.store.partSize/2))
	if err != nil {
		return false, err
	}
	next := r.next(src.Index, now)
	if err := r.name(ctx, src, next, complete); err != nil {
		return false, err
	}
	if next.History > r.newest.history {
		if _, err := r.list(ctx); err != nil {
			r.known = time.Time{}
			return false, err
		}
	}
	r.newest, r.identity, r.known = Entry{Time: next.Time, Index: next.Index, history: next.History}, src.Identity, now
	return complete, nil
}

// next returns the point of the next backup, which sorts after the newest.
func (r *Series) next(index uint64, now time.Time) Point {
	p := Point{History: max(r.history, r.newest.history), Index: index, Time: now.UTC().Truncate(time.Second)}
	if index < r.newest.Index {
		p.History = r.newest.history + 1
	}
	// Users select backups by their times. So times do not go back, and two histories share none,
	// unless a clock was wrong by more than a minute.
	switch behind, isSame := r.newest.Time.Sub(p.Time), p.History == r.newest.history; {
	case behind < 0:
	case isSame && index == r.newest.Index, !isSame && behind < time.Minute:
		p.Time = r.newest.Time.Add(time.Second)
	case behind < time.Minute:
		p.Time = r.newest.Time
	}
	return p
}

// name writes the backup object, which refers to all parts.
func (r *Series) name(ctx context.Context, src *Source, at Point, complete bool) error {
	b := &Backup{
		Account: r.id.Account, Stream: r.id.Stream, History: at.History, Index: at.Index, Time: at.Time, Identity: src.Identity, Created: src.Created, Leader: src.Leader.ID,
		Config: src.Config, State: src.State, Parts: r.parts, CopiedElsewhere: r.copied || src.CopiedElsewhere,
	}
	r.copied = b.CopiedElsewhere
	kind := kindBegun
	if complete {
		kind = kindBackup
		var head buffer
		if err := src.Head(&head); err != nil {
			return err
		}
		b.head = head
	}
	err := src.Deleted(func(first, last uint64) bool {
		b.deleted.add(first, last)
		return true
	})
	if err != nil {
		return err
	}
	object, err := b.encode()
	if err != nil {
		return err
	}
	return r.store.put(ctx, r.dir+at.name(kind, r.store.random()), object)
}

// read finds the newest backup, and which of its parts are sound.
func (r *Series) read(ctx context.Context) error {
	began := r.clock.Now()
	r.known, r.newest, r.parts, r.found = time.Time{}, Entry{}, nil, nil
	l, err := r.list(ctx)
	if err != nil {
		return err
	}
	if l.newest.name != "" {
		r.newest = l.newest
		b, err := r.store.read(ctx, l.newest.name)
		switch {
		case errors.Is(err, errUnreadable):
			r.log.Warnf("Backups of stream %s > %s: the newest one cannot be read, all messages are uploaded again: %v", r.id.Account, r.id.Stream, err)
		case err != nil:
			return err
		default:
			r.found, r.copied = b, b.CopiedElsewhere
			r.parts, err = r.sound(ctx, b.Parts)
			if err != nil {
				return err
			}
		}
	}
	r.known, r.proved = began, began
	return nil
}

// list lists the backups, and notes the answers for Lost and IsCleanOverdue.
func (r *Series) list(ctx context.Context) (*life, error) {
	l, err := r.store.listLife(ctx, r.dir)
	if err != nil {
		return nil, err
	}
	r.lost, r.superseded = time.Time{}, l.supersededSince()
	if losses := l.losses(); len(losses) > 0 {
		r.lost = losses[0].Time
	}
	return l, nil
}

// Lost returns the time of the newest backup with lost messages (see Entry.HasLost), as Save or
// Newest last found it. It is zero if there is none.
func (r *Series) Lost() time.Time { return r.lost }

// Newest returns the newest complete backup, or nil if there is none.
func (r *Series) Newest(ctx context.Context) (*Backup, error) {
	l, err := r.list(ctx)
	if err != nil || len(l.backups) == 0 {
		return nil, err
	}
	return r.store.read(ctx, l.backups[0].name)
}

// Doubt makes the next backup check the bucket for damage first, as a new Series does.
func (r *Series) Doubt() { r.proved = time.Time{} }

// writeAll writes the spans that are in no part, up to the limits of one Image, and returns all
// parts.
func (r *Series) writeAll(ctx context.Context, src *Source, spans []span) (parts []Part, complete bool, err error) {
	began := r.clock.Now()
	complete = true
	left := r.store.imageBytes
	for _, s := range spans {
		if s.part != nil {
			p := *s.part
			p.Present = s.live
			parts = append(parts, p)
			continue
		}
		if !complete || err != nil {
			continue
		}
		w := partWriter{r: r, ctx: ctx}
		err = src.MessagesFrom(s.first, func(m *msg.Message) error {
			switch {
			case m.Seq > s.last:
				return errEnough
			case w.isFull(m):
				if err := w.flush(); err != nil {
					return err
				}
				if complete = w.bytes < left && r.clock.Now().Sub(began) < imageTime; !complete {
					return errEnough
				}
			}
			return w.add(m)
		})
		if err == nil || errors.Is(err, errEnough) {
			err = w.flush()
		}
		w.release()
		left -= w.bytes
		parts = append(parts, w.parts...)
		if complete && err == nil && w.messages() != s.live {
			err = fmt.Errorf("messages %d to %d are %d, not %d", s.first, s.last, w.messages(), s.live)
		}
	}
	return parts, complete, err
}

var errEnough = errors.New("enough messages")
