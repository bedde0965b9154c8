package trial

import "testing"

// OneRoute is a line of the cluster block that keeps all traffic between two servers of nats-server
// in order. Weir ignores it.
//
// With the default pool of routes, the answer that a stream or consumer was created can overtake
// its subscriptions, and the next request gets "no responders". Tests that link nats-server to Weir
// keep the default, as users do.
const OneRoute = "pool_size: -1"

// oracleRuns is how often nats-server gets to give the answers of Weir.
const oracleRuns = 3

// Wanted returns the answers of nats-server that Weir's answers are compared with, one for each
// step. want is from its first run.
//
// On a busy machine nats-server does not always answer alike, above all in a cluster. So if a step
// differs, again repeats all steps on nats-server, and any answer that it gave to a step counts.
// Weir runs only once: a wrong answer of its own is never repeated away.
func Wanted(t *testing.T, got, want []string, again func() []string) []string {
	t.Helper()
	for range oracleRuns - 1 {
		var differ []int
		for i := range min(len(got), len(want)) {
			if got[i] != want[i] {
				differ = append(differ, i)
			}
		}
		if len(differ) == 0 {
			break
		}
		t.Logf("nats-server runs again, because it answered %.300q and Weir %.300q", want[differ[0]], got[differ[0]])
		next := again()
		for _, i := range differ {
			if i < len(next) && next[i] == got[i] {
				want[i] = got[i]
			}
		}
	}
	return want
}
