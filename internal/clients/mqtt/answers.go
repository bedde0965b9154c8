package mqtt

import (
	"errors"
	"sync"

	"weir/internal/clients/conn"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/protocol/apierr"
)

// answers queues the answers to PUBLISH and PUBREL packets. An answer is sent when its packet has
// been stored, and in the order of the packets.
type answers struct {
	client *client

	mu    sync.Mutex
	queue []*pendingAnswer
	// room is closed and set to nil when the queue has become shorter. It is not nil only while the
	// reader waits for room.
	room chan struct{}
	// open counts the messages with QoS 1 and 2 whose exchange is not over.
	open int
}

type pendingAnswer struct {
	kind packet.Type
	id   uint16
	err  error
	done bool
}

// maxUnanswered is how many packets of one client may wait for their answers before no more are
// read.
const maxUnanswered = 1024

// receiveMaximum is how many unacknowledged messages a version 5 client may have in flight. A few
// more are accepted, because mosquitto bridges do not count the message that announces their
// connection.
const receiveMaximum = 1000

// admit counts a message with QoS 1 or 2. It reports false if a version 5 client has too many
// messages in flight (4.9).
func (a *answers) admit(v packet.Version) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.open++
	return a.open <= maxUnanswered || v < packet.Version5
}

// repeated undoes admit for a message that turned out to be a duplicate.
func (a *answers) repeated() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.open--
}

// later reserves the next place in the queue for an answer. The returned function completes the
// answer, and may be called from any goroutine.
func (a *answers) later(kind packet.Type, id uint16) func(error) {
	p := &pendingAnswer{kind: kind, id: id}
	a.mu.Lock()
	for len(a.queue) >= maxUnanswered {
		if a.room == nil {
			a.room = make(chan struct{})
		}
		room := a.room
		a.mu.Unlock()
		<-room // every request to JetStream ends, if only by its timeout
		a.mu.Lock()
	}
	a.queue = append(a.queue, p)
	a.mu.Unlock()
	return func(err error) {
		a.mu.Lock()
		defer a.mu.Unlock()
		p.done, p.err = true, err
		a.sendLocked()
	}
}

// sendLocked sends the answers up to the first one that is not known yet.
func (a *answers) sendLocked() {
	c, n := a.client, 0
	var text []byte
	for n < len(a.queue) && a.queue[n].done {
		code, ok := c.codeOf(a.queue[n])
		if !ok {
			c.Send(text)
			c.refuse(packet.CodeServerUnavailable, conn.ReasonProtocolViolation)
			text, n = nil, len(a.queue)
			break
		}
		if a.open > 0 && (a.queue[n].kind != packet.PUBREC || code.Failed()) {
			a.open--
		}
		text = packet.AppendAck(text, c.speaks(), a.queue[n].kind, a.queue[n].id, code)
		n++
	}
	a.queue = append(a.queue[:0], a.queue[n:]...)
	if a.room != nil && n > 0 {
		close(a.room)
		a.room = nil
	}
	if len(text) > 0 {
		c.Send(text)
	}
}

// errUnknownID means that no message has the packet identifier.
var errUnknownID = errors.New("packet identifier not found")

// codeOf returns the reason code for an answer. If ok is false there is no suitable code, and the
// client must reconnect and send the packet again. That happens when storing fails in version
// 3.1.1, when PUBREL fails, and while JetStream has no leader. A message that the user may not
// publish is dropped.
func (c *client) codeOf(a *pendingAnswer) (code packet.Code, ok bool) {
	var refusal conn.Refusal
	final := a.kind == packet.PUBCOMP
	switch {
	case a.err == nil, errors.As(a.err, &refusal) && final:
		return packet.CodeSuccess, true
	case errors.As(a.err, &refusal):
		return packet.CodeNotAuthorized, true
	case errors.Is(a.err, errUnknownID):
		return packet.CodePacketIDNotFound, true
	case errors.Is(a.err, errHeader):
		c.Logger().Errorf("Message is dropped: %v", a.err)
		return packet.CodeQuotaExceeded, true
	}
	c.fleetLog().Errorf("Message cannot be stored: %v", a.err)
	code = packet.CodeQuotaExceeded
	if errors.Is(a.err, apierr.JSBadRequestErr) {
		code = packet.CodeInvalidTopic // the subject is too long for a stream
	}
	return code, c.speaks() >= packet.Version5 && !final && !isTemporary(a.err)
}

// isDeletedAlready reports whether a deletion failed because the stream does not have the message.
// The error has a different code if the message was the first of the stream.
func isDeletedAlready(err error) bool {
	return errors.Is(err, apierr.JSSequenceNotFoundErrF(0)) || says(err, apierr.JSStreamMsgDeleteFailedF("no message found"))
}

// isStoredAlready reports whether a publish failed because the subject, which takes only one
// message, already has one.
func isStoredAlready(err error) bool {
	return says(err, apierr.JSStreamStoreFailedF("maximum messages per subject exceeded"))
}

// says reports whether err is the JetStream error e and also has the same description.
func says(err error, e *apierr.Error) bool {
	return errors.Is(err, e) && apierr.From(err).Description == e.Description
}
