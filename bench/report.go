package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
)

// compareCommon prints the table of common work.
func (o *options) compareCommon(ctx context.Context) error {
	peer, err := versionOf(ctx, o.peer)
	if err != nil {
		return err
	}
	weir, err := versionOf(ctx, o.weir)
	if err != nil {
		return err
	}
	fmt.Printf("%s. R3 file streams; three nodes and the clients on one machine: %s.\n", time.Now().Format(time.DateOnly), machine())
	fmt.Printf("%s (default settings) and %s, median of %d rounds of %v in turn: messages per second, and µs of the servers' CPU per message.\n\n", peer, weir, o.rounds, o.length)
	fmt.Println("| | nats-server | Weir | ratio | nats-server, µs | Weir, µs |\n|---|---:|---:|---:|---:|---:|")
	return o.compareTwo(ctx, func(r row, p, w figure) {
		fmt.Printf("| %s | %s | %s | %.2f | %.1f | %.1f |\n", r.title, thousands(p.rate), thousands(w.rate), w.rate/p.rate, p.cpu, w.cpu)
	})
}

// printHead prints the head of a table with a column for each contender.
func printHead(all []*contender) {
	fmt.Print("| |")
	for _, c := range all {
		fmt.Printf(" %s |", c.name)
	}
	fmt.Println("\n|---|" + strings.Repeat("---:|", len(all)))
}

// printCells prints a line of such a table.
func printCells(title string, all []*contender, cell func(*contender) string) {
	fmt.Printf("| %s |", title)
	for _, c := range all {
		fmt.Printf(" %s |", cell(c))
	}
	fmt.Println()
}

// rowOfMedians returns a row of a table, with the median of each column's figures, if it has any.
func rowOfMedians(title string, columns [][]float64) string {
	row := "| " + title + " |"
	for _, figures := range columns {
		switch {
		case len(figures) == 0:
			row += " |"
		case median(figures) < 10:
			row += fmt.Sprintf(" %.1f |", median(figures))
		default:
			row += " " + thousands(median(figures)+0.5) + " |"
		}
	}
	return row
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	n := len(sorted)
	return (sorted[(n-1)/2] + sorted[n/2]) / 2
}

// thousands is a rate to three digits, with commas.
func thousands(rate float64) string {
	n, unit := int64(rate), int64(1)
	for n/unit >= 1000 {
		unit *= 10
	}
	return humanize.Comma((n + unit/2) / unit * unit)
}

// versionOf is the first line that a program prints about its version.
func versionOf(ctx context.Context, bin string) (string, error) {
	out, err := exec.CommandContext(ctx, bin, "-v").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("ask %s for its version: %w", bin, err)
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return strings.ReplaceAll(line, ": ", " "), nil
}

// setting says how the figures of a section were taken. Each section names its own release, because
// it stays on the page when another command writes the rest.
type setting struct {
	Release, Machine string
	Rounds           int
}

func (o *options) setting(ctx context.Context) (setting, error) {
	if o.rounds < 1 {
		return setting{}, errors.New("-rounds must be at least 1")
	}
	release, err := versionOf(ctx, o.weir)
	return setting{release, machine(), o.rounds}, err
}

// machine says what this ran on.
func machine() string {
	return fmt.Sprintf("%d cores, %s, %s", runtime.NumCPU(), cpuModel(), kernel())
}

func cpuModel() string {
	f, err := os.Open("/proc/cpuinfo")
	if err != nil {
		return runtime.GOARCH
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		if name, value, ok := strings.Cut(lines.Text(), ":"); ok && strings.TrimSpace(name) == "model name" {
			model, _, _ := strings.Cut(strings.ReplaceAll(value, "(R)", ""), " Processor") // to fit a line
			return strings.TrimSpace(model)
		}
	}
	return runtime.GOARCH
}

func kernel() string {
	release, err := os.ReadFile("/proc/sys/kernel/osrelease")
	if err != nil {
		return runtime.GOOS
	}
	return runtime.GOOS + " " + strings.TrimSpace(string(release))
}
