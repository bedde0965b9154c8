package groupstate

import "weir/internal/base"

// MayAppoint reports whether a command may begin an epoch of a consumer that runs on a replica. It
// is fast, and true for most rare commands.
func MayAppoint(cmd []byte, replica base.ReplicaID) bool {
	kind, _, body, err := decodeHeader(cmd)
	if err != nil {
		return true
	}
	switch kind {
	case KindPublish, KindFastPublish, KindBatch, KindCopy, KindDeltas, KindExpire, KindPurge,
		KindStoreAndAck, KindSettle, KindAcksDelivered, KindTake, KindRaise:
		return false
	case KindRunners:
		for r := (base.Decoder{Rest: body}); len(r.Rest) > 0; {
			a := Appointment{Consumer: r.Uvarint(), Epoch: r.Uvarint(), Runner: base.ReplicaID(r.Uvarint())}
			if r.Bad || a.Runner == replica {
				return true
			}
		}
		return false
	}
	return true
}
