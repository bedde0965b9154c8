package runner

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/state/consumer"
)

// PullRequest is a client's request for messages. Its body is a JSON document or the number of
// messages. Any other body asks for one message.
type PullRequest struct {
	Reply string
	Body  []byte
	// Again, if set, submits the request once more when the runner has seen all messages that were
	// acknowledged before. The client may know of messages that this replica has not applied yet.
	// Again returns false if the request will not be submitted again.
	Again func() bool
	// From is the path by which the request came; nil if unknown.
	From PullSource
	// Client is the connection that made the request.
	Client Client
	// Connection is the way to that connection; nil if there is none.
	Connection Connection
	// LeafLink is the link of Client.Node over which a leaf node sent the request, or 0.
	LeafLink uint64
	// Inbox is the subject of the client's subscription. Empty means Reply.
	Inbox string
	// StampBytes is the result of Runner.StampBytes.
	StampBytes uint8
}

// StampBytes returns the value of this consumer's api.StampBytesHeader in a pull's header, or 0.
func (r *Runner) StampBytes(header []byte) uint8 {
	value, found := wire.GetHeader(header, api.StampBytesHeader(r.id.Scope != ""))
	if !found {
		return 0
	}
	n, _ := strconv.ParseUint(string(value), 10, 8)
	return uint8(n)
}

// PullSource is the path from the client's node by which a request came.
type PullSource interface {
	// PassOn sends the rest of the request, as a JSON document, to the next runner on another node.
	PassOn(rest []byte)
	// Cut reports whether the link to the client's node was lost since the request came.
	Cut() bool
	// Ended reports whether that node has been linked again since, without a restart. It has then
	// ended its clients' pulls.
	Ended() bool
	// Drains reports whether that node is about to stop.
	Drains() bool
}

func (wp *waitingPulls) take(req PullRequest, now time.Time) {
	wp.r.active = now
	if req.Reply == "" {
		return
	}
	if wp.r.pushing != nil {
		wp.sendStatus(req.Reply, 409, "Consumer is push based")
		return
	}
	next, err := wp.r.scratch.lastPull.parse(req.Body)
	if err == nil {
		err = wp.check(&next)
	}
	if err == nil {
		if text := wp.overLimit(&next); text != "" {
			wp.sendStatus(req.Reply, 409, text)
			return
		}
		err = wp.r.checkPriority(&next, isDocument(req.Body))
	}
	if err != nil {
		wp.sendStatus(req.Reply, 400, "Bad Request - "+err.Error())
		return
	}
	if wp.r.pin.differs(&next, req.Reply) {
		wp.sendStatus(req.Reply, 423, "Nats-Pin-Id mismatch")
		return
	}
	wp.enqueue(req, &next, now)
}

// parseNext parses the body of a pull request. A document without batch has Batch 0. It is served
// like a batch of 1, but statuses report 0.
func parseNext(body []byte) (next api.ConsumerNextRequest, err error) {
	if isDocument(body) {
		err = json.Unmarshal(body, &next)
		next.Batch = max(next.Batch, 0)
		return next, err
	}
	next.Batch, err = strconv.Atoi(string(body))
	if err != nil || next.Batch < 1 {
		next.Batch = 1
	}
	return next, nil
}

// lastPull spares an executor the decoding of JSON for a client that repeats its pull. Unless body
// is empty, next is the result of parseNext for it.
type lastPull struct {
	body []byte
	next api.ConsumerNextRequest
}

// maxLastPull is the size of the largest body that lastPull keeps, in bytes.
const maxLastPull = 256

func (l *lastPull) parse(body []byte) (api.ConsumerNextRequest, error) {
	if len(body) > 0 && bytes.Equal(body, l.body) {
		return l.next, nil
	}
	next, err := parseNext(body)
	if err == nil && len(body) <= maxLastPull {
		l.body, l.next = append(l.body[:0], body...), next
	}
	return next, err
}

func isDocument(body []byte) bool { return len(body) > 0 && body[0] == '{' }

var errHeartbeat = errors.New("heartbeat value too large")

func (wp *waitingPulls) check(n *api.ConsumerNextRequest) error {
	if n.Heartbeat > 0 && (n.Expires <= 0 || n.Heartbeat > n.Expires/2) {
		return errHeartbeat
	}
	return nil
}

// overLimit returns the status text for the consumer's limit that a request exceeds, or an empty
// string.
func (wp *waitingPulls) overLimit(n *api.ConsumerNextRequest) string {
	switch c := wp.r.cfg; {
	case c.MaxRequestBatch > 0 && n.Batch > c.MaxRequestBatch:
		return fmt.Sprintf("Exceeded MaxRequestBatch of %d", c.MaxRequestBatch)
	case c.MaxRequestExpires > 0 && n.Expires > c.MaxRequestExpires:
		return fmt.Sprintf("Exceeded MaxRequestExpires of %v", c.MaxRequestExpires)
	case c.MaxRequestMaxBytes > 0 && n.MaxBytes > c.MaxRequestMaxBytes:
		return fmt.Sprintf("Exceeded MaxRequestMaxBytes of %v", c.MaxRequestMaxBytes)
	}
	return ""
}

// enqueue adds a request to the waiting pulls. A request with no_wait is answered at once if there
// is no message, or if earlier pulls wait for all messages. Otherwise it ends as soon as no message
// is left (see endNoWait).
func (wp *waitingPulls) enqueue(req PullRequest, n *api.ConsumerNextRequest, now time.Time) {
	reply := req.Reply
	if n.NoWait {
		switch exist := uint64(wp.r.numDue()) + wp.r.pendingCount(); {
		case exist < uint64(max(n.Batch, 1)) && req.Again != nil && req.Again():
			return
		case wp.r.awaitsStore || !wp.r.env.Live(): // the count may be too low; see endPolls
		case exist == 0 && n.Expires <= 0:
			wp.sendStatus(reply, 404, "No Messages")
			return
		case exist > 0 && wp.wanted() > exist:
			wp.sendStatus(reply, 408, "Requests Pending")
			return
		}
	}
	if most := wp.r.maxWaiting(); most > 0 && wp.queue.len() >= most {
		wp.dropUninterested()
		if wp.queue.len() >= most {
			// After a status the client would pull again at once. A client that expects heartbeats
			// gets no status, and pulls again only when it misses them.
			if n.Heartbeat <= 0 {
				wp.sendStatus(reply, 409, "Exceeded MaxWaiting")
			}
			return
		}
	}
	inbox := cmp.Or(req.Inbox, reply)
	wp.queue.keep(func(w *request) bool { return w.inbox != inbox || !w.wasCut() && !w.precedes(&req, now) })
	wp.r.countsStamps = wp.r.countsStamps || req.StampBytes > 0
	w := &request{
		came: now, inbox: inbox, leafLink: req.LeafLink, stampBytes: req.StampBytes,
		reply: reply, to: []byte(reply),
		batch: n.Batch, maxBytes: n.MaxBytes, limited: n.MaxBytes > 0, noWait: n.NoWait,
		id: n.ID, priority: n.Priority, minPending: n.MinPending, minAckPending: n.MinAckPending,
		from: req.From, client: req.Client, conn: req.Connection, worker: wp.r.workerOf(req.Connection),
	}
	if n.Expires != 0 {
		w.expires = now.Add(n.Expires)
	}
	if n.Heartbeat > 0 {
		w.heartbeat = max(n.Heartbeat, minInterval)
		w.beatAt = now.Add(w.heartbeat)
	}
	wp.queue.add(w)
}

// mostWaitingForJobs takes the place of the default of max_waiting in a job queue. Each worker may
// have a pull for every job that it has finished within a second, and no update can raise the
// limit.
const mostWaitingForJobs = 1 << 14

func (r *Runner) maxWaiting() int {
	if r.isJobQueue && r.cfg.MaxWaiting == consumer.DefaultMaxWaiting {
		return mostWaitingForJobs
	}
	return r.cfg.MaxWaiting
}
