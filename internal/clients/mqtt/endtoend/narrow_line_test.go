package endtoend

import (
	"sync/atomic"
	"testing"
	"time"

	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
)

// A long line loses most of its rate while many turns are under way, so their requests queue for
// longer than the timeout. No device is refused, and a connected one stays connected.
func TestFleetBehindLineThatNarrows(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e := startEdge(t, farLine)
		resident := mqtttest.Login(t, e.addr(), named(kept, "resident"))
		wait := startFleet(t, e.addr(), 300, time.Hour)
		defer wait()
		time.Sleep(4 * time.Second)
		virtualtest.Network(t).SetLine("n1", "n2", virtual.Line{Delay: farLine.Delay, Rate: slowLine.Rate})
		time.Sleep(2 * time.Second)
		resident.Pub("a", "x", 1).Want("PUBACK 1")
	})
}

// The wills of a fleet would keep a narrow line busy for a long time.
func TestStopWaitsForNoQueueOnTheLine(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e := startEdge(t, virtual.Line{})
		loginCrowd(t, e.addr(), 100)
		virtualtest.Network(t).SetLine("n1", "n2", virtual.Line{Rate: 3000})
		began := time.Now()
		e.Stop(1)
		if took := time.Since(began); took > apiTimeout+2*time.Second {
			t.Errorf("the stop took %v", took)
		}
	})
}

// Answers to later requests do not keep a lost one waiting.
func TestLostRequestEndsWhileOthersAreAnswered(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var isDown atomic.Bool
		s := startLosing(t, "CONSUMER.CREATE", &isDown)
		unlucky, busy := mqtttest.Login(t, s.MQTTAddr(), named(kept, "unlucky")), mqtttest.Login(t, s.MQTTAddr(), named(kept, "busy"))
		isDown.Store(true)
		unlucky.Subscribe(1, "1a")
		for range 3 {
			time.Sleep(apiTimeout * 2 / 5)
			busy.Pub("b", "x", 1).Want("PUBACK 1")
		}
		if got := unlucky.NextWithin(time.Millisecond); got == mqtttest.Nothing {
			t.Error("the SUBSCRIBE still waits")
		}
	})
}
