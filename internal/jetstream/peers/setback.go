package peers

import (
	"context"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/links/rpc"
)

// Witnesses lets a node detect that its disk was set back to an older copy, which the disk itself
// cannot reveal. Each node tells the others up to which position its log is durable. The others
// keep that position in memory and report it back after the node has restarted.
type Witnesses struct {
	cfg WitnessConfig

	mu   sync.Mutex
	seen map[base.NodeID]*sighting
	// found means that this node knows that it was set back.
	found bool
}

// WitnessConfig gives Witnesses access to their node.
type WitnessConfig struct {
	Life  uint64 // see Status
	Calls *rpc.Endpoint
	// Opened is the position at which the log ended when this node started. Synced returns the
	// position up to which the log is durable now.
	Opened uint64
	Synced func() uint64
	// SetBack is called at most once, when the node by reports that the log had reached a position
	// beyond Opened.
	SetBack func(by base.NodeID, reached uint64)
	// Settled reports whether all consequences of SetBack are durable. Until then the other nodes
	// keep the old position, in case this node crashes.
	Settled func() bool
}

// sighting holds the log position that another node has reached in its current run (now) and in
// earlier runs (former).
type sighting struct{ life, now, former uint64 }

type logEnd struct {
	Life    uint64 `json:"life"`
	Synced  uint64 `json:"synced"`
	Settled bool   `json:"settled,omitempty"`
}

// methodLogEnd reports the caller's log position, and returns the position that its log had reached
// before its last start. The method number is part of the wire format.
var methodLogEnd = rpc.Method[logEnd, uint64]{Number: 40, Limit: time.Second}

// NewWitnesses returns Witnesses that record the log positions that other nodes report.
func NewWitnesses(cfg WitnessConfig) *Witnesses {
	w := &Witnesses{cfg: cfg, seen: map[base.NodeID]*sighting{}}
	methodLogEnd.Handle(cfg.Calls, w.handleLogEnd)
	return w
}

func (w *Witnesses) handleLogEnd(_ context.Context, from base.NodeID, end logEnd) (former uint64, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.seen[from]
	if s == nil {
		s = &sighting{life: end.Life}
		w.seen[from] = s
	}
	if s.life != end.Life {
		*s = sighting{life: end.Life, former: max(s.former, s.now)}
	}
	former, s.now = s.former, max(s.now, end.Synced)
	if end.Settled {
		s.former = 0
	}
	return former, nil
}

// Tell tells the linked nodes how far the log is durable, and waits for their answers.
func (w *Witnesses) Tell(ctx context.Context) {
	var by base.NodeID
	reached := w.cfg.Opened
	methodLogEnd.CallAll(ctx, w.cfg.Calls, logEnd{w.cfg.Life, w.cfg.Synced(), w.cfg.Settled()}, func(from base.NodeID, former uint64, err error) {
		if err == nil && former > reached {
			by, reached = from, former
		}
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	if by != 0 && !w.found {
		w.found = true
		w.cfg.SetBack(by, reached)
	}
}
