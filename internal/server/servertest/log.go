package servertest

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/internal/base"
)

// shownLines is how many of the servers' last log lines a test shows when it fails.
const shownLines = 200

// clusterLog keeps the log lines of all servers of a test, in their order.
type clusterLog struct {
	mu    sync.Mutex
	lines []string
}

// newClusterLog returns a log that is shown at the end of a test that has failed.
func newClusterLog(t testing.TB) *clusterLog {
	l := new(clusterLog)
	t.Cleanup(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if t.Failed() {
			t.Logf("the servers logged:\n%s", strings.Join(l.lines[max(len(l.lines)-shownLines, 0):], "\n"))
		}
	})
	return l
}

// Logged counts the lines of all servers' logs that contain a text. Debug lines do not count,
// so that a test has the same result with -v.
func (c *Cluster) Logged(text string) (lines int) {
	c.log.mu.Lock()
	defer c.log.mu.Unlock()
	for _, line := range c.log.lines {
		if strings.Contains(line, text) && !strings.Contains(line, " [DBG] ") {
			lines++
		}
	}
	return lines
}

// serverLog is the logger of one server. It keeps debug lines only with go test -v.
type serverLog struct {
	base.NopLogger
	all  *clusterLog
	name string
}

func (l serverLog) Noticef(format string, args ...any) { l.add("INF", format, args) }
func (l serverLog) Warnf(format string, args ...any)   { l.add("WRN", format, args) }
func (l serverLog) Errorf(format string, args ...any)  { l.add("ERR", format, args) }

func (l serverLog) Debugf(format string, args ...any) {
	if testing.Verbose() {
		l.add("DBG", format, args)
	}
}

func (l serverLog) add(level, format string, args []any) {
	line := fmt.Sprintf("%s %s [%s] %s", time.Now().Format("04:05.0000"), l.name, level, fmt.Sprintf(format, args...))
	l.all.mu.Lock()
	defer l.all.mu.Unlock()
	l.all.lines = append(l.all.lines, line)
}
