package peers

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/links/rpc"
)

// A server compares its clock with those of the others in its cluster. A leader whose clock is
// hours ahead would delete messages before their time, on all replicas.
//
// Each reading of another clock is stored with this server's elapsed time. Setting a clock does not
// change elapsed time, so a reading tells what the other clock shows now. The median of all clocks
// is used for the timestamps of new messages and for their expiry. If the two middle clocks differ,
// as with two servers, messages get the later time and expire by the earlier one. So they stay too
// long rather than not long enough.

const (
	// clockTolerance is by how much clocks may differ. Within it, each server uses its own clock.
	clockTolerance = 10 * time.Second
	// CompareEvery is how often the clocks are to be compared.
	CompareEvery = 10 * time.Second
)

// ClocksConfig gives Clocks access to its node.
type ClocksConfig struct {
	*base.Tasks
	Logger base.Logger
	Calls  *rpc.Endpoint
	Peers  *Table
	// Clustered means that the server expects other servers.
	Clustered bool
	// IsMember reports whether the cluster counts a server as its own. A server that returns with
	// an empty store has a new id.
	IsMember func(base.NodeID) bool
	// Changed is called when IsWrong has changed.
	Changed func()
	// Set is called after this server's clock, or the time that Now returns, has jumped. Timers run
	// on elapsed time, so timers that were set for a certain time of day are wrong then. It is also
	// called when the clocks have gained or lost a majority, which changes what Agreed returns.
	Set func()
}

// Clocks holds the readings of the clocks of the other members of the cluster.
type Clocks struct {
	cfg       ClocksConfig
	started   time.Duration // the elapsed time when NewClocks was called
	comparing base.Coalescer
	// counted are the readings that decide the time. Every publish reads them, without a lock.
	counted atomic.Pointer[[]reading]

	// readFor is the zero time of this server's clock when the counted readings were requested.
	readFor atomic.Int64
	// rereading means that the clocks are being read because this server's clock has jumped.
	rereading atomic.Bool

	mu      sync.Mutex
	others  map[base.NodeID]reading
	verdict verdict
	// zero has the times that this server's clock and Now imply for the elapsed time 0, as of the
	// last jump that wasSet found.
	zero [2]int64
}

// reading is the time that another clock showed, and this server's elapsed time at that moment.
type reading struct {
	shown time.Time
	at    time.Duration
}

// readingsKept is how long a reading is used. Over that time, the clock of a computer drifts by a
// few seconds at most.
const readingsKept = 24 * time.Hour

// methodClock returns the time of a server's clock.
var methodClock = rpc.Method[rpc.None, time.Time]{Number: 32, Limit: 2 * time.Second}

// NewClocks returns Clocks without any reading, and registers the handler for other servers' calls.
func NewClocks(cfg ClocksConfig) *Clocks {
	methodClock.Handle(cfg.Calls, func(context.Context, base.NodeID, rpc.None) (time.Time, error) { return cfg.Clock.Now(), nil })
	c := &Clocks{cfg: cfg, started: cfg.Clock.Elapsed(), others: make(map[base.NodeID]reading), verdict: verdict{majority: true}}
	c.counted.Store(new([]reading))
	c.wasSet()
	return c
}

// setBy is the smallest change of a clock that counts as a jump. Smaller changes are corrections.
const setBy = time.Second

func (c *Clocks) wasSet() (yes bool) {
	now, elapsed := c.Now(), int64(c.cfg.Clock.Elapsed())
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, now := range [...]time.Time{c.cfg.Clock.Now(), now} {
		if zero := now.UnixNano() - elapsed; time.Duration(zero-c.zero[i]).Abs() >= setBy {
			c.zero[i], yes = zero, true
		}
	}
	return yes
}

// Compare reads the clocks of the linked servers, and does not wait for them.
func (c *Clocks) Compare() {
	c.comparing.Run(c.cfg.Spawn, func() { c.Read(c.cfg.Context) })
}

// zeroTime returns what this server's clock implies for the elapsed time 0, in Unix nanoseconds.
func (c *Clocks) zeroTime() int64 { return c.cfg.Clock.Now().UnixNano() - int64(c.cfg.Clock.Elapsed()) }

// rereadTime is how long messages wait at most for the other clocks after a jump of this one.
const rereadTime = 500 * time.Millisecond

// InDoubt reports whether this server's clock has jumped since the others were read, and has them
// read again if so. Only new readings can tell a wrong clock from clocks that were all set, or from
// a machine that has slept, which stops its elapsed time.
func (c *Clocks) InDoubt() bool {
	if len(*c.counted.Load()) == 0 || time.Duration(c.zeroTime()-c.readFor.Load()).Abs() <= clockTolerance {
		return false
	}
	if c.rereading.CompareAndSwap(false, true) {
		c.cfg.Spawn(c.reread)
	}
	return c.cfg.Context.Err() == nil
}

// reread ends the doubt. The verdict follows a little later, so that the messages that have waited
// are stored before leaderships move.
func (c *Clocks) reread() {
	ctx, cancel := context.WithTimeout(c.cfg.Context, c.cfg.Peers.Patience(rereadTime))
	defer cancel()
	c.takeReadings(ctx)
	c.rereading.Store(false)
	if c.cfg.Pause(rereadTime) {
		c.Compare()
	}
}

// Beat is to be called every PauseBeat. It notices a jump of this server's clock. While the clocks
// disagree it compares them, because the others may be set a moment later.
func (c *Clocks) Beat() {
	if !c.InDoubt() && c.Problem() != nil {
		c.Compare()
	}
}

func (c *Clocks) takeReadings(ctx context.Context) {
	asked, zero := c.cfg.Clock.Elapsed(), c.zeroTime()
	methodClock.CallAll(ctx, c.cfg.Calls, rpc.None{}, func(from base.NodeID, shown time.Time, err error) {
		if err != nil {
			return
		}
		now := c.cfg.Clock.Elapsed()
		c.mu.Lock()
		defer c.mu.Unlock()
		c.others[from] = reading{shown, (asked + now) / 2}
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counted.Store(new(c.chooseLocked()))
	c.readFor.Store(zero)
}

// Read is like Compare, but waits for the answers until ctx ends.
func (c *Clocks) Read(ctx context.Context) {
	c.takeReadings(ctx)
	c.mu.Lock()
	before := c.verdict
	c.verdict.by, c.verdict.majority = median(c.offsets(nil, c.cfg.Clock.Now()))
	now := c.verdict
	c.mu.Unlock()
	switch why := now.problem(); {
	case why == nil && before.problem() != nil:
		c.cfg.Logger.Noticef("JetStream: the clock of this server agrees with those of others again")
	case why != nil && (before.problem() == nil || before.isWrong() != now.isWrong()):
		c.cfg.Logger.Warnf("JetStream: %v", why)
	}
	if before.isWrong() != now.isWrong() {
		c.cfg.Changed()
	}
	if c.wasSet() || before.majority != now.majority {
		c.cfg.Set()
	}
}

// chooseLocked returns the readings that count. Members that are offline count only while too few
// are online to outvote a wrong clock, which may be this server's own.
func (c *Clocks) chooseLocked() []reading {
	var online, offline []reading
	for node, r := range c.others {
		switch {
		case !c.cfg.IsMember(node) || c.cfg.Clock.Elapsed()-r.at > readingsKept:
			delete(c.others, node)
		case c.cfg.Peers.Linked(node):
			online = append(online, r)
		default:
			offline = append(offline, r)
		}
	}
	slices.SortFunc(offline, func(a, b reading) int { return cmp.Compare(b.at, a.at) })
	return append(online, offline[:min(len(offline), max(0, outvoting-len(online)))]...)
}

// outvoting is how many other clocks are needed to tell which clock is wrong.
const outvoting = 2

// verdict is the last result of median.
type verdict struct {
	by       time.Duration
	majority bool
}

func (v verdict) isWrong() bool { return v.by != 0 && v.majority }

func (v verdict) problem() error {
	switch by := v.by.Round(time.Second); {
	case !v.majority:
		return fmt.Errorf("the clocks of this server and others differ by more than %s. Until they agree, messages expire by the earlier ones", clockTolerance)
	case by < 0:
		return fmt.Errorf("the clock of this server is %s ahead of most others in its cluster. Until it is right, messages get the time of the others, which lead its replicated streams", -by)
	case by > 0:
		return fmt.Errorf("the clock of this server is %s behind most others in its cluster. Until it is right, messages get the time of the others, which lead its replicated streams", by)
	}
	return nil
}

// Problem returns an error if this server's clock disagrees with the others.
func (c *Clocks) Problem() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.verdict.problem()
}

// offsets appends to list how far each clock is ahead of this server's, which shows now. The list
// includes 0 for this server's own clock.
func (c *Clocks) offsets(list []time.Duration, now time.Time) []time.Duration {
	list, elapsed := append(list, 0), c.cfg.Clock.Elapsed()
	for _, r := range *c.counted.Load() {
		list = append(list, r.shown.Add(elapsed-r.at).Round(0).Sub(now.Round(0)))
	}
	return list
}

// median returns the median offset, or 0 if that is within clockTolerance. It also reports whether
// most clocks agree with the median.
func median(offsets []time.Duration) (by time.Duration, majority bool) {
	slices.Sort(offsets)
	by = offsets[(len(offsets)-1)/2]
	agree := 0
	for _, o := range offsets {
		if (o - by).Abs() <= clockTolerance {
			agree++
		}
	}
	if by.Abs() <= clockTolerance {
		by = 0
	}
	return by, agree > len(offsets)/2
}

// Now returns the time by which messages expire.
func (c *Clocks) Now() time.Time {
	var room [8]time.Duration
	now := c.cfg.Clock.Now()
	by, _ := median(c.offsets(room[:0], now))
	return now.Add(by)
}

// Stamp returns the time that a message gets while this server's clock shows now.
func (c *Clocks) Stamp(now time.Time) time.Time {
	if len(*c.counted.Load()) == 0 {
		return now
	}
	var room [8]time.Duration
	offsets := c.offsets(room[:0], now)
	slices.Sort(offsets)
	if by := offsets[len(offsets)/2]; by.Abs() > clockTolerance {
		return now.Add(by)
	}
	return now
}

// Agreed returns the time that most clocks agree on while this server's clock shows now. Without a
// majority it returns now and false, so that a step of one other clock changes nothing here.
func (c *Clocks) Agreed(now time.Time) (_ time.Time, ok bool) {
	if len(*c.counted.Load()) == 0 {
		return now, false
	}
	var room [8]time.Duration
	if by, majority := median(c.offsets(room[:0], now)); majority {
		return now.Add(by), true
	}
	return now, false
}

// Stamping returns a clock whose Now is the result of Stamp, for code that stores messages.
func (c *Clocks) Stamping() base.Clock { return stamping{c.cfg.Clock, c} }

type stamping struct {
	base.Clock
	of *Clocks
}

func (s stamping) Now() time.Time { return s.of.Stamp(s.Clock.Now()) }

// firstReading is how long after its start a server waits for the clock of another one.
const firstReading = 10 * time.Second

// Wait returns a time for which no message may expire, after which the caller must ask again. That
// happens at the start, before another clock was read, because this server's clock may not have
// been set since the machine was switched on. It also happens while the time is InDoubt.
func (c *Clocks) Wait() time.Duration {
	if c.InDoubt() {
		return rereadTime
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cfg.Clustered && len(c.others) == 0 && c.cfg.Clock.Elapsed()-c.started < firstReading {
		return time.Second
	}
	return 0
}

// IsWrong reports whether most other clocks agree on a time that this server's clock does not show.
func (c *Clocks) IsWrong() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.verdict.isWrong()
}
