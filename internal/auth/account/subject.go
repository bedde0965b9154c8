package account

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
)

// subjectPart is a part of a distinguished name: one "TYPE=value", or several that a plus sign
// joins, in any order. They are quoted, as a value may have any character in it.
type subjectPart string

func newSubjectPart(values []string) subjectPart {
	return subjectPart(fmt.Sprintf("%q", slices.Sorted(slices.Values(values))))
}

// anyOrder returns a key that is equal for distinguished names with the same parts in any order.
func anyOrder(parts []subjectPart) string {
	return fmt.Sprintf("%q", slices.Sorted(slices.Values(parts)))
}

// domainComponent is the attribute DC of a subject.
const domainComponent = "0.9.2342.19200300.100.1.25"

// attributeNames lists the attribute types that a user's name may contain. As in nats-server, no
// distinguished name matches a subject that has other attributes, such as an email address.
var attributeNames = map[string]string{
	"2.5.4.3": "CN", "2.5.4.5": "SERIALNUMBER", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET",
	"2.5.4.10": "O", "2.5.4.11": "OU", "2.5.4.17": "POSTALCODE", domainComponent: "DC",
}

// subjectParts returns the parts of a certificate's subject in the order in which a distinguished
// name is written. It reports false if users cannot be named by it.
func subjectParts(cert *x509.Certificate) (parts []subjectPart, ok bool) {
	var sequence pkix.RDNSequence
	if _, err := asn1.Unmarshal(cert.RawSubject, &sequence); err != nil {
		return nil, false
	}
	for _, set := range slices.Backward(sequence) {
		values := make([]string, len(set))
		for i, attribute := range set {
			kind := attributeNames[attribute.Type.String()]
			if kind == "" {
				return nil, false
			}
			values[i] = fmt.Sprintf("%s=%v", kind, attribute.Value)
		}
		parts = append(parts, newSubjectPart(values))
	}
	return parts, len(parts) > 0
}

// parseSubject splits a distinguished name in the syntax of RFC 4514 into its parts. It reports
// false if text is not a distinguished name.
func parseSubject(text string) (parts []subjectPart, ok bool) {
	var values []string
	for len(text) > 0 {
		kind, rest, found := strings.Cut(text, "=")
		if kind = strings.ToUpper(strings.TrimSpace(kind)); !found || kind == "" || strings.ContainsAny(kind, `,+\"`) {
			return nil, false
		}
		value, end, after, ok := subjectValue(rest)
		if !ok {
			return nil, false
		}
		values = append(values, kind+"="+value)
		if end != '+' {
			parts, values = append(parts, newSubjectPart(values)), nil
		}
		text = after
	}
	return parts, len(parts) > 0
}

// subjectValue reads a value up to the next comma or plus sign, and returns that separator as end.
// It resolves backslash escapes and trims the blanks around the value.
func subjectValue(text string) (value string, end byte, rest string, ok bool) {
	var b strings.Builder
	text = strings.TrimLeft(text, " ")
	kept := 0 // length without blanks at the end
	for i := 0; i < len(text); i++ {
		switch c := text[i]; c {
		case ',', '+':
			rest = text[i+1:]
			return b.String()[:kept], c, rest, strings.TrimSpace(rest) != ""
		case '\\':
			if i+1 == len(text) {
				return "", 0, "", false
			}
			if raw, err := hex.DecodeString(text[i+1 : min(i+3, len(text))]); err == nil && len(raw) == 1 {
				b.WriteByte(raw[0])
				i += 2
			} else {
				b.WriteByte(text[i+1])
				i++
			}
			kept = b.Len()
		case ' ':
			b.WriteByte(c)
		default:
			b.WriteByte(c)
			kept = b.Len()
		}
	}
	return b.String()[:kept], 0, "", true
}
