package jsapi

import (
	"errors"
	"slices"
	"time"

	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/store/msgstore"
)

// A scan is a read whose cost grows with the stream or the account, such as a list of all subjects.
// Scans have their own workers, so that the get of a key never waits behind them. So have the gets
// of messages that are not in the page cache: the fetchers.

const (
	// interestDelay is how long a read must have waited before the lack of a subscriber to its
	// reply subject means that its client has left. Until then, news of the subscription may be on
	// its way from another server.
	interestDelay = time.Second
	// maxScanWait is how long a scan may wait for a worker before it is refused. Clients give up
	// earlier by default, but they keep their subscription to the reply subject. The scan for the
	// answer to a change waits without a limit, because the change has taken effect.
	maxScanWait = 10 * time.Second
	// fewMessages is how many messages a direct get may request without being a scan.
	fewMessages = 16
)

// enqueue has a worker of q continue the call with next. It returns false if there is no room.
func (c *call) enqueue(q *fairQueue, next func() *apierr.Error) bool {
	s, size := c.svc, int64(len(c.Header)+len(c.Body))
	fits := s.queued.Add(size) <= max(maxQueued, size) || size <= smallRequest
	since := s.cfg.Clock.Elapsed()
	work := func() {
		s.queued.Add(-size)
		switch waited := s.cfg.Clock.Elapsed() - since; {
		case waited >= interestDelay && c.endpoint.onlyReads() && !s.cfg.Router.HasInterest(c.acc, c.Reply):
		case waited >= maxScanWait && c.scans && !c.endpoint.writes:
			c.refuseScan()
		default:
			c.contain(next)
		}
	}
	if !fits || !q.Push(c.Account, work) {
		s.queued.Add(-size)
		return false
	}
	return true
}

// movesToScanners is called by a handler that is about to scan. It returns false if the call runs
// on a scanner already. Otherwise it queues the call there, and the handler must return. The call
// is then routed again, because the stream may get another leader while the call waits.
func (c *call) movesToScanners() bool {
	if c.scans {
		return false
	}
	c.enqueueScan(c.routeNow)
	return true
}

// scan continues the call with next on a scanner. It is for a handler that has changed something or
// waited for other nodes, and so must not run again. next reads from st.
func (c *call) scan(st *replica.Stream, next func() *apierr.Error) *apierr.Error {
	c.enqueueScan(c.whileOpen(st, next))
	return nil
}

// whileOpen returns a step that calls next unless the replica has been closed.
func (c *call) whileOpen(st *replica.Stream, next func() *apierr.Error) func() *apierr.Error {
	return func() *apierr.Error {
		if c.node.Stream(c.Account, st.Name()) != st { // a closed store would seem to be empty
			return apierr.JSClusterNotAvailErr
		}
		return next()
	}
}

func (c *call) enqueueScan(next func() *apierr.Error) {
	c.scans = true
	c.moveTo(c.svc.scanners, next)
}

func (c *call) enqueueFetch(next func() *apierr.Error) {
	c.fetches = true
	c.moveTo(c.svc.fetchers, next)
}

func (c *call) moveTo(q *fairQueue, next func() *apierr.Error) {
	if !c.enqueue(q, next) {
		c.svc.Dropped()
		c.refuseScan()
	}
}

// errNeedsFetcher tells a handler to repeat its read after enqueueFetch.
var errNeedsFetcher = errors.New("the read would wait for the disk")

// readStore calls read, perhaps several times. Only scanners and fetchers wait for the disk. On
// other workers, readStore returns errNeedsFetcher instead.
func (c *call) readStore(st *replica.Stream, read func(msgstore.Reader) error) error {
	if c.scans {
		return read(st.Store().Reader())
	}
	for {
		err := read(st.Store().Reader().Quick())
		miss, ok := errors.AsType[*msgstore.Uncached](err)
		switch {
		case !ok:
			return err
		case !c.fetches:
			return errNeedsFetcher
		}
		miss.Fetch(nil)
	}
}

func (c *call) refuseScan() {
	if c.endpoint.response == "" {
		c.status(429, "Too Many Requests")
		return
	}
	c.fail(apierr.JSStreamTooManyRequests)
}

// isScan reports whether a request for messages has wildcards, or selects many messages.
func isScan(r *api.StreamMsgGetRequest) bool {
	return r.Batch > fewMessages || len(r.MultiFor) > fewMessages || slices.ContainsFunc(r.MultiFor, subject.HasWildcard) ||
		subject.HasWildcard(r.LastFor) || subject.HasWildcard(r.NextFor)
}
