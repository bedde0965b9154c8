package rafthost

import (
	"testing"

	"weir/internal/base/basetest"
)

func TestMain(m *testing.M) { basetest.RunOnOneProcessor(m) }
