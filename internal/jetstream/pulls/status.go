package pulls

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/ascii"
	"weir/internal/protocol/wire"
)

// This file has all that the server concludes from the table of clients in DESIGN.md.

const (
	pendingMessages = "Nats-Pending-Messages"
	pendingBytes    = "Nats-Pending-Bytes"
	// lostHeader marks a status whose numbers are a guess. Its value names the consumer.
	lostHeader = "Weir-Lost"
	// earlyHeader marks a 408 that does not say that there are no more messages.
	earlyHeader  = "Weir-Early"
	timeoutText  = "Request Timeout"
	movedText    = "Leadership Change"
	shutdownText = "Server Shutdown"
)

// Ended returns the status for a pull that will not get the rest of its messages. 408 is the only
// status on which every stock client pulls again, and no fetch fails. But to a pull with no_wait it
// would say that there are no more messages, so that pull gets 409.
func Ended(rest Count, noWait bool) []byte {
	code, text := 408, timeoutText
	if noWait {
		code, text = 409, movedText
	}
	return wire.StatusBlock(code, text,
		pendingMessages, strconv.FormatInt(min(rest.Messages, math.MaxInt32), 10), // Java reads an int
		pendingBytes, strconv.FormatInt(rest.Bytes, 10))
}

// Interrupted is Ended for a server that does not know the client's library. A pull with no_wait
// and an expiry may be an ordinary fetch, which would fail at 409. It gets a marked 408, which the
// client's own server takes for 409, if it runs Weir.
func Interrupted(rest Count, noWait, expires bool) []byte {
	if noWait && expires {
		return wire.AppendHeader(Ended(rest, false), earlyHeader, "true")
	}
	return Ended(rest, noWait)
}

// Lost is Ended for all pulls that an inbox has sent to a subject, by a server that does not know
// their rest. The client's own server puts in the exact numbers, if it runs Weir.
func Lost(subj string, largest Count, neverWaits bool) []byte {
	return wire.AppendHeader(Ended(largest, neverWaits), lostHeader, lostName(subj))
}

func lostName(subj string) string {
	_, consumer := splitSubject(subj)
	return ascii.Escape(consumer)
}

// restIn returns the numbers of a status. ok is false if it has none.
func restIn(status []byte) (rest Count, ok bool) {
	messages, ok := wire.GetHeader(status, pendingMessages)
	size, _ := wire.GetHeader(status, pendingBytes)
	return Count{number(messages), number(size)}, ok
}

// habits are the ways in which a client library differs from others.
type habits struct {
	// pullsAtReconnect means that the client gives up its pulls when it loses its connection.
	pullsAtReconnect bool
	// addsAtReconnect means that the client pulls at a reconnect, and still counts its old pulls,
	// which the runner then drops.
	addsAtReconnect bool
	// countsBelowZero means that the client asks for too much if a status returns more than it has
	// counted. It never counts more than its largest pull.
	countsBelowZero bool
	// needsRepeat means that the client may keep waiting, or end for good, after an early Ended.
	needsRepeat bool
	// neverPullsAgain means that the client would end for good at a status, and listens until then.
	// Only its pull is repeated at a reconnect: the rest of a pull is a guess there, and a fetch
	// that has returned would get messages that no one reads.
	neverPullsAgain bool
	// pullsAtShutdown means that the client, or a loop of fetches, answers "Server Shutdown" with a
	// pull. Unless it pullsAtReconnect, it then waits for that pull, which no server has noted.
	pullsAtShutdown bool
	// addsNoWait means that the library sets no_wait by itself, for a fetch that waits. It takes
	// 408 for an early end of that fetch, as if no_wait were not set.
	addsNoWait bool
	// endsAtAnyStatus means that the client may take any status for the end of the messages.
	endsAtAnyStatus bool
}

// habitsOf returns the habits of a client, by the language in its CONNECT, the subject of its
// subscription, and its pull. It names only libraries that have been run.
func habitsOf(lang, inbox string, r Request) habits {
	switch lang {
	case "go":
		olderAPI := strings.HasSuffix(inbox, ".*")
		return habits{pullsAtReconnect: olderAPI || !isGoFetch(r), needsRepeat: olderAPI, pullsAtShutdown: true, addsNoWait: r.Expires > 0}
	case "nats.js", "nats.ws", "nats.deno":
		return habits{pullsAtReconnect: true, countsBelowZero: true}
	case "rust":
		return habits{addsAtReconnect: true, pullsAtShutdown: true}
	case "java", ".NET", "python":
		return habits{pullsAtShutdown: true}
	case "python3":
		return habits{needsRepeat: true, pullsAtShutdown: true, addsNoWait: true}
	case "C": // a fetch that waits always has an expiry
		return habits{needsRepeat: true, neverPullsAgain: r.Expires == 0, pullsAtShutdown: true, addsNoWait: r.Expires > 0}
	}
	// An unknown client may add, because nats-server drops no pull without a status. Elixir's is
	// one of these, because it names no language. Its pager sets no_wait, and never an expiry.
	return habits{addsAtReconnect: true, needsRepeat: !r.Waits(), endsAtAnyStatus: !r.Waits()}
}

// seeksEnd reports whether a pull asks whether there are more messages.
func (h habits) seeksEnd(r Request) bool { return r.NoWait && !h.addsNoWait }

// NeedsLastAgain reports whether a client gets the last delivery of an ordered push consumer again
// after a reconnect. Java, JavaScript and .NET would never notice that their last messages were
// lost. Go and nats-py notice it at a heartbeat, but nats-py and Go 1.53 only if they have had a
// message. So they get it unless their new consumer could be refused. Go gives that a new name.
func NeedsLastAgain(lang string, r api.Repetition) bool {
	switch lang {
	case "java", ".NET", "nats.js", "nats.ws", "nats.deno":
		return true
	case "go":
		return r != api.RepeatedAtLimit
	case "python3":
		return r == api.RepeatedFreely
	}
	return false
}

// isGoFetch tells a Fetch of the Go client from a Consume, by their default heartbeats. A Consume
// that is taken for a Fetch gets no status if it pulls within ReturnTime.
func isGoFetch(r Request) bool {
	if r.Expires < 10*time.Second {
		return r.Expires > 0 && r.Heartbeat == 0
	}
	return r.Heartbeat == 5*time.Second
}

// FitAfterLost returns the body for a pull that follows a Lost which no server has corrected. A
// client that counts below zero then asks for its buffer, largest, plus the messages that it had
// received. It counts only its buffer, so a pull that is cut to that makes both counts equal again.
// It refills before half of its buffer is used, so a pull that is larger still has another reason.
func FitAfterLost(body []byte, largest Count) []byte {
	r := Read(body)
	excess := r.minus(largest)
	var next api.ConsumerNextRequest
	if r.Heartbeat == 0 || excess.isZero() || !excess.plus(excess).minus(largest).isZero() || json.Unmarshal(body, &next) != nil {
		return body
	}
	fitted := r.atMost(largest)
	next.Batch, next.MaxBytes = int(fitted.Messages), int(fitted.Bytes)
	return base.JSON(&next)
}
