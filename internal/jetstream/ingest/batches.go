package ingest

import (
	"cmp"
	"math"
	"sync"
	"time"
)

// BatchLimits bound the batches that are open at once; 0 is the default.
type BatchLimits struct {
	// PerStream and Total (for this server) apply to atomic and to fast batches separately. The
	// defaults are 50 and 1000 for atomic batches, and 1000 and 50000 for fast ones.
	PerStream, Total int
	Messages         int           // in one atomic batch; default 1000
	Timeout          time.Duration // after which an idle batch is abandoned; default 10 s
}

// These are the defaults of BatchLimits and BacklogLimits.
const (
	defaultAtomicOfStream = 50
	defaultAtomicOfAll    = 1000
	defaultAtomicMessages = 1000
	defaultFastOfStream   = 1000
	defaultFastOfAll      = 50_000
	defaultBatchTimeout   = 10 * time.Second
	defaultBacklogBytes   = 128 << 20
)

func (l *BatchLimits) atomic() (perStream, total int) {
	return cmp.Or(l.PerStream, defaultAtomicOfStream), cmp.Or(l.Total, defaultAtomicOfAll)
}

func (l *BatchLimits) fast() (perStream, total int) {
	return cmp.Or(l.PerStream, defaultFastOfStream), cmp.Or(l.Total, defaultFastOfAll)
}

func (l *BatchLimits) messages() int { return cmp.Or(l.Messages, defaultAtomicMessages) }

func (l *BatchLimits) timeout() time.Duration { return cmp.Or(l.Timeout, defaultBatchTimeout) }

// BacklogLimits bound the published messages that wait on a stream's leader to be proposed. 0 is
// the default.
type BacklogLimits struct {
	Messages int // default: unlimited
	Bytes    int // default: 128 MiB
	// OfAll bounds the bytes of all streams on the node together, including messages that are
	// proposed and not yet applied. The default is no limit.
	OfAll int
}

func (l *BacklogLimits) messages() int { return cmp.Or(l.Messages, math.MaxInt) }

func (l *BacklogLimits) bytes() int { return cmp.Or(l.Bytes, defaultBacklogBytes) }

func (l *BacklogLimits) ofAll() int { return cmp.Or(l.OfAll, math.MaxInt) }

// nodeCount counts open batches, or their bytes, for a node and for each account on it. The two
// numbers change together, because a limit depends on both.
type nodeCount struct {
	mu        sync.Mutex
	all       int
	byAccount map[string]int // without the accounts that have none
}

func (n *nodeCount) total() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.all
}

// sharedCount is an account's view of a nodeCount.
type sharedCount struct {
	node    *nodeCount
	account string
}

// reserveDivisor says which part of a node's limit for batches each account may use although other
// accounts have reached that limit.
const reserveDivisor = 20

// fitsLocked reports whether n more are within the node's limit or within the account's reserve.
func (c sharedCount) fitsLocked(n, limit int) bool {
	return c.node.all+n <= limit || c.node.byAccount[c.account]+n <= limit/reserveDivisor
}

func (c sharedCount) addLocked(n int) {
	c.node.all += n
	own := c.node.byAccount[c.account] + n
	if own == 0 {
		delete(c.node.byAccount, c.account)
		return
	}
	if c.node.byAccount == nil {
		c.node.byAccount = make(map[string]int)
	}
	c.node.byAccount[c.account] = own
}

// add changes the count whatever the limit, and reports whether the change fitted.
func (c sharedCount) add(n, limit int) (fitted bool) {
	c.node.mu.Lock()
	defer c.node.mu.Unlock()
	fitted = c.fitsLocked(n, limit)
	c.addLocked(n)
	return fitted
}

// open counts one more batch. It returns false, and counts nothing, if too many are open already.
func (c sharedCount) open(limit int) bool {
	c.node.mu.Lock()
	defer c.node.mu.Unlock()
	if !c.fitsLocked(1, limit) {
		return false
	}
	c.addLocked(1)
	return true
}

// hasRoom reports whether open would succeed.
func (c sharedCount) hasRoom(limit int) bool {
	c.node.mu.Lock()
	defer c.node.mu.Unlock()
	return c.fitsLocked(1, limit)
}

func (c sharedCount) remove(n int) { c.add(-n, 0) }

// openBatches counts the batches that are open on a node.
type openBatches struct {
	atomic, fast nodeCount
	bytes        nodeCount // of staged atomic batches
}

// accountBatches is an account's view of openBatches.
type accountBatches struct{ atomic, fast, bytes sharedCount }

func (o *openBatches) of(account string) accountBatches {
	return accountBatches{
		atomic: sharedCount{&o.atomic, account},
		fast:   sharedCount{&o.fast, account},
		bytes:  sharedCount{&o.bytes, account},
	}
}
