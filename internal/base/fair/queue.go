package fair

import "sync"

// Queue hands the items of a Line to a pool of workers. It is safe for concurrent use.
type Queue[T any] struct {
	limit int

	mu     sync.Mutex
	cond   sync.Cond
	line   Line[T]
	closed bool
}

// accountReserve is how many items of an account may wait although others have filled the queue.
const accountReserve = 100

// NewQueue returns a queue in which limit items may wait, apart from each account's reserve. One
// account may occupy share workers.
func NewQueue[T any](limit, share int) *Queue[T] {
	q := &Queue[T]{limit: limit, line: Line[T]{Share: share}}
	q.cond.L = &q.mu
	return q
}

// Push adds an item of an account. It returns false if the queue is full.
func (q *Queue[T]) Push(account string, item T) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.line.waiting >= q.limit {
		if a := q.line.accounts[account]; a != nil && len(a.waiting) >= min(q.limit, accountReserve) {
			return false
		}
	}
	q.line.Push(account, item)
	q.signalLocked()
	return true
}

func (q *Queue[T]) signalLocked() {
	if q.line.Ready() {
		q.cond.Signal()
	}
}

// Work makes the calling goroutine a worker, which passes items to run until the queue is closed.
func (q *Queue[T]) Work(run func(T)) {
	q.mu.Lock()
	for !q.closed {
		if !q.line.Ready() {
			q.cond.Wait()
			continue
		}
		account, item := q.line.Start()
		q.signalLocked()
		q.mu.Unlock()
		run(item)
		q.mu.Lock()
		q.line.Done(account)
	}
	q.mu.Unlock()
}

// Len returns the number of waiting items.
func (q *Queue[T]) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.line.waiting
}

// IsIdle reports whether no item waits or runs.
func (q *Queue[T]) IsIdle() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.line.IsIdle()
}

// Close ends the workers, even if items are left.
func (q *Queue[T]) Close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.cond.Broadcast()
}
