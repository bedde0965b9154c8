package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"text/template"
	"time"

	"weir/conformance/procs"
)

// latencyCase is a load at a fixed rate, perhaps beside readers of old messages.
type latencyCase struct {
	Title                  string
	streams, rate, readers int
	Peer, Weir, OnXFS      latencies
}

// latencies are the median and the 99th percentile of the waits, in ms.
type latencies struct {
	ack, delivery [2]float64
	oldRate       float64 // old messages a second
}

func (l latencies) String() string {
	old := ""
	if l.oldRate > 0 {
		old = thousands(math.Round(l.oldRate))
	}
	return fmt.Sprintf("%.1f | %.1f | %.1f | %.1f | %s", l.ack[0], l.ack[1], l.delivery[0], l.delivery[1], old)
}

// latencyFigures is the data of the template "latency".
type latencyFigures struct {
	Machine string
	Length  time.Duration
	Cases   []*latencyCase
}

var latencySection = regexp.MustCompile(`(?ms)^## Latency on cloud disks\n.*?^## `)

// runLatency is `bench latency`. It needs Linux, root, systemd-analyze, mkfs.xfs, and 12 GB of
// memory.
func runLatency(ctx context.Context) error {
	var o options
	flags := flag.NewFlagSet("bench latency", flag.ExitOnError)
	o.addServers(flags)
	flags.DurationVar(&o.length, "length", 10*time.Second, "length of each row")
	root := flags.String("root", "", "the `directory` whose docs get the table and the plot")
	if err := flags.Parse(os.Args[2:]); err != nil {
		return err
	}
	cleanUp, err := o.prepare(ctx)
	if err != nil {
		return err
	}
	defer cleanUp()
	o.weir, err = confined(o.weir, o.dir)
	if err != nil {
		return err
	}
	all := latencyFigures{machine(), o.length, []*latencyCase{
		{Title: "1 stream", streams: 1, rate: 1000},
		{Title: "500 streams", streams: 500, rate: 1000},
		{Title: "beside 1 reader", streams: 6, rate: 300, readers: 1},
		{Title: "beside 12 readers", streams: 6, rate: 300, readers: 12},
		{Title: "beside 48 readers", streams: 6, rate: 300, readers: 48},
	}}
	for _, together := range [][]*latencyCase{all.Cases[:2], all.Cases[2:]} {
		err = errors.Join(
			o.measureLatency(ctx, weirSide, "ext4", together, func(c *latencyCase, l latencies) { c.Weir = l }),
			o.measureLatency(ctx, weirSide, "xfs", together, func(c *latencyCase, l latencies) { c.OnXFS = l }),
			o.measureLatency(ctx, peerSide, "ext4", together, func(c *latencyCase, l latencies) { c.Peer = l }))
		if err != nil {
			return err
		}
	}
	return all.write(*root)
}

// measureLatency runs some cases on one new cluster, with new volumes.
func (o options) measureLatency(ctx context.Context, s side, fs string, cases []*latencyCase, keep func(*latencyCase, latencies)) (err error) {
	if o.bin(s) == noPeer {
		return nil
	}
	for range 3 {
		dir, unmount, failed := mountVolume(ctx, o.dir, fs)
		if failed != nil {
			return failed
		}
		defer func() { err = errors.Join(err, unmount()) }()
		o.stores = append(o.stores, dir)
	}
	o.moving = 10 * time.Minute
	_, err = o.one(ctx, procs.Spec{Bin: o.bin(s)}, row{clients: 3, size: 1024, run: func(w *work) (figure, error) {
		load := steadyLoad{work: w, volumes: o.stores}
		for _, c := range cases {
			l, err := load.measure(c)
			if err != nil {
				return figure{}, fmt.Errorf("%s, %s: %w", o.bin(s), c.Title, err)
			}
			fmt.Fprintln(os.Stderr, filepath.Base(o.bin(s)), "|", fs, "|", c.Title, "|", l)
			keep(c, l)
		}
		return figure{}, nil
	}})
	return err
}

// mountVolume mounts a file system of conformance/cloudvolume below a directory.
func mountVolume(ctx context.Context, below, fs string) (dir string, unmount func() error, err error) {
	bin, err := filepath.Abs(filepath.Join(below, "cloudvolume"))
	if err != nil {
		return "", nil, err
	}
	if out, err := exec.CommandContext(ctx, "go", "build", "-C", "../conformance", "-o", bin, "./cloudvolume").CombinedOutput(); err != nil {
		return "", nil, fmt.Errorf("build cloudvolume: %w: %s", err, out)
	}
	dir = fmt.Sprint(bin, time.Now().UnixNano())
	cmd := exec.Command("nice", "-n", "-10", bin, "-fs", fs, dir) // a real volume does not wait for a processor
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		return "", nil, err
	}
	if _, err := fmt.Fscanln(out, new(string)); err != nil {
		return "", nil, fmt.Errorf("cloudvolume, which needs root: %w", cmd.Wait())
	}
	return dir, func() error { return errors.Join(in.Close(), cmd.Wait()) }, nil
}

// write replaces the section of the page and its plot, or prints the section if root is empty.
func (all *latencyFigures) write(root string) error {
	var section bytes.Buffer
	if err := template.Must(template.New("").Parse(pageTemplate)).ExecuteTemplate(&section, "latency", all); err != nil {
		return err
	}
	if err := replaceSection(root, latencySection, section.Bytes()); err != nil || root == "" {
		return err
	}
	return os.WriteFile(filepath.Join(root, "docs", "reference", "latency.svg"), plotDeliveries(all.Cases), 0o644)
}
