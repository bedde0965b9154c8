package replica

import (
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/raft/rafthost"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

// expiring is the replica that an expiryTimer belongs to. It is the Stream.
type expiring interface {
	Leader() rafthost.LeaderInfo
	Leads() bool
	nextExpiry() int64
	proposeExpiry(now time.Time) error
}

// clusterTime is the time by which messages expire: see peers.Clocks.
type clusterTime interface {
	Now() time.Time
	Wait() time.Duration
}

// expiryTimer expires the messages, message ids and schedules of a stream when they are due, while
// this replica leads. It proposes an Expire command for each step, so all replicas do the same.
type expiryTimer struct {
	replica expiring
	clock   base.Clock
	cluster clusterTime

	mu    sync.Mutex
	ended bool
	next  time.Time  // the time that timer is set for
	timer base.Timer // nil before the first one
	asked time.Time  // when the Expire in flight was proposed; zero if there is none
	upTo  time.Time  // the time of the last Expire that was proposed
	used  bool       // another command was applied since the last Expire was proposed
}

// Stop ends the timer for good.
func (t *expiryTimer) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ended = true
	if t.timer != nil {
		t.timer.Stop()
	}
}

// Schedule sets the timer for the next expiry, if this replica leads.
func (t *expiryTimer) Schedule() {
	if !t.replica.Leader().Self {
		return
	}
	due := t.replica.nextExpiry()
	t.mu.Lock()
	defer t.mu.Unlock()
	at, now := time.Unix(0, due), t.cluster.Now()
	// A due time that keeps moving on, as that of a job which is replaced, must not restart the
	// pause.
	isArmed := !t.next.IsZero() && at.After(t.next) && at.Sub(now) < minExpiryPause
	if due == 0 || t.ended || at.Equal(t.next) || isArmed {
		return
	}
	wait := max(at.Sub(now), minExpiryPause, t.cluster.Wait())
	if due == stream.Now || !at.After(t.upTo) {
		// More is due than one entry can handle. Take the next step when the Expire in flight is
		// applied, or after expireAgain if it never is.
		pause := minSweepPause
		if t.used {
			pause = turnPause
		}
		wait = max(t.asked.Add(expireAgain).Sub(t.clock.Now()), pause)
	}
	t.next = at
	if t.timer != nil {
		t.timer.Stop()
	}
	t.timer = t.clock.AfterFunc(wait, t.propose)
}

// minExpiryPause is the shortest time between two Expire commands, so that messages that are due
// close together share one.
const minExpiryPause = 50 * time.Millisecond

// minSweepPause is the pause between two steps of work that takes more than one entry. turnPause
// replaces it while the stream has other commands, so that they get their turn.
const (
	minSweepPause = 200 * time.Microsecond
	turnPause     = 5 * time.Millisecond
)

// expireAgain is how long an Expire may be in flight before another one is proposed.
const expireAgain = 5 * time.Second

func (t *expiryTimer) propose() {
	t.mu.Lock()
	t.next = time.Time{}
	t.mu.Unlock()
	if !t.replica.Leads() {
		return
	}
	if t.cluster.Wait() > 0 {
		t.Schedule()
		return
	}
	now := t.cluster.Now()
	t.mu.Lock()
	t.asked, t.upTo, t.used = t.clock.Now(), now, false
	t.mu.Unlock()
	if t.replica.proposeExpiry(now) != nil {
		t.mu.Lock()
		t.upTo = time.Time{}
		t.mu.Unlock()
		t.Schedule()
	}
}

// Applied is called after entries were applied. The arguments say whether they included an Expire,
// and any other command.
func (t *expiryTimer) Applied(expire, other bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.used = t.used || other
	if expire {
		t.asked, t.next = time.Time{}, time.Time{}
	}
}

// nextExpiry returns the time of the next expiry in Unix nanoseconds, or 0 if there is none.
func (s *Stream) nextExpiry() (due int64) {
	s.View(func(m *groupstate.Machine) { due = m.NextExpiry() })
	return due
}

func (s *Stream) proposeExpiry(now time.Time) error {
	err := s.propose(&groupstate.Expire{Time: now.UnixNano(), Zoned: s.zonedNext(now)})
	s.debug("expire messages", err)
	return err
}

// zonedNext computes the next time of each schedule with a time zone that is due at now.
func (s *Stream) zonedNext(now time.Time) (next []stream.ZonedNext) {
	var due []stream.Zoned
	s.View(func(m *groupstate.Machine) { due = m.Stream().ZonedDue(now.UnixNano()) })
	for i := range due {
		z := &due[i]
		zone, err := time.LoadLocation(z.Zone)
		if err != nil { // only an earlier leader knew the zone
			s.env.Logger.Errorf("Stream %s > %s: the schedule of message %d ends: %v", s.account, s.name, z.Seq, err)
			next = append(next, stream.ZonedNext{Seq: z.Seq})
			continue
		}
		next = append(next, z.Next(now, zone))
	}
	return next
}
