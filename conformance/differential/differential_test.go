package differential

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

var (
	seed  = flag.Uint64("seed", 0, "run this list of requests only")
	seeds = flag.Int("seeds", 20, "how many lists to run")
	first = flag.Uint64("first", 1, "the first of them")
	size  = flag.Int("steps", 80, "how many requests each has")
)

func TestMain(m *testing.M) { trial.Main(m) }

// startPair starts a cluster of each server and connects to them.
func startPair(ctx context.Context, t *testing.T, nodes int) *Pair {
	t.Helper()
	documents := &Schemas{}
	check := func(s *step, m *nats.Msg) error {
		if !strings.HasPrefix(s.subject, "$JS.API.") || strings.HasPrefix(s.subject, "$JS.API.DIRECT.") || len(m.Data) == 0 {
			return nil
		}
		return documents.Check(m.Data)
	}
	pair := &Pair{Weir: startSide(ctx, t, trial.Weir, nodes), Nats: startSide(ctx, t, trial.Need(t, procs.NatsServer), nodes), Check: check}
	if nodes > 1 {
		pair.Lag = time.Second
	}
	return pair
}

// accounts are in the configuration of both servers.
const accounts = `
server_tags: [all]
accounts {
  APP { jetstream: enabled, users: [{user: app, password: x}] }
  LIM {
    jetstream: {max_mem: 2000, max_file: 5000, max_streams: 2, max_consumers: 2, max_bytes_required: true, store_max_stream_bytes: 2000}
    users: [{user: limited, password: x}]
  }
  SYS { users: [{user: system, password: x}] }
}
system_account: SYS
no_auth_user: app
`

func startSide(ctx context.Context, t *testing.T, bin string, nodes int) Side {
	t.Helper()
	c := procs.Run(ctx, t, procs.Spec{Bin: bin, Nodes: nodes, Cluster: trial.OneRoute, Extra: accounts})
	return Side{"": connect(t, c), limitedUser: connect(t, c, nats.UserInfo(limitedUser, "x")), systemUser: connect(t, c, nats.UserInfo(systemUser, "x"))}
}

func connect(t *testing.T, c *procs.Cluster, options ...nats.Option) *nats.Conn {
	t.Helper()
	nc, err := nats.Connect(c.Nodes[0].URL(), options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}

func TestOneNode(t *testing.T) {
	t.Parallel()
	differential(t, 1)
}

func TestThreeNodes(t *testing.T) {
	t.Parallel()
	differential(t, 3)
}

func TestConsumersOfOneNode(t *testing.T) {
	t.Parallel()
	conversations(t, 1)
}

func TestConsumersOfThreeNodes(t *testing.T) {
	t.Parallel()
	conversations(t, 3)
}

func conversations(t *testing.T, nodes int) {
	ctx, cancel := context.WithTimeout(t.Context(), trialTime)
	defer cancel()
	pair := startPair(ctx, t, nodes)
	c := &Conversation{Weir: pair.Weir[""], Nats: pair.Nats[""], Patience: apartTime + pair.Lag}
	eachSeed(ctx, t, c.run, func(n uint64) []*step { return converse(Options{Seed: n, Steps: *size, Replicas: nodes}) })
}

const trialTime = 30 * time.Minute

func differential(t *testing.T, nodes int) {
	ctx, cancel := context.WithTimeout(t.Context(), trialTime)
	defer cancel()
	pair := startPair(ctx, t, nodes)
	eachSeed(ctx, t, pair.run, func(n uint64) []*step { return generate(Options{Seed: n, Steps: *size, Replicas: nodes}) })
}

// eachSeed runs the lists of requests that the flags select.
func eachSeed(ctx context.Context, t *testing.T, run runner, generate func(seed uint64) []*step) {
	from, to := *first, *first+uint64(*seeds)
	if *seed != 0 {
		from, to = *seed, *seed+1
	}
	for n := from; n < to; n++ {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			steps := generate(n)
			f, err := run(ctx, steps)
			if err != nil {
				t.Fatal(err)
			}
			if f == nil {
				return
			}
			steps, f, err = shrink(ctx, run, steps, f)
			if err != nil {
				t.Fatal(err)
			}
			report(t, n, steps, f)
		})
	}
}

func report(t *testing.T, seed uint64, steps []*step, f *finding) {
	t.Helper()
	var b strings.Builder
	for _, s := range steps {
		fmt.Fprintf(&b, "  %s\n", s)
	}
	for _, d := range f.differences {
		fmt.Fprintf(&b, "    %s\n", d)
	}
	name, _, _ := strings.Cut(t.Name(), "/")
	t.Errorf("the answers to the last of these differ:\n%sto repeat: go test ./differential -run '^%s$' -seed %d -steps %d", b.String(), name, seed, *size)
}
