package base

import (
	"slices"
	"sync"
	"testing"
)

func TestCoalescerRunsOnceMoreForAllWhoAskedMeanwhile(t *testing.T) {
	var (
		c       Coalescer
		running sync.WaitGroup
		runs    int
	)
	began, goOn := make(chan struct{}), make(chan struct{})
	do := func() {
		runs++
		if runs == 1 {
			close(began)
			<-goOn
		}
	}
	c.Run(running.Go, do)
	<-began
	for range 5 {
		c.Run(running.Go, do)
	}
	close(goOn)
	running.Wait()
	if runs != 2 {
		t.Fatalf("%d runs", runs)
	}
	c.Run(running.Go, do)
	running.Wait()
	if runs != 3 {
		t.Fatalf("after it was idle: %d runs", runs)
	}
}

func TestCoalescersRunTheLatestRequestOfEachKey(t *testing.T) {
	var (
		c       Coalescers[byte]
		spawned []func()
		ran     []string
	)
	for _, requests := range [][]string{{"a1", "a2", "b1", "a3"}, {"a4"}} {
		for _, name := range requests {
			c.Run(func(f func()) { spawned = append(spawned, f) }, name[0], func() { ran = append(ran, name) })
		}
		for _, f := range spawned {
			f()
		}
		spawned = nil
	}
	if want := []string{"a1", "a3", "b1", "a4"}; !slices.Equal(ran, want) {
		t.Errorf("%v ran, want %v", ran, want)
	}
}
