package fair

import (
	"strings"
	"testing"
	"testing/synctest"
)

// Accounts take turns, and each account's work stays in order.
func TestAccountsTakeTurns(t *testing.T) {
	q := NewQueue[func()](100, 1)
	var got []string
	for _, name := range strings.Fields("a1 a2 a3 b1 b2 c1") {
		q.Push(name[:1], func() { got = append(got, name) })
	}
	q.Work(func(f func()) {
		f()
		if q.Len() == 0 {
			q.Close()
		}
	})
	if order := strings.Join(got, " "); order != "a1 b1 c1 a2 b2 a3" {
		t.Errorf("the order is %s", order)
	}
	if len(q.line.accounts) > 0 {
		t.Errorf("%d accounts are remembered", len(q.line.accounts))
	}
}

// An account that fills the queue and whose work never ends leaves room and a worker for another.
func TestOneAccountLeavesRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, workers = 1000, 4
		q, end := NewQueue[func()](limit, workers-1), make(chan struct{})
		defer close(end)
		defer q.Close()
		for range workers {
			go q.Work(func(f func()) { f() })
		}
		taken := 0
		for q.Push("careless", func() { <-end }) {
			taken++
			synctest.Wait()
		}
		done := false
		q.Push("other", func() { done = true })
		synctest.Wait()
		if taken != limit+workers-1 || !done {
			t.Errorf("%d functions of one account were taken; the other account's has run: %v", taken, done)
		}
	})
}
