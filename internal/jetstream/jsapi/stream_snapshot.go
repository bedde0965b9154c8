package jsapi

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// These are the sizes in bytes of a backup's chunks, and of the window of unacknowledged chunks.
const (
	minSnapshotChunk     = 1 << 10
	defaultSnapshotChunk = 128 << 10
	maxSnapshotChunk     = 1 << 20
	defaultSnapshotWin   = 8 << 20
	maxSnapshotWin       = 32 << 20
)

// maxSnapshots is how many backups a node sends at once.
const maxSnapshots = 64

// snapshotPatience is how long the sender waits for an ack while the window is full.
const snapshotPatience = 5 * time.Second

// streamSnapshot answers $JS.API.STREAM.SNAPSHOT.<stream> on the stream's leader. It takes a
// snapshot and sends it to deliver_subject as an archive (package backup). The archive is sent in
// chunks, and the client acknowledges each with an empty message to its reply subject. The last
// chunk has no reply subject. It is followed by an empty message with status 204, or with another
// status after an error. Every record is verified as it is read, whether or not jsck is set.
func (c *call) streamSnapshot() *apierr.Error {
	var wrong *apierr.Error
	if isEmpty(c.Body) {
		wrong = apierr.JSBadRequestErr
	}
	st, wrong := c.replica(wrong)
	if st == nil {
		return wrong
	}
	var req api.StreamSnapshotRequest
	if err := c.decode(&req); err != nil {
		return err
	}
	if !subject.ValidLiteral(req.DeliverSubject) || router.LeadsToCommand(c.acc, req.DeliverSubject) {
		return apierr.JSSnapshotDeliverSubjectInvalidErr
	}
	if c.isForbidden(api.DeliverField) {
		return apierr.WeirForbidden(api.DeliverField, req.DeliverSubject)
	}
	if c.svc.snapshots.Add(1) > maxSnapshots {
		c.svc.snapshots.Add(-1)
		return apierr.JSStreamSnapshotErrF("too many backups are under way")
	}
	b, err := st.TakeBackup()
	if err != nil {
		c.svc.snapshots.Add(-1)
		st.ReportCorruption(err)
		return apierr.JSStreamSnapshotErrF(err)
	}
	started := c.svc.spawn(func() {
		defer c.svc.snapshots.Add(-1)
		c.sendSnapshot(st, b, &req)
	})
	if !started {
		st.ReportCorruption(b.Close())
	}
	return nil
}

// sendSnapshot answers the request and sends the backup.
func (c *call) sendSnapshot(st *replica.Stream, b *replica.Backup, req *api.StreamSnapshotRequest) {
	start := c.svc.cfg.Clock.Now().UTC()
	out, err := c.newSnapshotWriter(req)
	if err == nil {
		c.answer(api.StreamSnapshotResponse{Response: c.response(), Config: &b.Config, State: &b.State})
		c.svc.advise(c.acc, "STREAM.SNAPSHOT_CREATE."+c.stream(), &api.SnapshotCreate{
			JSAdvisory: c.svc.newAdvisory("snapshot_create", c.stream(), ""), State: b.State,
			Client: c.ClientInfo(),
		})
		if err = out.settle(); err == nil {
			err = b.WriteTo(out, !req.NoConsumers)
		}
		out.close(err)
	} else {
		c.fail(apierr.JSStreamSnapshotErrF(err))
	}
	err = errors.Join(err, b.Close())
	st.ReportCorruption(err)
	advisory := &api.SnapshotComplete{
		JSAdvisory: c.svc.newAdvisory("snapshot_complete", c.stream(), ""), Start: start,
		End: c.svc.cfg.Clock.Now().UTC(), Client: c.ClientInfo(),
	}
	if err != nil {
		advisory.Error = err.Error()
		c.svc.cfg.Logger.Warnf("Backup of stream %s > %s: %v", c.Account, c.stream(), err)
	}
	c.svc.advise(c.acc, "STREAM.SNAPSHOT_COMPLETE."+c.stream(), advisory)
}

// snapshotWriter sends what is written to it in chunks.
type snapshotWriter struct {
	svc     *Service
	acc     *account.Account
	acks    *router.Sub
	deliver []byte
	prefix  string // prefix of the reply subjects
	chunk   int
	window  int
	buf     []byte
	sent    int // number of chunks sent with a reply subject

	mu      sync.Mutex
	unacked map[int]int   // size of each unacknowledged chunk, by number
	size    int           // total size of the unacknowledged chunks
	acked   chan struct{} // holds one token after an ack
}

var errNoFlow = errors.New("no acks came")

func (c *call) newSnapshotWriter(req *api.StreamSnapshotRequest) (*snapshotWriter, error) {
	w := &snapshotWriter{
		svc: c.svc, acc: c.acc, deliver: []byte(req.DeliverSubject), unacked: make(map[int]int), acked: make(chan struct{}, 1),
		chunk: clamp(req.ChunkSize, minSnapshotChunk, defaultSnapshotChunk, maxSnapshotChunk),
	}
	w.window = clamp(req.WindowSize, w.chunk, defaultSnapshotWin, maxSnapshotWin)
	w.buf = make([]byte, 0, w.chunk)
	w.prefix = "$JS.SNAPSHOT.ACK." + c.stream() + "." + randomName(22) + "."
	sub, err := c.svc.cfg.Router.Subscribe(c.acc, w.prefix+">", "", w.takeAck, router.SubOptions{})
	if err != nil {
		return nil, fmt.Errorf("subscribe to acks: %w", err)
	}
	w.acks = sub
	return w, nil
}

// clamp limits size to the range from least to most. A size that is not positive selects the
// default.
func clamp(size, least, normal, most int) int {
	if size <= 0 {
		return max(least, normal)
	}
	return min(max(size, least), most)
}

// takeAck handles an ack on the subject prefix + "<size>.<chunk>".
func (w *snapshotWriter) takeAck(_ *router.Sub, _ router.Source, m *router.Msg) {
	subj := string(m.Subject)
	n, err := strconv.Atoi(subj[strings.LastIndexByte(subj, '.')+1:])
	if err != nil {
		return
	}
	w.mu.Lock()
	w.size -= w.unacked[n]
	delete(w.unacked, n)
	w.mu.Unlock()
	base.Wake(w.acked)
}

// The first chunk waits up to maxSettle for the client to subscribe, checking every settlePoll.
const (
	maxSettle  = 2 * time.Second
	settlePoll = 5 * time.Millisecond
)

// settle waits until the client has subscribed. Stock clients subscribe only after the answer and
// would miss earlier chunks. A client with a standing wildcard subscription shows no new interest,
// so settle then waits for the full maxSettle.
func (w *snapshotWriter) settle() error {
	for waited := time.Duration(0); waited < maxSettle; waited += settlePoll {
		if w.svc.cfg.Router.IsSubscribed(w.acc, string(w.deliver)) {
			return nil
		}
		if err := w.svc.awaitToken(nil, settlePoll, nil); err != nil {
			return err
		}
	}
	return nil
}

// awaitToken waits for a token. It returns late if d passes first, and errStopped if the service
// stops.
func (s *Service) awaitToken(token <-chan struct{}, d time.Duration, late error) error {
	over, t := base.Due(s.cfg.Clock, d)
	defer t.Stop()
	select {
	case <-token:
		return nil
	case <-over:
		return late
	case <-s.ctx.Done():
		return errStopped
	}
}

var errStopped = errors.New("the server stops")

// Write sends full chunks and keeps the rest.
func (w *snapshotWriter) Write(p []byte) (int, error) {
	n := len(p)
	for len(p) > 0 {
		k := min(len(p), w.chunk-len(w.buf))
		w.buf, p = append(w.buf, p[:k]...), p[k:]
		if len(w.buf) < w.chunk {
			break
		}
		if err := w.sendChunk(); err != nil {
			return 0, err
		}
	}
	return n, nil
}

// sendChunk sends a full chunk once the window has room for it.
func (w *snapshotWriter) sendChunk() error {
	for {
		w.mu.Lock()
		room := w.size == 0 || w.size+len(w.buf) <= w.window
		if room {
			w.sent++
			w.unacked[w.sent] = len(w.buf)
			w.size += len(w.buf)
		}
		w.mu.Unlock()
		if room {
			break
		}
		if err := w.svc.awaitToken(w.acked, snapshotPatience, errNoFlow); err != nil {
			return err
		}
	}
	if !w.svc.cfg.Router.HasInterest(w.acc, string(w.deliver)) {
		return errNoInterest
	}
	reply := w.prefix + strconv.Itoa(len(w.buf)) + "." + strconv.Itoa(w.sent)
	w.publish(reply, nil, w.buf)
	w.buf = w.buf[:0]
	return nil
}

var errNoInterest = errors.New("no client subscribes to the deliver subject")

// close sends the remaining data and the end marker, or a status for the error that ended the
// backup.
func (w *snapshotWriter) close(err error) {
	w.svc.cfg.Router.Unsubscribe(w.acks)
	switch {
	case errors.Is(err, errStopped):
	case errors.Is(err, errNoFlow):
		w.publish("", wire.StatusBlock(408, "No Flow Response"), nil)
	case errors.Is(err, errNoInterest):
		w.publish("", wire.StatusBlock(408, "No Interest"), nil)
	case base.IsCorrupt(err):
		w.publish("", wire.StatusBlock(500, "Damaged Stream"), nil)
	case err != nil:
		w.publish("", wire.StatusBlock(500, "Snapshot Failed"), nil)
	default:
		if len(w.buf) > 0 {
			w.publish("", nil, w.buf)
		}
		w.publish("", wire.StatusBlock(204, ""), nil)
	}
}

func (w *snapshotWriter) publish(reply string, header, body []byte) {
	m := &router.Msg{Subject: w.deliver, Header: header, Payload: body}
	if reply != "" {
		m.Reply = []byte(reply)
	}
	w.svc.cfg.Router.Publish(w.acc, router.Internal, m)
}
