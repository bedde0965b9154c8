package problems

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"weir/internal/base"
)

// seriesBeside has the kinds whose rules read a more exact series than weir_problem, and that
// series as a server with the problem has it.
var seriesBeside = map[Kind]struct {
	name, labels string
	value        int
}{
	DiskFull:         {"weir_store_full", "", 1},
	StreamOffline:    {"weir_stream_has_leader", "", 0},
	StreamLeaderless: {"weir_stream_has_leader", "", 0},
	BackupsFail:      {"weir_stream_unsaved_since_timestamp_seconds", "", 1},
	Certificate:      {"weir_certificate_expiry_timestamp_seconds", "", 86400},
	ConsumerStalled:  {"weir_stream_consumers", `state="acks_full"`, 1},
	ConsumerUnused:   {"weir_stream_consumers", `state="no_client"`, 1},
}

// TestEachKindHasAnAlert gives each problem a cluster of its own, in which one of the shipped rules
// must fire, and only one.
func TestEachKindHasAnAlert(t *testing.T) {
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("no promtool: .ci/tools installs it")
	}
	type doc = map[string]any
	var input, tests []doc
	add := func(name, job, labels string, value int) {
		input = append(input, doc{"series": fmt.Sprintf(`%s{job=%q,instance="n1",%s}`, name, job, labels), "values": fmt.Sprint(value, "+0x20")})
	}
	for _, k := range kinds {
		for _, severity := range []Severity{Warning, Critical} {
			job := fmt.Sprint(k.kind, " as ", severity)
			add("weir_problem", job, fmt.Sprintf("kind=%q,level=%q", k.kind, severity), 1)
			if s, ok := seriesBeside[k.kind]; ok {
				add(s.name, job, s.labels, s.value)
			}
			tests = append(tests, doc{"expr": fmt.Sprintf(`count(ALERTS{alertstate="firing",job=%q})`, job), "eval_time": "80m", "exp_samples": []doc{{"labels": "{}", "value": 1}}})
		}
	}
	rules, err := filepath.Abs("../../../packaging/monitoring/weir.rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "test.yml")
	text := base.JSON(doc{"rule_files": []string{rules}, "evaluation_interval": "4m", "tests": []doc{{"interval": "4m", "input_series": input, "promql_expr_test": tests}}})
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("promtool", "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}
