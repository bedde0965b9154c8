package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

// slowDisks are file systems whose syncs take a chosen time, one for each server.
type slowDisks struct {
	sync    time.Duration // of a disk that is well
	mounted []string
	// took is the time of a write and its sync, with the overhead of the file system, in µs.
	took float64
}

// illSync is the time of a sync of the one slow disk.
const illSync = time.Second

func (d *slowDisks) rows() []row {
	publish, beside := d.slowly((*work).publishSync), d.slowly((*work).publishBesideConsumer)
	return []row{
		{name: "slow-leader", title: "1 client; the leader's syncs take 1 s", clients: 1, size: 128, stream: true, run: d.slowly(d.publishToSlowLeader), atLeast: 12 * time.Second},
		{name: "16-r1", title: "16 clients, one server", clients: 16, size: 128, stream: true, run: publish, nodes: 1},
		{name: "16", title: "16 clients, three servers", clients: 16, size: 128, stream: true, run: publish},
		{name: "consumer-r1", title: "1 client beside a consumer, one server", clients: 1, size: 128, stream: true, run: beside, nodes: 1},
		{name: "consumer", title: "1 client beside a consumer, three servers", clients: 1, size: 128, stream: true, run: beside},
		{name: "async", title: "1 client with 500 messages in flight, three servers", clients: 1, size: 128, stream: true, run: d.slowly((*work).publishAsync)},
	}
}

// runSyncs is `bench syncs`. It measures how many syncs a publisher waits for, on disks like those
// of a cloud. It needs Linux and root.
func runSyncs(ctx context.Context) (err error) {
	var o options
	var disks slowDisks
	flags := flag.NewFlagSet("bench syncs", flag.ExitOnError)
	o.addContenders(flags)
	flags.DurationVar(&disks.sync, "sync", 5*time.Millisecond, "time of a sync")
	cleanUp, err := o.beginRows(ctx, flags, os.Args[2:], disks.rows(), 3, 3)
	if err != nil {
		return err
	}
	defer cleanUp()
	defer func() { err = errors.Join(err, disks.unmount()) }()
	if err := disks.mount(ctx, o.dir); err != nil {
		return err
	}
	if err := disks.calibrate(); err != nil {
		return err
	}
	o.stores = disks.mounted
	all := o.contenders()
	fmt.Printf("%s. File stream, 128 B, syncs of %.1f ms; the servers and the clients on one machine: %s.\n", time.Now().Format(time.DateOnly), disks.took/1000, machine())
	fmt.Printf("Messages per second, and the median wait for an ack; median of %d rounds in turn.\n\n", o.rounds)
	printHead(all)
	return o.compare(ctx, all, func(r row) {
		printCells(r.title, all, func(c *contender) string { return disks.cell(c.middle(r)) })
	})
}

func (d *slowDisks) cell(f figure) string {
	text := thousands(math.Round(f.rate))
	if f.p50 > 0 {
		text += fmt.Sprintf(", %.1f ms, %.1f syncs", f.p50/1000, f.p50/d.took)
	}
	if f.reported > 0 {
		text += fmt.Sprintf(", reported after %.0f s", f.reported)
	}
	return text
}

// mount builds conformance/slowfs, and mounts three of its file systems in dir.
func (d *slowDisks) mount(ctx context.Context, dir string) error {
	bin, err := filepath.Abs(filepath.Join(dir, "slowfs"))
	if err != nil {
		return err
	}
	if out, err := exec.CommandContext(ctx, "go", "build", "-C", "../conformance", "-o", bin, "./slowfs").CombinedOutput(); err != nil {
		return fmt.Errorf("build slowfs: %w: %s", err, out)
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for i := range 3 {
		at := fmt.Sprint(bin, i+1)
		cmd := exec.Command(bin, at+".files", at)
		cmd.Stderr = os.Stderr
		if err := errors.Join(os.Mkdir(at, 0o755), os.Mkdir(at+".files", 0o755), cmd.Start()); err != nil {
			return err
		}
		d.mounted = append(d.mounted, at)
		if err := procs.Until(ctx, "slowfs is mounted, which needs root", func() error {
			_, err := os.Stat(at + ".delay")
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

// calibrate sets took.
func (d *slowDisks) calibrate() error {
	f, err := os.CreateTemp(d.mounted[0], "")
	if err != nil {
		return err
	}
	defer f.Close()
	if err := setSyncTime(d.sync, d.mounted...); err != nil {
		return err
	}
	var took waits
	write := func(int) error {
		_, err := f.WriteAt(make([]byte, 128), 0)
		return errors.Join(err, f.Sync())
	}
	if err := took.repeat(write, func() bool { return len(took) < 50 }); err != nil {
		return err
	}
	d.took = median(took)
	return setSyncTime(0, d.mounted...)
}

// unmount also ends the processes of slowfs.
func (d *slowDisks) unmount() (err error) {
	for _, at := range d.mounted {
		if out, failed := exec.Command("umount", "--lazy", at).CombinedOutput(); failed != nil {
			err = errors.Join(err, fmt.Errorf("%w: %s", failed, out))
		}
	}
	return err
}

// setSyncTime changes the time of a sync, and waits until the file systems have noticed that.
func setSyncTime(sync time.Duration, mounted ...string) (err error) {
	for _, at := range mounted {
		err = errors.Join(err, os.WriteFile(at+".delay", []byte(sync.String()), 0o644))
	}
	time.Sleep(100 * time.Millisecond)
	return err
}

// slowly makes syncs take their time while a row runs. Servers start without that delay.
func (d *slowDisks) slowly(run func(*work) (figure, error)) func(*work) (figure, error) {
	return func(w *work) (figure, error) {
		if err := setSyncTime(d.sync, d.mounted...); err != nil {
			return figure{}, err
		}
		f, err := run(w)
		return f, errors.Join(err, setSyncTime(0, d.mounted...))
	}
}

// publishToSlowLeader also measures when the server reports its disk, as weir status shows it.
func (d *slowDisks) publishToSlowLeader(w *work) (figure, error) {
	leader := w.cluster.Named(w.stream.CachedInfo().Cluster.Leader)
	if err := setSyncTime(illSync, d.mounted[slices.Index(w.cluster.Nodes, leader)]); err != nil {
		return figure{}, err
	}
	reported := make(chan time.Duration, 1)
	go func() {
		defer close(reported)
		for begun := time.Now(); time.Since(begun) < w.length && w.ctx.Err() == nil; time.Sleep(250 * time.Millisecond) {
			// nats-server has no such page.
			if text, _ := leader.Text(w.ctx, "/problemz"); strings.Contains(text, `"disk_slow"`) {
				reported <- time.Since(begun)
				return
			}
		}
	}()
	f, err := w.publishSync()
	f.reported = (<-reported).Seconds()
	return f, err
}

// publishBesideConsumer is publishSync while a consumer delivers the messages and gets their acks.
func (w *work) publishBesideConsumer() (figure, error) {
	c, err := w.stream.CreateConsumer(w.ctx, jetstream.ConsumerConfig{Durable: "beside"})
	if err != nil {
		return figure{}, err
	}
	consuming, err := c.Consume(func(m jetstream.Msg) { _ = m.Ack() }) // a lost connection fails the publisher, too
	if err != nil {
		return figure{}, err
	}
	defer consuming.Stop()
	return w.publishSync()
}
