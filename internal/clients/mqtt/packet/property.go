package packet

import "encoding/binary"

// PropertyID identifies a property (2.2.2.2).
type PropertyID byte

// The properties.
const (
	PayloadFormat          PropertyID = 1
	MessageExpiry          PropertyID = 2
	ContentType            PropertyID = 3
	ResponseTopic          PropertyID = 8
	CorrelationData        PropertyID = 9
	SubscriptionIdentifier PropertyID = 11
	SessionExpiry          PropertyID = 17
	AssignedClientID       PropertyID = 18
	ServerKeepAlive        PropertyID = 19
	AuthMethod             PropertyID = 21
	AuthData               PropertyID = 22
	RequestProblemInfo     PropertyID = 23
	WillDelay              PropertyID = 24
	RequestResponseInfo    PropertyID = 25
	ResponseInfo           PropertyID = 26
	ServerReference        PropertyID = 28
	ReasonString           PropertyID = 31
	ReceiveMaximum         PropertyID = 33
	TopicAliasMaximum      PropertyID = 34
	TopicAlias             PropertyID = 35
	MaximumQoS             PropertyID = 36
	RetainAvailable        PropertyID = 37
	UserProperty           PropertyID = 38
	MaximumPacketSize      PropertyID = 39
	WildcardAvailable      PropertyID = 40
	IdentifiersAvailable   PropertyID = 41
	SharedAvailable        PropertyID = 42
)

// encoding is how the value of a property is written.
type encoding byte

const (
	unknown encoding = iota
	flag             // a byte that is 0 or 1
	number16
	number32
	varying // a number of one to four bytes
	text
	data
	pair // two texts
)

// propertyRule says how a property is written, and which packets may have it.
type propertyRule struct {
	encoding encoding
	positive bool   // a value of 0 is a protocol error
	packets  uint16 // a bit for each Type
}

func in(types ...Type) (bits uint16) {
	for _, t := range types {
		bits |= 1 << t
	}
	return bits
}

const allPackets = 1<<16 - 1

var propertyRules = [...]propertyRule{
	PayloadFormat:          {flag, false, in(PUBLISH, WILL)},
	MessageExpiry:          {number32, false, in(PUBLISH, WILL)},
	ContentType:            {text, false, in(PUBLISH, WILL)},
	ResponseTopic:          {text, false, in(PUBLISH, WILL)},
	CorrelationData:        {data, false, in(PUBLISH, WILL)},
	SubscriptionIdentifier: {varying, true, in(PUBLISH, SUBSCRIBE)},
	SessionExpiry:          {number32, false, in(CONNECT, CONNACK, DISCONNECT)},
	AssignedClientID:       {text, false, in(CONNACK)},
	ServerKeepAlive:        {number16, false, in(CONNACK)},
	AuthMethod:             {text, false, in(CONNECT, CONNACK, AUTH)},
	AuthData:               {data, false, in(CONNECT, CONNACK, AUTH)},
	RequestProblemInfo:     {flag, false, in(CONNECT)},
	WillDelay:              {number32, false, in(WILL)},
	RequestResponseInfo:    {flag, false, in(CONNECT)},
	ResponseInfo:           {text, false, in(CONNACK)},
	ServerReference:        {text, false, in(CONNACK, DISCONNECT)},
	ReasonString:           {text, false, in(CONNACK, PUBACK, PUBREC, PUBREL, PUBCOMP, SUBACK, UNSUBACK, DISCONNECT, AUTH)},
	ReceiveMaximum:         {number16, true, in(CONNECT, CONNACK)},
	TopicAliasMaximum:      {number16, false, in(CONNECT, CONNACK)},
	TopicAlias:             {number16, false, in(PUBLISH)},
	MaximumQoS:             {flag, false, in(CONNACK)},
	RetainAvailable:        {flag, false, in(CONNACK)},
	UserProperty:           {pair, false, allPackets},
	MaximumPacketSize:      {number32, true, in(CONNECT, CONNACK)},
	WildcardAvailable:      {flag, false, in(CONNACK)},
	IdentifiersAvailable:   {flag, false, in(CONNACK)},
	SharedAvailable:        {flag, false, in(CONNACK)},
}

// Property is one property. Which fields are used depends on ID.
type Property struct {
	ID     PropertyID
	Number uint32
	Text   string // text or binary data; the value of a UserProperty
	Name   string // the name of a UserProperty
}

// Properties lists the properties of one packet, in their order in the packet.
type Properties []Property

// Number returns the value of a numeric property, and reports whether the property is present.
func (p Properties) Number(id PropertyID) (n uint32, ok bool) {
	for i := range p {
		if p[i].ID == id {
			return p[i].Number, true
		}
	}
	return 0, false
}

// Text returns the value of a text or binary property, and reports whether the property is present.
func (p Properties) Text(id PropertyID) (s string, ok bool) {
	for i := range p {
		if p[i].ID == id {
			return p[i].Text, true
		}
	}
	return "", false
}

// properties reads the properties of a packet. Versions before 5 have none.
func (r *reader) properties(t Type) Properties {
	if r.version < Version5 {
		return nil
	}
	length := r.varying()
	if length == 0 || r.err != nil {
		return nil
	}
	inner := reader{rest: r.take(length), err: r.err}
	var all Properties
	var seen uint64
	for inner.err == nil && len(inner.rest) > 0 {
		id := PropertyID(inner.byte())
		if int(id) >= len(propertyRules) || propertyRules[id].packets&(1<<t) == 0 {
			r.err = malformed("property %d is not one of a packet of type %d", id, t)
			return nil
		}
		repeats := id == UserProperty || id == SubscriptionIdentifier && t == PUBLISH
		if seen&(1<<id) != 0 && !repeats {
			r.err = violation("property %d stands twice", id)
			return nil
		}
		seen |= 1 << id
		all = append(all, inner.property(id))
	}
	r.err = inner.err
	return all
}

func (r *reader) property(id PropertyID) Property {
	p, rule := Property{ID: id}, &propertyRules[id]
	switch rule.encoding {
	case flag:
		p.Number = uint32(r.byte())
		if p.Number > 1 {
			r.fail(violation("property %d is %d", id, p.Number))
		}
	case number16:
		p.Number = uint32(r.uint16())
	case number32:
		p.Number = r.uint32()
	case varying:
		p.Number = uint32(r.varying())
	case text:
		p.Text = r.text()
	case data:
		p.Text = string(r.data())
	case pair:
		p.Name, p.Text = r.text(), r.text()
	}
	if rule.positive && p.Number == 0 {
		r.fail(violation("property %d is 0", id))
	}
	return p
}

// size returns the length of the encoded properties, without their length prefix.
func (p Properties) size() (n int) {
	for i := range p {
		n += 1
		switch propertyRules[p[i].ID].encoding {
		case flag:
			n++
		case number16:
			n += 2
		case number32:
			n += 4
		case varying:
			n += varyingSize(int(p[i].Number))
		case text, data:
			n += 2 + len(p[i].Text)
		case pair:
			n += 4 + len(p[i].Name) + len(p[i].Text)
		}
	}
	return n
}

// Append appends the properties and their length.
func (p Properties) Append(dst []byte) []byte {
	dst = appendVarying(dst, p.size())
	for i := range p {
		dst = append(dst, byte(p[i].ID))
		switch propertyRules[p[i].ID].encoding {
		case flag:
			dst = append(dst, byte(p[i].Number))
		case number16:
			dst = binary.BigEndian.AppendUint16(dst, uint16(p[i].Number))
		case number32:
			dst = binary.BigEndian.AppendUint32(dst, p[i].Number)
		case varying:
			dst = appendVarying(dst, int(p[i].Number))
		case text, data:
			dst = appendText(dst, p[i].Text)
		case pair:
			dst = appendText(appendText(dst, p[i].Name), p[i].Text)
		}
	}
	return dst
}

// ReadProperties reads properties that form the end of a packet. Versions before 5 have none.
func ReadProperties(v Version, t Type, body []byte) (Properties, error) {
	if v < Version5 {
		return nil, nil
	}
	r := reader{version: v, rest: body}
	return r.properties(t), r.end()
}
