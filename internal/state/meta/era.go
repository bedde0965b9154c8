package meta

import (
	"fmt"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// Era tells the histories of one cluster apart. It is the upper half of every replica ID, and 0
// until the meta group continues without its majority. The servers that were lost may still run,
// and give out IDs of the former era. So no replica of one history is taken for one of the other.
type Era uint64

const eraShift = 32

// EraOf returns the era in which a replica was created.
func EraOf(id base.ReplicaID) Era { return Era(id >> eraShift) }

// Era returns the era of the next replica.
func (s *State) Era() Era { return EraOf(s.nextReplica) }

// HasFileStreams reports whether any stream has file storage.
func (s *State) HasFileStreams() bool {
	for _, a := range s.groups {
		if a.Storage() != api.MemoryStorage {
			return true
		}
	}
	return false
}

// BeginEra turns a copy of the state into the first snapshot of a later era, whose members are the
// given nodes. Each gets a new replica of the meta group. now is in Unix nanoseconds.
func (s *State) BeginEra(era Era, nodes []NodeJoin, now int64) error {
	former := new(ReplicasLost)
	for _, n := range s.Nodes() {
		former.Lost = append(former.Lost, LostReplica{Group: base.MetaGroup, Replica: n.Replica})
	}
	steps := []Body{&ReplicasUsed{UpTo: base.ReplicaID(era) << eraShift}, former}
	for i := range nodes {
		steps = append(steps, &nodes[i])
	}
	for _, step := range steps {
		if err := s.Apply(s.applied+1, Command{Time: now, Body: step}).Result.Err; err != nil {
			return fmt.Errorf("%+v: %w", step, err)
		}
	}
	return nil
}
