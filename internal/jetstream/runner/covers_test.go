package runner

import "testing"

// A message that has come from another reader lies behind later ones in its new reader's buffer. An
// ack of one of these does not cover it, and neither does a late ack of its former reader.
func TestAckCoversOnlyWhatItsReaderHadBefore(t *testing.T) {
	bubble(t, ackingAll(0), func(w *world) {
		wantPending := func(want int) {
			t.Helper()
			if got := w.run.Status().AckPending; got != want {
				t.Fatalf("%d messages are pending, want %d", got, want)
			}
		}
		w.publish("s", "x", "y", "z")
		w.pull("a", "1")
		w.pull("b", "2")
		w.ack(1, 1, 1, "-NAK", "")
		w.pull("b", "1")
		w.ack(1, 3, 3, "", "")
		wantPending(1)
		w.ack(2, 1, 4, "", "")
		wantPending(0)

		w.publish("s", "x", "y")
		w.pull("b", "1")
		w.pull("a", "1")
		w.ack(1, 5, 6, "-NAK", "")
		w.pull("b", "1")
		w.ack(1, 5, 6, "", "") // from a, which has never had message 4
		wantPending(1)
		w.ack(1, 5, 6, "", "") // repeated, now that message 5 is finished
		wantPending(1)
	})
}

func TestReaderOfAnInbox(t *testing.T) {
	for inbox, want := range map[string]string{
		"_INBOX.aaaaaaaaaaaabbbbbbbbbb":        "_INBOX.aaaaaaaaaaaa",
		"own.prefix.aaaaaaaaaaaabbbbbbbbbb.17": "own.prefix.aaaaaaaaaaaa",
		"worker.1":                             "worker.1",
		"_INBOX.aaaaaaaaaaaa-bbbbbbbbb":        "_INBOX.aaaaaaaaaaaa-bbbbbbbbb",
	} {
		if got := (workerKey{inbox: inbox}).reader().inbox; got != want {
			t.Errorf("%s is of the reader %s, want %s", inbox, got, want)
		}
	}
}
