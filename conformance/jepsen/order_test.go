//go:build linux

package main

import (
	"testing"
	"time"
)

func TestTwoWorkersOnAKeyAreNoticed(t *testing.T) {
	held := turn{Seq: 1, Key: "a", Worker: 1, Pulled: 3000 * ms, At: 3100 * ms, Done: 3500 * ms}
	for _, c := range []struct {
		name     string
		firstAck time.Duration
		later    turn
		want     bool
	}{
		{"before the ack", held.Done, turn{Seq: 2, Key: "a", Worker: 2, At: 3400 * ms}, true},
		{"after the ack", held.Done, turn{Seq: 2, Key: "a", Worker: 2, At: 3600 * ms}, false},
		{"the same worker", held.Done, turn{Seq: 2, Key: "a", Worker: 1, At: 3400 * ms}, false},
		{"another key", held.Done, turn{Seq: 2, Key: "b", Worker: 2, At: 3400 * ms}, false},
		{"after an earlier worker's ack", 3200 * ms, turn{Seq: 2, Key: "a", Worker: 2, At: 3400 * ms}, false},
		{"the same message after a lost ack", 3200 * ms, turn{Seq: 1, Key: "a", Worker: 2, At: 3400 * ms}, true},
	} {
		o := &ordered{answered: map[uint64]time.Duration{held.Seq: c.firstAck}}
		if got := o.overlaps(held, c.later); got != c.want {
			t.Errorf("%s: overlap is %v, want %v", c.name, got, c.want)
		}
	}
}
