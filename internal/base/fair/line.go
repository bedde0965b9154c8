// Package fair shares workers among accounts. Accounts take turns, the work of one account starts
// in order, and one account occupies only its share of the workers. So an account that causes much
// work, or slow work, delays mainly itself.
package fair

import "weir/internal/base"

// Line decides which item starts next. It is not safe for concurrent use; see Queue.
type Line[T any] struct {
	// Share is how many items of one account may run at a time.
	Share int

	accounts map[string]*accountWork[T] // the accounts that have waiting or running items
	turns    []*accountWork[T]          // the accounts whose next item may start, in order
	waiting  int
	spare    *accountWork[T] // saves an allocation for each item of a line that is mostly empty
}

// accountWork is one account's part of a Line.
type accountWork[T any] struct {
	name    string
	waiting []T
	// bulk are the items of PushBulk that are not in waiting yet. At most one is there, and
	// untilBulk is its position plus 1, or 0.
	bulk      []T
	untilBulk int
	running   int
	inTurns   bool
}

// Push adds an item of an account.
func (l *Line[T]) Push(account string, item T) {
	a := l.workOf(account)
	a.waiting = append(a.waiting, item)
	l.waiting++
	l.lineUp(a)
}

// PushBulk adds an item that will take long. Such items join the account's others one at a time, so
// that each of those waits for only one of them to start.
func (l *Line[T]) PushBulk(account string, item T) {
	a := l.workOf(account)
	a.bulk = append(a.bulk, item)
	a.admitBulk()
	l.waiting++
	l.lineUp(a)
}

func (a *accountWork[T]) admitBulk() {
	if a.untilBulk == 0 && len(a.bulk) > 0 {
		a.waiting = append(a.waiting, shift(&a.bulk))
		a.untilBulk = len(a.waiting)
	}
}

func (l *Line[T]) workOf(account string) *accountWork[T] {
	a := l.accounts[account]
	if a == nil {
		a, l.spare = l.spare, nil
		if a == nil {
			a = new(accountWork[T])
		}
		a.name = account
		base.Put(&l.accounts, account, a)
	}
	return a
}

// lineUp gives an account a turn after the others, if its next item may start.
func (l *Line[T]) lineUp(a *accountWork[T]) {
	if !a.inTurns && len(a.waiting) > 0 && a.running < l.Share {
		a.inTurns = true
		l.turns = append(l.turns, a)
	}
}

// Ready reports whether an item may start.
func (l *Line[T]) Ready() bool { return len(l.turns) > 0 }

// Start takes the next item, which counts as running until Done. The line must be Ready.
func (l *Line[T]) Start() (account string, item T) {
	a := shift(&l.turns)
	item = shift(&a.waiting)
	a.untilBulk = max(a.untilBulk-1, 0)
	a.admitBulk()
	l.waiting--
	a.running++
	a.inTurns = false
	l.lineUp(a)
	return a.name, item
}

// Done ends a running item of an account.
func (l *Line[T]) Done(account string) {
	a := l.accounts[account]
	a.running--
	l.lineUp(a)
	if a.running == 0 && len(a.waiting) == 0 {
		delete(l.accounts, account)
		l.spare = a
	}
}

// IsIdle reports whether no item waits or runs.
func (l *Line[T]) IsIdle() bool { return len(l.accounts) == 0 }

// shift removes the first element of a list. The last element leaves its memory to the next one.
func shift[E any](list *[]E) E {
	first := (*list)[0]
	clear((*list)[:1])
	if len(*list) == 1 {
		*list = (*list)[:0]
	} else {
		*list = (*list)[1:]
	}
	return first
}
