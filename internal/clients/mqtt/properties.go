package mqtt

import (
	"bytes"
	"encoding/base64"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/clients/mqtt/topic"
	"weir/internal/protocol/ascii"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// The headers that carry the properties of version 5. A user property becomes a header of the same
// name, unless name or value are not legal in a header, or the name means something to the server.
// Then headerProperty carries both name and value, escaped as in URLs.
const (
	headerContentType = "Content-Type"
	headerOddType     = "Nmqtt-Content-Type" // an escaped content type that is not a legal header value
	headerFormat      = "Nmqtt-Payload-Format"
	headerExpiry      = "Nmqtt-Expiry" // seconds from when the message was published
	headerResponse    = "Nmqtt-Response-Topic"
	headerCorrelation = "Nmqtt-Correlation" // base64
	headerProperty    = "Nmqtt-Property"
	// headerClient is the hashed id of a publisher that excludes its own messages, or may do so
	// later.
	headerClient = "Nmqtt-Client"
)

// headerOf returns the header block for a message that the client publishes.
func (c *client) headerOf(p *packet.Publish) []byte {
	if !p.Retain && !c.noLocal && len(p.Properties) == 0 {
		return qosHeaders[p.QoS]
	}
	qos := strconv.Itoa(int(p.QoS))
	if p.Retain {
		qos += "1"
	}
	pairs := []string{headerQoS, qos}
	if c.noLocal || p.Retain && c.speaks() >= packet.Version5 {
		pairs = append(pairs, headerClient, base.ShortName(c.id))
	}
	for i := range p.Properties {
		if name, value := headerFor(&p.Properties[i]); name != "" {
			pairs = append(pairs, name, value)
		}
	}
	return wire.HeaderBlock(pairs...)
}

func headerFor(p *packet.Property) (name, value string) {
	switch p.ID {
	case packet.UserProperty:
		if isHeader(p.Name, p.Text) {
			return p.Name, p.Text
		}
		return headerProperty, url.QueryEscape(p.Name) + "=" + url.QueryEscape(p.Text)
	case packet.ContentType:
		if isHeader(headerContentType, p.Text) {
			return headerContentType, p.Text
		}
		return headerOddType, url.QueryEscape(p.Text)
	case packet.PayloadFormat:
		return headerFormat, strconv.Itoa(int(p.Number))
	case packet.MessageExpiry:
		return headerExpiry, strconv.Itoa(int(p.Number))
	case packet.ResponseTopic:
		return headerResponse, url.QueryEscape(p.Text)
	case packet.CorrelationData:
		return headerCorrelation, base64.StdEncoding.EncodeToString([]byte(p.Text))
	}
	return "", ""
}

// isHeader reports whether a user property can be carried unchanged as a header of the same name.
// Readers of headers trim ASCII white space from values.
func isHeader(name, value string) bool {
	for _, own := range []string{"Nats-", "Nmqtt-", "Weir-", headerContentType} {
		if len(name) >= len(own) && strings.EqualFold(name[:len(own)], own) && !(own == headerContentType && name == own) {
			return false
		}
	}
	for i := range len(name) {
		if name[i] <= ' ' || name[i] >= 0x7f || name[i] == ':' {
			return false
		}
	}
	return name != "" && ascii.Is(value) && value == strings.Trim(value, " \t\n\v\f\r") && !strings.ContainsAny(value, "\r\n")
}

// isExpired reports whether a message that was published at the time at has expired (3.3.2.3.3).
func isExpired(header []byte, at, now time.Time) bool {
	seconds, ok := expiryOf(header)
	return ok && now.Sub(at) >= time.Duration(seconds)*time.Second
}

func expiryOf(header []byte) (seconds uint32, ok bool) {
	v, ok := wire.GetHeader(header, headerExpiry)
	if !ok {
		return 0, false
	}
	n, err := strconv.ParseUint(string(v), 10, 32)
	return uint32(n), err == nil
}

// propertiesOf returns the properties of a message for a subscriber of version 5. The time since at
// is subtracted from its expiry.
func propertiesOf(header []byte, at, now time.Time) (props packet.Properties) {
	wire.VisitHeaders(header, func(key, value []byte) bool {
		p, ok := propertyFor(string(key), string(value))
		if ok && p.ID == packet.MessageExpiry {
			p.Number -= min(p.Number, uint32(max(now.Sub(at)/time.Second, 0)))
		}
		if ok {
			props = append(props, p)
		}
		return true
	})
	return props
}

func propertyFor(key, value string) (p packet.Property, ok bool) {
	switch key {
	case headerContentType:
		return packet.Property{ID: packet.ContentType, Text: value}, true
	case headerOddType:
		text, err := url.QueryUnescape(value)
		return packet.Property{ID: packet.ContentType, Text: text}, err == nil
	case headerFormat:
		return packet.Property{ID: packet.PayloadFormat, Number: 1}, value == "1"
	case headerExpiry:
		n, err := strconv.ParseUint(value, 10, 32)
		return packet.Property{ID: packet.MessageExpiry, Number: uint32(n)}, err == nil
	case headerResponse:
		text, err := url.QueryUnescape(value)
		return packet.Property{ID: packet.ResponseTopic, Text: text}, err == nil
	case headerCorrelation:
		data, err := base64.StdEncoding.DecodeString(value)
		return packet.Property{ID: packet.CorrelationData, Text: string(data)}, err == nil
	case headerProperty:
		name, text, _ := strings.Cut(value, "=")
		n, err := url.QueryUnescape(name)
		v, err2 := url.QueryUnescape(text)
		return packet.Property{ID: packet.UserProperty, Name: n, Text: v}, err == nil && err2 == nil
	}
	if strings.HasPrefix(key, "Nmqtt-") || strings.HasPrefix(key, "Nats-") || !packet.IsText(key) || !packet.IsText(value) {
		return p, false
	}
	return packet.Property{ID: packet.UserProperty, Name: key, Text: value}, true
}

// withSafeResponse removes a response topic on which the client's answer would be a command. Any
// NATS client can write the header that the topic comes from.
func (c *client) withSafeResponse(props packet.Properties) packet.Properties {
	return slices.DeleteFunc(props, func(p packet.Property) bool {
		if p.ID != packet.ResponseTopic {
			return false
		}
		subj, err := topic.AppendSubject(nil, []byte(p.Text))
		return err == nil && router.LeadsToCommand(c.Account(), base.View(subj))
	})
}

// response adds the reply subject of a NATS request as the response topic.
func response(props packet.Properties, reply []byte) packet.Properties {
	if len(reply) == 0 || bytes.HasPrefix(reply, []byte("$JS.ACK.")) {
		return props
	}
	if _, known := props.Text(packet.ResponseTopic); known {
		return props
	}
	if name, ok := topic.AppendTopic(nil, reply); ok {
		props = append(props, packet.Property{ID: packet.ResponseTopic, Text: string(name)})
	}
	return props
}

// replySubject returns the subject on which NATS clients can reply to a message, or nil.
func replySubject(p *packet.Publish) []byte {
	name, ok := p.Properties.Text(packet.ResponseTopic)
	if !ok {
		return nil
	}
	subj, err := topic.AppendSubject(nil, []byte(name))
	if err != nil || isInternal(base.View(subj)) {
		return nil
	}
	return subj
}

// ownHeaders returns the headers of a message without the headers that the server has added. The
// name and value pairs in more are put in front.
func ownHeaders(header []byte, more ...string) []byte {
	var pairs []string
	wire.VisitHeaders(header, func(key, value []byte) bool {
		k := string(key)
		if !strings.HasPrefix(k, "Nats-") && k != headerQoS && k != headerSubject && k != headerRetainedTopic {
			pairs = append(pairs, k, string(value))
		}
		return true
	})
	return wire.HeaderBlock(append(more, pairs...)...)
}

// isRetained reports whether the publisher wanted the message to be retained.
func isRetained(header []byte) bool {
	v, _ := wire.GetHeader(header, headerQoS)
	return len(v) > 1 && v[1] == '1'
}
