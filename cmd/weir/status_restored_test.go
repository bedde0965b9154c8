package main

import (
	"testing"

	"weir/internal/host/virtual/virtualtest"
)

func TestStatusRightAfterARestore(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		old := startConfigured(t, t.TempDir(), "", configuredOrders)
		old.publish("ORDERS", 3, "order")
		old.saved()
		old.Shutdown()

		s := startConfigured(t, old.bucket, "", configuredOrders)
		s.statusHas("Stream ORDERS is missing")
		s.statusHas("Stream ORDERS is missing") // the comparisons now have their longest pause
		s.restore("ORDERS", 0, "ORDERS restored: 3 messages")
		status, out := weirStatus(t, "--server", s.ClientURL(), "--user", "admin", "--password", "pw")
		expectOutput(t, status, out, 0, "nothing needs attention")
	})
}
