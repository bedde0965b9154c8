package rafthost

import (
	"errors"
	"fmt"
	"testing"

	"weir/internal/base"
)

type countedWarnings struct {
	base.NopLogger
	n int
}

func (w *countedWarnings) Warnf(string, ...any) { w.n++ }

// TestDeletedGroupIsNoWarning checks that a failed snapshot transfer is logged as a warning, unless
// it failed because its group was stopped.
func TestDeletedGroupIsNoWarning(t *testing.T) {
	var log countedWarnings
	g := new(Group)
	g.h = &Host{o: Options{Logger: &log, Clock: base.SystemClock}}
	g.logTransfer(fmt.Errorf("write: %w", ErrStopped), "")
	if log.n != 0 {
		t.Error("a deleted group is a warning")
	}
	g.logTransfer(errors.New("the disk is full"), "")
	if log.n != 1 {
		t.Error("a fault is no warning")
	}
	g.logTransfer(errors.New("the disk is full"), "")
	if log.n != 1 {
		t.Error("each attempt is a warning")
	}
}
