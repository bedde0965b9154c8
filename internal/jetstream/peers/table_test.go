package peers

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/links/rpc"
	"weir/internal/state/meta"
)

const callKind, replyKind byte = 3, 4

// pair returns the tables of nodes 1 and 2, which can call each other. news counts the calls of
// Config.News on node 2.
func pair(t *testing.T) (a, b *Table, news *int) {
	news = new(int)
	var calls [3]*rpc.Endpoint
	tables := [3]*Table{}
	for self := base.NodeID(1); self <= 2; self++ {
		other := 3 - self
		calls[self] = rpc.NewEndpoint(rpc.Config{
			Call: callKind, Reply: replyKind, Context: t.Context(), Spawn: func(f func()) { go f() }, HandlerTimeout: time.Second,
			Peers: func() []base.NodeID { return []base.NodeID{other} },
			Send: func(to base.NodeID, kind byte, frame []byte) error {
				if to != other {
					return rpc.ErrPeerDown
				}
				if kind == callKind {
					calls[to].HandleCall(self, frame)
				} else {
					calls[to].HandleReply(frame)
				}
				return nil
			},
		})
		tables[self] = New(Config{
			Self: self, Life: uint64(self), Tasks: base.NewTasks(t.Context(), base.SystemClock), Calls: calls[self],
			News: func() {
				if self == 2 {
					*news++
				}
			},
		})
		tables[self].Add(Peer{Node: other, Name: "other", JetStream: true, Protocol: 7})
	}
	return tables[1], tables[2], news
}

// TestFailedReplica checks that the other node learns which replica has failed and why, and when it
// works again. A repeated report of the same failure sends no new status.
func TestFailedReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, news := pair(t)
		id := meta.LostReplica{Group: 5, Replica: 9}
		for range 2 {
			a.ReplicaFailed(id, errors.New("damaged"))
			synctest.Wait()
		}
		if why := b.FailureOf(5, base.Replica{ID: 9, Node: 1}); why == nil || why.Error() != "damaged" || *news != 1 {
			t.Errorf("failure %v, after %d statuses", why, *news)
		}
		a.ForgetFailed(func(meta.LostReplica) bool { return false })
		synctest.Wait()
		if why := b.FailureOf(5, base.Replica{ID: 9, Node: 1}); why != nil {
			t.Errorf("it has still failed: %s", why)
		}
	})
}

// TestLostLink checks that a node's status is forgotten when the link to it is lost, except for its
// protocol version.
func TestLostLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		a.Change(func(own *Status) { own.Draining, own.Full = true, true })
		synctest.Wait()
		if !b.Linked(1) || !b.IsDraining(1) || !b.HasFull() || b.Away(1) != 0 {
			t.Errorf("%+v", b.Status(1))
		}
		b.NoteForeign(1, errors.New("stranger"))
		b.Remove(1)
		time.Sleep(time.Minute)
		if b.Linked(1) || b.IsDraining(1) || b.HasFull() || b.Foreign() != nil || b.Away(1) != time.Minute || b.Protocol(1) != 7 {
			t.Errorf("%+v, away for %v, level %d", b.Status(1), b.Away(1), b.Protocol(1))
		}
		if b.Protocol(8) != -1 || !b.Linked(2) {
			t.Error("a node that was never seen has a version, or this one is not linked")
		}
	})
}

// TestConfirm checks that a confirmation of a status ends with the link, because the other node
// then forgets the status, and that Confirm sends an unconfirmed status again.
func TestConfirm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		a.Change(func(own *Status) { own.Full = true })
		version := a.Status(1).Version
		synctest.Wait()
		if !a.Confirm(2, version) || a.Confirm(2, version+1) {
			t.Errorf("the last confirmed version is not %d", version)
		}
		synctest.Wait()
		a.Remove(2)
		b.Remove(1)
		a.Add(Peer{Node: 2})
		b.Add(Peer{Node: 1})
		if a.Confirm(2, version) {
			t.Error("the confirmation has outlasted its link")
		}
		synctest.Wait()
		if !a.Confirm(2, version) || !b.HasFull() {
			t.Error("the status was not sent again")
		}
	})
}

// TestBackupsDiffer checks that each server notices when another server saves its streams in a
// different place or not at all.
func TestBackupsDiffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		for _, c := range []struct{ inA, inB, wantA, wantB string }{
			{"s3://x", "s3://x", "", ""},
			{"s3://x", "", "server other has no backups block or a read_only one", "this server has no backups block or a read_only one, unlike server other"},
			{"s3://x", "s3://y", "server other saves streams in s3://y, and this one in s3://x", "in s3://x, and this one in s3://y"},
			{"", "", "", ""},
		} {
			a.SaveIn(c.inA)
			b.SaveIn(c.inB)
			synctest.Wait()
			for _, side := range []struct {
				err  error
				want string
			}{{a.BackupsDiffer(), c.wantA}, {b.BackupsDiffer(), c.wantB}} {
				if text := fmt.Sprint(side.err); (side.err != nil) != (side.want != "") || !strings.Contains(text, side.want) && side.err != nil {
					t.Errorf("%q and %q: %v", c.inA, c.inB, side.err)
				}
			}
		}
	})
}

// TestOldReleaseSavesStreams checks that a server of an earlier release, which does not report
// where it saves streams, does not count as a mismatch.
func TestOldReleaseSavesStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		a.SaveIn("s3://x")
		b.Change(func(*Status) {})
		synctest.Wait()
		if err := a.BackupsDiffer(); err != nil {
			t.Error(err)
		}
	})
}

// A change asks the clocks for their verdict, while a reading of the clocks holds their lock and
// asks the table for links. If a change held the table's lock, both would wait for ever.
func TestChangeLeavesTheTableReadable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := pair(t)
		a.Change(func(*Status) {
			if !a.mu.TryRLock() {
				t.Error("the table is locked during a change")
				return
			}
			a.mu.RUnlock()
		})
		synctest.Wait()
	})
}
