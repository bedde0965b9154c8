package problems

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/dustin/go-humanize"
)

// number writes a count with commas between its thousands.
func number[N int | int64 | uint64](n N) string { return humanize.Comma(int64(n)) }

// counted writes a count with the words that fit it.
func counted[N int | int64 | uint64](n N, one, many string) string {
	return number(n) + " " + oneOr(n, one, many)
}

func oneOr[N int | int64 | uint64](n N, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// Duration writes a length of time in one unit, as the console does.
func Duration(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%.0f s", max(d, 0).Seconds())
	case d < 2*time.Hour:
		return fmt.Sprintf("%.0f min", d.Minutes())
	case d < 48*time.Hour:
		return fmt.Sprintf("%.0f h", d.Hours())
	}
	return fmt.Sprintf("%.0f d", d.Hours()/24)
}

// decimal writes a number with one decimal if it is below 10, and with none otherwise.
func decimal(n float64) string {
	if n < 10 {
		return strconv.FormatFloat(math.Round(10*n)/10, 'f', -1, 64)
	}
	return number(int64(math.Round(n)))
}

// serverName writes the name of a server. A server without a server_name goes by its id, of which
// the first letters are enough for a reader.
func serverName(name string) string {
	if len(name) == 56 && name[0] == 'N' && strings.Trim(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") == "" {
		return "unnamed-" + name[:6]
	}
	return name
}

// names writes up to three names. total is how many there are.
func names(list []string, total int) string {
	switch {
	case total > 3 || total > len(list):
		shown := min(2, len(list))
		return strings.Join(list[:shown], ", ") + " and " + number(total-shown) + " more"
	case total > 1:
		return strings.Join(list[:total-1], ", ") + " and " + list[total-1]
	}
	return strings.Join(list, "")
}

// sentence makes a sentence of the text of an error.
func sentence(text string) string {
	if text == "" {
		return ""
	}
	first, n := utf8.DecodeRuneInString(text)
	if !strings.ContainsAny(text[len(text)-1:], `.'`) {
		text += "."
	}
	return string(unicode.ToUpper(first)) + text[n:]
}
