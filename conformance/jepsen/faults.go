//go:build linux

package main

import (
	"math/rand/v2"
	"strings"
	"time"
)

// A fault is drawn from the seed before the run begins. Details that depend on the cluster's state,
// such as the current leader, are looked up when the fault begins.
type fault struct {
	at, lasts time.Duration
	kind      string
	who       []int // all servers in the order in which the fault takes them
	pick      int
}

// kinds says how often each kind of fault comes, relative to the others.
var kinds = map[string]int{
	"split": 3, "isolate": 2, "isolate-leader": 3, "bridge": 2, "oneway": 2, "clients": 1,
	"kill": 4, "kill-leader": 2, "pause": 3, "pause-leader": 2, "restart": 2, "stepdown": 3,
	"scale": 2, "peer-remove": 2, "wipe": 2, "leave": 1,
	"hang": 3, "hang-leader": 2, "hang-elected": 3,
	"slow": 1, "slow-leader": 2, "slow-power": 2, "slow-power-leader": 3,
}

// plan draws the faults of a run from the allowed kinds. KIND@AT+LASTS is one fault at a fixed
// time.
func plan(rng *rand.Rand, n int, length, every time.Duration, allowed []string) (faults []fault) {
	var bag []string
	draw := func(f fault) {
		f.pick = rng.IntN(1000)
		for _, i := range rng.Perm(n) {
			f.who = append(f.who, i+1)
		}
		faults = append(faults, f)
	}
	for _, k := range allowed {
		if kind, when, one := strings.Cut(k, "@"); one {
			at, lasts, _ := strings.Cut(when, "+")
			f := fault{kind: kind}
			f.at, _ = time.ParseDuration(at)
			f.lasts, _ = time.ParseDuration(lasts)
			draw(f)
		}
		for range kinds[k] {
			bag = append(bag, k)
		}
	}
	if len(bag) == 0 {
		return faults
	}
	for at := 2 * time.Second; at < length-2*time.Second; at += time.Duration((0.3 + 1.4*rng.Float64()) * float64(every)) {
		f := fault{at: at, kind: bag[rng.IntN(len(bag))]}
		f.lasts = time.Duration(rng.ExpFloat64()*4*float64(time.Second)) + 300*time.Millisecond
		if strings.HasPrefix(f.kind, "pause") {
			f.lasts = time.Duration(1+rng.IntN(15)) * time.Second
			if rng.IntN(5) == 0 {
				f.lasts *= 2
			}
		}
		f.lasts = min(f.lasts, 30*time.Second, length-at)
		draw(f)
	}
	return faults
}
