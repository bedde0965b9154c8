// Package logging writes the server's log: lines like nats-server's to standard
// error or to a file that can be reopened and that rotates at a size.
//
//	[4711] 2026/11/23 12:00:00.000000 [INF] Server is ready
package logging

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
)

// Options say which lines are logged, and where they go.
type Options struct {
	Debug bool
	Trace bool
	Time  bool // timestamps on lines
	UTC   bool // timestamps in UTC
	// JSON makes each line an object, with the field names of package slog. Server is its field
	// server; empty is the name of the machine.
	JSON   bool
	Server string
	// File is the path that is appended to. Empty: lines go to Writer, and without
	// one to standard error.
	File   string
	Writer io.Writer
	// Syslog sends lines to this machine's syslog daemon, or on Windows to the event log.
	// RemoteSyslog sends them to the daemon at a URL. File takes precedence over both.
	Syslog       bool
	RemoteSyslog string
	// SizeLimit is the size in bytes above which File is rotated; 0 is never.
	SizeLimit int64
	// MaxFiles is how many files are kept, File included; 0 is all.
	MaxFiles int
	Clock    base.Clock // nil is the system's
}

// Logger is a base.Logger. All methods may be called from any goroutine.
type Logger struct {
	pid          string
	debug, trace atomic.Bool // copies of the fields in opts, readable without the lock

	mu     sync.Mutex
	opts   Options
	out    *outlet
	syslog daemon // nil: lines go to out

	// files is held while log files are opened or renamed. Lock it before mu.
	files sync.Mutex
}

// daemon is a system service that receives log lines.
type daemon interface {
	write(level, text string)
	close()
}

var _ base.Logger = (*Logger)(nil)

// New opens the log.
func New(opts Options) (*Logger, error) {
	if opts.Clock == nil {
		opts.Clock = base.SystemClock
	}
	l := &Logger{pid: strconv.Itoa(os.Getpid())}
	if err := l.Update(opts); err != nil {
		return nil, err
	}
	return l, nil
}

// Update applies new options. Writer and Clock keep their old values if they are nil. If the file
// cannot be opened, nothing changes.
func (l *Logger) Update(opts Options) error {
	l.files.Lock()
	defer l.files.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	old := l.opts
	if opts.Clock == nil {
		opts.Clock = old.Clock
	}
	if opts.Writer == nil {
		opts.Writer = old.Writer
	}
	out := l.out
	switch {
	case opts.File == "" && (opts.Syslog || opts.RemoteSyslog != ""):
		if err := l.useSyslogLocked(opts); err != nil {
			return err
		}
		out = nil
	case opts.File == "":
		if out == nil || out.isFile {
			out = &outlet{log: l, clock: opts.Clock, to: opts.Writer}
			if opts.Writer == nil {
				out.to = os.Stderr
			}
		}
	case out == nil || opts.File != old.File:
		file, err := l.open(opts.File, opts.Clock)
		if err != nil {
			return err
		}
		out = file
	}
	l.opts = opts
	if out != nil {
		l.closeSyslogLocked()
	}
	l.replaceLocked(out)
	l.debug.Store(opts.Debug)
	l.trace.Store(opts.Trace)
	return nil
}

// replaceLocked sends further lines to another outlet.
func (l *Logger) replaceLocked(out *outlet) {
	if l.out != nil && l.out != out {
		l.out.end()
	}
	l.out = out
}

func (l *Logger) useSyslogLocked(opts Options) error {
	if l.syslog != nil && opts.RemoteSyslog == l.opts.RemoteSyslog {
		return nil
	}
	var s daemon
	var err error
	if opts.RemoteSyslog != "" {
		s, err = openRemoteSyslog(opts.RemoteSyslog, opts.Clock)
	} else {
		s, err = openSystemLog(opts.Clock)
	}
	if err != nil {
		return err
	}
	l.closeSyslogLocked()
	l.syslog = s
	return nil
}

func (l *Logger) closeSyslogLocked() {
	if l.syslog != nil {
		l.syslog.close()
		l.syslog = nil
	}
}

// open returns the outlet that appends to a file.
func (l *Logger) open(path string, clock base.Clock) (*outlet, error) {
	f, size, err := openFile(path)
	if err != nil {
		return nil, err
	}
	return &outlet{log: l, clock: clock, isFile: true, to: f, file: f, size: size}, nil
}

func openFile(path string) (f *os.File, size int64, err error) {
	f, err = openToAppend(path)
	if err != nil {
		return nil, 0, fmt.Errorf("open the log file: %w", err)
	}
	info, err := f.Stat()
	if err != nil {
		f.Close()
		return nil, 0, fmt.Errorf("open the log file: %w", err)
	}
	return f, info.Size(), nil
}

// Reopen opens the log file again, so that a file that was moved away gets no more lines. It does
// nothing when lines do not go to a file.
func (l *Logger) Reopen() error {
	opts := l.options()
	if opts.File == "" {
		return nil
	}
	l.files.Lock()
	defer l.files.Unlock()
	out, err := l.open(opts.File, opts.Clock)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.replaceLocked(out)
	return nil
}

func (l *Logger) options() Options {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.opts
}

// Close waits a moment for lines that are not written yet. Later ones are dropped, unless they go
// to standard error.
func (l *Logger) Close() {
	l.mu.Lock()
	l.closeSyslogLocked()
	out := l.out
	l.mu.Unlock()
	if out == nil {
		return
	}
	out.drain()
	if out.isFile {
		out.end()
	}
}

func (l *Logger) Noticef(format string, args ...any) { l.write("[INF] ", format, args) }
func (l *Logger) Warnf(format string, args ...any)   { l.write("[WRN] ", format, args) }
func (l *Logger) Errorf(format string, args ...any)  { l.write("[ERR] ", format, args) }

// Fatalf writes a line that says why the process is about to end. Ending it is
// up to the caller.
func (l *Logger) Fatalf(format string, args ...any) { l.write("[FTL] ", format, args) }

func (l *Logger) Debugf(format string, args ...any) {
	if l.debug.Load() {
		l.write("[DBG] ", format, args)
	}
}

func (l *Logger) Tracef(format string, args ...any) {
	if l.trace.Load() {
		l.write(traceLevel, format, args)
	}
}

func (l *Logger) write(level, format string, args []any) {
	l.mu.Lock()
	if l.syslog != nil && l.opts.JSON {
		l.syslog.write(level, string(l.opts.line(l.pid, level, format, args...)))
	} else if l.syslog != nil {
		l.syslog.write(level, text(level, format, args))
	}
	if l.syslog != nil || l.out == nil {
		l.mu.Unlock()
		return
	}
	out := l.out
	written := out.put(l.opts.line(l.pid, level, format, args...))
	l.mu.Unlock()
	out.await(written) // without the lock, so that other callers' lines can join the next write
}

func (opts *Options) line(pid, level, format string, args ...any) []byte {
	var now time.Time
	if opts.Time {
		now = opts.Clock.Now()
		if opts.UTC {
			now = now.UTC()
		}
	}
	if opts.JSON {
		return opts.object(now, level, text(level, format, args))
	}
	b := append([]byte{'['}, pid...)
	b = append(b, "] "...)
	if opts.Time {
		b = now.AppendFormat(b, "2006/01/02 15:04:05.000000 ")
	}
	b = append(b, level...)
	b = append(b, text(level, format, args)...)
	return append(b, '\n')
}
