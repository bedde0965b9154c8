package problems

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"weir/internal/protocol/api"
)

var noon = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)

// follow surveys one consumer every 10 s. change gets the seconds since the first survey. follow
// returns the consumer as it was judged last, and each change of its problem with its second.
func follow(seconds int, change func(c *Consumer, s int)) (last Consumer, changes string) {
	var cs Consumers
	var list []string
	before := ""
	for s := 0; s <= seconds; s += 10 {
		now := noon.Add(time.Duration(s) * time.Second)
		last = Consumer{Account: "A", Stream: "S", Name: "c", LastUsed: now, LastAcked: now, AckWait: 30 * time.Second, Began: noon}
		change(&last, s)
		cs.Begin(now)
		cs.Judge(&last)
		found := ""
		for _, p := range cs.End().Problems {
			found = fmt.Sprint(p.Severity, " ", p.Kind)
		}
		if found != before {
			list, before = append(list, strings.TrimSpace(fmt.Sprint(s, ": ", found))), found
		}
	}
	return last, strings.Join(list, ", ")
}

func at(second int) time.Time { return noon.Add(time.Duration(second) * time.Second) }

func TestStatesOfConsumers(t *testing.T) {
	later, often, long := noon.Add(time.Hour), &DeliveredMessage{Seq: 7, Deliveries: 5}, noon.Add(-time.Minute)
	for _, c := range []struct {
		is   Consumer
		want State
	}{
		{Consumer{}, CaughtUp},
		{Consumer{NumPending: 1, Leaderless: true}, NoLeader},
		{Consumer{NumPending: 1, LastUsed: noon}, Active},
		{Consumer{NumAckPending: 1}, Active},
		{Consumer{NumPending: 1, LastUsed: long}, NoClient},
		{Consumer{NumPending: 1, NumWaiting: 1}, Active},
		{Consumer{NumPending: 1, PushBound: true}, Active},
		{Consumer{NumPending: 1, MostDelivered: often}, Redelivering},
		{Consumer{NumAckPending: 9, MaxAckPending: 9, MostDelivered: often}, AcksFull},
		{Consumer{NumAckPending: 9, MaxAckPending: 9, NumDue: 2, LastUsed: long}, NoClient},
		{Consumer{NumAckPending: 1, NumDue: 1, LastUsed: long, MostDelivered: often}, Redelivering},
		{Consumer{NumPending: 1, LastUsed: long, Began: noon}, Active},
		{Consumer{NumPending: 1, Watcher: true}, Active},
		{Consumer{NumPending: 1, OldestSeq: 1, OldestTime: long, MaxWait: time.Hour}, Active},
		{Consumer{NumPending: 1, OldestSeq: 1, OldestTime: long, MaxWait: time.Second, PauseUntil: &later}, Late},
		{Consumer{NumAckPending: 9, MaxAckPending: 9, NumDue: 2, LastUsed: noon}, AcksFull},
		{Consumer{NumAckPending: 9, MaxAckPending: 9, LastAcked: noon}, Active},
		{Consumer{NumAckPending: 9, MaxAckPending: 9, LastAcked: long, AckWait: 2 * time.Minute}, Active},
		{Consumer{NumAckPending: 9, MaxAckPending: -1}, Active},
		{Consumer{NumAckPending: 9, MaxAckPending: 9, DeadLetters: &api.ConsumerDeadLetters{Waiting: 9, Error: "full"}}, LettersWaiting},
		{Consumer{NumAckPending: 1, DeadLetters: &api.ConsumerDeadLetters{Waiting: 1}}, Active},
		{Consumer{NumAckPending: 9, MaxAckPending: 9, PauseUntil: &later}, Paused},
		{Consumer{PauseUntil: &noon}, CaughtUp},
	} {
		var cs Consumers
		cs.Begin(noon)
		cs.Judge(&c.is)
		if c.is.State != c.want {
			t.Errorf("%+v: want %s", c.is, c.want)
		}
	}
}

func TestConsumersOverTime(t *testing.T) {
	backlog := func(c *Consumer, s, messages, age int) {
		c.NumPending, c.OldestSeq, c.OldestTime = uint64(messages), 1, at(s-age)
	}
	waitsFor := func(c *Consumer, seq int) {
		c.NumAckPending, c.Order = 1, &api.ConsumerOrder{KeysWaiting: 1, Longest: &api.WaitingKey{WaitsFor: uint64(seq)}}
	}
	for _, c := range []struct {
		name   string
		change func(c *Consumer, s int)
		want   string
	}{
		{"a steady backlog", func(c *Consumer, s int) { backlog(c, s, 5000+s*7%50, 1200) }, ""},
		{"a batch that is worked off", func(c *Consumer, s int) { backlog(c, s, min(s*100, 2000-s), s) }, ""},
		{"a replay of old messages", func(c *Consumer, s int) { backlog(c, s, 1e6-s, 1e7) }, ""},
		{"more traffic, handled in seconds", func(c *Consumer, s int) { backlog(c, s, 10+s, 2) }, ""},
		{"a backlog that grows", func(c *Consumer, s int) { backlog(c, s, 9*s, s) }, "180: warning backlog_grows"},
		{"a backlog that grows unevenly", func(c *Consumer, s int) { backlog(c, s, s+s/30%2*40, s) }, "180: warning backlog_grows"},
		{"more workers", func(c *Consumer, s int) { backlog(c, s, min(9*s, 3000-s), s) }, "180: warning backlog_grows, 360:"},
		{"a pause", func(c *Consumer, s int) { backlog(c, s, min(s, 600), s); c.PauseUntil = new(at(600)) }, ""},
		{"no client", func(c *Consumer, s int) { backlog(c, s, s+1, s); c.LastUsed = noon }, "60: warning consumer_unused"},
		{"a tenth is given up", func(c *Consumer, s int) { c.Totals = Totals{Acked: uint64(9 * s), GivenUp: uint64(s)} }, "10: critical messages_given_up"},
		{"a tenth become dead letters", func(c *Consumer, s int) {
			c.Totals, c.DeadLetter = Totals{Acked: uint64(9 * s), GivenUp: uint64(s)}, "dead"
		}, "10: warning new_letters"},
		{"a third of a few is given up", func(c *Consumer, s int) { c.Totals = Totals{Acked: uint64(s / 30), GivenUp: uint64(s / 60)} }, "300: critical messages_given_up"},
		{"a loss that an ack takes back", func(c *Consumer, s int) {
			c.Lost = &Losses{Unacked: uint64(s / 10 % 2), LastDeleted: at(s), Unsettled: true}
		}, ""},
		{"a loss that stays", func(c *Consumer, s int) { c.Lost = &Losses{Unacked: 1, LastDeleted: at(s), Unsettled: true} }, "10: critical messages_lost, 610:"},
		{"a loss before a restart", func(c *Consumer, s int) { c.Lost = &Losses{Unacked: 1, LastDeleted: at(-500)} }, "0: critical messages_lost, 100:"},
		{"a job that stops reporting progress", func(c *Consumer, s int) {
			c.NumAckPending, c.MaxAckPending, c.LastAcked, c.LastProgress = 1, 1, time.Time{}, at(min(s, 300))
		}, "360: critical consumer_stalled"},
		{"a blocked key beside a long job", func(c *Consumer, s int) { waitsFor(c, 7); c.LastProgress, c.AwaitedActive = at(s), at(3600) }, "60: critical keys_blocked"},
		{"most are given up", func(c *Consumer, s int) { c.Totals = Totals{Acked: uint64(s), GivenUp: uint64(2 * s)} }, "10: critical messages_given_up"},
		{"each of a few is given up", func(c *Consumer, s int) { c.Totals.GivenUp = uint64(s / 100) }, "500: critical messages_given_up"},
		{"a mended worker", func(c *Consumer, s int) {
			c.DeadLetter = "dead"
			c.Totals = Totals{Acked: uint64(max(0, s-100)), GivenUp: uint64(min(s, 100))}
		}, "10: critical messages_given_up, 150: warning new_letters, 700:"},
		{"no more messages to give up", func(c *Consumer, s int) { c.Totals.GivenUp = uint64(min(s, 100)) }, "10: critical messages_given_up, 700:"},
		{"a new runner counts from 0", func(c *Consumer, s int) {
			c.DeadLetter = "dead"
			c.Began, c.Totals = at(s/300*300), Totals{Acked: uint64(s % 300 * 99), GivenUp: uint64(s % 300)}
		}, ""},
		{"keys that advance", func(c *Consumer, s int) { waitsFor(c, 1+s/50) }, ""},
		{"a blocked key", func(c *Consumer, s int) { waitsFor(c, 7) }, "60: critical keys_blocked"},
		{"long tasks in order", func(c *Consumer, s int) { waitsFor(c, 1+s/400); c.AckWait = time.Hour }, ""},
		{"the ack limit, with acks", func(c *Consumer, s int) { c.NumAckPending, c.MaxAckPending = 9, 9 }, ""},
		{"the ack limit, without", func(c *Consumer, s int) { c.NumAckPending, c.MaxAckPending, c.LastAcked = 9, 9, time.Time{} }, "30: critical consumer_stalled"},
		{"one bad message", func(c *Consumer, s int) { c.MostDelivered, c.LastAcked = &DeliveredMessage{7, 5}, at(min(s, 100)) }, "0: warning consumer_stalled, 130: critical consumer_stalled"},
	} {
		if _, got := follow(900, c.change); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestForecastOfTheDeadline(t *testing.T) {
	// queue has a deadline of 10 minutes, and its oldest message is as old as the test.
	queue := func(c *Consumer, arrived, acked int) {
		c.MaxWait, c.Totals.Acked = 10*time.Minute, uint64(min(acked, arrived))
		if acked < arrived {
			c.NumPending, c.OldestSeq, c.OldestTime = uint64(arrived-acked), 1, noon
		}
	}
	const warns = "190: warning backlog_grows"
	for _, c := range []struct {
		name   string
		change func(c *Consumer, s int)
		want   string
	}{
		{"a flood", func(c *Consumer, s int) { queue(c, 9000+50*s, 4*s) }, warns},
		{"an import that ends just too late", func(c *Consumer, s int) { queue(c, 2600+s/10, 4*s) }, warns},
		{"an import that ends just in time", func(c *Consumer, s int) { queue(c, 2300, 4*s) }, ""},
		{"an import whose workers start slowly", func(c *Consumer, s int) { queue(c, 4000, s+max(0, 9*(s-90))) }, ""},
		{"a steady wait of 9 minutes", func(c *Consumer, s int) { queue(c, 2160+4*s, 4*s); c.OldestTime = at(s - 540) }, ""},
		{"a batch without workers", func(c *Consumer, s int) { queue(c, 9000+s, 0); c.LastUsed = noon }, ""},
		{"a batch of which one message is taken", func(c *Consumer, s int) { queue(c, 9000, min(s/50, 1)) }, ""},
		{"may_skip", func(c *Consumer, s int) { queue(c, 9000, 4*s); c.MaySkip = true }, ""},
		{"long jobs", func(c *Consumer, s int) { queue(c, 100, s/120) }, "360: warning backlog_grows"},
		{"workers that stop", func(c *Consumer, s int) { queue(c, 9000, 4*min(s, 300)); c.LastUsed = at(min(s, 300)) }, warns},
		{"more workers", func(c *Consumer, s int) { queue(c, 9000, 4*s+max(0, 90*(s-300))) }, warns + ", 320:"},
		{"a purge", func(c *Consumer, s int) { queue(c, 9000-min(s/300, 1)*7700, 4*s) }, warns + ", 300:"},
		{"a pause", func(c *Consumer, s int) {
			queue(c, 9000, 4*min(s, 300))
			c.PauseUntil = new(at(s / 300 * 9000))
		}, warns + ", 300:"},
	} {
		if _, got := follow(600, c.change); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestRatesAndTimeToCatchUp(t *testing.T) {
	for _, c := range []struct {
		shrinks int
		want    time.Duration
	}{{4, 130 * time.Second}, {0, 0}, {-2, 0}} {
		last, _ := follow(120, func(x *Consumer, s int) {
			x.NumPending, x.Totals = uint64(1000-c.shrinks*s), Totals{Acked: uint64(10 * s), Redelivered: uint64(2 * s), GivenUp: uint64(s / 10)}
		})
		if want := (Rates{Acked: 10, Redelivered: 2, GivenUp: 0.1, Backlog: float64(-c.shrinks)}); *last.Rates != want || last.CatchUp != c.want {
			t.Errorf("rates %+v and %v, want %+v and %v", *last.Rates, last.CatchUp, want, c.want)
		}
	}
}

func TestDeletedMessagesAreNoProgress(t *testing.T) {
	for acks, want := range map[int]time.Duration{0: 0, 1: 520 * time.Second} {
		last, _ := follow(120, func(x *Consumer, s int) {
			x.NumPending, x.Totals = uint64(1000-4*s), Totals{Acked: uint64(acks * s)}
		})
		if last.CatchUp != want {
			t.Errorf("with %d acks a second it catches up in %v, want %v", acks, last.CatchUp, want)
		}
	}
}

func TestUnusedConsumersCostNoMemory(t *testing.T) {
	var cs Consumers
	cs.Begin(noon)
	cs.Judge(&Consumer{Name: "deleted", NumWaiting: 1})
	cs.End()
	cs.Begin(at(10))
	for i := range 1000 {
		cs.Judge(&Consumer{Name: fmt.Sprint(i), NumPending: 1})
	}
	if r := cs.End(); len(r.Problems) != maxListed || r.Omitted[""][ConsumerUnused] != 900 || len(cs.histories) != 0 {
		t.Errorf("%d problems, omitted %v, %d histories", len(r.Problems), r.Omitted, len(cs.histories))
	}
}

func TestConsumerAwaitsItsFirstClient(t *testing.T) {
	for name, c := range map[string]struct {
		is   Consumer
		want bool
	}{
		"never used":               {Consumer{NumPending: 1, Created: noon, LastUsed: noon, Began: noon}, true},
		"idle since a restart":     {Consumer{NumPending: 1, LastUsed: at(-900), Began: noon}, true},
		"idle within its max_wait": {Consumer{NumPending: 1, LastUsed: at(-90), Began: at(-900), MaxWait: time.Hour}, true},
		"between two fetches":      {Consumer{NumPending: 1, LastUsed: at(5), Began: noon}, false},
		"busy across a restart":    {Consumer{NumPending: 1, NumAckPending: 1, LastUsed: at(-5), Began: noon}, false},
		"without messages":         {Consumer{Created: noon, LastUsed: noon, Began: noon}, false},
	} {
		var cs Consumers
		cs.Begin(at(10))
		cs.Judge(&c.is)
		if c.is.AwaitsClient != c.want {
			t.Errorf("%s: %v", name, c.is.AwaitsClient)
		}
	}
}
