// Package paths runs small applications of the stock Go client over every path to a JetStream, with
// all rights and with the least, and with an event in the middle. What passes on nats-server or on
// the last release must pass on this program.
package paths

import (
	"testing"

	"weir/conformance/internal/trial"
)

func TestMain(m *testing.M) { trial.Main(m) }
