package main

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// yamlBlock matches a block of YAML in the manual, which may be indented within a list.
var yamlBlock = regexp.MustCompile("(?ms)^( *)```yaml\n(.*?)^ *```$")

// valuesInManual returns the first block of Helm values on the manual's pages about Kubernetes, and
// the later blocks that add to it. It skips the other blocks, which are resources or parts of them.
func valuesInManual(t *testing.T, isValue map[string]any) (values string, additions []string) {
	t.Helper()
	page, err := os.ReadFile("../docs/kubernetes.md")
	if err != nil {
		t.Fatal(err)
	}
	takeover, err := os.ReadFile("../docs/kubernetes-takeover.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range yamlBlock.FindAllStringSubmatch(string(page)+string(takeover), -1) {
		text := strings.ReplaceAll("\n"+m[2], "\n"+m[1], "\n")
		var block map[string]any
		if err := yaml.Unmarshal([]byte(text), &block); err != nil {
			t.Fatalf("%v in\n%s", err, text)
		}
		for key := range block {
			if _, ok := isValue[key]; ok {
				additions = append(additions, text)
				break
			}
		}
	}
	if len(additions) < 2 {
		t.Fatalf("the page has %d blocks of values", len(additions))
	}
	return additions[0], additions[1:]
}

// withoutVolumes has the lines that the values for pods without volumes replace, and the new ones.
var withoutVolumes = map[string]string{
	`"store_dir": "/data"`:   `"max_file_store": 0`,
	`"max_file_store": 15Gi`: `"max_file_store": 0`,
	`"max_memory_store": 0`:  `"max_memory_store": 512Mi`,
}

// TestManualFitsChart renders the official Helm chart with the values of the manual, and with each
// addition to them. No addition may remove another line of the servers' configuration.
func TestManualFitsChart(t *testing.T) {
	chart := os.Getenv("WEIR_NATS_CHART")
	helm, err := exec.LookPath("helm")
	if err != nil || chart == "" {
		t.Skip("needs helm, and in WEIR_NATS_CHART the folder helm/charts/nats of github.com/nats-io/k8s")
	}
	defaults, err := os.ReadFile(filepath.Join(chart, "values.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	var known map[string]any
	if err := yaml.Unmarshal(defaults, &known); err != nil {
		t.Fatal(err)
	}
	values, additions := valuesInManual(t, known)
	render := func(files ...string) []string {
		args := []string{"template", "nats", chart}
		for i, text := range files {
			name := filepath.Join(t.TempDir(), string(rune('a'+i))+".yaml")
			if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			args = append(args, "--values", name)
		}
		var stderr bytes.Buffer
		cmd := exec.CommandContext(t.Context(), helm, args...)
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%v: %s", err, &stderr)
		}
		return natsConfOf(t, out)
	}
	base := render(values)
	for _, want := range []string{`"password": $APP_PASSWORD`, `"system_account": "SYS"`, `"no_advertise": false`, `"nats://nats-2.nats-headless:6222"`, `"max_file_store": 15Gi`} {
		if !slices.Contains(base, want) {
			t.Errorf("the servers' configuration lacks %s:\n%s", want, strings.Join(base, "\n"))
		}
	}
	for _, addition := range additions {
		conf := render(values, addition)
		for _, line := range base {
			if changed, ok := withoutVolumes[line]; ok && strings.Contains(addition, "fileStore: {enabled: false}") {
				line = changed
			}
			if !slices.Contains(conf, line) && !slices.Contains(conf, strings.Replace(line, "nats://", "tls://", 1)) {
				t.Errorf("the servers' configuration loses %s with\n%s", line, addition)
			}
		}
	}
}

// natsConfOf returns the lines of nats.conf in the rendered chart, without trailing commas.
func natsConfOf(t *testing.T, rendered []byte) (lines []string) {
	t.Helper()
	for d := yaml.NewDecoder(bytes.NewReader(rendered)); ; {
		var doc struct{ Data map[string]string }
		if err := d.Decode(&doc); errors.Is(err, io.EOF) {
			t.Fatal("the chart renders no nats.conf")
		} else if err != nil {
			t.Fatal(err)
		}
		if conf, ok := doc.Data["nats.conf"]; ok {
			for line := range strings.Lines(conf) {
				lines = append(lines, strings.TrimRight(strings.TrimSpace(line), ","))
			}
			return lines
		}
	}
}
