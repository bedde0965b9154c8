package runner

import (
	"testing"

	"weir/internal/base/basetest"
)

func TestMain(m *testing.M) { basetest.RunWithBallast(m) }
