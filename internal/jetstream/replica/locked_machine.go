package replica

import (
	"slices"
	"sync"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/state/groupstate"
)

// lockedMachine guards the state machine of a stream, so that other goroutines than the apply
// worker can read it.
type lockedMachine struct {
	// mu keeps Apply out while the machine is read on another goroutine.
	mu      sync.RWMutex
	machine *groupstate.Machine
}

// View calls read with the state machine between two entries, or while an entry searches (see
// machineStore). read must not block, and must not keep the machine.
func (l *lockedMachine) View(read func(*groupstate.Machine)) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	read(l.machine)
}

// AppliedConfig is the stream's configuration as this replica has applied it.
func (l *lockedMachine) AppliedConfig() (cfg api.StreamConfig) {
	l.View(func(m *groupstate.Machine) { cfg = *m.Stream().Config() })
	return cfg
}

// AllowsDirect reports whether the stream exists and answers direct gets.
func (l *lockedMachine) AllowsDirect() bool {
	allowed := false
	l.View(func(m *groupstate.Machine) { allowed = m.Exists() && m.Stream().Config().AllowDirect })
	return allowed
}

// ConsumerNames returns the sorted names of the stream's consumers. It includes the direct
// consumers of mirrors and sources if direct is true.
func (l *lockedMachine) ConsumerNames(direct bool) []string {
	names := []string{}
	l.View(func(m *groupstate.Machine) {
		for c := range m.Consumers() {
			if direct || !c.Config.Direct {
				names = append(names, c.Name)
			}
		}
	})
	slices.Sort(names)
	return names
}

func (l *lockedMachine) HasConsumer(name string) (ok bool) {
	l.View(func(m *groupstate.Machine) { ok = m.Consumer(name) != nil })
	return ok
}

// RunnerOf is the replica that runs a consumer; 0 when there is no such consumer.
func (l *lockedMachine) RunnerOf(name string) (id base.ReplicaID) {
	l.View(func(m *groupstate.Machine) {
		if c := m.Consumer(name); c != nil {
			id = c.Runner
		}
	})
	return id
}
