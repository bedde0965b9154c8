package mirrors

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/protocol/apierr"
)

// A copy keeps its consumer however long the line delays it, and reports the silence meanwhile.
func TestLateMessagesAreKept(t *testing.T) {
	run(t, mirrorOf(), func(w *world) {
		w.origin.publish("o.a", "1")
		w.origin.change(func() { w.origin.isClogged = true })
		w.origin.publish("o.a", "2")
		w.after(silenceTimeout + heartbeat + probeGrace)
		w.wantError(apierr.JSMirrorConsumerSetupFailedErrF(""))
		w.after(time.Minute)
		w.origin.unclog()
		w.want("1 o.a 1", "2 o.a 2")
		w.wantError(nil)
		w.after(time.Minute)
		if n := w.origin.count("CREATE"); n != 1 {
			t.Errorf("it made %d consumers, want 1", n)
		}
		// The copy has caught up, so it notices the next loss as soon as ever.
		w.origin.change(func() { clear(w.origin.consumers) })
		w.origin.publish("o.a", "3")
		w.after(silenceTimeout + 2*heartbeat)
		w.want("1 o.a 1", "2 o.a 2", "3 o.a 3")
	})
}

// A copy asks for one consumer and keeps its subjects, however late the answer is.
func TestLateAnswerIsKept(t *testing.T) {
	run(t, mirrorOf(), func(w *world) {
		w.origin.publish("o.a", "1")
		w.origin.change(func() { w.origin.isClogged = true })
		w.manager.Stop(false)
		w.manager.Sync()
		w.origin.publish("o.a", "2")
		w.after(time.Minute)
		w.wantError(apierr.JSMirrorConsumerSetupFailedErrF(""))
		w.origin.unclog()
		w.want("1 o.a 1", "2 o.a 2")
		w.wantError(nil)
		if n := w.origin.count("CREATE"); n != 2 {
			t.Errorf("two fetchers made %d consumers", n)
		}
	})
}

// A copy that is behind shows no error while large messages cross the line. Their delay does not
// make it slower to notice a lost consumer.
func TestSlowLineIsNoFault(t *testing.T) {
	run(t, mirrorOf(), func(w *world) {
		w.origin.publish("o.a", "first")
		w.origin.change(func() { w.origin.isClogged, w.origin.busy = true, true })
		w.origin.publish("o.a", "1", "2", "3")
		w.origin.pass(1)
		w.after(40 * time.Second)
		w.wantError(nil)
		w.origin.pass(1)
		w.origin.change(func() {
			w.origin.clogged, w.origin.isClogged = nil, false
			clear(w.origin.consumers)
		})
		w.after(silenceTimeout + 2*heartbeat)
		if n := w.origin.count("CREATE"); n != 2 {
			t.Errorf("it made %d consumers, want 2", n)
		}
	})
}

// If answers overtake a large message, a copy waits longer with each consumer until it arrives.
func TestAnswersOvertakeMessages(t *testing.T) {
	run(t, mirrorOf(), func(w *world) {
		w.origin.change(func() { w.origin.late, w.origin.busy = 20*time.Second, true })
		w.origin.publish("o.a", "1")
		w.after(time.Minute)
		w.want("1 o.a 1")
	})
}

// pass lets the first n messages of a clogged line arrive.
func (o *origin) pass(n int) {
	o.change(func() {
		for _, m := range o.clogged[:n] {
			o.arrive(m)
		}
		o.clogged = o.clogged[n:]
	})
	synctest.Wait()
}

// unclog lets all messages arrive, in their order.
func (o *origin) unclog() {
	o.change(func() {
		for _, m := range o.clogged {
			o.arrive(m)
		}
		o.clogged, o.isClogged = nil, false
	})
	synctest.Wait()
}
