package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// subjectsLimit is the max_msgs of the streams of `bench subjects`.
const subjectsLimit = 200_000

// allNew is a number of subjects among which nearly each message has one of its own.
const allNew = 1 << 40

func subjectRows() (rows []row) {
	add := func(name, title string, nodes, subjects int, config jetstream.StreamConfig) {
		config.Name = streamName
		config.Subjects = []string{streamSubject + ".>"}
		config.Replicas = nodes
		rows = append(rows, row{
			name: name, title: title, nodes: nodes, clients: 3, size: 256, stream: true,
			makes: func(w *work, js jetstream.JetStream) (string, error) {
				_, err := js.CreateStream(w.ctx, config)
				return streamName, err
			},
			run: withPeak(func(w *work) (figure, error) { return w.publishAmong(subjects) }),
		})
	}
	counted := jetstream.StreamConfig{MaxMsgs: subjectsLimit}
	aging := jetstream.StreamConfig{MaxAge: time.Second}
	add("few", "100 subjects, at `max_msgs` 200,000", 1, 100, counted)
	add("many", "100,000 subjects, the same", 1, 100_000, counted)
	add("new", "each subject new, the same", 1, allNew, counted)
	add("many-age", "100,000 subjects, at `max_age` 1 s", 1, 100_000, aging)
	add("new-age", "each subject new, the same", 1, allNew, aging)
	add("many-3", "100,000 subjects, at `max_msgs`, three replicas", 3, 100_000, counted)
	add("new-3", "each subject new, the same", 3, allNew, counted)
	add("last", "last values of 10,000 subjects", 1, 10_000, jetstream.StreamConfig{MaxMsgsPerSubject: 1})
	return rows
}

// publishAmong publishes to random ones of some subjects. It first brings the stream to its limit.
func (w *work) publishAmong(subjects int) (figure, error) {
	if err := w.awaitStream(streamSubject+".0", w.conns); err != nil {
		return figure{}, err
	}
	random := func() string { return streamSubject + "." + strconv.Itoa(rand.N(subjects)) }
	b := batch{random, w.payload, len(w.payload), window}
	if _, err := w.send(w.conns[0], b, func(sent int) bool { return sent < subjectsLimit }); err != nil {
		return figure{}, err
	}
	return w.perSecond(func(_ int, nc *nats.Conn, until time.Time) (int, error) {
		return w.send(nc, b, func(sent int) bool { return sent%clockEvery != 0 || time.Now().Before(until) })
	})
}

// runSubjects is `bench subjects`.
func runSubjects(ctx context.Context) error {
	var o options
	flags := flag.NewFlagSet("bench subjects", flag.ExitOnError)
	o.addContenders(flags)
	root := flags.String("root", "", "the `directory` whose docs get the table; without it, a table with memory is printed")
	cleanUp, err := o.beginRows(ctx, flags, os.Args[2:], subjectRows(), 4, 3)
	if err != nil {
		return err
	}
	defer cleanUp()
	if *root != "" {
		return o.writeSubjects(ctx, *root)
	}
	fmt.Printf("%s. Three publishers with %d open messages of 256 B, on the servers' machine: %s.\n", time.Now().Format(time.DateOnly), window, machine())
	return o.comparePeaks(ctx)
}

var subjectsSection = regexp.MustCompile(`(?ms)^## Many subjects\n.*?^## `)

// writeSubjects measures the rows, and puts them into performance.md.
func (o *options) writeSubjects(ctx context.Context, root string) error {
	ran, err := o.setting(ctx)
	if err != nil {
		return err
	}
	var table []string
	err = o.compareTwo(ctx, func(r row, peer, weir figure) {
		table = append(table, fmt.Sprintf("| %s | %s | %s | %.2f |", r.title, thousands(peer.rate), thousands(weir.rate), weir.rate/peer.rate))
	})
	if err != nil {
		return err
	}
	return writeSection(root, subjectsSection, "subjects", tableFigures{ran, table})
}
