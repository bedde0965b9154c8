package main

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func readPage(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// copyPages returns a directory with copies of the README and of performance.md.
func copyPages(t *testing.T) (root string) {
	t.Helper()
	root = t.TempDir()
	if err := os.MkdirAll(filepath.Dir(pageFile(root)), 0o755); err != nil {
		t.Fatal(err)
	}
	for to, from := range map[string]string{filepath.Join(root, "README.md"): "../README.md", pageFile(root): pageFile("..")} {
		if err := os.WriteFile(to, []byte(readPage(t, from)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func expectTexts(t *testing.T, name string, wants ...string) {
	t.Helper()
	text := readPage(t, name)
	for _, want := range wants {
		if !strings.Contains(text, want) {
			t.Errorf("%s lacks %q:\n%s", filepath.Base(name), want, text)
		}
	}
}

// TestPageRenders runs the template on made-up figures, so that a mistake in it does not show only
// at the end of a long run.
func TestPageRenders(t *testing.T) {
	measured := func(name, title string, common bool) line {
		return line{name, title, common, figure{rate: 1000, cpu: 20, longest: 5e6}, figure{rate: 2500, cpu: 8, longest: 3e5}, figure{rate: 300}}
	}
	var p page
	for _, r := range pageRows() {
		p.Publishing = append(p.Publishing, measured(r.name, r.title, true))
	}
	for _, name := range []string{"killed", "silent", "create"} {
		p.Others = append(p.Others, measured(name, "", true))
	}
	for _, c := range cells() {
		p.Three = append(p.Three, measured(c.name, c.title, c.common))
	}
	p.One = slices.Clone(p.Three)
	p.Three[0].weir.rate, p.One[0].weir.rate = 1e9, 200 // this cell is not a common one
	root := copyPages(t)
	if err := p.write(root); err != nil {
		t.Fatal(err)
	}
	expectTexts(t, pageFile(root), "| `Fetch` of 10 | 1,000 | 2,500 | 2.50 | 1,000 | 2,500 | 2.50 |\n", "the median ratio** | 1,000 | 2,500 | 2.50 |",
		"silent | 5.00 s | 0.30 s |\n", "| 1,000 | 200 | 0.20 |\n", "window 500 | 1,000 | 300 | 2,500 | 2.50 | 20.0 | 8.0 |\n")
	expectTexts(t, filepath.Join(root, "README.md"), "500 at once | 2,500 | 300 |", "created a second | 2,500 | 1,000 |", "fails | 0.30 s | 5.00 s |")

	before := strings.Split(readPage(t, pageFile("..")), sectionMark)
	after := strings.Split(readPage(t, pageFile(root)), sectionMark)
	if len(after) != len(before) {
		t.Fatalf("the page had %d sections, and has %d", len(before), len(after))
	}
	measuredHere := []string{"# Performance", "Publishing", "Consuming", "Failures and many consumers"}
	for i, section := range before {
		if !slices.Contains(measuredHere, titleOf(section)) && after[i] != section {
			t.Errorf("the section %q has changed:\n%s", titleOf(section), after[i])
		}
	}
}

func TestMedianCell(t *testing.T) {
	for want, cells := range map[string][]string{
		"1,020":        {"980", "12,000", "1,020"},
		"97 %, 10.0 s": {"100 %, 10.0 s", "97 %, over 10 s", "9 %, 2.2 s"},
		"":             nil,
	} {
		if got := medianCell(cells); got != want {
			t.Errorf("the median of %q is %q", cells, got)
		}
	}
}

func TestReadmeQuotesThePage(t *testing.T) {
	want, err := quotePage(readPage(t, pageFile("..")))
	if got := readmeTable.FindString(readPage(t, "../README.md")); err != nil || got != want {
		t.Errorf("the README's table should be this one: %v\n%s", err, want)
	}
}

func TestReadmeQuotesTheMedianAck(t *testing.T) {
	root := copyPages(t)
	usual := latencies{ack: [2]float64{2, 20}, delivery: [2]float64{3, 30}}
	slow := latencies{ack: [2]float64{4, 20}, delivery: [2]float64{5, 90}}
	outlier := latencies{ack: [2]float64{900, 900}}
	figures := latencyFigures{Cases: []*latencyCase{{Title: "1 stream", rounds: [2][]latencies{{usual, outlier, usual}, {slow, slow, usual}}}}}
	if err := writeSection(root, latencySection, "latency", figures); err != nil {
		t.Fatal(err)
	}
	expectTexts(t, filepath.Join(root, "README.md"), "cloud disk | 4.0 ms | 2.0 ms |")
}

// TestJobSectionsAreReplaced writes made-up figures twice into a copy of the two pages. The README
// must quote the declared queue, beside the fastest peer that syncs.
func TestJobSectionsAreReplaced(t *testing.T) {
	root := copyPages(t)
	readme := filepath.Join(root, "README.md")
	for _, figure := range []string{"first", "second"} {
		rates := map[string]string{"Weir": "9,000", declaredQueue: figure + " figure", "BullMQ, as usual": "8,000", "RabbitMQ, quorum queue": "7,000"}
		head, syncs, cells := queuesCorner, "| syncs a job |", ""
		for _, s := range queueSystems() {
			head += " " + s.name + " |"
			syncs += " " + s.syncs + " |"
			cells += " " + cmp.Or(rates[s.name], "800") + " |"
		}
		queues := tableFigures{Table: []string{head, "|---|---:|", syncs}}
		for _, row := range queueRows {
			queues.Table = append(queues.Table, "| "+row.title+" |"+cells)
		}
		idle := idleFigures{Table: []string{"| the queues alone | " + figure + " share |"}}
		if err := errors.Join(writeSection(root, queuesSection, "queues", queues), writeSection(root, idleSection, "idle", idle)); err != nil {
			t.Fatal(err)
		}
	}
	for name, counts := range map[string]map[string]int{
		readme:         {"first figure": 0, "| second figure | 7,000 | RabbitMQ, quorum queue |\n": 3},
		pageFile(root): {"first figure": 0, "second figure": len(queueRows), "first share": 0, "second share |\n\n## ": 1},
	} {
		for text, want := range counts {
			got := strings.Count(readPage(t, name), text)
			if got != want {
				t.Errorf("%s has %q %d times, want %d", filepath.Base(name), text, got, want)
			}
		}
	}
	without := func(name string) string { return readmeTable.ReplaceAllString(readPage(t, name), "") }
	if without(readme) != without("../README.md") {
		t.Errorf("the rest of the README has changed:\n%s", readPage(t, readme))
	}
}
