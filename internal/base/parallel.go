package base

import "golang.org/x/sync/errgroup"

// Parallel calls do for each i from 0 to count-1, on at most goroutines goroutines at a time, and
// waits for the calls.
func Parallel(goroutines, count int, do func(i int)) {
	var working errgroup.Group
	working.SetLimit(goroutines)
	for i := range count {
		working.Go(func() error {
			do(i)
			return nil
		})
	}
	_ = working.Wait() // no call returns an error
}
