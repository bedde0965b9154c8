package problems

import (
	"fmt"
	"time"
)

const (
	// An ack wait below shortAckWait was probably meant in milliseconds or seconds.
	shortAckWait = 10 * time.Millisecond
	// manyKeyless is the value of Consumer.Keyless from which nearly all messages lack a key.
	manyKeyless = 10
)

func (c *Consumer) hasShortAckWait() bool {
	return c.AckWait > 0 && c.AckWait < shortAckWait && !c.Watcher
}

// hasMistake reports whether a consumer has a setting that is valid, and can hardly be meant.
func (c *Consumer) hasMistake() bool {
	return c.hasShortAckWait() || c.MissingToken != "" || c.Keyless >= manyKeyless
}

func (c *Consumer) mistakeProblem() Problem {
	warn := func(what, cause, action string) Problem {
		return c.problem(ConsumerMistake, Warning, c.Began, what, cause, action)
	}
	switch {
	case c.hasShortAckWait():
		return warn("has an ack wait of "+c.AckWait.String(), "Its messages are delivered again before a client can acknowledge them.",
			"Correct ack_wait in the application. The API counts in nanoseconds.")
	case c.MissingToken != "":
		return warn("finds no key in its messages", c.MissingToken+" has no effect, because its subjects have fewer tokens.",
			"Create a new consumer with the right token. The first token is 1.")
	}
	return warn("keeps no order", fmt.Sprintf("At least %s of its last messages lacked the key that weir.order_by=%s names.", number(c.Keyless), c.OrderBy),
		"Compare the option with a message. The names of headers are case-sensitive.")
}

// ignoredOptions finds keys in a stream's metadata that look like options, and have no effect.
func (s *search) ignoredOptions(st *Stream) {
	warn := func(what, cause, action string) {
		s.add(Problem{Kind: OptionIgnored, Severity: Warning, Subject: Subject{Account: st.Account, Stream: st.Name}, Title: "Stream " + st.Name + " " + what, Cause: cause, Action: action})
	}
	if st.ConsumerOption != "" {
		warn("has an option that works only for consumers", st.ConsumerOption+" in the metadata of a stream has no effect.",
			"Move it to the metadata of the stream's consumers.")
	}
	if st.UnknownOption != "" {
		warn("has an unknown option", st.UnknownOption+" in its metadata has no effect.", "Correct the key. Streams know weir.max_wait, weir.may_skip, weir.shared_ids and weir.tenant_by.")
	}
	if st.BadOption != "" {
		warn("has an option with a wrong value", st.BadOption+".", "Correct it in the stream's metadata.")
	}
}
