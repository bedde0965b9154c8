package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

// This file has the neighbours, which work on a stream of their own. Each neighbour has a function
// that prepares its job.

const (
	bulkStream  = "BULK"
	bulkSubject = "bulk"
	bulkWindow  = 20 // unanswered publishes
	differing   = 64 // the number of distinct payloads, as backups would compress equal ones
)

// bulk is the stream of a neighbour, with a client.
type bulk struct {
	*work
	js       jetstream.JetStream
	leader   string
	messages batch
	stored   int
}

// makeBulk creates the neighbour's stream, with keeps as its limit in bytes. Zero means no limit.
func (o *neighbours) makeBulk(w *work, keeps int64) (*bulk, error) {
	b := &bulk{work: w, messages: batch{only(bulkSubject), newPayload(differing * o.size), o.size, bulkWindow}}
	js, err := jetstream.New(w.conns[0])
	if err != nil {
		return nil, err
	}
	if _, err := js.CreateStream(w.ctx, jetstream.StreamConfig{Name: bulkStream, Subjects: []string{bulkSubject}, Replicas: 3, MaxBytes: keeps}); err != nil {
		return nil, err
	}
	b.leader, err = w.awaitReplicas(js, bulkStream)
	if err != nil {
		return nil, err
	}
	if err := b.reconnect(); err != nil || o.hosts == nil {
		return b, err
	}
	return b, b.leadSmall()
}

// reconnect connects the client to a server that runs.
func (b *bulk) reconnect() error {
	clients, err := b.connectFrom(b.leader, 1)
	if err != nil {
		return err
	}
	b.js, err = jetstream.New(clients[0])
	if err != nil {
		return err
	}
	return b.awaitStream(bulkSubject, clients)
}

// leadSmall makes the leader of the neighbour's stream lead the small publishers' stream too, so
// that they share its network link.
func (b *bulk) leadSmall() error {
	return procs.Until(b.ctx, "one server leads both streams", func() error {
		leader, err := b.awaitReplicas(b.js, streamName)
		if err != nil || leader == b.leader {
			return err
		}
		request := fmt.Sprintf(`{"placement": {"preferred": %q}}`, b.leader)
		_, err = b.js.Conn().RequestWithContext(b.ctx, "$JS.API.STREAM.LEADER.STEPDOWN."+streamName, []byte(request))
		return errors.Join(err, fmt.Errorf("%s leads the other one", leader))
	})
}

func (b *bulk) publish(more func(sent int) bool) (int, error) {
	return b.send(b.js.Conn(), b.messages, more)
}

// fill stores the messages that the neighbour then moves.
func (o *neighbours) fill(b *bulk) error {
	most := max(1, o.data<<20/o.size)
	n, err := b.publish(func(sent int) bool { return sent < most })
	b.stored = n
	return err
}

func (o *neighbours) makeFilled(w *work) (*bulk, error) {
	b, err := o.makeBulk(w, 0)
	if err != nil {
		return nil, err
	}
	return b, o.fill(b)
}

// publishBulk publishes large messages as fast as it can.
func (o *neighbours) publishBulk(w *work) (job, error) {
	b, err := o.makeBulk(w, 0)
	return o.publishOn(w, b), err
}

// fullStream is the limit of the full stream, in bytes.
const fullStream = 64 << 20

// publishFull publishes large messages as fast as it can to a stream that is at its limit.
func (o *neighbours) publishFull(w *work) (job, error) {
	b, err := o.makeBulk(w, fullStream)
	if err == nil {
		err = o.fill(b)
	}
	return o.publishOn(w, b), err
}

func (o *neighbours) publishOn(w *work, b *bulk) job {
	return func() (int, error) {
		until := time.Now().Add(w.length)
		return b.publish(func(int) bool { return time.Now().Before(until) })
	}
}

// restoreBackup restores the stream with the stock command line.
func (o *neighbours) restoreBackup(w *work) (job, error) {
	b, err := o.makeFilled(w)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(o.dir, "backup-") // removed together with o.dir
	if err != nil {
		return nil, err
	}
	if err := b.command("backup", "stream", bulkStream, dir, "--no-progress"); err != nil {
		return nil, err
	}
	if err := b.js.DeleteStream(w.ctx, bulkStream); err != nil {
		return nil, err
	}
	return func() (int, error) {
		return b.stored, b.command("backup", "restore", "stream", dir, "--no-progress")
	}, nil
}

// command runs the stock command line.
func (b *bulk) command(args ...string) error {
	nats, err := procs.NatsCLI()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(b.ctx, nats, append([]string{"--server", b.js.Conn().ConnectedUrl(), "--no-context"}, args...)...)
	cmd.SysProcAttr = procs.ChildAttributes()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("nats %v: %w\n%s", args, err, out)
	}
	return nil
}

// catchUp starts a server that was down while the stream was filled. It leads neither this stream
// nor that of the small publishers.
func (o *neighbours) catchUp(w *work) (job, error) {
	b, err := o.makeBulk(w, 0)
	if err != nil {
		return nil, err
	}
	small, err := b.js.Stream(w.ctx, streamName)
	if err != nil {
		return nil, err
	}
	down := slices.IndexFunc(w.cluster.Nodes, func(n *procs.Node) bool {
		return n.Name != b.leader && n.Name != small.CachedInfo().Cluster.Leader
	})
	replica := w.cluster.Nodes[down]
	replica.Kill()
	if err := errors.Join(b.reconnect(), o.fill(b)); err != nil {
		return nil, err
	}
	return func() (int, error) {
		if err := errors.Join(replica.Start(), replica.Ready(w.ctx)); err != nil {
			return 0, err
		}
		_, err := w.awaitReplicas(b.js, bulkStream)
		return b.stored, err
	}, nil
}

// fillMirror makes a mirror of the stream.
func (o *neighbours) fillMirror(w *work) (job, error) {
	b, err := o.makeFilled(w)
	return func() (int, error) {
		mirror, err := b.js.CreateStream(w.ctx, jetstream.StreamConfig{Name: "MIRROR", Replicas: 3, Mirror: &jetstream.StreamSource{Name: bulkStream}})
		if err != nil {
			return 0, err
		}
		return b.stored, procs.Until(w.ctx, "the mirror is filled", func() error {
			info, err := mirror.Info(w.ctx)
			if err == nil && info.State.Msgs < uint64(b.stored) {
				err = fmt.Errorf("it has %d of %d messages", info.State.Msgs, b.stored)
			}
			return err
		})
	}, err
}

// readOld lets clients of different servers read the stream from its beginning, from the disk and
// not from the page cache.
func (o *neighbours) readOld(clients int) func(*work) (job, error) {
	return func(w *work) (job, error) {
		b, err := o.makeFilled(w)
		if err != nil {
			return nil, err
		}
		conns, err := w.connectFrom(b.leader, clients)
		return func() (int, error) {
			for _, n := range w.cluster.Nodes {
				if err := forgetFiles(n.StoreDir()); err != nil {
					return 0, err
				}
			}
			var reading sync.WaitGroup
			errs := make([]error, clients)
			for i, nc := range conns {
				reading.Go(func() { errs[i] = b.readAll(nc) })
			}
			reading.Wait()
			return clients * b.stored, errors.Join(errs...)
		}, err
	}
}

// readAll reads the stream with an ordered consumer.
func (b *bulk) readAll(nc *nats.Conn) error {
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	consumer, err := js.OrderedConsumer(b.ctx, bulkStream, jetstream.OrderedConsumerConfig{})
	if err != nil {
		return err
	}
	messages, err := consumer.Messages(jetstream.PullMaxMessages(bulkWindow))
	if err != nil {
		return err
	}
	defer messages.Stop()
	for range b.stored {
		if _, err := messages.Next(jetstream.NextContext(b.ctx)); err != nil {
			return err
		}
	}
	return nil
}
