package main

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"text/template"
	"time"

	"github.com/dustin/go-humanize"

	"weir/conformance/procs"
)

//go:embed page.tmpl
var pageText string

var pageTemplate = template.Must(template.New("page").Parse(pageText))

// page has the figures of one run, for the template.
type page struct {
	Machine, Peer, Weir   string
	Rounds                int
	Length, Steady, Limit time.Duration
	Consumers             string // how many the row "create" creates

	Publishing, Others lines
	Three, One         lines // the cells of `bench consuming`
}

// runPage is `bench page`: it takes the common figures of performance.md in one run, and writes
// their sections and the table in README.md.
func runPage(ctx context.Context) error {
	o := consuming{options: new(options), cells: cells(), size: 128}
	flags := flag.NewFlagSet("bench page", flag.ExitOnError)
	o.addServers(flags)
	root := flags.String("root", "..", "the `directory` that has README.md and docs")
	flags.Float64Var(&o.scale, "scale", 1, "factor for all lengths and numbers; a small one tries the command out")
	flags.IntVar(&o.rounds, "rounds", pageRounds, "rounds; the median counts")
	if err := flags.Parse(os.Args[2:]); err != nil {
		return err
	}
	if flags.NArg() > 0 || o.scale <= 0 || o.rounds < 1 {
		return errors.New("wrong usage; see -h")
	}
	if err := writeReadme(*root); err != nil { // so that a wrong root does not cost the run
		return err
	}
	cleanUp, err := o.prepare(ctx)
	if err != nil {
		return err
	}
	defer cleanUp()
	p, err := o.measurePage(ctx)
	if err != nil {
		return err
	}
	return p.write(*root)
}

// write replaces the page's head and the sections of this run. Those of other commands stay.
func (p *page) write(root string) error {
	var text strings.Builder
	if err := pageTemplate.Execute(&text, p); err != nil {
		return err
	}
	before, err := os.ReadFile(pageFile(root))
	if err != nil {
		return err
	}
	sections := strings.Split(string(before), sectionMark)
	for _, section := range strings.Split(text.String(), sectionMark) {
		i := indexOfSection(sections, titleOf(section))
		if i < 0 {
			return fmt.Errorf("the page has no place for these figures:\n%s", &text)
		}
		sections[i] = section
	}
	if err := os.WriteFile(pageFile(root), []byte(strings.Join(sections, sectionMark)), 0o644); err != nil {
		return err
	}
	return writeReadme(root)
}

const sectionMark = "\n## "

func titleOf(section string) string {
	title, _, _ := strings.Cut(strings.TrimPrefix(section, "## "), "\n")
	return title
}

func indexOfSection(sections []string, title string) int {
	return slices.IndexFunc(sections, func(section string) bool { return titleOf(section) == title })
}

func pageFile(root string) string { return filepath.Join(root, "docs", "reference", "performance.md") }

// writeSection is replaceSection for the output of a template. It also writes the README's table,
// if that quotes the section.
func writeSection(root string, old *regexp.Regexp, name string, figures any) error {
	var section bytes.Buffer
	if err := pageTemplate.ExecuteTemplate(&section, name, figures); err != nil {
		return err
	}
	title := titleOf(section.String())
	if err := replaceSection(root, old, section.Bytes()); err != nil || root == "" || !isQuoted(title) {
		return err
	}
	return writeReadme(root)
}

// replaceSection replaces a section of the page, or prints it if root is empty. old also matches
// the "## " of the next heading. A page that lacks the section gets it before its last one.
func replaceSection(root string, old *regexp.Regexp, section []byte) error {
	if root == "" {
		_, err := os.Stdout.Write(section)
		return err
	}
	text, err := os.ReadFile(pageFile(root))
	if err != nil {
		return err
	}
	if !old.Match(text) {
		last := bytes.LastIndex(text, []byte("\n## ")) + 1
		return os.WriteFile(pageFile(root), slices.Concat(text[:last], section, []byte("\n"), text[last:]), 0o644)
	}
	return os.WriteFile(pageFile(root), old.ReplaceAllLiteral(text, append(section, "\n## "...)), 0o644)
}

// The rounds of each published figure, and the lengths of the page's rows.
const (
	pageRounds = 3
	pageLength = 2 * time.Second
	pageSteady = 10 * time.Second
)

// pageRows are the rows of the page's table on publishing.
func pageRows() []row {
	isLimited := func(r row) bool { return r.keeps > 0 }
	return append(slices.DeleteFunc(rows(), isLimited), row{
		name: "single-1k", title: "one server: async publish, 3 clients, 1 KiB",
		nodes: 1, clients: 3, size: 1024, stream: true, run: (*work).publishAsync, atLeast: steady,
	})
}

func (o *consuming) measurePage(ctx context.Context) (p *page, err error) {
	scaled := func(d time.Duration) time.Duration { return time.Duration(float64(d) * o.scale) }
	consumers := max(int(peerMost*min(o.scale, 1)), 1)
	o.length, o.limit = scaled(pageLength), max(scaled(cellTime), cellTime/4)
	p = &page{
		Machine: machine(), Rounds: o.rounds,
		Length: o.length, Steady: scaled(pageSteady), Limit: o.limit, Consumers: humanize.Comma(int64(consumers)),
	}
	p.Peer, err = versionOf(ctx, o.peer)
	if err != nil {
		return nil, err
	}
	p.Weir, err = versionOf(ctx, o.weir)
	if err != nil {
		return nil, err
	}
	p.Publishing, err = o.compareRows(ctx, pageRows(), p.Steady, true)
	if err != nil {
		return nil, err
	}
	short := *o.options
	short.length /= 4
	p.Others, err = short.compareRows(ctx, []row{
		{name: "killed", clients: 1, size: 128, stream: true, run: loseLeader((*procs.Node).Kill, 0)},
		{name: "silent", clients: 1, size: 128, stream: true, run: loseLeader((*procs.Node).Pause, 0)},
		{name: "create", run: func(w *work) (figure, error) { return w.createConsumers(consumers) }},
	}, 0, false)
	if err != nil {
		return nil, err
	}
	p.Three, err = o.compareCells(ctx, 3)
	if err != nil {
		return nil, err
	}
	p.One, err = o.compareCells(ctx, 1)
	return p, err
}

// compareRows compares nats-server and Weir. A row that needs a steady state gets rounds of that
// length. With synced, rows on a stream also run on a nats-server that syncs before each ack.
func (o *options) compareRows(ctx context.Context, rows []row, steady time.Duration, synced bool) (all lines, err error) {
	for _, r := range rows {
		one := *o
		if r.atLeast > 0 {
			r.atLeast = steady
		}
		one.rows = []row{r}
		compare := func() error {
			servers := []*contender{one.server("nats-server", o.peer, ""), one.server("Weir", o.weir, "")}
			if synced && r.stream {
				servers = append(servers, one.syncingPeer())
			}
			return one.compare(ctx, servers, func(r row) {
				l := line{Name: r.name, Title: r.title, peer: servers[0].middle(r), weir: servers[1].middle(r)}
				if len(servers) > 2 {
					l.synced = servers[2].middle(r)
				}
				all = append(all, l)
			})
		}
		if err = compare(); err != nil && ctx.Err() == nil { // one timeout should not cost the figures of a long run
			fmt.Fprintf(os.Stderr, "%s runs once more: %v\n", r.name, err)
			err = compare()
		}
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// createConsumers measures the creation of the consumers of `bench scale`.
func (w *work) createConsumers(n int) (figure, error) {
	scale := &scaleWork{ctx: w.ctx, cluster: w.cluster, n: n}
	defer scale.close()
	if err := procs.Until(w.ctx, "the stream is created", scale.makeStream); err != nil {
		return figure{}, err
	}
	m, err := beginMeter(w.cluster)
	if err == nil {
		err = scale.create()
	}
	if err != nil {
		return figure{}, err
	}
	return m.done(n)
}
