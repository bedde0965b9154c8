package msgstore

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base/basetest"
	"weir/internal/state/msg"
)

// randomText does not compress.
func (p *pair) randomText(size int) string {
	b := make([]byte, size)
	for i := range b {
		b[i] = '0' + byte(p.rng.IntN(75))
	}
	return string(b)
}

// setIDs gives the leader so many bytes of random keys.
func (p *pair) setIDs(bytes int) {
	for range bytes / 500 {
		key := "k" + p.randomText(500)
		p.s.Set([]byte(key), nil)
		p.m.keys[key] = ""
	}
	p.commit()
}

// changeKeys removes one in so many of the leader's keys, and gives as many another value.
func (p *pair) changeKeys(oneIn int) {
	for _, key := range slices.Sorted(maps.Keys(p.m.keys)) {
		switch p.rng.IntN(oneIn) {
		case 0:
			p.s.Unset([]byte(key))
			delete(p.m.keys, key)
		case 1:
			p.m.keys[key] += "x"
			p.s.Set([]byte(key), []byte(p.m.keys[key]))
		}
	}
	p.commit()
}

// purge leaves no message that a follower could keep.
func (p *pair) purge() {
	_, _, err := p.s.Purge(p.m.last+1, math.MaxInt)
	p.must(err)
	p.m.msgs = nil
	p.fill(1)
}

// settle lets the indexes flush, and free what was deleted.
func (p *pair) settle() {
	for range 2 {
		time.Sleep(longPause)
		for _, s := range []*Store{p.s, p.follower} {
			_, err := s.db.Checkpoint()
			p.must(err)
		}
		synctest.Wait()
	}
}

// addSubjects gives the leader messages that take about size bytes with their index.
func (p *pair) addSubjects(size int) {
	for range size / 1000 {
		m := msg.Message{Seq: p.m.last + 1, Time: p.now, Subject: "a." + p.randomText(500)}
		p.must(p.s.Append(&m))
		p.m.msgs, p.m.last, p.m.lastT = append(p.m.msgs, m), m.Seq, m.Time
	}
	for range chunkMask { // so that the subjects are in the index
		m := msg.Message{Seq: p.m.last + 1, Time: p.now, Subject: "a.1"}
		p.must(p.s.Append(&m))
		p.m.msgs, p.m.last = append(p.m.msgs, m), m.Seq
	}
	for range 16 {
		p.commit()
	}
}

// TestRoomForTheIndex has catch-ups that are mostly keys or subjects. Those that fit once are
// completed. The others leave room on the disk, give back what they took, and say what they need.
func TestRoomForTheIndex(t *testing.T) {
	basetest.Long(t)
	basetest.Slow(t)
	const size, margin = 3 << 20, 5 << 20
	subjects := func(p *pair) { p.addSubjects(size) }
	ids := func(p *pair) { p.setIDs(size) }
	for name, c := range map[string]struct {
		before, meanwhile func(*pair)
		needs             uint64
	}{
		"new":                     {nil, ids, size},
		"new, with subjects":      {nil, subjects, size + size/16},
		"no message is left":      {ids, func(p *pair) { p.changeKeys(16); p.purge() }, size * 15 / 16},
		"merged":                  {func(*pair) {}, ids, 2 * size},
		"merged, few changes":     {ids, func(p *pair) { p.setIDs(size / 8) }, size / 4},
		"merged, all ids are new": {ids, func(p *pair) { p.replaceIDs(size) }, 2 * size},
		"merged, all ids are new, the group waits": {ids, func(p *pair) { p.replaceIDs(size); p.isNeeded = true }, size},
		"merged, compressible": {func(*pair) {}, func(p *pair) {
			for i := range size / 500 {
				key := fmt.Sprint("k", strings.Repeat("x", 500), i)
				p.s.Set([]byte(key), nil)
				p.m.keys[key] = ""
			}
			p.commit()
		}, size / 8},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := new(tightDisk)
				p := newPair(t, 1, disk.wrap(vfs.NewMem()))
				p.s.db.opts.CatchUpStep, p.follower.db.opts.CatchUpStep = maxChanges, maxChanges
				if c.before != nil {
					p.fill(10)
					c.before(p)
					p.catchUp()
				}
				c.meanwhile(p)
				p.settle()
				p.fits = func(bytes, _ uint64) error {
					if disk.free() < bytes+margin {
						return syscall.ENOSPC
					}
					return nil
				}
				slack := uint64(p.follower.db.lastRoom()) + size/8
				if c.needs > size/2 && !p.isNeeded {
					disk.leave(margin + c.needs*5/8)
					_, err := p.round()
					refusal, ok := errors.AsType[*RoomError](err)
					if !ok || p.follower.Err() != nil {
						t.Fatalf("a catch-up that does not fit ends with %v", err)
					}
					if needs := refusal.Taken + refusal.Rest; needs < c.needs*7/8 || needs > c.needs+2*slack {
						t.Errorf("it needs %d bytes, and asks for %d", c.needs, needs)
					}
					p.checkFollower()
					p.must(p.follower.DropStaging())
					p.settle()
					// An idle Pebble may leave parts of the tombstone in level 0, and the keys
					// that they cover in the base level.
					if free := disk.free(); free+maxBaseLevel < margin+c.needs/2 {
						t.Errorf("%d bytes are free again", free-margin)
					}
				}
				disk.leave(margin + c.needs + slack)
				p.catchUp()
				if disk.wasFull.Load() {
					t.Error("the disk was full")
				}
			})
		})
	}
}

func (d *tightDisk) fitsWithoutMargin(bytes, _ uint64) error {
	if d.free() < bytes {
		return syscall.ENOSPC
	}
	return nil
}

// A copy that just fits must be completed, because a purge needs the majority.
func TestRoundWithoutMarginJustFits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 4 << 20 // half for the messages, half for their subjects in the index
		disk := new(tightDisk)
		p := newPair(t, 1, disk.wrap(vfs.NewMem()))
		p.addSubjects(size)
		p.settle()
		p.fits = disk.fitsWithoutMargin
		disk.leave(size + size/3)
		p.catchUp()
	})
}

// A replica that its group needs has no margin. Its keys must still leave half of the reserve.
func TestRoundWithoutMarginLeavesRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const room, halfReserve = 5 << 20, 2 << 20
		disk := new(tightDisk)
		p := newPair(t, 1, disk.wrap(vfs.NewMem()))
		p.setIDs(room)
		p.settle()
		p.fits = disk.fitsWithoutMargin
		disk.leave(room)
		_, err := p.round()
		synctest.Wait()
		if _, ok := errors.AsType[*RoomError](err); !ok || disk.free() < halfReserve*3/4 {
			t.Errorf("the round ends with %v, and leaves %d bytes", err, disk.free())
		}
	})
}

// TestKeysOfBrokenRoundAreForgotten breaks a round among its keys. Some that it has stored are gone
// on the leader before the next one.
func TestKeysOfBrokenRoundAreForgotten(t *testing.T) {
	t.Parallel()
	for _, isMerged := range []bool{false, true} {
		for _, crashes := range []bool{false, true} {
			p := newPair(t, 1, vfs.NewMem())
			p.fill(50)
			p.catchUp()
			if !isMerged {
				p.purge()
			}
			p.setIDs(3 * frameTarget)
			p.cutAt = 5 * frameTarget / 2
			if _, err := p.round(); err == nil {
				t.Fatal("the round was not cut")
			}
			g := p.follower.staging
			if g.continues != isMerged {
				t.Errorf("the staging continues its owner: %t", g.continues) // 0.8.0 would keep its keys
			}
			if crashes { // before the keys were dropped
				p.must(p.follower.db.set(append(appendPrefix(nil, g.number, kindUser), "k!"...), nil))
				p.reopen()
				if p.follower.staging.continues != isMerged {
					t.Errorf("after a crash, the staging continues its owner: %t", !isMerged)
				}
			}
			p.changeKeys(4)
			p.catchUp()
		}
	}
}

// replaceIDs lets all keys of the leader expire, and gives it so many bytes of new ones.
func (p *pair) replaceIDs(bytes int) {
	for key := range p.m.keys {
		p.s.Unset([]byte(key))
	}
	clear(p.m.keys)
	p.setIDs(bytes)
}

// TestMergeRemovesKeysFirst replaces all message ids. A tight disk cannot hold the old ones, their
// tombstones and the new ones together.
func TestMergeRemovesKeysFirst(t *testing.T) {
	t.Parallel()
	p := newPair(t, 1, vfs.NewMem())
	p.fill(10)
	p.setIDs(3 * frameTarget)
	p.catchUp()
	old := maps.Clone(p.m.keys)
	p.replaceIDs(3 * frameTarget)
	p.follower.db.opts.CatchUpStep = 100
	withOld, withBoth := 0, 0
	p.isStopped = func() bool { // after each commit of the merge
		var hasOld, hasNew bool
		prefix := p.follower.prefix
		p.must(scanRange(p.follower.db.p, prefix, upperBound(prefix), func(key, _ []byte) (bool, error) {
			_, isOld := old[string(key[len(prefix):])]
			hasOld, hasNew = hasOld || isOld, hasNew || !isOld
			return true, nil
		}))
		if hasOld {
			withOld++
		}
		if hasOld && hasNew {
			withBoth++
		}
		return false
	}
	_, err := p.round()
	p.must(err)
	p.checkEqual()
	if withOld == 0 || withBoth > 0 {
		t.Errorf("%d commits have left old keys, and %d of them beside new ones", withOld, withBoth)
	}
}

// TestRoundEndsAmongItsSubjects has subjects that outgrow the disk long before the keys arrive.
func TestRoundEndsAmongItsSubjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, 1, vfs.NewMem())
		for range 3 * chunkSize {
			m := msg.Message{Seq: p.m.last + 1, Time: p.now, Subject: "a." + p.randomText(60)}
			p.must(p.s.Append(&m))
			p.m.last = m.Seq
		}
		p.commit()
		p.fits = func(_, _ uint64) error { return syscall.ENOSPC }
		if _, err := p.round(); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("the round ends with %v", err)
		}
		if p.follower.staging.store.cur.state.LastSeq == p.m.last {
			t.Error("the round has stored all subjects before it looked at the disk")
		}
	})
}

// TestScanKeepsNoTables has a compaction that replaces all tables during a long scan.
func TestScanKeepsNoTables(t *testing.T) {
	t.Parallel()
	p := newPair(t, 1, vfs.NewMem())
	p.setIDs(3 * roomStep)
	db := p.s.db
	p.must(db.Flush())
	var seen []string
	var kept uint64
	p.must(p.s.ScanKeys(nil, func(key, _ []byte) bool {
		switch seen = append(seen, string(key)); len(seen) {
		case 1:
			p.must(errors.Join(db.set(slices.Concat(p.s.prefix, key), nil), db.Flush()))
			p.must(pebbleOf(db).Compact(t.Context(), p.s.prefix, upperBound(p.s.prefix), false))
		case len(p.m.keys):
			kept = pebbleOf(db).Metrics().Table.ZombieSize
		}
		return true
	}))
	if !slices.Equal(seen, slices.Sorted(maps.Keys(p.m.keys))) || kept > 0 {
		t.Errorf("the scan has seen %d of %d keys, and keeps %d bytes of tables", len(seen), len(p.m.keys), kept)
	}
}

// TestRoundWaitsWithoutOldTables has compactions while a round copies its store's keys, and asks
// for room.
func TestRoundWaitsWithoutOldTables(t *testing.T) {
	t.Parallel()
	p := newPair(t, 1, vfs.NewMem())
	p.fill(10)
	p.setIDs(4 * roomStep)
	p.catchUp()
	p.purge()
	db, prefix, asked := p.follower.db, p.follower.prefix, 0
	p.fits = func(_, _ uint64) error {
		asked++
		p.must(errors.Join(db.set(slices.Concat(prefix, []byte(slices.Max(slices.Collect(maps.Keys(p.m.keys))))), nil), db.Flush()))
		p.must(errors.Join(pebbleOf(db).Compact(t.Context(), prefix, upperBound(prefix), false), p.follower.staging.store.lookup.close()))
		basetest.Until(t, "the replaced tables are released", func() bool { return pebbleOf(db).Metrics().Table.ZombieSize == 0 })
		return nil
	}
	p.catchUp()
	if asked == 0 {
		t.Error("the round has not asked for room")
	}
}

// TestMergeClaimsNewSubjects replaces all subjects but one. The old ones keep their room for a
// while.
func TestMergeClaimsNewSubjects(t *testing.T) {
	t.Parallel()
	const count, length = 2 * chunkSize, 100
	claim := func(mustTry bool) (last uint64) {
		p := newPair(t, 1, vfs.NewMem())
		p.s.db.opts.CatchUpStep, p.follower.db.opts.CatchUpStep, p.isNeeded = maxChanges, maxChanges, mustTry
		p.fits = func(bytes, _ uint64) error {
			last = bytes
			if p.follower.db.toFlush() > 0 {
				return syscall.ENOSPC // asks for a flush
			}
			return nil
		}
		for range 2 {
			for seq := uint64(2); seq <= p.m.last; seq++ {
				_, _, err := p.s.Delete(seq, false)
				p.must(err)
			}
			for range count {
				p.m.last++
				p.must(p.s.Append(&msg.Message{Seq: p.m.last, Time: p.now, Subject: "a." + p.randomText(length)}))
			}
			p.commit()
			_, err := p.round()
			p.must(err)
		}
		return last
	}
	if careful, hopeful := claim(false), claim(true); careful < hopeful+count*length/2 {
		t.Errorf("the merge claims %d bytes, and %d if it must try", careful, hopeful)
	}
}
