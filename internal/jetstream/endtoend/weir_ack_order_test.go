package endtoend

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// TestWeirAckOrder publishes results and plain messages over one connection to each server, without
// waiting for answers. Messages are stored in the order in which they were sent, even if some of
// them are refused.
func TestWeirAckOrder(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newWorkload(t, "WOT", "WOR", 3, 3)
		for server := range 3 {
			w.publishInOrder(t, server)
		}
	})
}

func (w *workload) publishInOrder(t *testing.T, server int) {
	const rounds = 40
	t.Helper()
	for range 3 * rounds {
		w.must(w.App.Publish(w.tasks+".in", nil))
	}
	nc := w.At(t, server)
	answers, err := nc.SubscribeSync(nc.NewInbox())
	w.must(err)
	var want []string
	n := 0
	send := func(m *nats.Msg, stored bool) {
		n++
		m.Data = fmt.Appendf(nil, "%d.%d", server, n)
		m.Reply = answers.Subject
		if stored {
			want = append(want, string(m.Data))
		}
		w.must(nc.PublishMsg(m))
	}
	for round := range rounds {
		var tasks []jetstream.Msg
		for range 3 {
			tasks = append(tasks, w.next(w.consumer))
		}
		id := fmt.Sprint(server, "-", round)
		send(w.result(nil, tasks[0]), true)
		send(w.result(nil), true)
		send(w.result([]string{"Nats-Expected-Last-Sequence=999999"}, tasks[1]), false)
		send(w.result(nil, tasks[1]), true)
		send(batchMsg("WOR.out", id, 1, "", "Weir-Ack="+tasks[2].Reply()), true)
		send(batchMsg("WOR.out", id, 2, "1"), true)
		send(w.result(nil, tasks[0]), false) // its task is already acknowledged
		send(batchMsg("WOR.out", id+"-plain", 1, "1"), true)
	}
	refused := map[int]int{} // number of answers by error code
	for range n {
		m, err := answers.NextMsg(basetest.Patience)
		w.must(err)
		if len(m.Data) > 0 { // the answer to an inner message of a batch is empty
			refused[servertest.Parse(t, m).Code()]++
		}
	}
	delete(refused, 0)
	if len(refused) != 2 || refused[10071] != rounds || refused[60001] != rounds {
		t.Errorf("errors %v, want 10071 and 60001 %d times each", refused, rounds)
	}
	w.storedInOrder(want)
}

// storedInOrder checks that the payloads of the last messages in the result stream equal want.
func (w *workload) storedInOrder(want []string) {
	w.T.Helper()
	s, err := w.js.Stream(w.context(), w.results)
	w.must(err)
	info, err := s.Info(w.context())
	w.must(err)
	first := info.State.LastSeq - uint64(len(want)) + 1
	for i, data := range want {
		m, err := s.GetMsg(w.context(), first+uint64(i))
		w.must(err)
		if string(m.Data) != data {
			w.T.Fatalf("message %d of %d is %s, want %s", i+1, len(want), m.Data, data)
		}
	}
}
