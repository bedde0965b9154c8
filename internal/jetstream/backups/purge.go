package backups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/state/meta"
	"weir/internal/store/bucket"
	"weir/internal/store/offsite"
)

// ErrNoBucket is wrapped by RestorerConfig.Backups if the configuration has no bucket.
var ErrNoBucket = errors.New("no backups block")

// withholdTime bounds how long a purge waits for the bucket.
const withholdTime = time.Minute

// Withhold keeps the users of an account from restoring the backups that it has now. Call it before
// the account is purged. A cluster that only reads the bucket has no backups of its own there, and
// marks none.
func (s *Restorer) Withhold(account string) error {
	store, err := s.cfg.Backups()
	if err == nil {
		err = s.markPurged(store, account)
	}
	if err == nil || errors.Is(err, ErrNoBucket) || errors.Is(err, bucket.ErrReadOnly) {
		return nil
	}
	return fmt.Errorf("the account is not purged, because its next tenant could restore its backups. Repeat the purge when the bucket works: %w", err)
}

func (s *Restorer) markPurged(store *offsite.Store, account string) error {
	var cluster string
	var live []offsite.ID
	known := s.cfg.View(func(st *meta.State) {
		cluster = st.ClusterID()
		for _, a := range st.Streams(account) {
			if a.Storage() != api.MemoryStorage {
				live = append(live, offsite.ID{Account: account, Stream: a.Name, Cluster: cluster, Group: uint64(a.Group)})
			}
		}
	})
	if !known {
		return errors.New("this server does not know the streams")
	}
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	defer s.cfg.Clock.AfterFunc(withholdTime, cancel).Stop()
	return store.MarkPurged(ctx, cluster, account, live)
}
