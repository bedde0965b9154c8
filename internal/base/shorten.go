package base

import "strings"

// Shorten cuts a text that is longer than most bytes, and marks the cut with three dots. It keeps a
// user's text from filling a log or a report.
func Shorten(text string, most int) string {
	if len(text) <= most {
		return text
	}
	return strings.ToValidUTF8(text[:most], "") + "..."
}
