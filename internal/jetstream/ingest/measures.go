package ingest

import (
	"maps"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// Measures are times and counts of the ingests of a node, for metrics.
type Measures struct {
	// FileAcks and MemoryAcks are the times from a message's arrival at the stream's leader until
	// its ack. Messages that share a command count once, from the arrival of the first.
	FileAcks, MemoryAcks base.Histogram

	mu     sync.Mutex
	errors map[uint16]uint64
	// byStream has the refusals of each ingest that has not ended, by the code of the error.
	byStream map[*Ingest]map[uint16]Refusal
}

// Refusal counts the messages that a stream has refused on this node with one error code.
type Refusal struct {
	Account, Stream string
	Count           uint64
	Last            time.Time
	Err             *apierr.Error // the error of the last message
}

// Refusals lists the refusals of the streams that have a replica on this node, in no order.
func (m *Measures) Refusals() (list []Refusal) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, byCode := range m.byStream {
		list = slices.AppendSeq(list, maps.Values(byCode))
	}
	return list
}

// CountRefusal counts a refused message, whether or not its publisher gets an answer.
func (in *Ingest) CountRefusal(e *apierr.Error) {
	m, now := &in.node.measures, in.node.Clock.Now()
	m.refused(e)
	m.mu.Lock()
	defer m.mu.Unlock()
	if in.forgotten {
		return
	}
	byCode := m.byStream[in]
	base.Put(&byCode, e.ErrCode, Refusal{in.Account.Name(), in.Stream, byCode[e.ErrCode].Count + 1, now, e})
	base.Put(&m.byStream, in, byCode)
}

// forget drops the refusals of an ingest that has ended.
func (m *Measures) forget(in *Ingest) {
	m.mu.Lock()
	defer m.mu.Unlock()
	in.forgotten = true
	delete(m.byStream, in)
}

// Measures returns the node's live counters, not a copy.
func (n *Node) Measures() *Measures { return &n.measures }

// Errors counts the messages that were refused, by the code of the error.
func (m *Measures) Errors() map[uint16]uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.errors)
}

func (m *Measures) refused(e *apierr.Error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	base.Put(&m.errors, e.ErrCode, m.errors[e.ErrCode]+1)
}

func (m *Measures) answered(storage api.Storage, took time.Duration) {
	if storage == api.MemoryStorage {
		m.MemoryAcks.Observe(took)
	} else {
		m.FileAcks.Observe(took)
	}
}
