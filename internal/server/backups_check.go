package server

import (
	"context"
	"sync"

	"weir/internal/config"
	"weir/internal/store/bucket"
)

// bucketCheck runs the background check of whether the server can use its configured bucket.
type bucketCheck struct {
	mu     sync.Mutex
	cancel context.CancelFunc // cancels the running check, if any
	runs   sync.WaitGroup
}

// begin cancels the running check and starts check, unless that is nil.
func (c *bucketCheck) begin(check func(context.Context)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cancel != nil {
		c.cancel()
	}
	c.cancel = nil
	if check != nil {
		var ctx context.Context
		ctx, c.cancel = context.WithCancel(context.Background())
		c.runs.Go(func() { check(ctx) })
	}
}

// stop ends the check that runs.
func (c *bucketCheck) stop() {
	c.begin(nil)
	c.runs.Wait()
}

// checkBucket checks the configured bucket, unless the settings are the same as in old, which is
// nil at startup. The check runs in the background, so that an unreachable bucket delays nothing.
// It logs refused operations before the first backup is due.
func (s *Server) checkBucket(old *config.Config) {
	cfg := s.conf()
	c := &cfg.Backups
	if old != nil && c.Equal(&old.Backups) && cfg.JetStream.Enabled == old.JetStream.Enabled {
		return
	}
	if !c.Enabled() || !cfg.JetStream.Enabled {
		s.bucketCheck.begin(nil)
		return
	}
	s.bucketCheck.begin(func(ctx context.Context) {
		store, err := s.backups()
		if err == nil && !c.ReadOnly {
			err = bucket.Check(ctx, store.Bucket())
		}
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			s.log.Errorf("Backups to %s do not work: %v", c.To, err)
			return
		case c.ReadOnly:
			s.log.Warnf("Backups in %s are only read, because the backups block has read_only. No stream is saved", c.To)
		default:
			s.log.Noticef("Backups go to %s", c.To)
		}
		if err := store.CheckKey(ctx); err != nil && ctx.Err() == nil {
			s.log.Errorf("This server cannot restore the backups in %s: %v. All servers need the same backups.key. "+
				"If it was changed, keep the former one for older backups", c.To, err)
		}
	})
}
