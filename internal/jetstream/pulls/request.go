package pulls

import (
	"bytes"
	"math"
	"strconv"
	"strings"
	"time"

	"weir/internal/protocol/api"
)

// nextTokens is in the subject of every pull, whatever its domain or the prefix of its import.
const nextTokens = ".CONSUMER.MSG.NEXT."

// NextWord begins an ack that also asks for the next messages.
var NextWord = []byte("+NXT")

// IsPull reports whether a request is a pull, or an ack that asks for more.
func IsPull(subj string, body []byte) bool {
	if strings.HasPrefix(subj, api.AckPrefix) {
		return bytes.HasPrefix(body, NextWord)
	}
	return strings.Contains(subj, nextTokens)
}

// splitSubject returns the prefix of the API or of acks, and the names of the stream and the
// consumer.
func splitSubject(subj string) (prefix, consumer string) {
	if acks := api.ConsumerPrefix(subj); acks != "" {
		tokens := strings.Split(strings.TrimSuffix(acks, "."), ".")
		return api.AckPrefix, strings.Join(tokens[len(tokens)-2:], ".")
	}
	prefix, consumer, _ = strings.Cut(subj, nextTokens)
	return prefix, consumer
}

// Count is an amount of messages and bytes. Bytes is 0 for pulls that do not limit them.
type Count struct{ Messages, Bytes int64 }

// mostCounted keeps sums from overflowing.
const mostCounted = math.MaxInt64 / 2

func (c Count) isZero() bool { return c == Count{} }

func (c Count) plus(d Count) Count {
	return Count{c.Messages + d.Messages, c.Bytes + d.Bytes}.atMost(Count{mostCounted, mostCounted})
}

func (c Count) minus(d Count) Count {
	return Count{max(c.Messages-d.Messages, 0), max(c.Bytes-d.Bytes, 0)}
}

func (c Count) atMost(d Count) Count {
	return Count{min(c.Messages, d.Messages), min(c.Bytes, d.Bytes)}
}

// AtLeast returns the larger number of messages, and the larger number of bytes.
func (c Count) AtLeast(d Count) Count {
	return Count{max(c.Messages, d.Messages), max(c.Bytes, d.Bytes)}
}

// Request has the fields of a pull that matter on its way to the consumer.
type Request struct {
	Count
	Expires, Heartbeat time.Duration // 0 if the pull has none
	NoWait             bool
}

// Read reads the body of a pull, or of an ack that asks for more. It does not decode or check the
// whole JSON document, which is left to the consumer.
func Read(body []byte) Request {
	r := Request{
		Count:   Count{number(field(body, `"batch"`)), number(field(body, `"max_bytes"`))},
		Expires: time.Duration(number(field(body, `"expires"`))), Heartbeat: time.Duration(number(field(body, `"idle_heartbeat"`))),
		NoWait: bytes.HasPrefix(field(body, `"no_wait"`), []byte("true")),
	}
	if r.isZero() {
		r.Messages = max(number(bytes.TrimPrefix(body, []byte("+NXT "))), 1)
	}
	return r
}

// Waits reports whether the pull waits if the consumer has no message.
func (r Request) Waits() bool { return !r.NoWait || r.Expires > 0 }

// endless is the Lifetime of a pull without an expiry.
const endless = 100 * 365 * 24 * time.Hour

// Lifetime returns for how long the pull may wait, if its client keeps listening.
func (r Request) Lifetime() time.Duration {
	switch {
	case r.Expires > 0:
		return min(r.Expires, endless)
	case r.NoWait:
		return 5 * time.Second
	}
	return endless
}

// field returns the rest of body, starting at the value of the named JSON field.
func field(body []byte, name string) []byte {
	_, rest, _ := bytes.Cut(body, []byte(name))
	return bytes.TrimLeft(rest, " \t\r\n:")
}

// number returns the value of the digits that text begins with, or 0.
func number(text []byte) int64 {
	end := 0
	for end < len(text) && '0' <= text[end] && text[end] <= '9' {
		end++
	}
	if end == 0 {
		return 0
	}
	n, _ := strconv.ParseInt(string(text[:end]), 10, 64) // the largest number, if there are too many digits
	return min(n, mostCounted)
}
