package basetest

import "runtime"

// Yield belongs into a loop that never blocks. On one processor, as under .ci/shuffled, that loop
// would take a whole time slice whenever another goroutine yields. On more it does nothing, because
// a loop that yields finds fewer races.
func Yield() {
	if runtime.GOMAXPROCS(0) == 1 {
		runtime.Gosched()
	}
}
