package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"weir/conformance/procs"
)

// runRepair kills one of three servers that have all streams, beside a fourth that is empty. It
// measures the time until the fourth has all replicas, and what publishers notice meanwhile: once
// when the cluster repairs itself, and once after an operator's peer-remove.
func runRepair(ctx context.Context) error {
	o := options{peer: noPeer}
	flags := flag.NewFlagSet("repair", flag.ExitOnError)
	scale := flags.Float64("scale", 1, "factor for the number of streams")
	flags.StringVar(&o.weir, "weir", "", "Weir's program; built from ../cmd/weir if empty")
	flags.StringVar(&o.dir, "dir", "", "directory for the servers' data; a temporary one if empty")
	if err := flags.Parse(os.Args[2:]); err != nil {
		return err
	}
	if flags.NArg() > 0 || *scale <= 0 {
		return errors.New("wrong usage; see -h")
	}
	cleanUp, err := o.prepare(ctx)
	if err != nil {
		return err
	}
	defer cleanUp()
	version, err := versionOf(ctx, o.weir)
	if err != nil {
		return err
	}
	fmt.Printf("%s. Four nodes and %d publishers that wait for each ack, on one machine: %s. %s.\n\n", time.Now().Format(time.DateOnly), repairPublishers, machine(), version)
	fmt.Println("| the dead server had | repair | whole after, s | publishers' rate, of that before | longest wait, s | failed publishes |\n|---|---|---:|---:|---:|---:|")
	for _, row := range []struct{ streams, messages, size int }{{200, 500, 10_000}, {10_000, 1, 100}} {
		for _, byHand := range []bool{false, true} {
			r := &repair{streamsWork: streamsWork{options: &o, n: max(int(*scale*float64(row.streams)), 1), messages: row.messages}, size: row.size, byHand: byHand}
			if err := r.run(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

const (
	repairPublishers = 4
	// repairBaseline is how long the publishers' rate is measured before the repair.
	repairBaseline = 3 * time.Second
	repairAccounts = `accounts { APP { jetstream: enabled, users: [{user: app, password: pw}] }, SYS { users: [{user: sys, password: pw}] } }
system_account: SYS
no_auth_user: app
`
)

// repair is one measurement. Its streams have messages of size bytes.
type repair struct {
	streamsWork
	size   int
	byHand bool
}

func (r *repair) run(ctx context.Context) (err error) {
	dir := filepath.Join(r.dir, "cluster")
	defer os.RemoveAll(dir)
	r.cluster, err = procs.New(procs.Spec{Bin: r.weir, Dir: dir, Extra: repairAccounts, JetStream: `replace_offline_after: "2s"`})
	if err != nil {
		return err
	}
	defer r.cluster.Kill()
	if err := r.cluster.Start(ctx); err != nil {
		return err
	}
	if err := r.connect(); err != nil {
		return err
	}
	defer r.nc.Close()
	if err := r.prepare(ctx); err != nil {
		return err
	}
	before, err := r.publishDuring(func() error { return pause(ctx, repairBaseline) })
	if err != nil {
		return err
	}
	how, subject, body := "by itself", "SERVER.HOLD", `{"end":true}`
	if r.byHand {
		how, subject, body = "`peer-remove`", "SERVER.REMOVE", `{"peer":"n3"}`
	}
	during, err := r.publishDuring(func() error {
		if err := r.operate(ctx, subject, body); err != nil {
			return err
		}
		return r.awaitWhole(ctx)
	})
	if err != nil {
		return err
	}
	fmt.Printf("| %.4g MB in %s streams | %s | %.1f | %.2f | %.2f | %d |\n", float64(r.n*r.messages*r.size)/1e6, commas(int64(r.n)), how,
		during.took.Seconds(), during.rate()/before.rate(), during.longest.Seconds(), during.failed)
	return nil
}

// prepare fills the streams, adds n4 and kills n3. A hold delays the repair until all streams have
// leaders again, so that both kinds of repair begin in the same state.
func (r *repair) prepare(ctx context.Context) error {
	if err := r.ask(ctx, r.n, streamsCreates, createStream); err != nil {
		return fmt.Errorf("create streams: %w", err)
	}
	payload := string(newPayload(r.size))
	err := r.ask(ctx, r.n*r.messages, streamsCreates, func(i int) (string, string) {
		subject, _ := publishTo(i / r.messages)
		return subject, payload
	})
	if err != nil {
		return fmt.Errorf("fill streams: %w", err)
	}
	spare, err := r.cluster.Add()
	if err == nil {
		err = spare.Start()
	}
	if err == nil {
		err = r.cluster.Ready(ctx)
	}
	if err == nil {
		err = r.operate(ctx, "SERVER.HOLD", fmt.Sprintf(`{"for":%d}`, time.Hour))
	}
	if err != nil {
		return err
	}
	r.cluster.Named("n3").Kill()
	return r.ask(ctx, r.n, streamsWindow, publishTo)
}

// operate sends a request of the system account.
func (r *repair) operate(ctx context.Context, subject, body string) error {
	nc, err := nats.Connect(r.cluster.Nodes[0].URL(), nats.UserInfo("sys", "pw"))
	if err != nil {
		return err
	}
	defer nc.Close()
	return requestOK(ctx, nc, "$JS.API."+subject, body, time.Minute)
}

// awaitWhole waits until no stream needs n1 for its majority, so that each has three replicas.
func (r *repair) awaitWhole(ctx context.Context) error {
	for {
		var verdict struct {
			Streams struct{ Count int }
		}
		if err := r.cluster.Nodes[0].Get(ctx, "/stopz?server=n1", &verdict); err != nil || verdict.Streams.Count == 0 {
			return err
		}
		if err := pause(ctx, askPause+time.Duration(r.n)*50*time.Microsecond); err != nil {
			return err
		}
	}
}

// noticed is what publishers have noticed during some work.
type noticed struct {
	took, longest time.Duration
	acked, failed int
}

func (n *noticed) rate() float64 { return float64(n.acked) / n.took.Seconds() }

// publishDuring publishes to up to 200 of the streams in turn, until work returns.
func (r *repair) publishDuring(work func() error) (*noticed, error) {
	ctx, stop := context.WithCancel(context.Background())
	var publishers sync.WaitGroup
	var mu sync.Mutex
	n, begun := new(noticed), time.Now()
	for who := range repairPublishers {
		publishers.Go(func() {
			for i := who; ctx.Err() == nil; i += repairPublishers {
				subject, body := publishTo(i * max(r.n/200, 1) % r.n)
				sent := time.Now()
				err := requestOK(context.Background(), r.nc, subject, body, askAgain)
				mu.Lock()
				n.longest = max(n.longest, time.Since(sent))
				if err == nil {
					n.acked++
				} else {
					n.failed++
				}
				mu.Unlock()
			}
		})
	}
	err := work()
	n.took = time.Since(begun)
	stop()
	publishers.Wait()
	return n, err
}

// requestOK sends a request once, and returns an error unless its answer reports success.
func requestOK(ctx context.Context, nc *nats.Conn, subject, body string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	answer, err := nc.RequestWithContext(ctx, subject, []byte(body))
	if err == nil && bytes.Contains(answer.Data, []byte(`"error"`)) {
		return fmt.Errorf("%s: %s", subject, answer.Data)
	}
	return err
}
