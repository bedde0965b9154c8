package base

import "testing"

func TestSize(t *testing.T) {
	for bytes, want := range map[uint64]string{
		0: "0 B", 1023: "1023 B", 1024: "1 KiB", 1400: "1.37 KiB", 1<<20 - 1: "1 MiB", 64 << 20: "64 MiB",
		100<<20 - 1: "100 MiB", 13e9: "12.1 GiB", 500e9: "466 GiB", 1 << 52: "4096 TiB",
	} {
		if got := Size(bytes); got != want {
			t.Errorf("%d bytes are %q, want %q", bytes, got, want)
		}
	}
}
