package base

import (
	"math"
	"strconv"
)

// Size formats a number of bytes for users, with about three digits. Its units are binary, like
// those of the configuration and of the nats command, so a limit of "64MB" is shown as "64 MiB".
func Size[N int64 | uint64](bytes N) string {
	n, units := float64(bytes), []string{"B", "KiB", "MiB", "GiB", "TiB"}
	for math.Round(n) >= 1024 && len(units) > 1 {
		n, units = n/1024, units[1:]
	}
	if n >= 100 {
		return strconv.FormatFloat(n, 'f', 0, 64) + " " + units[0]
	}
	return strconv.FormatFloat(n, 'g', 3, 64) + " " + units[0]
}
