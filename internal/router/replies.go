package router

import (
	"cmp"
	"container/heap"
	"crypto/rand"
	"encoding/binary"
	"strconv"
	"strings"
	"sync"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/wire"
)

const (
	replyPrefix = "_R_."
	// maxReplies limits the routes that wait for answers. Beyond that number, the routes that
	// expire first are dropped.
	maxReplies = 64 << 10
)

// replyRoute leads answers from the account of a service to the requestor.
type replyRoute struct {
	in, to *account.Account
	// subject is the request's original reply subject, in the account to.
	subject string
	// many means that the route stays valid for several answers, until an empty answer or, with
	// untilStatus, a status. Each answer has to come within threshold of the previous one.
	many, untilStatus bool
	threshold         time.Duration
	prefix            string // prefix of name; empty selects replies.prefix
	tail              string // suffix of name, which the service parses
	latency           *measurement

	name  string
	until time.Time
	index int // index in the heap
}

// replies holds the reply subjects that requests were given when they entered another account. They
// have the form <prefix><token>[<tail>], where the prefix is unique to this node.
type replies struct {
	clock  base.Clock
	node   string // a random word
	prefix string // prefix of all names: _R_.<node>.

	mu     sync.Mutex
	byName map[string]*replyRoute
	ending replyHeap
}

func (p *replies) init(clock base.Clock) {
	p.clock = clock
	p.node = token()
	p.prefix = replyPrefix + p.node + "."
	p.byName = make(map[string]*replyRoute)
}

// token returns a random word that cannot be guessed, because any client that knows a reply subject
// may answer.
func token() string {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return strconv.FormatUint(binary.LittleEndian.Uint64(b[:]), 36)
}

// add registers a route and returns the subject for its answers.
func (p *replies) add(e *replyRoute) string {
	now := p.clock.Now()
	e.until = now.Add(e.threshold)
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.ending) > 0 && (len(p.ending) >= maxReplies || !p.ending[0].until.After(now)) {
		first := p.ending[0]
		p.removeLocked(first)
		if first.until.After(now) {
			first.latency.abandon()
		}
	}
	e.prefix = cmp.Or(e.prefix, p.prefix)
	for e.name = e.prefix + token() + e.tail; p.byName[e.name] != nil; {
		e.name = e.prefix + token() + e.tail
	}
	p.byName[e.name] = e
	heap.Push(&p.ending, e)
	return e.name
}

// makes reports whether subj is a reply subject that this node has created for an import.
func (im *importing) makes(subj string) bool {
	return im != nil && (strings.HasPrefix(subj, im.replies.prefix) || strings.HasPrefix(subj, im.pulls.prefix))
}

// requestor returns the account that answers on the reply subject name go to, and their subject
// there. The account is nil if the route no longer lets answers through.
func (im *importing) requestor(in *account.Account, name string) (*account.Account, string) {
	if to, reply := im.verify(in.Name(), name); reply != "" && to == "" {
		return in, reply
	}
	return im.importer(in.Name(), name)
}

// importer is requestor for the requests of other accounts.
func (im *importing) importer(in, name string) (*account.Account, string) {
	if im == nil {
		return nil, ""
	}
	p := &im.replies
	now := p.clock.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if e := p.byName[name]; e != nil && e.in.Name() == in && e.until.After(now) {
		return e.to, e.subject
	}
	return nil, ""
}

// lookUp finds the route of an answer that was published in an account.
func (p *replies) lookUp(name string, in *account.Account, m *Msg) (e *replyRoute, ok bool) {
	now := p.clock.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	e = p.byName[name]
	if e == nil || e.in.Name() != in.Name() {
		return nil, false
	}
	inTime := e.until.After(now)
	if !inTime || e.isLast(m) {
		p.removeLocked(e)
		return e, inTime
	}
	e.until = now.Add(e.threshold)
	heap.Fix(&p.ending, e.index)
	return e, true
}

// isLast reports whether m is the last answer.
func (e *replyRoute) isLast(m *Msg) bool {
	if !e.many || len(m.Payload) > 0 {
		return !e.many
	}
	if code, _, ok := wire.Status(m.Header); ok {
		return code != 100
	}
	return !e.untilStatus && len(m.Header) == 0
}

// latency finds the measurement of a request by its reply subject; nil if there is none.
func (im *importing) latency(name string) *measurement {
	if im == nil {
		return nil
	}
	im.replies.mu.Lock()
	defer im.replies.mu.Unlock()
	if e := im.replies.byName[name]; e != nil {
		return e.latency
	}
	return nil
}

// drop removes a route if it is still there.
func (p *replies) drop(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e := p.byName[name]; e != nil {
		p.removeLocked(e)
	}
}

func (p *replies) removeLocked(e *replyRoute) {
	heap.Remove(&p.ending, e.index)
	delete(p.byName, e.name)
}

// replyHeap is ordered by the time at which routes expire.
type replyHeap []*replyRoute

func (h replyHeap) Len() int           { return len(h) }
func (h replyHeap) Less(i, j int) bool { return h[i].until.Before(h[j].until) }
func (h replyHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *replyHeap) Push(x any) {
	e := x.(*replyRoute)
	e.index = len(*h)
	*h = append(*h, e)
}

func (h *replyHeap) Pop() any {
	last := len(*h) - 1
	e := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return e
}
