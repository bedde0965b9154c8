package msgstore

import (
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base/basetest"
)

// A catch-up claims room only for messages, but keys such as message ids may need far more. They
// must leave the room that checkpoints need, and give back what they have taken.
func TestKeysOfCatchUpLeaveTheLastRoom(t *testing.T) {
	basetest.Long(t)
	const room = 7 << 20
	for name, c := range map[string]struct{ has, lacks int }{
		"copied":   {has: room * 5 / 4},
		"received": {lacks: room * 5 / 4},
		"applied":  {lacks: room * 17 / 32}, // they fit once, but not twice
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := new(tightDisk)
				p := newPair(t, 1, disk.wrap(vfs.NewMem()))
				p.setLongKeys(c.has)
				_, err := p.round()
				p.must(err)
				p.settleFollower()
				p.setLongKeys(c.lacks)
				disk.leave(room)
				if _, err := p.round(); !errors.Is(err, syscall.ENOSPC) {
					t.Errorf("keys that do not fit are stored with the result %v", err)
				}
				p.settleFollower()
				if free := disk.free(); disk.wasFull.Load() || free < room*3/4 {
					t.Errorf("%d bytes are free; the disk was full: %t", free, disk.wasFull.Load())
				}
				disk.most.Store(0)
				if done, err := p.round(); !done {
					t.Errorf("with room, the catch-up ends with %v", err)
				}
			})
		})
	}
}

// setLongKeys commits an entry with that many bytes of keys on the leader.
func (p *pair) setLongKeys(bytes int) {
	random, key := rand.NewChaCha8([32]byte{}), make([]byte, 2000)
	for range bytes / len(key) {
		random.Read(key)
		p.s.Set(key, nil)
	}
	p.commit()
}

// settleFollower lets the follower's index free what was deleted.
func (p *pair) settleFollower() {
	p.t.Helper()
	for range 2 {
		time.Sleep(longPause)
		_, err := p.follower.db.Checkpoint()
		p.must(err)
		synctest.Wait()
	}
}
