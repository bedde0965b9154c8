// Package healing lets servers die, join and fill up under load, and checks that the cluster
// repairs and balances itself without a command.
package healing

import (
	"testing"

	"weir/conformance/internal/trial"
)

func TestMain(m *testing.M) { trial.Main(m) }
