package replica

import (
	"context"
	"sync"

	"weir/internal/base"
	"weir/internal/jetstream/ingest"
	"weir/internal/jetstream/peers"
	"weir/internal/jetstream/quota"
	"weir/internal/jetstream/runner"
	"weir/internal/jetstream/stores"
	"weir/internal/raft/rafthost"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
	"weir/internal/state/stream"
)

// Most tests of this package need whole nodes, and so are in package replica_test. This file lets
// them reach into a replica.

const HandOffChunk = handOffChunk

var (
	MethodReappoint  = methodReappoint
	MethodRetire     = methodRetire
	LoadCommands     = loadCommands
	ArchivedConsumer = archivedConsumer
	MethodUsage      = methodUsage
)

func (s *Stream) Applying() *sync.Mutex            { return &s.applying }
func (s *Stream) Mu() *sync.RWMutex                { return &s.mu }
func (s *Stream) Env() *Services                   { return s.env }
func (s *Stream) Ingest() *ingest.Ingest           { return s.ingest }
func (s *Stream) Learners() []base.Replica         { return s.members.Load().learners }
func (s *Stream) Proposals() *rafthost.Proposals   { return s.proposals }
func (s *Stream) ReconcilerTurns() *base.Coalescer { return &s.reconciler.turns }
func (s *Stream) RunnersMu() *sync.RWMutex         { return &s.runners.mu }
func (s *Stream) HasRunners() bool                 { return s.runners.any() }
func (s *Stream) TimesStale() uint64               { return s.runners.staleness.stale.Load() }
func (s *Stream) Usage() *quota.Stream             { return s.usage }
func (env *Services) Pauses() *peers.Pauses        { return &env.pauses }
func (c *ChangedGroups) Mu() *sync.Mutex           { return &c.mu }

func (s *Stream) DropConsumer(id runner.Identity)               { s.dropConsumer(id) }
func (s *Stream) NewSpool(ctx context.Context) *Spool           { return s.newSpool(ctx) }
func (s *Stream) OnlineVoters() []base.ReplicaID                { return s.onlineVoters() }
func (s *Stream) PassOnAcks(id uint64, list []groupstate.Delta) { s.passOnAcks(id, list) }
func (s *Stream) ReconcileSoon()                                { s.reconcileSoon() }
func (s *Stream) ReconcileStep() (done bool, err error)         { return s.reconcileStep() }
func (s *Stream) RequestAgain() error                           { return s.requestAgain() }
func (s *Stream) SavedConsumers() []stores.SavedConsumer {
	list, _ := s.savedConsumers() // tests wait until the list is there
	return list.Consumers
}
func (s *Stream) StartLeading(a *meta.Assignment) error { return s.startLeading(a) }

func (s *Stream) ProposeOK(ctx context.Context, c groupstate.Command) error {
	return s.proposeOK(ctx, c)
}
func (s *Stream) Create(ctx context.Context, a *meta.Assignment) error { return s.create(ctx, a) }
func (s *Stream) RetireAt(ctx context.Context, node base.NodeID, ids []uint64) {
	s.retireAt(ctx, node, ids)
}

func (s *Stream) FormerConsumers(ctx context.Context) ([]stores.SavedConsumer, error) {
	return s.formerConsumers(ctx, s.Assignment())
}

func (s *Stream) WrapMachineStore(wrap func(stream.Store) stream.Store) {
	s.applying.Lock()
	defer s.applying.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.worker.store.Store = wrap(s.store)
}

func (s *Stream) HandOffInChunks(ctx context.Context, list groupstate.Runners, why MoveReason) (bool, error) {
	return s.handOffInChunks(ctx, list, why)
}

// BreakOffCatchUp begins a round of a catch-up, whose sender is lost with an error.
func (s *Stream) BreakOffCatchUp(lost error) error {
	_, err := s.install(s.Applied()+1, func(i *installation) (bool, error) {
		i.in.err = lost
		return false, lost
	})
	return err
}

// AskRunner sends step 1 or step 3 of a cancellation to a runner on this node, and reports whether
// the answer names it.
func (s *Stream) AskRunner(ctx context.Context, id, epoch uint64, token string, release bool) (bool, error) {
	found, err := s.withholdHere(ctx, &withholdRequest{Token: token, Seq: 1, Runners: []appointed{{ID: id, Epoch: epoch}}, Release: release})
	return found[id] != runner.Unsure, err
}

func (s *Stream) AskToFollow(list groupstate.Runners) (groupstate.Runners, error) {
	return s.askToFollow(list, true)
}

func (s *Stream) DrainToFollow(list groupstate.Runners) (groupstate.Runners, error) {
	return s.drainToFollow(list)
}

// Spreadable returns what the balancer may take from a replica whose node reports no workers.
func (s *Stream) Spreadable(from base.ReplicaID) groupstate.Runners {
	bindAt(s.NodeOf(from), []*Stream{s}, nil)
	return balanced{s}.Choose(from, s.replica, 1)
}
