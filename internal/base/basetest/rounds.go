package basetest

import (
	"os"
	"strconv"
	"testing"

	"weir/internal/base/splittest"
)

// Rounds returns how many random runs a test makes, each with a seed of its own. The default is n,
// which is enough to notice frequent failures. To search for rare ones, the environment variable
// TEST_ROUNDS multiplies n. With -short there is one run, as the race detector only slows down
// tests with one goroutine.
func Rounds(n int) int {
	if testing.Short() {
		return 1
	}
	return n * times()
}

// OneIn returns the stride at which a test picks from many cases of one kind, such as a crash at
// each write. The default is n; TEST_ROUNDS divides it.
func OneIn(n int) int {
	if testing.Short() {
		return 10 * n
	}
	return max(n/times(), 1)
}

// Size returns the size of a test's work: small by default, and large with several rounds.
func Size[T any](small, large T) T {
	if times() > 1 {
		return large
	}
	return small
}

// Long skips a test with -short.
func Long(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("too long for -short")
	}
}

// Slow leaves a test of over a second out of the README's test command. The test runs if -run
// chooses it, or if TEST_ROUNDS is set, as it is by all scripts in .ci.
func Slow(t testing.TB) {
	t.Helper()
	if os.Getenv("TEST_ROUNDS") == "" && !splittest.IsChosen() {
		t.Skip("a slow test, which runs with TEST_ROUNDS=1")
	}
}

func times() int {
	n, _ := strconv.Atoi(os.Getenv("TEST_ROUNDS"))
	return max(n, 1)
}
