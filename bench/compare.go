package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"weir/conformance/procs"
)

// contender is one of the servers that are compared, or a baseline that they are measured against.
type contender struct {
	name    string
	measure func(context.Context, row) (figure, error)
	figures map[string][]figure // by row, one per round
}

// middle returns the medians of a contender's figures in a row.
func (c *contender) middle(r row) figure { return middle(c.figures[r.name]) }

// server is the contender that runs a program with further keys of the jetstream block.
func (o *options) server(name, bin, jetStream string) *contender {
	return &contender{name: name, measure: func(ctx context.Context, r row) (figure, error) {
		return o.one(ctx, procs.Spec{Bin: bin, JetStream: jetStream}, r)
	}}
}

// addContenders adds the flags that choose the programs for contenders.
func (o *options) addContenders(flags *flag.FlagSet) {
	flags.StringVar(&o.weir, "weir", "", "Weir's `programs`, comma-separated; one is built from ../cmd/weir if empty")
	flags.StringVar(&o.peer, "peer", "", "nats-server's program; installed into the user's cache if empty, left out if \"none\"")
	flags.StringVar(&o.dir, "dir", "", "directory for the servers' data; a temporary one if empty")
}

// contenders returns nats-server with its defaults, nats-server with a sync before each ack as Weir
// has it, and one or several builds of Weir.
func (o *options) contenders() (all []*contender) {
	if o.peer != noPeer {
		all = append(all, o.server("nats-server", o.peer, ""), o.syncingPeer())
	}
	for _, bin := range strings.Split(o.weir, ",") {
		all = append(all, o.server(filepath.Base(bin), bin, ""))
	}
	return all
}

func (o *options) syncingPeer() *contender {
	return o.server("nats-server, `sync_interval: always`", o.peer, "sync_interval: always")
}

// compareTwo compares nats-server, with its defaults, and Weir.
func (o *options) compareTwo(ctx context.Context, done func(r row, peer, weir figure)) error {
	peer, weir := o.server("nats-server", o.peer, ""), o.server("Weir", o.weir, o.jetStream)
	return o.compare(ctx, []*contender{peer, weir}, func(r row) { done(r, peer.middle(r), weir.middle(r)) })
}

// compare measures one row after another in all rounds, and calls done after each row. The
// contender that goes first alternates, so that changes of the machine's load affect all alike.
func (o *options) compare(ctx context.Context, all []*contender, done func(row)) error {
	for _, c := range all {
		c.figures = make(map[string][]figure)
	}
	for _, r := range o.rows {
		for round := range o.rounds {
			for i := range all {
				c := all[(round+i)%len(all)]
				f, err := c.measure(ctx, r)
				if err != nil {
					return fmt.Errorf("%s, round %d of %s: %w", c.name, round+1, r.name, err)
				}
				fmt.Fprintf(os.Stderr, "%-22s round %d  %-36s %s\n", r.name, round+1, c.name, f)
				c.figures[r.name] = append(c.figures[r.name], f)
			}
		}
		done(r)
	}
	return nil
}

// spareTime is the time that a row may take besides its length: to wait for an idle disk, to fill
// streams, and to wait for the last answers.
const spareTime = 2 * time.Minute

// one runs a row on a new cluster and an idle disk, so that no row slows the next.
func (o *options) one(ctx context.Context, spec procs.Spec, r row) (f figure, err error) {
	length := max(o.length, r.atLeast)
	ctx, cancel := context.WithTimeout(ctx, length+o.moving+spareTime)
	defer cancel()
	if err := o.settle(ctx); err != nil {
		return figure{}, err
	}
	spec.Dir, err = os.MkdirTemp(o.dir, "row-")
	if err != nil {
		return figure{}, err
	}
	defer os.RemoveAll(spec.Dir)
	for i, store := range o.stores {
		dir, err := os.MkdirTemp(store, "weir-bench-")
		if err != nil {
			return figure{}, err
		}
		defer os.RemoveAll(dir)
		if err := os.Symlink(dir, filepath.Join(spec.Dir, fmt.Sprintf("n%d", i+1))); err != nil {
			return figure{}, err
		}
	}
	spec.Hosts, spec.Nodes = o.hosts, r.nodes
	spec.Extra += r.config
	c, err := procs.New(spec)
	if err != nil {
		return figure{}, err
	}
	defer c.Kill()
	if err := c.Start(ctx); err != nil {
		return figure{}, err
	}
	w, err := newWork(ctx, c, r, length)
	if err != nil {
		return figure{}, err
	}
	defer w.close()
	return r.run(w)
}

// settle waits until the disks are idle.
func (o *options) settle(ctx context.Context) error {
	for _, dir := range append([]string{o.dir}, o.stores...) {
		if err := settleDisk(ctx, dir); err != nil && !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
	}
	return nil
}
