package jobs

import (
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"
)

// The server stores a job's options in these headers.
const (
	headerID       = "Weir-Job-Id"
	headerAttempts = "Weir-Job-Attempts"
	headerPriority = "Weir-Job-Priority"
	headerTrack    = "Weir-Job-Track"
	headerGroup    = "Weir-Job-Group" // TENANT.GROUP
	headerAdded    = "Weir-Job-Added" // of a job that has entered the queue later
	headerChildren = "Weir-Job-Children"
)

// These are the server's headers that several parts of the package use.
const (
	headerMsgID    = "Nats-Msg-Id"
	headerTenantID = "Weir-Msg-Id" // headerMsgID of a job that comes from a stream with tenants
	headerAck      = "Weir-Ack"
	headerFollowUp = "Weir-Job-Follow-Up"
)

// Headers are texts that travel beside a job's data, such as the context of a trace. Names keep
// their case, and may not begin with "Nats-" or "Weir-". The methods make it a TextMapCarrier of
// OpenTelemetry.
type Headers map[string]string

// Get returns the value of a header, or "".
func (h Headers) Get(name string) string { return h[name] }

// Set sets a header.
func (h Headers) Set(name, value string) { h[name] = value }

// Keys returns the names of the headers.
func (h Headers) Keys() []string { return slices.Sorted(maps.Keys(h)) }

// HeaderSource is [Headers], or another carrier of headers.
type HeaderSource interface {
	Get(name string) string
	Keys() []string
}

func copyHeaders(source HeaderSource) Headers {
	headers := Headers{}
	if source != nil {
		for _, name := range source.Keys() {
			headers[name] = source.Get(name)
		}
	}
	return headers
}

func isReserved(name string) bool {
	start := name[:min(len(name), len("Nats-"))]
	return strings.EqualFold(start, "Nats-") || strings.EqualFold(start, "Weir-")
}

// usersHeaders returns the headers of a message that are neither the server's nor the package's.
func usersHeaders(header nats.Header) Headers {
	headers := Headers{}
	for name := range header {
		if !isReserved(name) {
			headers[name] = header.Get(name)
		}
	}
	return headers
}
