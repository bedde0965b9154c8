package offsite

import (
	"context"
	"errors"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/store/bucket"
	"weir/internal/store/bucket/buckettest"
)

// TestWriters lets several servers believe that they lead a stream. Whenever one of them waits for
// the bucket, the others save, clean and change the stream, and days may pass between their turns.
// The test therefore finds within seconds the faults that TestRandom would find after years. It
// needs each of the rules in the package comment to pass.
func TestWriters(t *testing.T) {
	eachSeed(t, 10, func(t *testing.T, seed uint64) {
		c := &crowd{world: newWorld(t, seed), keep: testKeep}
		if seed%2 == 0 {
			c.keep = time.Hour
		}
		for range 150 {
			c.act(t.Context(), 0)
		}
		c.check()
	})
}

// crowd is a set of servers that take turns at requests.
type crowd struct {
	*world
	keep    time.Duration
	writers [4]*Series // nil if a server has no Series yet, or waits for the bucket
}

// act runs one turn of one server. Other servers take turns while it waits for the bucket.
func (c *crowd) act(ctx context.Context, depth int) {
	for range c.random.IntN(4) {
		c.change()
	}
	pause := 30 * time.Minute
	if c.chance(0.1) {
		pause = 3 * day
	}
	time.Sleep(c.upTo(pause))
	i := c.random.IntN(len(c.writers))
	series := c.writers[i]
	if series == nil {
		store := c.store(&shared{c.bucket, c, depth})
		store.imageBytes = 1500 // so that many backups take several steps
		series = store.Series(testID, base.SystemClock, testLogger{})
	}
	c.writers[i] = nil
	if c.chance(0.3) {
		ctx, cancel := context.WithTimeout(ctx, saveTime)
		defer cancel()
		_ = series.Clean(ctx, c.keep) // may fail at the timeout
	} else {
		c.saveOnce(ctx, series)
	}
	if c.chance(0.9) {
		c.writers[i] = series
	}
}

func (c *crowd) saveOnce(ctx context.Context, series *Series) {
	label := 0
	complete, err := series.Save(ctx, func() (*Source, error) {
		c.change()
		label = len(c.taken)
		c.taken = append(c.taken, c.stream)
		return c.stream.source(label), nil
	})
	if err == nil && complete {
		c.newest = max(c.newest, label)
	}
	if err != nil && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, buckettest.ErrFault) {
		c.t.Errorf("seed %d: %v", c.seed, err)
	}
}

// shared is the bucket as one server sees it.
type shared struct {
	bucket.Bucket
	crowd *crowd
	depth int
}

func (s *shared) wait(ctx context.Context) error {
	if s.depth < 2 && s.crowd.chance(0.15) {
		s.crowd.act(context.Background(), s.depth+1)
	}
	if s.crowd.chance(0.02) {
		return buckettest.ErrFault
	}
	return ctx.Err()
}

func (s *shared) Put(ctx context.Context, name string, data []byte) error {
	if err := s.wait(ctx); err != nil {
		return err
	}
	return s.Bucket.Put(ctx, name, data)
}

func (s *shared) Get(ctx context.Context, name string) ([]byte, error) {
	if err := s.wait(ctx); err != nil {
		return nil, err
	}
	return s.Bucket.Get(ctx, name)
}

func (s *shared) List(ctx context.Context, prefix string, visit func(bucket.Object) error) error {
	if err := s.wait(ctx); err != nil {
		return err
	}
	return s.Bucket.List(ctx, prefix, visit)
}

func (s *shared) Delete(ctx context.Context, name string) error {
	if err := s.wait(ctx); err != nil {
		return err
	}
	return s.Bucket.Delete(ctx, name)
}
