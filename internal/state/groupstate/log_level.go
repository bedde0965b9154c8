package groupstate

import (
	"encoding/binary"
	"fmt"

	"weir/internal/base"
	"weir/internal/state/consumer"
)

// The level of a command, or of a field of a command, is the base.Format that introduced it. A
// leader raises its log to the cluster's format, and proposes nothing of a higher level. Otherwise
// a replica that does not know a command would fail, and a replica that does not know a field would
// diverge. A replica of an earlier release stops at the Raise.
//
// The levels up to base.OldestFormat remain because the log of an old store is replayed by the
// rules under which its clients were answered. There, the first use of a feature raises the level.
const (
	OptionsLevel    = 1  // options in a consumer's metadata
	AckPublishLevel = 1  // publishes that acknowledge deliveries
	ExactLevel      = 2  // stream.Stream.ExactHeaders
	FormerLevel     = 3  // LoadEnd.Former
	ConsumerLevel   = 4  // consumer.Limits.Relaxed, and resets of last_per_subject consumers
	LettersLevel    = 5  // ConsumerCreate.KeepsLetters, and consumer.Dead.To
	RecentOpsLevel  = 5  // the operations of consumer.HasRecentOps
	JobsLevel       = 5  // consumer.Jobs, LoadOps and ReturnedToOne
	LetterSizeLevel = 6  // stream.Stream.ExemptLetters
	EscapedLevel    = 6  // ReturnedToOne with an escaped name; see package ascii
	LivesLevel      = 6  // BeginLife, and the times of stream.Bookmark
	LossesLevel     = 6  // consumer.Losses, consumer.Alarms and Unclaimed
	FineLossesLevel = 7  // consumer.Ops.FinishedLate, Unclaimed.Schedules and Unclaimed.Ended
	DeclaredLevel   = 8  // consumer.Declared, and ConsumerAlarms
	JobsStayLevel   = 9  // stream.Stream.KeepsJobs, kept_schedules.go and queue_copies.go
	SafeQueueLevel  = 10 // stream.Stream.SafeQueue, consumer.PassesSchedules and consumer.Ops.PutOff
	SafeChangeLevel = 11 // stream.Stream.SafeChanges, and the rules that keep jobs through changes
)

// keyLevel is the key of Machine.level, which is stored as a uvarint. No key of a stream or of a
// consumer begins with this byte.
var keyLevel = []byte{'q'}

// Level returns the highest level that any applied entry needed. It never decreases, even when the
// feature's last trace in the state is deleted, because a new replica may receive the log with
// those entries.
func (m *Machine) Level() int { return m.level }

func (m *Machine) raiseLevel(to int) {
	if to <= m.level {
		return
	}
	if m.level < JobsStayLevel && to >= JobsStayLevel {
		m.beginMarks()
	}
	if m.level < SafeChangeLevel && to >= SafeChangeLevel {
		m.forgetLongGoneWorker()
	}
	m.setLevel(to)
	m.store.Set(keyLevel, binary.AppendUvarint(nil, uint64(to)))
}

func (m *Machine) setLevel(to int) {
	m.level = to
	m.stream.ExactHeaders = to >= ExactLevel
	m.stream.ExemptLetters = to >= LetterSizeLevel
	m.stream.KeepsJobs = to >= JobsStayLevel
	m.stream.SafeQueue = to >= SafeQueueLevel
	m.stream.SafeChanges = to >= SafeChangeLevel
	for _, c := range m.byID {
		followLevel(c, to)
	}
}

func followLevel(c *consumer.Consumer, level int) {
	c.CountsLosses = level >= LossesLevel
	c.CountsLateAcks = level >= FineLossesLevel
	c.CountsJobs = level >= SafeChangeLevel
}

// Raise gives the following entries the rules of a level. It has no result.
type Raise struct {
	Level int `json:"level"`
}

func (*Raise) kind() Kind { return KindRaise }

func (a *applier) raise(c *Raise) error {
	if err := checkLevel(c.Level); err != nil {
		return err
	}
	a.raiseLevel(c.Level)
	return nil
}

// checkLevel stops a replica at a level of a later release, whose entries it would apply by older
// rules. The error is no corruption, so the replica keeps its data, and continues after an upgrade.
func checkLevel(level int) error {
	if level > base.Format {
		return fmt.Errorf("the stream has format %d, and Weir %s knows up to %d: upgrade this server", level, base.Version, base.Format)
	}
	return nil
}

func (m *Machine) loadLevel() error {
	value, ok := m.store.Get(keyLevel)
	if !ok {
		return nil
	}
	r := base.Decoder{Rest: value}
	m.setLevel(int(r.Uvarint()))
	if !r.Done() {
		return base.Corruptf("level of the log does not decode")
	}
	return checkLevel(m.level)
}
