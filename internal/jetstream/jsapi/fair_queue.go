package jsapi

import "sync"

// fairQueue hands work to a pool of workers. Accounts take turns, and the work of one account stays
// in order. So an account that sends many slow requests delays mainly itself.
type fairQueue struct {
	limit int // waiting functions of all accounts, apart from each account's reserve
	share int // workers that one account may occupy

	mu       sync.Mutex
	cond     sync.Cond
	accounts map[string]*accountWork // the accounts that have waiting or running work
	turns    []*accountWork          // the accounts whose next function may start, in order
	waiting  int
	closed   bool
}

// accountWork is one account's part of a fairQueue.
type accountWork struct {
	name    string
	waiting []func()
	running int
	inTurns bool
}

// accountReserve is how many functions of an account may wait although others have filled the
// queue.
const accountReserve = 100

func newFairQueue(limit, share int) *fairQueue {
	q := &fairQueue{limit: limit, share: share, accounts: map[string]*accountWork{}}
	q.cond.L = &q.mu
	return q
}

// push adds work for an account. It returns false if the queue is full.
func (q *fairQueue) push(account string, f func()) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	a := q.accounts[account]
	if a == nil {
		a = &accountWork{name: account}
		q.accounts[account] = a
	}
	if q.waiting >= q.limit && len(a.waiting) >= min(q.limit, accountReserve) {
		return false
	}
	a.waiting = append(a.waiting, f)
	q.waiting++
	q.lineUpLocked(a)
	return true
}

// lineUpLocked gives an account a turn after the others, if its next function may start.
func (q *fairQueue) lineUpLocked(a *accountWork) {
	if !a.inTurns && len(a.waiting) > 0 && a.running < q.share {
		a.inTurns = true
		q.turns = append(q.turns, a)
		q.cond.Signal()
	}
}

// work makes the calling goroutine a worker, which passes functions to run until the queue is
// closed.
func (q *fairQueue) work(run func(func())) {
	for a, f := q.next(nil); a != nil; a, f = q.next(a) {
		run(f)
	}
}

// next waits for the next function. last is the account whose function the worker has just run, or
// nil. next returns a nil account when the queue is closed.
func (q *fairQueue) next(last *accountWork) (*accountWork, func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if last != nil {
		last.running--
		if last.running == 0 && len(last.waiting) == 0 {
			delete(q.accounts, last.name)
		}
		q.lineUpLocked(last)
	}
	for len(q.turns) == 0 && !q.closed {
		q.cond.Wait()
	}
	if q.closed {
		return nil, nil
	}
	a := q.turns[0]
	f := a.waiting[0]
	q.turns[0], a.waiting[0] = nil, nil
	q.turns, a.waiting, a.inTurns = q.turns[1:], a.waiting[1:], false
	q.waiting--
	a.running++
	q.lineUpLocked(a)
	return a, f
}

// close ends the workers, even if work is left.
func (q *fairQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.cond.Broadcast()
}
