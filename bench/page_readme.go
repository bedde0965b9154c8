package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The README's table only quotes performance.md, so each of its figures has a method there.

// quote is a row of the README's table.
type quote struct {
	name         string
	section, row string // their titles in performance.md
	read         func(t pageTable, row string) (weir, peer, peerName string, err error)
}

var quotes = []quote{
	{"messages stored a second, up to 500 at once", "Publishing", "async publish, 1 client, 128 B, window 500", besideSyncingPeer},
	{"replicated consumers created a second", "Failures and many consumers", "replicated consumers created per second", besidePeer},
	{"pause when the leader's machine fails", "Failures and many consumers", "wait when the leader's machine goes silent", besidePeer},
	{"jobs added a second, 16 at a time", "Other job queues", "added a second, 16 at a time", besideFastestQueue},
	{"jobs added a second, 500 at a time", "Other job queues", "added a second, 500 at a time", besideFastestQueue},
	{"jobs run a second by 4 workers, with `prefetch: 300`", "Other job queues", "run a second, 4 workers with 4 each", besideFastestQueue},
	{"wait for one ack on a cloud disk", "Latency on cloud disks", "1 stream", medianAck},
	{"time to purge a tenth of a large stream", "A large stream", "purge of the oldest tenth", besidePeer},
}

const readmeHead = "| on two cores | Weir | peer | the peer is |\n|---|---:|---:|---|\n"

var readmeTable = regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(readmeHead) + `(\|.*\n)*`)

func isQuoted(section string) bool {
	return slices.ContainsFunc(quotes, func(q quote) bool { return q.section == section })
}

// writeReadme makes the README's table agree with performance.md.
func writeReadme(root string) error {
	name := filepath.Join(root, "README.md")
	readme, readmeErr := os.ReadFile(name)
	page, pageErr := os.ReadFile(pageFile(root))
	if err := errors.Join(readmeErr, pageErr); err != nil {
		return err
	}
	table, err := quotePage(string(page))
	if err != nil {
		return err
	}
	if !readmeTable.Match(readme) {
		return fmt.Errorf("%s has no place for this table:\n%s", name, table)
	}
	return os.WriteFile(name, readmeTable.ReplaceAllLiteral(readme, []byte(table)), 0o644)
}

// quotePage returns the README's table for a text of performance.md.
func quotePage(page string) (string, error) {
	sections := strings.Split(page, sectionMark)
	table := readmeHead
	for _, q := range quotes {
		i := indexOfSection(sections, q.section)
		if i < 0 {
			return "", fmt.Errorf("the page lacks the section %q", q.section)
		}
		weir, peer, peerName, err := q.read(tableOf(sections[i]), q.row)
		if err != nil {
			return "", fmt.Errorf("quote the section %q: %w", q.section, err)
		}
		table += fmt.Sprintf("| %s | %s | %s | %s |\n", q.name, weir, peer, peerName)
	}
	return table, nil
}

func besidePeer(t pageTable, row string) (weir, peer, peerName string, err error) {
	weir, weirErr := t.cell(t.find(row), "Weir")
	peer, peerErr := t.cell(t.find(row), "nats-server")
	return weir, peer, "nats-server", errors.Join(weirErr, peerErr)
}

func besideSyncingPeer(t pageTable, row string) (weir, peer, peerName string, err error) {
	weir, weirErr := t.cell(t.find(row), "Weir")
	peer, peerErr := t.cell(t.find(row), "with `sync_interval: always`")
	return weir, peer, "nats-server with `sync_interval: always`", errors.Join(weirErr, peerErr)
}

// medianAck reads a case of the section on latency, which has Weir in the row below nats-server.
func medianAck(t pageTable, row string) (weir, peer, peerName string, err error) {
	const column = "ack, median"
	peer, peerErr := t.cell(t.find(row), column)
	weir, weirErr := t.cell(t.find(row)+1, column)
	return weir + " ms", peer + " ms", "nats-server, which does not sync", errors.Join(peerErr, weirErr)
}

// declaredQueue is the column of `bench queues` whose queue the application declares.
const declaredQueue = "Weir, 300 jobs ahead"

// besideFastestQueue compares a rate with the best of the other queues that sync as Weir does.
func besideFastestQueue(t pageTable, row string) (weir, peer, peerName string, err error) {
	weir, weirErr := t.cell(t.find(row), declaredQueue)
	syncs, syncsErr := t.cell(t.find("syncs a job"), declaredQueue)
	if err := errors.Join(weirErr, syncsErr); err != nil {
		return "", "", "", err
	}
	best := 0.0
	for _, system := range queueSystems() {
		if strings.HasPrefix(system.name, "Weir") || system.syncs != syncs {
			continue
		}
		text, cellErr := t.cell(t.find(row), system.name)
		rate, rateErr := strconv.ParseFloat(strings.ReplaceAll(text, ",", ""), 64)
		if err := errors.Join(cellErr, rateErr); err != nil {
			return "", "", "", err
		}
		if rate > best {
			best = rate
			peer = text
			peerName = system.name
		}
	}
	return weir, peer, peerName, nil
}

// pageTable has the cells of a section's table, beginning with its head.
type pageTable [][]string

func tableOf(section string) (t pageTable) {
	for line := range strings.Lines(section) {
		if !strings.HasPrefix(line, "|") {
			continue
		}
		cells := strings.Split(line, "|")[1:]
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		t = append(t, cells)
	}
	return t
}

// find returns the first row whose title begins with a text, or -1.
func (t pageTable) find(title string) int {
	return slices.IndexFunc(t, func(row []string) bool { return strings.HasPrefix(row[0], title) })
}

func (t pageTable) cell(row int, column string) (string, error) {
	if row < 1 || row >= len(t) {
		return "", errors.New("a row is missing")
	}
	i := slices.Index(t[0], column)
	if i < 0 || i >= len(t[row]) || t[row][i] == "" {
		return "", fmt.Errorf("the row %q has nothing in the column %q", t[row][0], column)
	}
	return t[row][i], nil
}
