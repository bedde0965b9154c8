package main

import (
	"fmt"
	"strings"
	"time"
)

// row is one line of the table.
type row struct {
	name    string // the name that -rows selects
	title   string
	clients int
	nodes   int    // servers, and replicas of the stream; 0: three
	size    int    // bytes of a payload
	payload []byte // nil: newPayload
	config  string // further lines of the servers' configuration
	stream  bool   // the work is on a stream
	run     func(*work) (figure, error)
	makes   streamMaker // nil: makePlainStream
	// atLeader has all clients connect to the stream's leader.
	atLeader bool
	keeps    int64         // most bytes in the stream; 0: no limit
	atLeast  time.Duration // how long the row runs if -seconds says less
}

// steady is how long rows with much data run. In their first seconds the store is new, and the page
// cache absorbs unsynced writes at a rate that the disk cannot sustain.
const steady = 20 * time.Second

func rows() []row {
	return []row{
		{name: "async-128", title: "async publish, 1 client, 128 B, window 500", clients: 1, size: 128, stream: true, run: (*work).publishAsync},
		{name: "async-1k", title: "async publish, 4 clients, 1 KiB, window 500", clients: 4, size: 1024, stream: true, run: (*work).publishAsync, atLeast: steady},
		{name: "limited-1k", title: "the same, to a stream limited to 64 MiB", clients: 4, size: 1024, stream: true, run: (*work).publishAsync, keeps: 64 << 20, atLeast: steady},
		{name: "async-16k", title: "async publish, 4 clients, 16 KiB", clients: 4, size: 16 << 10, stream: true, run: (*work).publishAsync, atLeast: steady},
		{name: "async-1m", title: "async publish, 4 clients, 1 MiB", clients: 4, size: 1<<20 - 1024, stream: true, run: (*work).publishAsync, atLeast: steady},
		{name: "limited-1m", title: "the same, to a stream limited to 256 MiB", clients: 4, size: 1<<20 - 1024, stream: true, run: (*work).publishAsync, keeps: 256 << 20, atLeast: steady},
		{name: "sync-1", title: "sync publish, 1 client, 128 B", clients: 1, size: 128, stream: true, run: (*work).publishSync},
		{name: "sync-16", title: "sync publish, 16 clients, 128 B", clients: 16, size: 128, stream: true, run: (*work).publishSync},
		{name: "core", title: "core publish and subscribe across nodes, 128 B", clients: 2, size: 128, run: (*work).core},
	}
}

func rowNames(all []row) []string {
	var names []string
	for _, r := range all {
		names = append(names, r.name)
	}
	return names
}

// selectRows returns the rows that a comma-separated list names, or all rows if the list is empty.
func selectRows(all []row, list string) ([]row, error) {
	if list == "" {
		return all, nil
	}
	var selected []row
	for _, name := range strings.Split(list, ",") {
		found := false
		for _, r := range all {
			if r.name == name {
				selected, found = append(selected, r), true
			}
		}
		if !found {
			return nil, fmt.Errorf("no row %q; there are %s", name, strings.Join(rowNames(all), ","))
		}
	}
	return selected, nil
}
