package jetstream

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/stores"
	"weir/internal/store/msgstore"
)

// heldReplica is a replica that stays in the store although it is not assigned to this node.
type heldReplica struct {
	id      msgstore.StoreID
	memory  bool
	account string // empty if the meta state does not say
	stream  string // account and name, for operators
	bytes   uint64 // of its messages; 0 until they are counted
	problem error  // the report for operators, or nil

	since time.Duration // for a surplus replica: the clock's elapsed time when it became one

	// The keeper uses the remaining fields.

	cause   string        // why the stream may lack messages of this replica
	claim   *stores.Claim // room for its backup
	archive uint64        // the size of its archive in bytes, if that was measured
	failed  bool          // an attempt to save it has failed
}

// heldReplicas is a set of replicas that one goroutine works on. It is safe for concurrent use.
type heldReplicas struct {
	wake chan struct{} // has a buffer of one

	mu   sync.Mutex
	byID map[msgstore.StoreID]heldReplica
}

func newHeldReplicas() *heldReplicas {
	return &heldReplicas{wake: make(chan struct{}, 1), byID: map[msgstore.StoreID]heldReplica{}}
}

func (s *heldReplicas) add(h heldReplica) {
	s.update(h)
	base.Wake(s.wake)
}

func (s *heldReplicas) update(h heldReplica) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byID[h.id] = h
}

func (s *heldReplicas) remove(id msgstore.StoreID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byID, id)
}

func (s *heldReplicas) has(id msgstore.StoreID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.byID[id]
	return ok
}

// list returns the replicas, oldest first.
func (s *heldReplicas) list() []heldReplica {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.byID), func(a, b heldReplica) int { return cmp.Compare(a.id.Replica, b.id.Replica) })
}

// follow calls work after each pause and when a replica was added, until ctx ends.
func (s *heldReplicas) follow(ctx context.Context, clock base.Clock, pause time.Duration, work func([]heldReplica)) {
	again := clock.NewTicker(pause)
	defer again.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		case <-again.C():
		}
		work(s.list())
	}
}

// maxListed is how many copies a report lists by name. The log has all of them.
const maxListed = 5

// problems returns the reports of the first maxListed replicas that have one.
func (s *heldReplicas) problems() (list []error) {
	for _, h := range s.list() {
		if h.problem != nil && len(list) < maxListed {
			list = append(list, h.problem)
		}
	}
	return list
}

// KeptRoom returns a sentence for operators that names the largest copies which take room on the
// disk beside the streams. It is empty if there are none. KeptRoom does not wait for the disk.
func (n *Node) KeptRoom() string {
	sizes := n.keeper.Directories()
	// A replica that is being saved frees its room by itself.
	unsaved := slices.DeleteFunc(n.keeper.waiting.list(), func(h heldReplica) bool { return !h.failed })
	for _, h := range slices.Concat(n.surplus.list(), unsaved) {
		if h.bytes > 0 && !h.memory {
			sizes[fmt.Sprintf("a former replica of %s (create the file %s to delete it)", h.stream, n.keeper.discardFile(h.id))] = h.bytes
		}
	}
	if len(sizes) == 0 {
		return ""
	}
	names := slices.SortedFunc(maps.Keys(sizes), func(a, b string) int { return cmp.Or(cmp.Compare(sizes[b], sizes[a]), cmp.Compare(a, b)) })
	var parts []string
	for _, name := range names[:min(len(names), maxListed)] {
		parts = append(parts, base.Size(sizes[name])+" in "+name)
	}
	if more := len(names) - maxListed; more > 0 {
		parts = append(parts, base.Counted(more, "smaller replica"))
	}
	return "Replicas that are kept aside take room: " + strings.Join(parts, ", ")
}
