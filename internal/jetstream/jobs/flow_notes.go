package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// A parent that waits is parked in its queue's stream, and so is one message for each of its
// children: a slot while the child is unfinished, and then its note. A parked message is a schedule
// that never comes due, on a subject to which no client can publish. So no consumer delivers it,
// and backups, restores and archives keep it.

// These tokens follow "queue.NAME". After them comes the parent's tenant, and then the rest of its
// subject, or the id of a child.
const (
	parkedParents = "parents"
	parkedSlots   = "slots"
	parkedNotes   = "notes"
)

const (
	headerParent   = "Weir-Job-Parent"   // the parent's stream and its ref
	headerChildren = "Weir-Job-Children" // a family
)

func (n names) flowPrefix(which string) string {
	return "queue." + strings.TrimPrefix(n.Stream, api.QueueStreamPrefix) + "." + which
}

// noteSubject returns the subject of the slot or the note of a child with an id.
func (n names) noteSubject(which, id, parent string) string {
	tenant, _, _ := strings.Cut(parent, ".")
	return n.flowPrefix(which) + "." + tenant + "." + id
}

// isNote reports whether a subject is that of a slot or a note, which are no jobs.
func (n names) isNote(literal string) bool {
	if strings.HasPrefix(literal, n.Layout.Jobs) {
		return false
	}
	return strings.HasPrefix(literal, n.flowPrefix(parkedSlots)+".") || strings.HasPrefix(literal, n.flowPrefix(parkedNotes)+".")
}

// family names the children of a parent. Their ids are that of the flow with consecutive numbers.
type family struct {
	flow        string
	first, size int
}

// familyOf returns the children of the job with a header. Its size is 0 if there are none.
func familyOf(header []byte) family { return parseFamily(headerOf(header, headerChildren)) }

func parseFamily(text string) (f family) {
	if text == "" {
		return f
	}
	_, err := fmt.Sscan(text, &f.flow, &f.first, &f.size)
	if err != nil || checkRequestID(f.flow) != nil || f.size < 0 || f.size > api.MaxFlow {
		return family{}
	}
	return f
}

func (f family) id(i int) string { return f.flow + strconv.Itoa(f.first+i) }

// parentOf returns the parent of the job with a header, or nil.
func parentOf(header []byte) *api.JobParent {
	name, text, _ := strings.Cut(headerOf(header, headerParent), " ")
	name, isDeclared := strings.CutPrefix(name, api.QueueStreamPrefix)
	if !isDeclared || name == "" || len(name) > maxName || !isEscaped(name) {
		return nil
	}
	if r, ok := parseRef(text); !ok || !r.hasNames() {
		return nil
	}
	return &api.JobParent{Queue: textOf(name), Ref: text}
}

// note is what a parent knows of a child. A slot has no State.
type note struct {
	Stream   string `json:"stream,omitempty"`
	Ref      string `json:"ref,omitempty"`
	Optional bool   `json:"optional,omitempty"`
	Origin   string `json:"origin,omitempty"` // the stream whose outbox brings the child to its own

	State  api.JobState    `json:"state,omitempty"`
	Reason string          `json:"reason,omitempty"`
	Output json.RawMessage `json:"output,omitempty"`
}

func parkedHeader(header []byte, target string) []byte {
	return wire.AppendHeader(wire.AppendHeader(header, headerSchedule, api.ParkedSchedule), headerTarget, target)
}

func (n names) parkParent(job *groupstate.NewJob, r ref, children family) {
	job.Header = wire.AppendHeader(job.Header, headerChildren, fmt.Sprint(children.flow, " ", children.first, " ", children.size))
	job.Header = parkedHeader(job.Header, job.Subject)
	job.Twin = job.Subject
	job.Subject = r.subject(n.flowPrefix(parkedParents))
}

// slot returns that of a child with an id. link is its headerParent.
func (n names) slot(link string, parent ref, id string, child note) stream.Pub {
	header := parkedHeader(wire.HeaderBlock(headerParent, link), parent.subject(n.Layout.Jobs))
	return stream.Pub{Subject: n.noteSubject(parkedSlots, id, parent.String()), Header: header, Data: encode(child)}
}

// parkedSeq returns the sequence of a child's slot or note, or 0.
func (q *Queue) parkedSeq(which, id, parent string) (seq uint64, err error) {
	filter := subject.NewFilter(q.noteSubject(which, id, parent))
	err = q.replica.Store().Reader().AllLast(filter, math.MaxUint64, func(_ string, last uint64) bool {
		seq = last
		return false
	})
	return seq, err
}

// loadNote returns a child's slot or note with its message, or nil. It must be of a parent, because
// any client can give a job the header that names children.
func (q *Queue) loadNote(which, id, parent string) (*note, *msg.Message, error) {
	m := new(msg.Message)
	ok, err := q.replica.Store().Reader().LoadLast(q.noteSubject(which, id, parent), m, nil)
	n := new(note)
	if !ok || err != nil || headerOf(m.Header, headerParent) != q.Stream+" "+parent || json.Unmarshal(m.Data, n) != nil {
		return nil, nil, err
	}
	return n, m, nil
}

// endInFlow adds to the change that ends a job what it means for its parent and its children.
func (q *Queue) endInFlow(change *groupstate.ChangeJob, f *found, end note) error {
	if f.Parent != nil {
		// The parent's watch reads the job's record if the outbox has no room for the note.
		if cmp.Or(q.outboxRoom(noteLane, q.declared(StreamOf(f.Parent.Queue)))) == nil {
			change.Send = append(change.Send, q.noteFor(f.Job, end)...)
		}
	}
	if f.NumChildren == 0 || q.replica.AppliedConfig().DenyDelete {
		return nil
	}
	children := familyOf(f.message.Header)
	for i := range children.size {
		_, m, err := q.loadChild(children.id(i), f.Ref)
		if err != nil {
			return err
		}
		if m != nil {
			change.Delete = append(change.Delete, m.Seq)
		}
	}
	return nil
}

// loadChild returns the slot or the note of a child, or nil. A slot only ever becomes a note, so
// this order misses neither.
func (q *Queue) loadChild(id, parent string) (*note, *msg.Message, error) {
	n, m, err := q.loadNote(parkedSlots, id, parent)
	if n != nil || err != nil {
		return n, m, err
	}
	return q.loadNote(parkedNotes, id, parent)
}

// noteFor returns the entry of the outbox that tells a job's parent of its end, if it has one.
func (q *Queue) noteFor(job *api.Job, end note) []groupstate.Outgoing {
	if job.Parent == nil {
		return nil
	}
	parent, _ := parseRef(job.Parent.Ref) // parentOf has checked it
	end.Stream = q.Stream
	end.Ref = job.Ref
	return []groupstate.Outgoing{{Kind: groupstate.Note, Job: job.Seq, Time: q.Clock.Now().UnixNano(), Pub: stream.Pub{
		Subject: parent.subject(declaredNames(StreamOf(job.Parent.Queue)).Layout.Jobs), Header: []byte(job.Parent.Ref), Data: encode(end),
	}}}
}

// ending is a note for the parent with a ref.
type ending struct {
	parent string
	note
}

// keepNotes stores the notes of an outbox on the leader of their parents' queue.
func (s *Service) keepNotes(ctx context.Context, st *replica.Stream, entries []*groupstate.Outgoing) (none struct{}, _ error) {
	if err := confirm(ctx, st); err != nil {
		return none, err
	}
	var list []ending
	for _, o := range entries {
		if e := (ending{parent: string(o.Header)}); json.Unmarshal(o.Data, &e.note) == nil {
			list = append(list, e)
		}
	}
	return none, s.own(st).noteEnds(ctx, list)
}

// noteEnds puts notes in the place of their slots, and then releases the parents that have all. A
// note without a slot has arrived before, or its parent has left.
func (q *Queue) noteEnds(ctx context.Context, list []ending) error {
	var swaps []groupstate.Swap
	parents := map[string]bool{}
	for _, e := range list {
		child, _ := parseRef(e.Ref) // without one there is no slot
		slot, m, err := q.loadNote(parkedSlots, child.id, e.parent)
		if err != nil {
			return err
		}
		parents[e.parent] = true
		if slot != nil && slot.Stream == e.Stream && slot.Ref == e.Ref {
			swaps = append(swaps, groupstate.Swap{Seq: m.Seq, Pub: stream.Pub{
				Subject: q.noteSubject(parkedNotes, child.id, e.parent), Header: m.Header, Data: encode(e.note),
			}})
		}
	}
	if err := q.swap(ctx, swaps, true); err != nil {
		return err
	}
	swaps = nil
	for text := range parents {
		r, ok := parseRef(text)
		m := new(msg.Message)
		isParked, err := q.replica.Store().Reader().LoadLast(r.subject(q.flowPrefix(parkedParents)), m, nil)
		if ok && isParked && err == nil {
			swaps, err = q.appendRelease(swaps, m, text)
		}
		if err != nil {
			return err
		}
	}
	return q.swap(ctx, swaps, false)
}

// appendRelease adds the swap that makes a parked parent due, if each child has its note. Notes
// stay for as long as the parent does, so the swap needs no other condition than that it is still
// parked.
func (q *Queue) appendRelease(swaps []groupstate.Swap, parent *msg.Message, ref string) ([]groupstate.Swap, error) {
	children := familyOf(parent.Header)
	for i := children.size - 1; i >= 0; i-- { // the last child mostly ends last
		if seq, err := q.parkedSeq(parkedNotes, children.id(i), ref); seq == 0 || err != nil {
			return swaps, err
		}
	}
	return append(swaps, groupstate.Swap{Seq: parent.Seq, Pub: stream.JobOf(parent)}), nil
}

// smallNote is the size up to which a note needs no free room, as it takes the place of its slot.
const smallNote = 4 << 10

// swap proposes swaps in entries of a bounded size. grows means that they may need more room.
func (q *Queue) swap(ctx context.Context, swaps []groupstate.Swap, grows bool) error {
	for len(swaps) > 0 {
		n, size := 0, 0
		for ; n < len(swaps) && size < maxMovedBytes; n++ {
			size += len(swaps[n].Header) + len(swaps[n].Data)
		}
		if grows && size > n*smallNote {
			if refused := q.replica.CheckSpace(size); refused != nil {
				return refused
			}
		}
		if _, err := propose(ctx, q.replica, &groupstate.ChangeJob{Swaps: swaps[:n]}); err != nil {
			return err
		}
		swaps = swaps[n:]
	}
	return nil
}

// Children answers USE.CHILDREN with a page of the children of a job that a worker has.
func Children(ctx context.Context, q *Queue) (*api.JobResponse, error) {
	req, err := q.readWork()
	if err = cmp.Or(err, q.may(api.GetMessage, q.Stream)); err != nil {
		return nil, err
	}
	from, err := strconv.Atoi(cmp.Or(req.From, "0"))
	if err != nil || from < 0 {
		return nil, invalid("a page begins at the next of another, not at %.20q", req.From)
	}
	if err := q.committed(ctx); err != nil {
		return nil, err
	}
	w := wanted{Ref: req.Ref, Seq: req.Seq, IsDue: true}
	answer, err := q.pageOfChildren(w, from)
	if err == nil && lacksNote(answer.Children) {
		return q.pageOfChildren(w, from)
	}
	return answer, err
}

// lacksNote reports whether a child had neither a slot nor a note. These go with the end of their
// parent, which may have come after the parent was read. A second read finds that it has ended.
func lacksNote(children []*api.JobChild) bool {
	return slices.ContainsFunc(children, func(c *api.JobChild) bool { return c.Ref == "" })
}

func (q *Queue) pageOfChildren(w wanted, from int) (*api.JobResponse, error) {
	f, err := q.findDelivered(w)
	if f == nil {
		return nil, errOr(err, invalid("the job %.200q is no longer in the queue", w.Ref))
	}
	answer := new(api.JobResponse)
	children := familyOf(f.message.Header)
	for i, size := from, 0; i < children.size; i++ {
		n, _, err := q.loadChild(children.id(i), f.Ref)
		if err != nil {
			return nil, err
		}
		child := cmp.Or(n, new(note)).describe()
		size += len(encode(child))
		if size > q.room() && i > from {
			answer.Next = strconv.Itoa(i)
			break
		}
		answer.Children = append(answer.Children, child)
	}
	return answer, nil
}

// describe takes a child without a state for gone.
func (n *note) describe() *api.JobChild {
	r, _ := parseRef(n.Ref) // empty if its slot was deleted
	return &api.JobChild{
		Queue: textOf(strings.TrimPrefix(n.Stream, api.QueueStreamPrefix)), Ref: n.Ref, Tenant: textOf(r.tenant), Kind: textOf(r.kind),
		State: cmp.Or(n.State, api.JobGone), Reason: n.Reason, Output: n.Output,
	}
}
