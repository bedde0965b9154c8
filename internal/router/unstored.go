package router

import (
	"bytes"

	"weir/internal/auth/account"
	"weir/internal/protocol/wire"
)

// forNoStream expects a name that no stream can have, so those of all releases refuse the message.
// A link needs it, because a stream outside of a cluster looks like any other subscriber there.
var forNoStream = wire.HeaderBlock("Nats-Expected-Stream", "*")

// Tell publishes a message of the server for all subscribers but streams, also behind links. It
// leaves out a payload with which the message would exceed maxPayload, and so end a link.
func (r *Router) Tell(acc *account.Account, subj string, payload []byte, maxPayload int) {
	if len(forNoStream)+len(payload) > maxPayload {
		payload = nil
	}
	r.Publish(acc, Source{unstored: true}, &Msg{Subject: []byte(subj), Header: forNoStream, Payload: payload})
}

// passesStreams reports whether streams do not get a message. They then count no refusal.
func (s *Source) passesStreams(m *Msg) bool {
	return s.unstored || s.peer != nil && len(m.Reply) == 0 && bytes.Equal(m.Header, forNoStream)
}
