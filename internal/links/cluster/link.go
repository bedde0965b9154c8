package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"weir/internal/base"
	"weir/internal/links/sockets"
	"weir/internal/router"
)

// linkKind is what a connection is for.
type linkKind byte

const (
	linkData  linkKind = 1
	linkRaft  linkKind = 2
	linkLarge linkKind = 3 // for large Raft frames
)

func (k linkKind) String() string {
	switch k {
	case linkRaft:
		return "raft"
	case linkLarge:
		return "large"
	}
	return "data"
}

const (
	readBufferSize = 64 << 10
	// longQueue is the size in bytes from which a send queue needs no pings, because the progress
	// of its writes shows whether the peer is alive.
	longQueue = 2 << 20
)

var (
	errShutdown   = errors.New("this node leaves the cluster")
	errSilent     = fmt.Errorf("no data from the peer for %v", deadAfter)
	errUnheard    = fmt.Errorf("the other server has received no data for %v", deadAfter)
	errOverflow   = errors.New("slow peer: the send queue is full")
	errOtherEnded = errors.New("another link to the peer has ended")
	errReplaced   = errors.New("replaced by a new connection of the peer")
)

// link is an established connection to a peer. The reader goroutine owns the link and takes it
// down. A data link is the router's Peer, so each new data link is a new Peer to the router.
type link struct {
	mesh        *Mesh
	as          base.NodeID // the node id that this node sent in its hello
	kind        linkKind
	info        router.PeerInfo
	incarnation uint64
	conn        net.Conn
	dialed      bool // this node dialed the connection
	route       bool // the dialed address is a configured route
	// user and password are the credentials that the dialing side sent.
	user, password string
	// admitted is the latest configuration under which the peer was authorized. It is set only if
	// the peer dialed.
	admitted atomic.Pointer[Config]
	start    time.Time
	// permissions say which subjects may cross.
	permissions atomic.Pointer[Permissions]

	interestMu sync.Mutex // held while the peer's interest or permissions change
	// withheld is the peer's interest that the permissions keep from the router, as last announced.
	withheld map[interestKey]router.Interest
	gone     bool // the router has forgotten the peer

	out     *sockets.Sender // its lock also guards mark and failure
	mark    router.Mark
	failure error // why the link ended; the first reason counts

	pacing     pacing
	stalling   stalling
	compressor compressor

	// ended is closed when the link is down and its interest is removed from the router.
	ended chan struct{}

	// synced is set once the peer's interest is known. Guarded by mesh.mu.
	synced bool
	// knows lists the nodes that the peer is linked to, as it last reported. Only data links have
	// it. Guarded by mesh.mu.
	knows []address

	stats linkCounters
}

// linkCounters are read by Stats while the link works. Times are values of Clock.Elapsed.
type linkCounters struct {
	inFrames, outFrames, inBytes, inMessages atomic.Int64
	lastRead                                 atomic.Int64 // when the latest read succeeded
	rtt                                      atomic.Int64 // the round-trip time in nanoseconds
	answered                                 atomic.Int64 // when the latest answered ping was sent

	distance base.Distance
}

// Info describes the peer to the router.
func (l *link) Info() *router.PeerInfo { return &l.info }

// Deliver forwards a message. Publishers are asked to slow down when half of the queue is full.
// If it fills up all the same, the link fails: a message that is left out would go unnoticed, a
// lost link does not.
func (l *link) Deliver(account string, b *router.Batch, m *router.Msg, queues []string) {
	l.sendMessage(b, m, messageSize(account, m, queues), func(dst []byte) []byte {
		return appendMessage(dst, account, m, queues)
	})
}

// DeliverOwn implements router.Stalling.
func (l *link) DeliverOwn(account string, b *router.Batch, m *router.Msg, queues []string) {
	l.sendMessage(b, m, messageSize(account, m, queues), func(dst []byte) []byte {
		return appendOwnMessage(dst, account, m, queues)
	})
}

// DeliverFromLeaf forwards a message that a leaf node of a cluster sent.
func (l *link) DeliverFromLeaf(cluster, account string, b *router.Batch, m *router.Msg, queues []string) {
	l.sendMessage(b, m, messageSize(account, m, queues)+len(cluster), func(dst []byte) []byte {
		return appendLeafMessage(dst, cluster, account, m, queues)
	})
}

// DeliverToGroups forwards a message to queue groups alone.
func (l *link) DeliverToGroups(account string, b *router.Batch, m *router.Msg, queues []string, attempt int) {
	l.sendMessage(b, m, messageSize(account, m, queues), func(dst []byte) []byte {
		return appendGroupMessage(dst, frameToGroups, attempt, account, m, queues)
	})
}

// Return sends back a message that the peer forwarded. No publisher slows down for returned
// messages, so they may fill only half of the queue.
func (l *link) Return(account string, m *router.Msg, queues []string, attempt int) {
	size := messageSize(account, m, queues)
	l.out.Lock()
	defer l.out.Unlock()
	if l.out.OpenLocked() && l.out.PendingLocked()+size <= l.mesh.present.Load().MaxPendingData/2 {
		l.out.PutLocked(appendGroupMessage(l.roomLocked(size, m), frameReturn, attempt, account, m, queues))
		l.out.CountLocked(0)
		l.queuedLocked()
	}
}

// roomLocked returns a buffer for the frame of a message.
func (l *link) roomLocked(size int, m *router.Msg) []byte {
	room := l.out.RoomLocked(size)
	if m.Crossed {
		room = appendFrame(room, frameCrossed, nil)
	}
	if m.Sender != 0 {
		room = appendFrame(room, frameSender, binary.AppendUvarint(nil, uint64(m.Sender)))
	}
	return room
}

func (l *link) sendMessage(b *router.Batch, m *router.Msg, size int, encode func(dst []byte) []byte) {
	l.out.Lock()
	defer l.out.Unlock()
	if !l.out.OpenLocked() {
		return
	}
	if l.exceedsShareLocked() || !l.out.PutLocked(encode(l.roomLocked(size, m))) {
		l.failLocked(errOverflow)
		return
	}
	l.out.CountLocked(0)
	if b == nil {
		l.queuedLocked()
		return
	}
	l.stats.outFrames.Add(1)
	b.Touch(&l.mark, l)
}

// Flush starts writing the pending frames. It returns a non-nil channel while the send queue is
// more than half full. No publisher waits for a stalled link, whose peer may be dead.
func (l *link) Flush() <-chan struct{} {
	if congested := l.out.Flush(); congested != nil && !l.stalling.behind.Load() {
		return congested
	}
	return nil
}

func (l *link) sendRaft(size int, fill func([]byte) []byte) bool {
	err := l.trySend(l.mesh.present.Load().MaxPendingRaft, frameRaft, size, fill)
	if errors.Is(err, ErrTooLarge) {
		l.mesh.cfg.Log.Errorf("Raft frame of %d bytes for %s dropped: %v", size, l.info.Name, err)
	}
	return err == nil
}

// trySend queues a frame with a body of about size bytes, which fill appends. It returns
// ErrQueueFull if the send queue would then exceed limit bytes.
func (l *link) trySend(limit int, t frameType, size int, fill func([]byte) []byte) error {
	if frameOverhead+size > maxFrame {
		return ErrTooLarge
	}
	l.out.Lock()
	defer l.out.Unlock()
	switch {
	case !l.out.OpenLocked() || l.stalling.out.Load():
		return ErrNoLink
	case l.out.PendingLocked()+size > limit:
		return ErrQueueFull
	}
	frame, at := beginFrame(l.out.RoomLocked(frameOverhead+size), t)
	l.out.PutLocked(endFrame(fill(frame), at))
	l.queuedLocked()
	return nil
}

// sendControl queues a complete frame of the protocol itself, such as a pong.
func (l *link) sendControl(frame []byte) {
	l.out.Lock()
	defer l.out.Unlock()
	if !l.out.AppendLocked(frame) {
		l.failLocked(errOverflow)
	}
	l.queuedLocked()
}

// ping asks the peer for an answer. With a long queue that is not needed: as long as the peer
// reads it, writing succeeds.
func (l *link) ping() {
	l.out.Lock()
	defer l.out.Unlock()
	if l.out.PendingLocked() < longQueue {
		l.out.AppendLocked(appendPing(nil, framePing, uint64(l.mesh.cfg.Clock.Elapsed())))
		l.queuedLocked()
	}
}

// queuedLocked counts a queued frame and starts writing it.
func (l *link) queuedLocked() {
	l.stats.outFrames.Add(1)
	l.out.FlushLocked()
}

// closeAfterFlush ends the link once everything that is pending has been written.
func (l *link) closeAfterFlush() {
	l.out.Lock()
	defer l.out.Unlock()
	l.noteFailureLocked(errShutdown)
	l.out.FinishLocked(nil, sockets.Parting{Write: flushTimeout, Close: flushTimeout})
}

// fail ends the link; run takes it down.
func (l *link) fail(err error) {
	l.out.Lock()
	defer l.out.Unlock()
	l.failLocked(err)
}

func (l *link) failLocked(err error) {
	l.noteFailureLocked(err)
	l.out.AbortLocked()
}

// noteFailureLocked keeps the first failure. It is read without the lock once the link has ended.
func (l *link) noteFailureLocked(err error) {
	if l.failure == nil {
		l.failure = err
	}
}

// run serves a registered link until it fails, and then removes it from the mesh.
func (l *link) run() {
	go l.out.Run(l.conn)
	l.begin()
	l.fail(l.read())
	<-l.out.Done()
	if l.stalling.out.Load() {
		l.mesh.endStalled(l)
	} else {
		l.mesh.leave(l, l.failure, false)
	}
	close(l.ended)
}

// begin reports a link that has joined the mesh, and sends this node's interest.
func (l *link) begin() {
	l.mesh.started(l)
	if l.kind == linkData {
		l.sendInterest()
	}
}

// read handles frames until the link fails.
func (l *link) read() (fault error) {
	in := receiver{link: l, names: make(names)}
	in.inbound = l.mesh.router.Inbound(l, &in.batch)
	err := sockets.Read(heard{l}, readBufferSize, func(data []byte) (rest []byte, ok bool) {
		if rest, fault = in.handleFrames(data); fault == nil {
			rest, fault = in.finishLarge(rest)
		}
		return rest, fault == nil
	})
	if err == nil {
		return fault
	}
	return readFailure(err)
}

// readFailure says why a read from a peer failed.
func readFailure(err error) error {
	var timeout net.Error
	switch {
	case errors.As(err, &timeout) && timeout.Timeout():
		return errSilent
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("the other server closed it")
	}
	return cause(err)
}

// cause strips the addresses from a network error, because the log line already names the peer.
func cause(err error) error {
	var errno syscall.Errno
	if errors.As(err, &errno) {
		return errno
	}
	return err
}

// heard is the io.Reader of a link. It counts the bytes read. If the peer is silent for deadAfter,
// the link stalls or the read fails.
type heard struct{ *link }

func (h heard) Read(b []byte) (int, error) {
	for {
		if err := h.conn.SetReadDeadline(h.mesh.cfg.Clock.Now().Add(deadAfter)); err != nil {
			return 0, err
		}
		n, err := h.conn.Read(b)
		if err == nil {
			h.stats.inBytes.Add(int64(n))
			h.stats.lastRead.Store(int64(h.mesh.cfg.Clock.Elapsed()))
		}
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) || !h.mayStall() {
			return n, err
		}
		h.stall(h.stalling.round+1, errSilent)
	}
}
