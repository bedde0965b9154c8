package base

import "time"

// Clock is a source of time. Pure packages never use a Clock: they get timestamps as fields of the
// entries that they apply.
type Clock interface {
	Now() time.Time
	// Elapsed returns the monotonic time since an arbitrary moment, which is always positive.
	// Setting the clock does not change it. Like timers, it may stand still while the machine
	// sleeps, which then looks like a clock that was set forward.
	Elapsed() time.Duration
	// AfterFunc runs f in its own goroutine after d, unless stopped before.
	AfterFunc(d time.Duration, f func()) Timer
	// NewTicker delivers ticks every d until stopped.
	NewTicker(d time.Duration) Ticker
}

// Timer is a pending AfterFunc.
type Timer interface {
	Stop() bool
	Reset(d time.Duration) bool
}

// Ticker delivers ticks.
type Ticker interface {
	C() <-chan time.Time
	Stop()
}

// SystemClock is the machine's clock (or the virtual one of testing/synctest).
var SystemClock Clock = systemClock{}

type systemClock struct{}

// started is long before the virtual time of tests, which begins in the year 2000.
var started = time.Now().Add(-50 * 365 * 24 * time.Hour)

func (systemClock) Now() time.Time         { return time.Now() }
func (systemClock) Elapsed() time.Duration { return time.Since(started) }
func (systemClock) AfterFunc(d time.Duration, f func()) Timer {
	return time.AfterFunc(d, f)
}
func (systemClock) NewTicker(d time.Duration) Ticker { return systemTicker{time.NewTicker(d)} }

type systemTicker struct{ *time.Ticker }

func (t systemTicker) C() <-chan time.Time { return t.Ticker.C }

// Logger is the server's log. Implementations add time, pid and level.
type Logger interface {
	Noticef(format string, args ...any)
	Warnf(format string, args ...any)
	Errorf(format string, args ...any)
	Debugf(format string, args ...any)
	Tracef(format string, args ...any)
}

// PrefixLogger puts the result of Prefix in front of each line.
type PrefixLogger struct {
	Logger
	Prefix func() string
}

func (l PrefixLogger) Noticef(format string, args ...any) { l.pass(l.Logger.Noticef, format, args) }
func (l PrefixLogger) Warnf(format string, args ...any)   { l.pass(l.Logger.Warnf, format, args) }
func (l PrefixLogger) Errorf(format string, args ...any)  { l.pass(l.Logger.Errorf, format, args) }
func (l PrefixLogger) Debugf(format string, args ...any)  { l.pass(l.Logger.Debugf, format, args) }
func (l PrefixLogger) Tracef(format string, args ...any)  { l.pass(l.Logger.Tracef, format, args) }

func (l PrefixLogger) pass(to func(string, ...any), format string, args []any) {
	to("%s"+format, append([]any{l.Prefix()}, args...)...)
}

// NopLogger drops everything.
type NopLogger struct{}

func (NopLogger) Noticef(string, ...any) {}
func (NopLogger) Warnf(string, ...any)   {}
func (NopLogger) Errorf(string, ...any)  {}
func (NopLogger) Debugf(string, ...any)  {}
func (NopLogger) Tracef(string, ...any)  {}
