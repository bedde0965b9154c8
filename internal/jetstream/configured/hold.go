package configured

import (
	"time"

	"weir/internal/protocol/api"
)

// bucketTime is how long the bucket may take to list the backups of one stream.
const bucketTime = 20 * time.Second

// hold returns why a missing stream must not be created empty, or "". If its messages are
// elsewhere, an empty stream would take their name and sequences, and hide that they are missing.
func (r *round) hold(e *streamEntry) (Reason, error) {
	if r.leftovers == nil {
		r.leftovers = r.cfg.Takeover.Leftovers()
	}
	if err := r.leftovers.Of(e.name.Account, e.name.Stream); err != nil {
		return NotTakenOver, err
	}
	switch b := &r.plan.backups; {
	case !b.Enabled():
		return "", nil
	case b.ReadOnly: // an export lacks some streams, which are restored from another place afterwards
		return ReadOnly, nil
	}
	if !e.searched && r.bucketErr == nil {
		e.saved, r.bucketErr = r.isSaved(e)
		e.searched = r.bucketErr == nil
	}
	switch {
	case !e.searched:
		return BackupsUnknown, r.bucketErr
	case e.saved:
		return Saved, nil
	}
	return "", nil
}

// isSaved reports whether the bucket has messages of a stream of that name. A stream that was
// deleted counts, because that may have been an accident. It does not count for a memory stream,
// which is missing after every restart of a single server.
func (r *round) isSaved(e *streamEntry) (bool, error) {
	store, err := r.cfg.Backups()
	if err != nil {
		return false, err
	}
	ctx, cancel := r.within(bucketTime)
	defer cancel()
	return store.Has(ctx, e.name.Account, e.name.Stream, e.want.Storage != api.MemoryStorage)
}
