package replica

import (
	"time"

	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/state/groupstate"
)

// fullPatience is how long a leader whose disk is nearly full still accepts messages, while another
// replica is about to take over.
const fullPatience = time.Second

// refusesFull returns an error if too few replicas have the disk space for a message.
func (s *Stream) refusesFull() *apierr.Error {
	disk := s.env.Disk
	low := disk.IsFull()
	if s.memory || !low && !s.env.Peers.HasFull() {
		return nil
	}
	if s.OthersHaveRoom(!low) && (!low || disk.FS.Room.LowFor() < fullPatience) {
		return nil
	}
	return apierr.JSStreamStoreFailedF("the disk is nearly full: messages are refused until there is more room")
}

// maxDeletion is the largest size in bytes of a message that is accepted on a nearly full disk
// because it deletes other messages.
const maxDeletion = 4 << 10

// isDeletion reports whether a message is small and its purpose is to delete other messages, which
// frees space. Clients delete keys and objects that way.
func isDeletion(header []byte, data int) bool {
	if len(header) == 0 || len(header)+data > maxDeletion {
		return false
	}
	_, replaces := wire.GetHeader(header, "Nats-Rollup")
	_, marks := wire.GetHeader(header, "KV-Operation")
	return replaces || marks
}

// IsAside reports whether this replica has stepped aside because its disk hangs. That requires that
// it does not lead, and that the other voters that work are a majority.
func (s *Stream) IsAside() bool {
	if s.memory || !s.env.Disk.IsStalled() || s.group.Leader().Self {
		return false
	}
	staying, _ := s.fitVoters()
	return len(staying) > len(s.Voters())/2
}

// refusesStalled returns an error for a message while the disk hangs and no other replica takes
// over. It returns nil while another replica is about to lead, because the publisher's next attempt
// will reach that leader.
func (s *Stream) refusesStalled() *apierr.Error {
	if !s.env.Disk.IsStalled() || s.memory {
		return nil
	}
	staying, _ := s.fitVoters()
	if len(staying) > len(s.Voters())/2 && s.env.Disk.StalledFor() < drainPatience {
		return nil
	}
	return apierr.JSStreamStoreFailedF(s.env.Disk.Err())
}

// drainPatience is how long publishes wait for another server to take over from a disk that hangs.
// Then they are refused.
const drainPatience = 5 * time.Second

// mayApplyEarly reports whether a committed command may be applied before this disk has it. An
// appointment may not, because the replica must find it in its log after a crash; see
// reappointment. On a nearly full disk nothing may, so that the checkpoints which make room do not
// wait for a log which waits for room.
func (s *Stream) mayApplyEarly(cmd []byte) bool {
	return !groupstate.MayAppoint(cmd, s.replica) && !s.env.Disk.IsFull()
}
