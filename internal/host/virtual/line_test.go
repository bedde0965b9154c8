package virtual_test

import (
	"io"
	"testing"
	"time"

	"weir/internal/host/virtual"
)

func TestLineHasDelayAndStalls(t *testing.T) {
	withTwoHosts(t, func(t *testing.T, h *twoHosts) {
		h.SetLine("client", "server", virtual.Line{Delay: time.Second})
		h.Heal()
		if d := travel(t, h.atServer, h.atClient); d != time.Second+virtual.Latency {
			t.Errorf("took %v", d)
		}
		h.Stall("client", "server", time.Minute)
		if d := travel(t, h.atServer, h.atClient); d != time.Minute {
			t.Errorf("took %v in a stall", d)
		}
	})
}

func TestConnectionsShareLine(t *testing.T) {
	withTwoHosts(t, func(t *testing.T, h *twoHosts) {
		const rate = 100_000
		other, err := h.dial()
		if err != nil {
			t.Fatal(err)
		}
		atServer := accept(t, h.listener)
		h.SetLine("client", "server", virtual.Line{Rate: rate})
		began := time.Now()
		go h.atClient.Write(make([]byte, 10*rate))
		time.Sleep(time.Second)
		if d := travel(t, other, atServer); d > 50*time.Millisecond {
			t.Errorf("a byte took %v beside a full connection", d)
		}
		go other.Write(make([]byte, 10*rate))
		if _, err := io.CopyN(io.Discard, atServer, 10*rate); err != nil {
			t.Fatal(err)
		}
		if d := time.Since(began).Round(time.Second); d != 20*time.Second {
			t.Errorf("two connections took %v for 20 seconds of bytes", d)
		}
	})
}
