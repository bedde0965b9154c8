// Command bench runs the same work on a three-node cluster of nats-server and on one of Weir, in
// turn on this machine, and prints both figures and their ratio as a Markdown table. Streams are on
// disk with three replicas; nats-server has its default settings, so it acknowledges before its
// data is synced. Its first argument may name another measurement:
//
//	page        these rows and the cells of consuming, written to performance.md and README.md
//	consuming   what consumers do, in 46 cells, on three servers and on one
//	queues      the manual's job queue beside BullMQ, RabbitMQ and a queue in PostgreSQL
//	calls       get, count, list, cancel and retry in a queue with a million jobs
//	idle        what named queues without jobs cost a cluster, with their workers
//	neighbours  small publishers beside others that move much data
//	waiting     publishers that wait for each ack, beside the least that this costs
//	syncs       the same on disks whose syncs take milliseconds, and beside one slow disk
//	latency     acks and deliveries at a fixed rate on cloud disks, also beside cold readers
//	lines       bytes between servers, and work behind far, thin and stalling lines
//	small       updates of keys, and objects, whose clients wait for each
//	single      one server: memory streams, imports, and consumers that live for a moment
//	memory      the memory of clients, devices, streams and consumers
//	fleets      what an account, an MQTT device and an edge cost, among few and among many
//	failover    the wait for an ack after a leader is killed or goes silent
//	scale       many replicated consumers on one stream
//	streams     thousands of replicated streams
//	subjects    publishes to streams at their limit that have many subjects
//	store       a stream of ten million subjects, or a large one at its limit
//	space       disk space and writes after a long history
//	turns       several programs that take turns of a moment, by processor time
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"weir/conformance/procs"
)

type options struct {
	weir, peer string   // the paths of the server programs
	jetStream  string   // further keys of Weir's jetstream block
	dir        string   // for the clusters' files
	hosts      []string // addresses of the servers; nil: loopback
	stores     []string // directories for the files of one server each; nil: all in dir
	payload    string   // a file; empty: newPayload
	length     time.Duration
	moving     time.Duration // the time that a row may take to move data, besides its length
	rounds     int
	rows       []row
}

// addServers adds the flags that say which programs are compared, and where their data goes.
func (o *options) addServers(flags *flag.FlagSet) {
	flags.StringVar(&o.weir, "weir", "", "Weir's program; built from ../cmd/weir if empty")
	flags.StringVar(&o.peer, "peer", "", "nats-server's program; installed into the user's cache if empty")
	flags.StringVar(&o.dir, "dir", "", "directory for the servers' data; a temporary one if empty")
}

var commands = map[string]func(context.Context) error{
	"calls":      runCalls,
	"consuming":  runConsuming,
	"failover":   runFailover,
	"fleets":     runFleets,
	"idle":       runIdle,
	"latency":    runLatency,
	"lines":      runLines,
	"memory":     runMemory,
	"neighbours": runNeighbours,
	"page":       runPage,
	"queues":     runQueues,
	"scale":      runScale,
	"single":     runSingle,
	"small":      runSmall,
	"space":      runSpace,
	"store":      runStore,
	"streams":    runStreams,
	"subjects":   runSubjects,
	"syncs":      runSyncs,
	"turns":      runTurns,
	"waiting":    runWaiting,
	confinedRole: func(context.Context) error { return runConfined(os.Args[2], os.Args[3:]) },
	limitRole:    func(context.Context) error { return runLimitNode(os.Args[2], os.Args[3:]) },
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	work := run
	if len(os.Args) > 1 && commands[os.Args[1]] != nil {
		work = commands[os.Args[1]]
	}
	if err := work(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		stop()
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	var o options
	flags := flag.CommandLine
	o.addServers(flags)
	flags.StringVar(&o.jetStream, "jetstream", "", "further keys of Weir's jetstream `block`, as in 'key: k, cipher: aes'")
	flags.StringVar(&o.payload, "payload", "", "`file` whose bytes fill the payloads; random ones if empty")
	cleanUp, err := o.beginRows(ctx, flags, os.Args[1:], rows(), 5, 3)
	if err != nil {
		return err
	}
	defer cleanUp()
	if err := o.fillPayloads(); err != nil {
		return err
	}
	return o.compareCommon(ctx)
}

// beginRows adds the flags that select the rows, their length and the number of rounds. It then
// parses all flags and calls prepare.
func (o *options) beginRows(ctx context.Context, flags *flag.FlagSet, args []string, all []row, seconds float64, rounds int) (cleanUp func(), err error) {
	flags.Float64Var(&seconds, "seconds", seconds, "length of each row in each round")
	flags.IntVar(&o.rounds, "rounds", rounds, "rounds; the median counts")
	names := flags.String("rows", "", "rows to run, comma-separated; all if empty: "+strings.Join(rowNames(all), ","))
	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	if flags.NArg() > 0 || seconds <= 0 || o.rounds < 1 {
		return nil, errors.New("wrong usage; see -h")
	}
	o.length = time.Duration(seconds * float64(time.Second))
	o.rows, err = selectRows(all, *names)
	if err != nil {
		return nil, err
	}
	return o.prepare(ctx)
}

// fillPayloads makes the rows publish the bytes of a file, if one is given.
func (o *options) fillPayloads() error {
	if o.payload == "" {
		return nil
	}
	data, err := os.ReadFile(o.payload)
	if err != nil {
		return err
	}
	if len(data) == 0 {
		return fmt.Errorf("%s is empty", o.payload)
	}
	for i := range o.rows {
		r := &o.rows[i]
		r.payload = bytes.Repeat(data, r.size/len(data)+1)[:r.size]
	}
	return nil
}

// prepare makes a directory for the servers' data, which cleanUp removes, and the programs that
// were not given.
func (o *options) prepare(ctx context.Context) (cleanUp func(), err error) {
	temporary, err := os.MkdirTemp(o.dir, "weir-bench-")
	if err != nil {
		return nil, err
	}
	cleanUp = func() { os.RemoveAll(temporary) }
	o.dir = temporary
	if err := o.programs(ctx); err != nil {
		cleanUp()
		return nil, err
	}
	return cleanUp, nil
}

// programs builds Weir and installs nats-server, unless the flags name them.
func (o *options) programs(ctx context.Context) error {
	if o.weir == "" {
		o.weir = filepath.Join(o.dir, "weir")
		if err := procs.BuildWeir(ctx, "..", o.weir); err != nil {
			return err
		}
	}
	if o.peer != "" {
		return nil
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	cache = filepath.Join(cache, "weir-bench")
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return err
	}
	o.peer, err = procs.InstallNatsServer(ctx, cache)
	if err != nil {
		return fmt.Errorf("no comparison; -peer may name a nats-server: %w", err)
	}
	return nil
}

// noPeer is the -peer of a comparison without nats-server.
const noPeer = "none"

// side is one of the two programs.
type side int

const (
	peerSide side = iota
	weirSide
)

func (o *options) bin(s side) string {
	if s == weirSide {
		return o.weir
	}
	return o.peer
}
