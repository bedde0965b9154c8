package healing

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestScriptOfTheManual replaces all servers with the script of docs/clustering.md. The test plays
// the platform that adds and destroys machines.
func TestScriptOfTheManual(t *testing.T) {
	cli, dir := trial.Need(t, procs.NatsCLI), t.TempDir()
	c := start(t, 3, "")
	c.addStreams(4, jetstream.FileStorage, 4)
	single, err := c.js.CreateStream(c.ctx, jetstream.StreamConfig{Name: "SINGLE", Replicas: 1})
	c.must(err)
	_, err = single.CreateConsumer(c.ctx, jetstream.ConsumerConfig{Durable: "d"})
	c.must(err)
	c.publish("SINGLE")

	urls := filepath.Join(dir, "urls")
	c.must(os.WriteFile(urls, []byte(c.URLs()), 0o600))
	for name, body := range map[string]string{
		"add-machine": "echo ADD; read done", "destroy-machine": "echo DESTROY $1; read done",
		"weir": fmt.Sprintf(`NATS_URL=$(cat urls) %q "$@"`, trial.Weir), "nats": fmt.Sprintf(`NATS_URL=$(cat urls) %q "$@" </dev/null`, cli),
	} {
		c.must(os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+body+"\n"), 0o700))
	}
	text := regexp.MustCompile("#!/bin/sh[^`]*").Find(trial.Must(os.ReadFile("../../docs/clustering.md")))
	script := exec.CommandContext(c.ctx, "sh", "-c", string(text), "replace.sh", "n1", "n2", "n3")
	script.Dir, script.Env = dir, []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "HOME=" + dir, "NATS_USER=sys", "NATS_PASSWORD=pw"}
	done, lines := trial.Must(script.StdinPipe()), bufio.NewScanner(trial.Must(script.StdoutPipe()))
	script.Stderr = script.Stdout
	c.must(script.Start())
	for lines.Scan() {
		switch word, name, _ := strings.Cut(lines.Text(), " "); word {
		case "ADD":
			c.publishers.NextPhase()
			c.join()
			c.must(os.WriteFile(urls, []byte(c.URLs()), 0o600))
		case "DESTROY":
			c.Named(name).Kill()
		default:
			t.Log(lines.Text())
			continue
		}
		fmt.Fprintln(done)
	}
	c.must(script.Wait())
	c.untilStatusSays("3 servers")
	if len(c.Nodes) != 6 {
		t.Errorf("the script has added %d servers", len(c.Nodes)-3)
	}
	c.finish()
	c.checkWaits()
}
