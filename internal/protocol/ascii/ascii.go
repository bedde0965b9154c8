// Package ascii puts users' text into headers. The NATS protocol allows only ASCII there, and the
// Java client stops reading from its connection at any other byte.
//
// A value in ASCII stays as it is, also if it has percent signs. Any other value is escaped as in
// URLs, and a second header says so:
//
//	Weir-Dead-Reason: terminated: no customer M%C3%BCller
//	Weir-Dead-Reason-Encoding: percent
package ascii

import (
	"bytes"
	"fmt"
	"net/url"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"weir/internal/protocol/wire"
)

const (
	// EncodingSuffix ends the name of the header that marks another one as escaped.
	EncodingSuffix = "-Encoding"
	percent        = "percent"
)

// Is reports whether text is ASCII.
func Is[T string | []byte](text T) bool {
	for i := range len(text) {
		if text[i] >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

// Escape returns text unchanged if it is ASCII. Otherwise it writes all other bytes as %XX, and
// also % and +, so that decoders of paths and of forms give the same result.
func Escape(text string) string {
	if Is(text) {
		return text
	}
	var out []byte
	for _, c := range []byte(text) {
		if c >= utf8.RuneSelf || c == '%' || c == '+' {
			out = fmt.Appendf(out, "%%%02X", c)
		} else {
			out = append(out, c)
		}
	}
	return string(out)
}

// JSON returns an equivalent JSON document in ASCII.
func JSON(document []byte) string {
	if Is(document) {
		return string(document)
	}
	var out []byte
	for _, r := range string(document) {
		if r < utf8.RuneSelf {
			out = append(out, byte(r))
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			out = fmt.Appendf(out, `\u%04x`, unit)
		}
	}
	return string(out)
}

// A format is the kind of value that a header has.
type format byte

const (
	plainText format = iota + 1
	jsonDocument
)

// serverHeaders lists the headers into which servers write users' text.
var serverHeaders = map[string]format{
	"Weir-Dead-Stream": plainText, "Weir-Dead-First-Stream": plainText,
	"Weir-Dead-Consumer": plainText, "Weir-Dead-First-Consumer": plainText,
	"Weir-Dead-Subject": plainText, "Weir-Dead-First-Subject": plainText,
	"Weir-Dead-Reason": plainText, "Weir-Dead-First-Reason": plainText,
	"Weir-Dead-Attempt": jsonDocument, "Weir-Dead-First-Attempt": jsonDocument,
	"Weir-Returned-To": plainText,

	"Nats-Stream": plainText, "Nats-Subject": plainText, "Nats-Stream-Source": plainText,
	"Nats-Scheduler": plainText, "Nats-Consumer-Stalled": plainText,
	"Nats-Counter-Sources": jsonDocument, "Nats-Request-Info": jsonDocument,
	"Nmqtt-Subject": plainText, "Nmqtt-RTopic": plainText,
}

// EscapeOwn escapes the headers of a block that only Weir writes.
func EscapeOwn(block []byte) []byte { return escapeHeaders(block, "Weir-") }

// EscapeAll also escapes the headers that Weir writes as nats-server does. Clients and servers take
// subjects and names from these without decoding them. So it is only for a receiver that could not
// read the block otherwise.
func EscapeAll(block []byte) []byte { return escapeHeaders(block, "") }

// escapeHeaders escapes the serverHeaders with a prefix. All other lines keep their bytes.
func escapeHeaders(block []byte, prefix string) []byte {
	if Is(block) {
		return block
	}
	var out []byte
	for line := range bytes.Lines(block) {
		name, value, _ := strings.Cut(string(line), ":")
		value = strings.Trim(value, " \t\r\n")
		switch f := serverHeaders[name]; {
		case f == 0 || Is(value) || !strings.HasPrefix(name, prefix):
			out = append(out, line...)
		case f == jsonDocument:
			out = fmt.Appendf(out, "%s: %s\r\n", name, JSON([]byte(value)))
		default:
			out = fmt.Appendf(out, "%s: %s\r\n%s: %s\r\n", name, Escape(value), name+EncodingSuffix, percent)
		}
	}
	return out
}

// isEscaped reports whether the value of a header is escaped.
func isEscaped(block []byte, name string) bool {
	encoding, _ := wire.GetHeader(block, name+EncodingSuffix)
	return string(encoding) == percent
}

// GetHeader returns the original text of a header.
func GetHeader(block []byte, name string) (text string, ok bool) {
	value, ok := wire.GetHeader(block, name)
	if ok && isEscaped(block, name) {
		if text, err := url.PathUnescape(string(value)); err == nil {
			return text, true
		}
	}
	return string(value), ok
}

// DelHeader removes a header, and the header that names its encoding.
func DelHeader(block []byte, name string) []byte {
	return wire.DelHeader(wire.DelHeader(block, name), name+EncodingSuffix)
}
