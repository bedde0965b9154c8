package logging

import (
	"encoding/json"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weir/internal/base/basetest"
)

type jsonLine struct {
	Time               time.Time
	Level, Server, Msg string
}

func parseLine(t *testing.T, text string) (l jsonLine) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &l); err != nil || l.Time.IsZero() || l.Server != "n1" {
		t.Fatalf("%q: %v", text, err)
	}
	return l
}

func TestJSONInFilesThatRotate(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	l, err := New(Options{JSON: true, Server: "n1", Time: true, File: path, SizeLimit: 1000})
	if err != nil {
		t.Fatal(err)
	}
	l.Warnf("user %s", `","level":"ERROR"}`+"\n{\xff")
	l.Errorf("a stack\n%s", strings.Repeat("frame\n", 200))
	l.Close()
	rotated, err := rotatedFiles(path)
	if err != nil || len(rotated) != 1 {
		t.Fatal(rotated, err)
	}
	var got []jsonLine
	for line := range strings.Lines(read(t, rotated[0]) + read(t, path)) {
		got = append(got, parseLine(t, line))
	}
	if len(got) != 3 || got[0].Level != "WARN" || !strings.HasPrefix(got[0].Msg, `user ","level":"ERROR"}\n{`) ||
		got[1].Level != "ERROR" || !strings.HasPrefix(got[2].Msg, "Rotated log") {
		t.Errorf("%+v", got)
	}
}

func TestJSONInSyslog(t *testing.T) {
	daemon, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer daemon.Close()
	l, err := New(Options{JSON: true, Server: "n1", Time: true, RemoteSyslog: "udp://" + daemon.LocalAddr().String()})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	l.Noticef("line %d", 1)
	daemon.SetReadDeadline(time.Now().Add(basetest.Patience))
	b := make([]byte, 1000)
	n, _, err := daemon.ReadFrom(b)
	if err != nil {
		t.Fatal(err)
	}
	head, object, _ := strings.Cut(string(b[:n]), "]: ")
	if got := parseLine(t, object); !strings.HasPrefix(head, "<5>") || got.Level != "INFO" || got.Msg != "line 1" {
		t.Errorf("%q", b[:n])
	}
}
