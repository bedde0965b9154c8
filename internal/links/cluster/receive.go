package cluster

import (
	"encoding/json"
	"fmt"
	"io"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/subject"
	"weir/internal/router"
)

// receiver handles the frames of one link, on its reader's goroutine.
type receiver struct {
	link    *link
	batch   router.Batch
	message message
	queues  []string
	inbound *router.Inbound
	names   names // of accounts, queue groups and leaves' clusters
	// expanding is set while the frames come from a frameCompressed.
	expanding bool
}

// handleFrames handles every whole frame in buf and returns the rest.
func (in *receiver) handleFrames(buf []byte) (rest []byte, err error) {
	for {
		t, body, rest, ok, err := nextFrame(buf, maxFrame)
		if err != nil || !ok {
			in.batch.Flush()
			return rest, err
		}
		in.link.stats.inFrames.Add(1)
		if err := in.handleFrame(t, body); err != nil {
			return nil, err
		}
		buf = rest
	}
}

// finishLarge reads the rest of a large frame into a buffer of its size. Otherwise the reader's
// buffer would grow for it step by step, with a copy each time, and shrink again behind it.
func (in *receiver) finishLarge(begun []byte) (rest []byte, err error) {
	size := frameSize(begun)
	if size <= readBufferSize {
		return begun, nil
	}
	frame := base.NewBuffer(size, false)[:size]
	defer base.FreeBuffer(frame)
	if _, err := io.ReadFull(heard{in.link}, frame[copy(frame, begun):]); err != nil {
		return nil, readFailure(err)
	}
	return in.handleFrames(frame)
}

func (in *receiver) handleFrame(t frameType, body []byte) error {
	l := in.link
	switch {
	case t == frameCompressed:
		return in.handleCompressed(body)
	case l.stalling.out.Load() && !takesWhileStalled(t):
		return nil
	case t == framePing:
		stamp, err := decodeStamp(body)
		if err == nil {
			l.sendControl(appendPing(nil, framePong, stamp))
		}
		return err
	case t == framePong:
		stamp, err := decodeStamp(body)
		if err == nil {
			l.stats.answered.Store(int64(stamp))
			now := l.mesh.cfg.Clock.Elapsed()
			l.stats.rtt.Store(int64(now) - int64(stamp))
			l.stats.distance.Note(now, now-time.Duration(stamp))
		}
		return err
	case t == frameRefuse:
		return decodeRefusal(body)
	case t == frameRaft && l.kind != linkData:
		l.mesh.handler.Raft(l.info.Node, body)
		return nil
	case l.kind == linkData && (!l.mesh.cfg.Far || crossesClusters(t)):
		return in.handleDataFrame(t, body)
	}
	return fmt.Errorf("%w: type %d on the %s link", errMalformed, t, l.kind)
}

func (in *receiver) handleDataFrame(t frameType, body []byte) error {
	l := in.link
	switch t {
	case frameMessage, frameOwnMessage, frameToGroups, frameReturn, frameLeafMessage:
		return in.handleMessage(t, body)
	case frameStall, frameResume:
		in.batch.Flush() // streams get their messages before the handler learns of the stall
		return l.handleStallStep(t, body)
	case framePaceQuestion, framePaceAnswer:
		return in.handlePace(t, body)
	case frameCrossed:
		in.message.crossed = true
	case frameSender:
		d := base.Decoder{Rest: body}
		in.message.sender = uint32(d.Uvarint())
	case frameInterest, frameLeafInterest:
		return in.handleInterest(body, t == frameLeafInterest)
	case frameRequest:
		// What was published before the request is delivered before it.
		in.batch.Flush()
		return l.mesh.request(l.info.Node, body)
	case frameInterestDone:
		l.mesh.router.PeerResumed(l)
		l.stalling.behind.Store(false)
		l.mesh.report(l.info.Node, func(*peer) {
			l.synced = true
			delete(l.mesh.lost, l.info.Node)
		})
	case frameInfo:
		var a announcement
		if err := json.Unmarshal(body, &a); err != nil {
			return fmt.Errorf("%w: %w", errMalformed, err)
		}
		l.mesh.handleAnnouncement(l, &a)
	default:
		return fmt.Errorf("%w: type %d on the %s link", errMalformed, t, l.kind)
	}
	return nil
}

// handleMessage handles the frames that have a message.
func (in *receiver) handleMessage(t frameType, body []byte) (err error) {
	var attempt int
	var cluster []byte
	m := &in.message
	switch t {
	case frameToGroups, frameReturn:
		attempt, err = m.decodeAttempt(body)
	case frameLeafMessage:
		cluster, err = m.decodeFromLeaf(body)
	default:
		err = m.decode(body)
	}
	if err != nil || !in.isImported() {
		return err
	}
	switch queues, ok := in.admitAfterStall(t, in.messageQueues()); {
	case !ok:
	case t == frameToGroups:
		in.inbound.DeliverToGroups(m.account, &m.msg, queues, attempt)
	case t == frameReturn:
		in.inbound.Returned(m.account, &m.msg, queues, attempt)
	case t == frameLeafMessage:
		in.inbound.DeliverFromLeaf(in.names.get(cluster), m.account, &m.msg, queues)
	default:
		in.inbound.Deliver(m.account, &m.msg, queues)
	}
	return nil
}

// messageQueues counts the message that was decoded and returns the queues that it names.
func (in *receiver) messageQueues() []string {
	in.link.stats.inMessages.Add(1)
	in.queues = in.queues[:0]
	for _, queue := range in.message.queues {
		in.queues = append(in.queues, in.names.get(queue))
	}
	return in.queues
}

// isImported reports whether the message that was decoded may come in.
func (in *receiver) isImported() bool {
	return in.link.permissions.Load().importsMessage(in.message.account, in.message.msg.Subject)
}

func (in *receiver) handleInterest(body []byte, behindLeaf bool) error {
	i, err := decodeInterest(body, in.names)
	if err != nil {
		return err
	}
	if !subject.Valid(i.Subject) || i.Account == "" {
		return fmt.Errorf("%w: interest of account %q in %q", errMalformed, i.Account, i.Subject)
	}
	i.BehindLeaf = behindLeaf
	in.link.takeInterest(i)
	return nil
}

// maxNames bounds a names table, which starts again when it is full.
const maxNames = 4096

// names keeps one string per name, so that a name that has been seen costs no
// allocation.
type names map[string]string

func (n names) get(b []byte) string {
	if s, ok := n[string(b)]; ok {
		return s
	}
	if len(n) >= maxNames {
		clear(n)
	}
	s := string(b)
	n[s] = s
	return s
}

// RequestKinds is a range of request kinds, ends included. A kind is one byte on the
// wire, so a number that was in a release is never used for something else.
type RequestKinds struct{ First, Last byte }

// RequestHandler takes the requests of peers. It runs on the reader of the link, so it
// must not block long, and may not keep the payload. Requests may come before PeerUp but
// not after RequestsLost of the same link.
type RequestHandler func(from base.NodeID, kind byte, payload []byte)

// requestOwner is the part of the server that a request kind belongs to.
type requestOwner struct {
	name   string
	handle RequestHandler
}

// HandleRequests registers owner as the receiver of requests of the given kinds. Call it before
// Start. A kind has one owner, and registering a second owner panics. Requests without an owner are
// dropped, because a peer of a later release may know kinds that this release does not.
func (m *Mesh) HandleRequests(owner string, kinds RequestKinds, handle RequestHandler) {
	base.Assert(kinds.First <= kinds.Last && handle != nil, "%s registers no requests: %v", owner, kinds)
	base.Assert(m.Addr() == nil, "%s registers requests after the start of the mesh", owner)
	for kind := int(kinds.First); kind <= int(kinds.Last); kind++ {
		o := &m.owners[kind]
		base.Assert(o.handle == nil, "requests of kind %d belong to %s and %s", kind, o.name, owner)
		*o = requestOwner{owner, handle}
	}
}

// request passes the body of a frameRequest to the owner of its kind.
func (m *Mesh) request(from base.NodeID, body []byte) error {
	if len(body) == 0 {
		return fmt.Errorf("%w: request", errMalformed)
	}
	if o := &m.owners[body[0]]; o.handle != nil {
		o.handle(from, body[0], body[1:])
	}
	return nil
}
