package operator

import (
	"time"

	"weir/internal/base"
)

// An account that is needed and cannot be found is looked up again, with longer and longer pauses.
const (
	firstExpectPause = time.Second
	maxExpectPause   = time.Minute
)

// expectation is an account that is needed in the background: by a stored stream, a client of
// another server, or an import.
type expectation struct {
	pause time.Duration
	timer base.Timer // nil during a lookup
}

// Expect implements account.Source.
func (a *Authority) Expect(key string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stopped || a.expected[key] != nil {
		return
	}
	a.expected[key] = &expectation{pause: firstExpectPause}
	a.fetches.Go(func() { a.seek(key) })
}

// seek looks up an expected account, and schedules another attempt if that fails.
func (a *Authority) seek(key string) {
	var err error
	if a.loaded(key) == nil { // no other lookup has loaded the account
		err = a.Load(a.ctx, key)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	e := a.expected[key]
	if err == nil || a.stopped {
		delete(a.expected, key)
		return
	}
	if e.pause == firstExpectPause {
		a.cfg.Logger.Warnf("Account [%s] is needed and cannot be loaded yet: %v", key, err)
	}
	e.timer = a.cfg.Clock.AfterFunc(e.pause, func() { a.seekAgain(key) })
	e.pause = min(2*e.pause, maxExpectPause)
}

func (a *Authority) seekAgain(key string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stopped {
		return
	}
	a.expected[key].timer = nil
	a.fetches.Go(func() { a.seek(key) })
}

// Lacks reports whether an account was deleted, or is expected and a lookup has failed.
func (a *Authority) Lacks(key string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if l := a.accounts[key]; l != nil {
		return l.deleted
	}
	e := a.expected[key]
	return e != nil && e.pause > firstExpectPause
}
