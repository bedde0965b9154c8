package leaf

import (
	"encoding/json"
	"fmt"
	"strings"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// fitAnswer replaces an answer of JetStream that exceeds the peer's max_payload by an error. The
// peer would end the link, and any client can ask for such an answer. Other messages are returned
// as they are.
func (l *link) fitAnswer(m *router.Msg) *router.Msg {
	size, limit := len(m.Header)+len(m.Payload), l.peer.Load().MaxPayload
	if size <= limit || limit <= 0 || len(m.Reply) > 0 {
		return m
	}
	refusal := *apierr.JSStreamMessageExceedsMaximumErr
	refusal.Description = fmt.Sprintf("the answer has %d bytes, and max_payload behind a leaf node link is %d", size, limit)
	out := *m
	var response api.Response
	switch {
	case answersDirectGet(m.Header):
		out.Header, out.Payload = wire.StatusBlock(413, refusal.Description), nil
	case json.Unmarshal(m.Payload, &response) == nil && strings.HasPrefix(response.Type, "io.nats.jetstream.api."):
		response.Error = &refusal
		out.Header, out.Payload = nil, base.JSON(response)
	}
	return &out
}

// answersDirectGet tells an answer from a republished message, which names its stream, too.
func answersDirectGet(header []byte) bool {
	has := func(name string) bool {
		_, found := wire.GetHeader(header, name)
		return found
	}
	return has("Nats-Stream") && (has("Nats-Num-Pending") || !has("Nats-Last-Sequence"))
}
