// Package operations tests the situations and tools that operators deal with: the stock command
// line, metrics, bad input, a full disk, little memory and a loss of power.
package operations

import (
	"os"
	"testing"

	"weir/conformance/internal/trial"
)

// The program is built without cgo, as the packages are, and as sizing.md asks for little memory.
func TestMain(m *testing.M) {
	if err := os.Setenv("CGO_ENABLED", "0"); err != nil {
		panic(err)
	}
	trial.Main(m)
}
