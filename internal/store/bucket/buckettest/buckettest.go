// Package buckettest has a bucket in memory for tests. It can fail, hang, lose objects and be slow
// at random, and it lists its objects in a random order.
package buckettest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/store/bucket"
)

// Faults are the shares of requests, from 0 to 1, that go wrong.
type Faults struct {
	Fail   float64       // return ErrFault; half of these requests still take effect
	Hang   float64       // block until ctx ends, or fail after HangTime
	Forget float64       // calls of Put that succeed but store nothing
	Slow   time.Duration // the longest time that a request takes
}

// HangTime is how long a hanging request lasts. It is finite because real buckets return in bounded
// time.
const HangTime = 5 * time.Minute

// ErrFault is the error of requests that fail.
var ErrFault error = bucket.Passing{Err: errors.New("the bucket fails, as the test wants")}

// Usage counts requests and their bytes, including the requests that fail.
type Usage struct {
	Puts, Gets, Lists, Deletes int
	PutBytes, GotBytes         int64
}

// Bucket is a bucket in memory.
type Bucket struct {
	clock base.Clock

	mu      sync.Mutex
	random  *rand.Rand
	order   *rand.Rand // for listings
	faults  Faults
	objects map[string]object
	usage   Usage
}

type object struct {
	data     []byte
	modified time.Time
}

// New returns an empty bucket without faults. The same seed and the same order of requests give the
// same faults and the same listings.
func New(clock base.Clock, seed uint64) *Bucket {
	return &Bucket{clock: clock, random: rand.New(rand.NewPCG(seed, 0)), order: rand.New(rand.NewPCG(seed, 1)), objects: map[string]object{}}
}

// SetFaults changes what goes wrong from now on.
func (b *Bucket) SetFaults(f Faults) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.faults = f
}

// Usage returns what was counted since the last call.
func (b *Bucket) Usage() (u Usage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	u, b.usage = b.usage, u
	return u
}

// Names returns the names of all objects, in order.
func (b *Bucket) Names() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Sorted(maps.Keys(b.objects))
}

func (b *Bucket) Put(ctx context.Context, name string, data []byte) error {
	data = slices.Clone(data)
	return b.do(ctx, func() {
		b.usage.Puts++
		b.usage.PutBytes += int64(len(data))
	}, func() {
		if b.random.Float64() >= b.faults.Forget {
			b.objects[name] = object{data, b.clock.Now()}
		}
	})
}

func (b *Bucket) Get(ctx context.Context, name string) (data []byte, err error) {
	found := false
	err = b.do(ctx, func() { b.usage.Gets++ }, func() {
		var o object
		o, found = b.objects[name]
		data = slices.Clone(o.data)
		b.usage.GotBytes += int64(len(data))
	})
	switch {
	case err != nil:
		return nil, err
	case !found:
		return nil, fmt.Errorf("%s: %w", name, bucket.ErrNotFound)
	}
	return data, nil
}

func (b *Bucket) List(ctx context.Context, prefix string, visit func(bucket.Object) error) error {
	var list []bucket.Object
	err := b.do(ctx, func() { b.usage.Lists++ }, func() {
		for name, o := range b.objects {
			if strings.HasPrefix(name, prefix) {
				list = append(list, bucket.Object{Name: name, Size: int64(len(o.data)), Modified: o.modified})
			}
		}
		slices.SortFunc(list, func(a, b bucket.Object) int { return strings.Compare(a.Name, b.Name) }) // the seed alone decides
		b.order.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	})
	if err != nil {
		return err
	}
	for _, o := range list {
		if err := visit(o); err != nil {
			return err
		}
	}
	return nil
}

func (b *Bucket) Delete(ctx context.Context, name string) error {
	return b.do(ctx, func() { b.usage.Deletes++ }, func() { delete(b.objects, name) })
}

// do makes a request: count always runs, op unless a fault prevents it. Both hold the lock.
func (b *Bucket) do(ctx context.Context, count, op func()) error {
	b.mu.Lock()
	count()
	faults := b.faults
	hangs, fails, isDone := b.random.Float64() < faults.Hang, b.random.Float64() < faults.Fail, b.random.IntN(2) == 0
	wait := time.Duration(b.random.Int64N(int64(faults.Slow) + 1))
	b.mu.Unlock()

	if hangs {
		wait = HangTime
	}
	if wait > 0 && !base.Sleep(b.clock, wait, ctx.Done()) || ctx.Err() != nil {
		return ctx.Err()
	}
	if hangs {
		return fmt.Errorf("no answer for %s: %w", HangTime, ErrFault)
	}
	if !fails || isDone {
		b.mu.Lock()
		defer b.mu.Unlock()
		op()
	}
	if fails {
		return ErrFault
	}
	return nil
}
