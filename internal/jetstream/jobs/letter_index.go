package jobs

import (
	"cmp"
	"context"
	"hash/maphash"
	"iter"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/deadletters"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
	"weir/internal/store/msgstore"
)

// Dead letters share one subject, so the store cannot find that of a job. The leader of their
// stream therefore keeps an index in memory, from the first request about a queue until it was not
// used for indexLife. The index only grows at its end, and may list letters that are deleted. So it
// yields candidates, which the caller reads and compares.

const (
	indexLife = 10 * time.Minute
	// maxIndexes bounds the indexes of one stream. Each request chooses a layout.
	maxIndexes = 256
)

// indexed is a letter of the queue. It has hashes of the tokens of the job's ref.
type indexed struct {
	seq, jobSeq           uint64
	tenant, kind, key, id uint32
}

// letterIndex is an index as of one moment. Its lists are never changed, only appended to.
type letterIndex struct {
	own    []indexed
	others []uint64 // the other messages on the subject
	upTo   uint64   // the last sequence that was read
}

var indexSeed = maphash.MakeSeed()

func hashOf(text string) uint32 { return uint32(maphash.String(indexSeed, text)) }

// candidates yields the letters that may be of a job, the last one first.
func (x letterIndex) candidates(w *wanted) iter.Seq[uint64] {
	seq, r := w.exactSeq(), w.ref
	key, id := hashOf(r.key), hashOf(r.id)
	return func(yield func(uint64) bool) {
		for i := len(x.own) - 1; i >= 0; i-- {
			l := &x.own[i]
			matches := l.jobSeq == seq
			if seq == 0 {
				matches = l.key == key && (r.id == "" || l.id == id)
			}
			if matches && !yield(l.seq) {
				return
			}
		}
	}
}

// chosen yields the letters from a sequence on that may be of a choice's tenant and kind.
func (x letterIndex) chosen(c *choice, from uint64) iter.Seq[uint64] {
	tenant, kind := hashOf(c.Tenant), hashOf(c.Kind)
	first, _ := slices.BinarySearchFunc(x.own, from, func(l indexed, seq uint64) int { return cmp.Compare(l.seq, seq) })
	letters := slices.All(x.own[first:])
	if c.NewestFirst {
		end := sort.Search(len(x.own), func(i int) bool { return x.own[i].seq > c.From })
		letters = slices.Backward(x.own[:end])
	}
	return func(yield func(uint64) bool) {
		for _, l := range letters {
			if c.UpTo != 0 && l.seq > c.UpTo {
				return
			}
			matches := (c.Tenant == "" || l.tenant == tenant) && (c.Kind == "" || l.kind == kind)
			if matches && !yield(l.seq) {
				return
			}
		}
	}
}

// extend reads the letters that are new. What it has read stays if ctx ends first.
func (x *letterIndex) extend(ctx context.Context, store msgstore.Reader, query *letterQuery) error {
	last := store.State().LastSeq
	if last < x.upTo { // the stream has begun anew
		*x = letterIndex{}
	}
	filter := subject.NewFilter(query.On)
	var run []msg.Message
	var buf []byte
	for x.upTo < last && ctx.Err() == nil {
		if buf == nil {
			run, buf = make([]msg.Message, 0, 256), make([]byte, 256<<10)
		}
		read, _, err := store.ReadRun(x.upTo+1, filter, run, buf)
		if err != nil {
			return err
		}
		for i := range read {
			x.add(&read[i], query.names)
		}
		if len(read) == 0 {
			x.upTo = last
		}
	}
	return ctx.Err()
}

func (x *letterIndex) add(m *msg.Message, n names) {
	x.upTo = m.Seq
	from, ok := deadletters.SourceOf(m.Header)
	if !ok || from.Stream != n.Stream || from.Consumer != n.Consumer {
		x.others = append(x.others, m.Seq)
		return
	}
	// Most subjects end with the job's id, which saves reading the headers again. If the headers
	// had another id, the job's ref would have its sequence, and be found by that.
	tenant, kind, last := split(from.Subject, n.Layout.Jobs)
	id, hasID := strings.CutPrefix(last, "~")
	r := ref{tenant: tenant, kind: kind, id: id}
	if !hasID || !isEscaped(tenant) || !isEscaped(kind) {
		r = n.refOf(from.Subject, m.Header, from.Seq)
	}
	x.own = append(x.own, indexed{m.Seq, from.Seq, hashOf(r.tenant), hashOf(r.kind), hashOf(r.key), hashOf(r.id)})
}

// compact drops the deleted letters once they are the majority.
func (x *letterIndex) compact(store msgstore.Reader) {
	if uint64(len(x.own)+len(x.others)) <= 2*store.State().Msgs+1000 {
		return
	}
	isGone := func(seq uint64) bool {
		has, err := store.Has(seq)
		return !has && err == nil
	}
	x.own = slices.Clone(slices.DeleteFunc(slices.Clone(x.own), func(l indexed) bool { return isGone(l.seq) }))
	x.others = slices.DeleteFunc(slices.Clone(x.others), isGone)
}

// letterIndexes has the indexes of a node, by the replica that they were read from.
type letterIndexes struct {
	mu       sync.Mutex
	byStream map[*replica.Stream]map[indexKey]*keptIndex
}

type indexKey struct {
	names
	on string
}

type keptIndex struct {
	mu    base.LongMutex // is held while the index grows
	index letterIndex
	drop  base.Timer // guarded by letterIndexes.mu
}

// of returns the index for a query, with all letters that the replica has now.
func (all *letterIndexes) of(ctx context.Context, s *Service, st *replica.Stream, query *letterQuery) (letterIndex, error) {
	kept := all.use(s.Clock, st, indexKey{query.names, query.On})
	kept.mu.Lock()
	defer kept.mu.Unlock()
	store := st.Store().Reader()
	err := kept.index.extend(ctx, store, query)
	kept.index.compact(store)
	return kept.index, err
}

func (all *letterIndexes) use(clock base.Clock, st *replica.Stream, key indexKey) *keptIndex {
	all.mu.Lock()
	defer all.mu.Unlock()
	ofStream := all.byStream[st]
	kept := ofStream[key]
	switch {
	case kept != nil:
		kept.drop.Stop()
	case len(ofStream) == maxIndexes:
		return &keptIndex{mu: base.NewLongMutex()}
	default:
		kept = &keptIndex{mu: base.NewLongMutex()}
		base.Put(&ofStream, key, kept)
		base.Put(&all.byStream, st, ofStream)
	}
	kept.drop = clock.AfterFunc(indexLife, func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		delete(all.byStream[st], key)
		if len(all.byStream[st]) == 0 {
			delete(all.byStream, st)
		}
	})
	return kept
}
