package mqtt

import (
	"reflect"
	"testing"
	"time"

	"weir/internal/clients/mqtt/packet"
	"weir/internal/protocol/ascii"
	"weir/internal/protocol/wire"
)

// User properties whose names are reserved by the server, or invalid as header names, do not become
// headers of that name. MQTT subscribers still receive them unchanged.
func TestReservedUserProperties(t *testing.T) {
	for _, name := range []string{"Nats-TTL", "nats-ttl", "Nmqtt-Pub", "Weir-Ack", "two words"} {
		header, value := headerFor(&packet.Property{ID: packet.UserProperty, Name: name, Text: "x"})
		if header != headerProperty {
			t.Errorf("%s is the header %s", name, header)
		}
		if p, ok := propertyFor(header, value); !ok || p.Name != name || p.Text != "x" {
			t.Errorf("%s comes back as %+v", name, p)
		}
	}
}

// TestContentTypesComeBack checks that a content type survives the conversion to a header and back,
// even with characters that a header value cannot hold.
func TestContentTypesComeBack(t *testing.T) {
	for _, text := range []string{"text/plain", "\u00a0text/plain", " text/plain\t", "a\nb", ""} {
		name, value := headerFor(&packet.Property{ID: packet.ContentType, Text: text})
		found := propertiesOf(wire.HeaderBlock(name, value), time.Time{}, time.Time{})
		if len(found) != 1 || found[0].ID != packet.ContentType || found[0].Text != text {
			t.Errorf("%q comes back as %+v", text, found)
		}
	}
}

// Properties become headers in ASCII. Earlier releases stored them as they came.
func TestPropertiesWithUmlauts(t *testing.T) {
	for stored, p := range map[string]packet.Property{
		"room":         {ID: packet.UserProperty, Name: "room", Text: "Küche + 5%25"},
		"Content-Type": {ID: packet.ContentType, Text: "text/ü"},
	} {
		header := wire.HeaderBlock(headerFor(&p))
		if !ascii.Is(header) {
			t.Errorf("%+v is written as %q", p, header)
		}
		for _, header := range [][]byte{header, wire.HeaderBlock(stored, p.Text)} {
			if got := propertiesOf(header, time.Time{}, time.Time{}); !reflect.DeepEqual(got, packet.Properties{p}) {
				t.Errorf("%q is read as %+v", header, got)
			}
		}
	}
}
