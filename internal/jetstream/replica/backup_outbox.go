package replica

import (
	"slices"

	"weir/internal/protocol/apierr"
	"weir/internal/state/groupstate"
	"weir/internal/store/backup"
)

// A backup has the outbox of its queue, because the jobs of those entries have left the stream.

func outboxOf(m *groupstate.Machine) []*groupstate.Outgoing {
	entries, _ := m.Outbox()
	return slices.Clone(entries)
}

// archivedOutbox returns nil if the outbox is empty.
func (b *Backup) archivedOutbox() *backup.Outbox {
	if len(b.Outbox) == 0 {
		return nil
	}
	out := &backup.Outbox{Stream: b.Config.Name}
	var part []byte
	for _, o := range b.Outbox {
		if len(part) >= maxLoadBytes {
			out.Parts = append(out.Parts, part)
			part = nil
		}
		part = groupstate.AppendOutgoing(part, o)
	}
	out.Parts = append(out.Parts, part)
	return out
}

// outbox proposes the entries of an outbox, which may be nil, unless the stream is a copy.
func (l *loader) outbox(o *backup.Outbox) error {
	if o == nil || o.Stream != l.to.Name {
		return nil
	}
	if l.to.Format < groupstate.SafeChangeLevel {
		return apierr.WeirNeedsUpgrade("a backup with records or flows of jobs needs Weir 0.11.0 on all servers, and then weir upgrade finish")
	}
	for _, part := range o.Parts {
		if err := l.propose("outbox", &groupstate.LoadOutbox{Body: part}, 0); err != nil {
			return err
		}
	}
	return nil
}
