package main

import (
	"testing"

	"weir/internal/host/virtual/virtualtest"
)

// The selected context is usually an application's, which may not ask whether a server can stop.
func TestCanStopAdvisesTheSystemAccount(t *testing.T) {
	withContexts(t)
	virtualtest.Run(t, func(t *testing.T) {
		d := newDesk(t)
		d.saveContext("app", settings{"url": "127.0.0.1:4223"})
		d.selectContext("app")
		d.want("status --can-stop n1", 1, "add --context with a context of the system account")
		d.want("status", 1, "add --context app")
	})
}
