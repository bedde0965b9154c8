package weir

import (
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"weir/internal/config"
	"weir/internal/host/logging"
)

// Logger takes the server's log lines. Many goroutines call it at once, and each waits for it.
// Debugf and Tracef are called only while debug and trace are on.
type Logger interface {
	Noticef(format string, args ...any)
	Warnf(format string, args ...any)
	Errorf(format string, args ...any)
	Debugf(format string, args ...any)
	Tracef(format string, args ...any)
}

// serverLog passes log lines on to a Logger. It drops debug and trace lines unless the current
// configuration enables them.
type serverLog struct {
	Logger
	own          *logging.Logger // the same as Logger if the program gave none, and otherwise nil
	debug, trace atomic.Bool
}

// newServerLog returns the log of a server, and logs the configuration's warnings to it. given may
// be nil.
func newServerLog(given Logger, cfg *config.Config) *serverLog {
	l := &serverLog{Logger: given}
	if given == nil {
		l.own, _ = logging.New(logging.Options{Writer: io.Discard}) // opens nothing
		l.Logger = l.own
	}
	// Warnings about keys without effect go to stderr even if the program has set up no log.
	if err := l.update(cfg); err != nil {
		fmt.Fprintf(os.Stderr, "weir: the server runs without a log: %v\n", err)
	} else if given == nil && !hasDestination(&cfg.Log) {
		for _, w := range ignoredKeys(cfg, false) {
			fmt.Fprintf(os.Stderr, "weir: %s\n", w)
		}
	}
	for _, w := range cfg.Warnings {
		l.Warnf("%s", w)
	}
	return l
}

func hasDestination(l *config.Log) bool { return l.File != "" || l.Syslog || l.RemoteSyslog != "" }

// update applies a configuration. After an error nothing has changed.
func (l *serverLog) update(cfg *config.Config) error {
	if l.own != nil {
		if err := l.own.Update(cfg.LogOptions()); err != nil {
			return err
		}
	}
	l.debug.Store(cfg.Log.Debug)
	l.trace.Store(cfg.Log.Traces())
	return nil
}

func (l *serverLog) close() {
	if l.own != nil {
		l.own.Close()
	}
}

func (l *serverLog) Debugf(format string, args ...any) {
	if l.debug.Load() {
		l.Logger.Debugf(format, args...)
	}
}

func (l *serverLog) Tracef(format string, args ...any) {
	if l.trace.Load() {
		l.Logger.Tracef(format, args...)
	}
}
