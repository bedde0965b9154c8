package main

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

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
	before, err := os.ReadFile(pageFile(".."))
	if err != nil {
		t.Fatal(err)
	}
	p.Latency = strings.TrimSuffix(latencySection.FindString(string(before)), "## ")
	p.Events = strings.TrimSuffix(eventsSection.FindString(string(before)), "## ")
	text, table, err := p.render()
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"| `Fetch` of 10 | 1,000 | 2,500 | 2.50 | 1,000 | 2,500 | 2.50 |\n", "the median ratio** | 1,000 | 2,500 | 2.50 |", "silent | 5.00 s | 0.30 s |\n",
		"| 1,000 | 200 | 0.20 |\n", "window 500 | 1,000 | 300 | 2,500 | 2.50 | 20.0 | 8.0 |\n"} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the page lacks %q:\n%s", want, text)
		}
	}
	for _, want := range []string{"worst rate: one server, " + p.One[0].Title + ", per second | 1,000 | 300 | 200 |\n",
		"46 workloads of consumers and buckets: " + p.Three.Median().Title + ", per second | 1,000 | 300 | 2,500 |\n",
		"best rate: " + p.Three[0].Title + ", per second | 1,000 | 300 | 1,000,000,000 |\n"} {
		if !strings.Contains(string(table), want) {
			t.Errorf("the README's table lacks %q:\n%s", want, table)
		}
	}
	readme, err := os.ReadFile("../README.md")
	if want, err := p.WorstWait(); !strings.Contains(string(readme), "cloud disk: "+want+" |\n") || !strings.Contains(want, " ms") {
		t.Errorf("the README does not quote the section on latency: %q, %v", want, err)
	}
	if want, err := p.Restart(); err != nil || !strings.Contains(string(readme), "| "+want+" |\n") {
		t.Errorf("the README does not quote the restart of a large stream: %q, %v", want, err)
	}
	if err != nil || !readmeTable.Match(readme) || string(readmeTable.Find(table)) != string(table) {
		t.Errorf("the README's table cannot be replaced by this one, and then again: %v\n%s", err, table)
	}
}

func TestWorstWaitIsThatOfTheMedians(t *testing.T) {
	usual, outlier := latencies{ack: [2]float64{2, 20}, delivery: [2]float64{3, 30}}, latencies{ack: [2]float64{900, 900}}
	slow := latencies{ack: [2]float64{4, 20}, delivery: [2]float64{3, 90}}
	var section strings.Builder
	if err := pageTemplate.ExecuteTemplate(&section, "latency", latencyFigures{Cases: []*latencyCase{
		{Title: "calm", rounds: [2][]latencies{{usual, usual, usual}, {usual, outlier, usual}}},
		{Title: "busy", rounds: [2][]latencies{{outlier, usual, usual}, {slow, slow, usual}}},
	}}); err != nil {
		t.Fatal(err)
	}
	p := page{Latency: section.String()}
	if got, err := p.WorstWait(); got != "99 % of deliveries, busy | 30.0 ms |  | 90.0 ms" {
		t.Errorf("got %q, %v", got, err)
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

func TestReadmeQuotesTheQueues(t *testing.T) {
	readme, readmeErr := os.ReadFile("../README.md")
	page, pageErr := os.ReadFile(pageFile(".."))
	if err := errors.Join(readmeErr, pageErr); err != nil {
		t.Fatal(err)
	}
	rows := slices.Collect(strings.Lines(string(queuesTable.Find(readme))))
	if len(rows) != 2+len(readmeQueueRows) {
		t.Errorf("want a head and %d rows, got %q", len(readmeQueueRows), rows)
	}
	section := string(queuesSection.Find(page))
	withoutLabel := strings.NewReplacer(bestRate, "", worstRate, "")
	for _, row := range rows {
		if !strings.Contains(section, withoutLabel.Replace(row)) {
			t.Errorf("the page lacks %q", row)
		}
	}
	rates := regexp.MustCompile(`(?m)^\| (?:added|run) a second.*\n`).FindAllString(section, -1)
	slices.SortFunc(rates, func(a, b string) int { return cmp.Compare(queueRatio(t, a), queueRatio(t, b)) })
	for label, row := range map[string]string{worstRate: rates[0], bestRate: rates[len(rates)-1]} {
		if !slices.Contains(rows, "| "+label+strings.TrimPrefix(row, "| ")) {
			t.Errorf("readmeQueueRows and the README need the label %q for %q", label, row)
		}
	}
}

// queueRatio divides the rate in Weir's first column by that of the fastest other system.
func queueRatio(t *testing.T, row string) float64 {
	t.Helper()
	const weirColumns = 2
	var rates []float64
	for _, cell := range strings.Split(strings.Trim(row, "| \n"), " | ")[1:] {
		rate, err := strconv.ParseFloat(strings.ReplaceAll(cell, ",", ""), 64)
		if err != nil {
			t.Fatal(err)
		}
		rates = append(rates, rate)
	}
	return rates[0] / slices.Max(rates[weirColumns:])
}

// TestJobSectionsAreReplaced writes made-up figures twice into a copy of the two pages.
func TestJobSectionsAreReplaced(t *testing.T) {
	root := t.TempDir()
	readme, page := filepath.Join(root, "README.md"), pageFile(root)
	if err := os.MkdirAll(filepath.Dir(page), 0o755); err != nil {
		t.Fatal(err)
	}
	read := func(name string) string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	for to, from := range map[string]string{readme: "../README.md", page: pageFile("..")} {
		if err := os.WriteFile(to, []byte(read(from)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, figure := range []string{"first", "second"} {
		queues := queueFigures{Table: []string{queuesCorner + " Weir |", "|---|---:|"}}
		for _, row := range queueRows {
			queues.Table = append(queues.Table, "| "+row.title+" | "+figure+" figure |")
		}
		idle := idleFigures{Table: []string{"| the queues alone | " + figure + " share |"}}
		if err := errors.Join(queues.write(root), writeSection(root, idleSection, "idle", idle)); err != nil {
			t.Fatal(err)
		}
	}
	for name, counts := range map[string]map[string]int{
		readme: {"first figure": 0, "second figure": len(readmeQueueRows), "[job queues](docs/reference/": 1, "both ways.\n\n" + queuesCorner: 1},
		page:   {"first figure": 0, "second figure": len(queueRows), "first share": 0, "second share |\n\n## ": 1},
	} {
		for text, want := range counts {
			got := strings.Count(read(name), text)
			if got != want {
				t.Errorf("%s has %q %d times, want %d", filepath.Base(name), text, got, want)
			}
		}
	}
	without := func(name string) string { return queuesInReadme.ReplaceAllString(read(name), "") }
	if without(readme) != without("../README.md") {
		t.Errorf("the rest of the README has changed:\n%s", read(readme))
	}
}
