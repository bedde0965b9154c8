package logging

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"weir/internal/base"
)

// steppingClock advances by a second each time it is read.
type steppingClock struct {
	base.Clock
	now time.Time
}

func (c *steppingClock) Now() time.Time {
	c.now = c.now.Add(time.Second)
	return c.now
}

func newClock() *steppingClock {
	return &steppingClock{base.SystemClock, time.Date(2026, 11, 23, 12, 0, 0, 0, time.UTC)}
}

func TestLines(t *testing.T) {
	var buf bytes.Buffer
	l, err := New(Options{Time: true, UTC: true, Debug: true, Writer: &buf, Clock: newClock()})
	if err != nil {
		t.Fatal(err)
	}
	l.Noticef("ready on %d", 4222)
	l.Warnf("w\n")
	l.Errorf("e")
	l.Fatalf("f")
	l.Debugf("d")
	l.Tracef("not shown")
	got := regexp.MustCompile(`(?m)^\[\d+\]`).ReplaceAllString(buf.String(), "[pid]")
	want := `[pid] 2026/11/23 12:00:01.000000 [INF] ready on 4222
[pid] 2026/11/23 12:00:02.000000 [WRN] w
[pid] 2026/11/23 12:00:03.000000 [ERR] e
[pid] 2026/11/23 12:00:04.000000 [FTL] f
[pid] 2026/11/23 12:00:05.000000 [DBG] d
`
	if got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestLinesWithoutTime(t *testing.T) {
	var buf bytes.Buffer
	l, err := New(Options{Writer: &buf})
	if err != nil {
		t.Fatal(err)
	}
	l.Noticef("text")
	if !strings.HasSuffix(buf.String(), "] [INF] text\n") {
		t.Errorf("got %q", buf.String())
	}
	if err := l.Reopen(); err != nil {
		t.Error(err)
	}
	l.Close()
}

func TestReopen(t *testing.T) {
	path := filepath.Join(t.TempDir(), "weir.log")
	l, err := New(Options{File: path})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	l.Noticef("one")
	if err := os.Rename(path, path+".old"); err != nil {
		t.Fatal(err)
	}
	l.Noticef("two")
	if err := l.Reopen(); err != nil {
		t.Fatal(err)
	}
	l.Noticef("three")
	if got := read(t, path+".old"); !strings.Contains(got, "one") || !strings.Contains(got, "two") {
		t.Errorf("old file: %q", got)
	}
	if got := read(t, path); strings.Count(got, "\n") != 1 || !strings.Contains(got, "three") {
		t.Errorf("new file: %q", got)
	}
}

// TestUpdate checks that an update can switch the log to another file or back to the writer, and
// that the destination stays the same if the new file cannot be opened.
func TestUpdate(t *testing.T) {
	var buf bytes.Buffer
	dir := t.TempDir()
	first, second, absent := filepath.Join(dir, "first"), filepath.Join(dir, "second"), filepath.Join(dir, "absent", "l")
	l, err := New(Options{File: first, Writer: &buf})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	l.Debugf("not shown")
	l.Noticef("one")
	for _, opts := range []Options{{File: second, Debug: true}, {File: absent}, {}} {
		if err := l.Update(opts); (err != nil) != (opts.File == absent) {
			t.Errorf("%+v: %v", opts, err)
		}
		l.Debugf("two")
		l.Noticef("three")
	}
	for what, c := range map[string]struct{ got, want string }{
		"first": {read(t, first), "one"}, "second": {read(t, second), "two three two three"}, "writer": {buf.String(), "three"},
	} {
		if got := regexp.MustCompile(`(?m)^\[.*\] (.*)\n`).ReplaceAllString(c.got, "$1 "); strings.TrimSpace(got) != c.want {
			t.Errorf("%s: got %q, want %q", what, got, c.want)
		}
	}
}

func TestRotate(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "we[i]r.log")
	l, err := New(Options{File: path, SizeLimit: 200, MaxFiles: 3, Clock: newClock()})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for range 20 {
		l.Noticef("%s", strings.Repeat("x", 150))
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if len(entries) != 3 {
		t.Errorf("got %d files, want 3: %v", len(entries), entries)
	}
	if got := read(t, path); !strings.Contains(got, "Rotated log") {
		t.Errorf("the file starts with %q", got)
	}
}

// stuckWriter blocks all writes until release is closed.
type stuckWriter struct {
	release chan struct{}
	got     bytes.Buffer
}

func (w *stuckWriter) Write(p []byte) (int, error) {
	<-w.release
	return w.got.Write(p)
}

// TestCallersContinueWhenTheLogHangs blocks the writer. Callers continue, and the log says later
// how many lines are missing.
func TestCallersContinueWhenTheLogHangs(t *testing.T) {
	w := &stuckWriter{release: make(chan struct{})}
	l, err := New(Options{Writer: w})
	if err != nil {
		t.Fatal(err)
	}
	long := strings.Repeat("x", 1000)
	for range 3000 {
		l.Noticef("%s", long)
	}
	close(w.release)
	l.Close()
	l.Noticef("again")
	got := w.got.String()
	kept := strings.Count(got, long)
	if kept < 1000 || !strings.Contains(got, fmt.Sprintf("[WRN] %d lines are missing here", 3000-kept)) || !strings.HasSuffix(got, "again\n") {
		t.Errorf("%d lines were kept, behind them: %s", kept, got[strings.LastIndex(got, long)+len(long):])
	}
}

func TestOpenFails(t *testing.T) {
	if _, err := New(Options{File: filepath.Join(t.TempDir(), "absent", "l")}); err == nil {
		t.Error("no error for a directory that is absent")
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestTextOfClientsStaysOnItsLine(t *testing.T) {
	long := strings.Repeat("a", 3000)
	for _, c := range []struct{ level, format, arg, want string }{
		{"[ERR] ", "Stream %s: gone", "a\r\n[1] [INF] forged\x1b[2J", `Stream a\r\n[1] [INF] forged\x1b[2J: gone`},
		{"[ERR] ", "%s", "größe\tgleich", "größe\tgleich"},
		{"[ERR] ", "panic\n%s", "a\nb" + long + long, "panic\na\nb" + long + long},
		{"[WRN] ", "%s!", long + long, long[:2048] + "[1905 bytes left out]" + long[:2047] + "!"},
		{traceLevel, "%s", long + long, long + long},
	} {
		if got := string((&Options{}).line("1", c.level, c.format, c.arg)); got != "[1] "+c.level+c.want+"\n" {
			t.Errorf("%q with %.40q is %.200q", c.format, c.arg, got)
		}
	}
}

func TestOnlyRotatedFilesArePruned(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"a[1].log", "a[1].log.2030.01.31", "a1.log.2030.01.31", "a[1].log.old"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if list, err := rotatedFiles(filepath.Join(dir, "a[1].log")); len(list) != 1 || filepath.Base(list[0]) != "a[1].log.2030.01.31" {
		t.Errorf("%q, %v", list, err)
	}
}
