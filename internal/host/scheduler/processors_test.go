package scheduler

import (
	"os"
	"runtime"
	"testing"

	"weir/internal/base"
	"weir/internal/base/basetest"
)

func TestLoad(t *testing.T) {
	var l load
	for _, step := range []struct {
		share  float64
		looks  int
		little bool
	}{
		{0.1, calmLooks - 1, false},
		{0.6, 1, false}, // a busier sample restarts the count
		{0.1, calmLooks - 1, false},
		{0.1, 1, true},
		{0.6, 1000, true}, // the load stays "little" until it is high
		{0.8, 1, false},
		{0.6, 1000, false},
		{0.4, calmLooks, true},
	} {
		for range step.looks {
			l.add(step.share)
		}
		if l.little != step.little {
			t.Errorf("after %+v: %+v", step, l)
		}
	}
}

// The load is sampled rarely only after the process has been idle for a while.
func TestIdleIsLookedAtRarely(t *testing.T) {
	var l load
	for range calmLooks {
		if got := l.pause(); got != lookEvery {
			t.Errorf("after %+v: %v", l, got)
		}
		l.add(0)
	}
	if got := l.pause(); got != lookIdle {
		t.Errorf("while nothing is done: %v", got)
	}
	l.add(0.1)
	if got := l.pause(); got != lookEvery {
		t.Errorf("once there is something to do: %v", got)
	}
}

// TestProcessorsComeBack checks that GOMAXPROCS has its original value after Close.
func TestProcessorsComeBack(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	if before == 1 || os.Getenv("GOMAXPROCS") != "" {
		t.Skip("the number of processors is fixed")
	}
	p := AdaptProcessors(base.SystemClock)
	basetest.Until(t, "the idle program uses one processor", func() bool { return runtime.GOMAXPROCS(0) == 1 })
	p.Close()
	if now := runtime.GOMAXPROCS(0); now != before {
		t.Errorf("%d processors instead of %d", now, before)
	}
}
