package ascii

import (
	"encoding/json"
	"testing"

	"weir/internal/base"
	"weir/internal/protocol/wire"
)

var texts = []string{"", "plain", "100% + 1", "M%C3%BCller", "Müller", "ü %C3%BC + 5%", "\u00a0😀\u00a0"}

func TestTextComesBack(t *testing.T) {
	const name = "Weir-Dead-Reason"
	for _, text := range append(texts, "no UTF-8 \xff") {
		plain := wire.HeaderBlock(name, text)
		escaped := EscapeOwn(plain)
		if !Is(escaped) || Is(text) && string(escaped) != string(plain) {
			t.Errorf("%q is written as %q", text, escaped)
		}
		for _, block := range [][]byte{plain, escaped, EscapeAll(escaped)} {
			if got, ok := GetHeader(block, name); !ok || got != text {
				t.Errorf("%q is read from %q as %q", text, block, got)
			}
			if rest := DelHeader(block, name); rest != nil {
				t.Errorf("%q is left of %q", rest, block)
			}
		}
	}
}

func TestJSONComesBack(t *testing.T) {
	for _, text := range texts {
		document, got := JSON(base.JSON(text)), ""
		if err := json.Unmarshal([]byte(document), &got); err != nil || got != text || !Is(document) {
			t.Errorf("%q is written as %s, and read as %q: %v", text, document, got, err)
		}
	}
}

func TestHeadersOfClientsStay(t *testing.T) {
	const start = "NATS/1.0\r\nRoom:  Küche \r\nNats-Msg-Id:ü\r\n"
	block := []byte(start + "Nats-Subject: ü\r\n\r\n")
	if got := EscapeOwn(block); string(got) != string(block) {
		t.Errorf("EscapeOwn: %q", got)
	}
	if got := EscapeAll(block); string(got) != start+"Nats-Subject: %C3%BC\r\nNats-Subject-Encoding: percent\r\n\r\n" {
		t.Errorf("EscapeAll: %q", got)
	}
}
