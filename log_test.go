package weir_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"weir"
	"weir/internal/host/virtual/virtualtest"
)

func TestDebugLinesFollowConfiguration(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		file := newConfigFile(t, "debug: false")
		opts := weir.Options{ConfigFile: string(file), DontListen: true, JetStream: true, InMemory: true}
		e := start(t, opts).ready()
		want := func(debug, trace bool) {
			t.Helper()
			e.inProcess().Close()
			synctest.Wait()
			if debugged, traced := e.log.with("DBG "), e.log.with("TRC "); len(debugged) > 0 != debug || len(traced) > 0 != trace {
				t.Errorf("the logger got %q and %q", debugged, traced)
			}
		}
		want(false, false)
		file.write(t, "trace: true")
		if err := e.Reload(); err != nil {
			t.Fatal(err)
		}
		want(false, true)
		file.write(t, "debug: false")
		opts.Debug = true
		e = start(t, opts).ready()
		want(true, false)
	})
}

func TestKeysWithoutEffect(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		text := fmt.Sprintf("pid_file: %q\nports_file_dir: %q\nprof_port: -1\nprof_block_rate: 1\nlog_file: %q",
			filepath.Join(dir, "pid"), dir, filepath.Join(dir, "log"))
		e := start(t, weir.Options{Config: text, DontListen: true})
		for i, key := range []string{"pid_file", "ports_file_dir", "prof_port", "prof_block_rate", "log_file"} {
			if want := fmt.Sprintf("WRN Options.Config:%d: key %q has no effect", i+1, key); len(e.log.with(want)) != 1 {
				t.Errorf("%q is not in %q", want, e.log.with("WRN "))
			}
		}
		wantEntries(t, dir, 0)
	})
}

func TestLogWithoutLogger(t *testing.T) {
	dir := t.TempDir()
	stderr, err := os.Create(filepath.Join(dir, "stderr"))
	if err != nil {
		t.Fatal(err)
	}
	defer func(was *os.File) { os.Stderr = was; stderr.Close() }(os.Stderr)
	os.Stderr = stderr
	logTo := func(name string) string { return fmt.Sprintf("log_file: %q", filepath.Join(dir, name)) }
	for _, texts := range [][]string{{"debug: true"}, {logTo("first"), logTo("second")}, {"prof_port: -1"}, {logTo("missing/log")}} {
		virtualtest.Run(t, func(t *testing.T) {
			file := newConfigFile(t, texts[0])
			srv, err := weir.New(weir.Options{ConfigFile: string(file), DontListen: true})
			if err != nil {
				t.Fatal(err)
			}
			defer srv.Shutdown()
			if err := srv.Start(); err != nil {
				t.Fatal(err)
			}
			for _, text := range texts[1:] {
				file.write(t, text)
				if err := srv.Reload(); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
	for name, want := range map[string][]string{
		"first":  {"[INF] Server is ready"},
		"second": {"[INF] Server Exiting.."},
		"stderr": {`key "prof_port" has no effect`, "the server runs without a log: open the log file"},
	} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		for _, line := range want {
			if err != nil || !strings.Contains(string(text), line) {
				t.Errorf("%s lacks %q: %s, %v", name, line, text, err)
			}
		}
		if name == "stderr" && strings.Count(string(text), "\n") != len(want) {
			t.Errorf("standard error has other lines:\n%s", text)
		}
	}
}
