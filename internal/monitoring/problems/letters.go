package problems

import (
	"fmt"
	"strings"
)

// adviceForLetters says what to do about the error with which dead letters are not stored. The
// texts are those of package deadletters, and of the stream that refuses the letters.
func adviceForLetters(failure string) string {
	switch {
	case strings.HasPrefix(failure, "no stream takes"):
		return "Create a stream for the subject of the letters."
	case strings.HasPrefix(failure, "read message"):
		return "Check the server's disk and its log."
	case strings.Contains(failure, "maximum"), strings.Contains(failure, "resource"), strings.Contains(failure, "nearly full"):
		return "Make room in the stream of the letters, or raise its limits."
	}
	return "Check that the stream of the letters has a leader and accepts messages."
}

// lettersProblem describes a consumer that stores many dead letters, but finishes most messages.
func (c *Consumer) lettersProblem() Problem {
	cause := "They go to " + c.DeadLetter + "."
	if c.Reason != "" {
		cause += fmt.Sprintf(" A frequent reason is %q.", c.Reason)
	}
	return c.problem(NewLetters, Warning, c.lettersSince, "has "+counted(c.newLetters, "new dead letter", "new dead letters"), cause,
		"Read them with weir letters, correct the cause, and send them back.")
}
