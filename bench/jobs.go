package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"time"

	"weir/conformance/procs"
)

// jobFigures has the figures of `bench jobs`, for the template "jobs".
type jobFigures struct {
	setting
	Backlog string // how many messages each rate is measured with
	Rates   []jobRate
}

// jobRate is the rate of a consumer with options, beside that of a plain one on the same stream.
type jobRate struct {
	Title       string
	plain, with figure
}

// Figures returns four cells of a table: the rate, the ratio, and both processor times.
func (r jobRate) Figures() string {
	return fmt.Sprintf("%s | %.2f | %s | %s", thousands(r.with.rate), r.with.rate/r.plain.rate, micros(r.with.cpu), micros(r.plain.cpu))
}

// jobCase is a large state of a consumer, and what it costs.
type jobCase struct {
	// first is the time from the consumer's creation, next from a publish, and killed from the kill
	// of the consumer's server, each until a worker has the job that the case waits for.
	first, next, killed time.Duration
	memory              int64 // by how many bytes the consumer's server has grown
}

// Figures returns four cells of a table.
func (c jobCase) Figures() string {
	return fmt.Sprintf("%.2f s | %.0f ms | %.2f s | %d MiB", c.first.Seconds(), c.next.Seconds()*1000, c.killed.Seconds(), c.memory>>20)
}

// runJobs is `bench jobs`: it measures consumers with options for jobs on three servers of Weir.
func runJobs(ctx context.Context) error {
	o := consuming{options: new(options), size: 128}
	flags := flag.NewFlagSet("bench jobs", flag.ExitOnError)
	o.addServers(flags)
	only := flags.String("only", "", "a `pattern` for the titles of the rows to run")
	flags.Float64Var(&o.scale, "scale", 1, "factor for all numbers of messages and tenants")
	flags.IntVar(&o.rounds, "rounds", jobRounds, "rounds of the rates; the median counts")
	if err := flags.Parse(os.Args[2:]); err != nil {
		return err
	}
	chosen, err := regexp.Compile(*only)
	if err != nil || flags.NArg() > 0 || o.scale <= 0 || o.rounds < 1 {
		return errors.New("wrong usage; see -h")
	}
	o.peer = os.Args[0] // no peer runs, so none is installed
	cleanUp, err := o.prepare(ctx)
	if err != nil {
		return err
	}
	defer cleanUp()
	figures, err := o.measureJobs(ctx, chosen)
	if err != nil {
		return err
	}
	if err := pageTemplate.ExecuteTemplate(os.Stdout, "jobs", figures); err != nil {
		return err
	}
	return o.printJobCases(ctx, chosen)
}

const jobRounds = 11

func (o *consuming) measureJobs(ctx context.Context, chosen *regexp.Regexp) (*jobFigures, error) {
	ran, err := o.setting(ctx)
	if err != nil {
		return nil, err
	}
	all := &jobFigures{setting: ran, Backlog: commas(int64(float64(jobBacklog) * o.scale))}
	for _, row := range jobRates {
		if !chosen.MatchString(row.title) {
			continue
		}
		r := jobRate{Title: row.title}
		if err := o.withJobs(ctx, func(t *jobTrial) (err error) {
			r.plain, r.with, err = t.compare(&row, o.rounds)
			return err
		}); err != nil {
			return nil, fmt.Errorf("%s: %w", row.title, err)
		}
		fmt.Fprintln(os.Stderr, r.Title, "|", r.Figures())
		all.Rates = append(all.Rates, r)
	}
	return all, nil
}

func (o *consuming) printJobCases(ctx context.Context, chosen *regexp.Regexp) error {
	fmt.Println("\n| one run | first job, after the creation | next job, after its publish | next job, after a kill | added memory |")
	fmt.Println("|---|---:|---:|---:|---:|")
	for _, row := range jobCases {
		if !chosen.MatchString(row.title) {
			continue
		}
		var c jobCase
		if err := o.withJobs(ctx, func(t *jobTrial) error { return t.measureCase(&row, &c) }); err != nil {
			return fmt.Errorf("%s: %w", row.title, err)
		}
		fmt.Printf("| %s | %s |\n", row.title, c.Figures())
	}
	return nil
}

// jobTime bounds the time of one row.
const jobTime = 10 * time.Minute

// withJobs calls do with three new servers that have an empty stream for jobs.
func (o *consuming) withJobs(ctx context.Context, do func(*jobTrial) error) error {
	dir, err := os.MkdirTemp(o.dir, "jobs-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	c, err := procs.New(procs.Spec{Bin: o.weir, Nodes: 3, Dir: dir})
	if err != nil {
		return err
	}
	defer c.Kill()
	if err := errors.Join(o.settle(ctx), c.Start(ctx)); err != nil {
		return err
	}
	limited := *o
	limited.limit = jobTime
	t := &jobTrial{trial: &trial{consuming: &limited, cluster: c, payload: newPayload(o.size)}}
	ctx, cancel := context.WithTimeout(ctx, jobTime)
	defer cancel()
	t.ctx, t.fail = context.WithCancelCause(ctx)
	defer t.close()
	if err := t.begin(); err != nil {
		return err
	}
	return errors.Join(do(t), context.Cause(t.ctx))
}
