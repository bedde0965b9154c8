package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"weir/internal/base"
	"weir/internal/router"
)

// A connection begins with the preamble of each side: four bytes of magic and
// the protocol's version. Frames follow:
//
//	length uint32 little-endian, of type and body
//	type   byte
//	body
//
// Strings within a body are preceded by their length as uvarint.
const (
	magic          = "WEIR"
	framingVersion = 1
	preambleSize   = len(magic) + 1
	lengthSize     = 4
	frameOverhead  = lengthSize + 1
)

// frameType says what the body of a frame is.
type frameType byte

const (
	frameHello        frameType = 1  // JSON hello; the first frame of each side
	frameRefuse       frameType = 2  // JSON refusal; the last frame
	frameStart        frameType = 3  // the decider accepts the connection
	framePing         frameType = 4  // uint64 that the pong repeats
	framePong         frameType = 5  // uint64
	frameInfo         frameType = 6  // JSON announcement
	frameInterest     frameType = 7  // account, subject, queue, count
	frameInterestDone frameType = 8  // all existing interest has been sent
	frameMessage      frameType = 9  // account, subject, reply, queues, header, payload
	frameRequest      frameType = 10 // kind, payload
	frameRaft         frameType = 11 // payload
	frameToGroups     frameType = 12 // attempt, then as frameMessage; only for the named queues
	frameReturn       frameType = 13 // as frameToGroups; the sender has no member of the queues
	frameLeafMessage  frameType = 14 // cluster of the leaf node that sent it, then as frameMessage
	frameLeafInterest frameType = 15 // as frameInterest: all members are behind leaf nodes
	frameCrossed      frameType = 16 // the next message has Msg.Crossed set
	frameSender       frameType = 17 // the Msg.Sender of the next message
	frameOwnMessage   frameType = 18 // as frameMessage; the server has published it itself
	frameStall        frameType = 19 // JSON stallStep; see stalls.go
	frameResume       frameType = 20 // JSON stallStep
	frameCompressed   frameType = 21 // an S2 block of whole frames; see compression.go
	framePaceQuestion frameType = 24 // account, subject, 0; see pacing.go
	framePaceAnswer   frameType = 25 // account, subject, 1 if its receivers are congested
)

// Bounds of a frame's length in bytes.
const (
	maxHandshakeFrame = 1 << 20
	// maxFrame leaves room for the largest payload that can be configured, 64 MiB.
	maxFrame = 80 << 20
)

var errMalformed = errors.New("malformed frame")

// beginFrame appends the head of a frame and returns its offset in dst as at. endFrame fills in the
// length.
func beginFrame(dst []byte, t frameType) (_ []byte, at int) {
	at = len(dst)
	return append(dst, 0, 0, 0, 0, byte(t)), at
}

func endFrame(dst []byte, at int) []byte {
	binary.LittleEndian.PutUint32(dst[at:], uint32(len(dst)-at-lengthSize))
	return dst
}

// appendHead appends the head of a frame whose body, of a known size, follows.
func appendHead(dst []byte, t frameType, size int) []byte {
	return append(binary.LittleEndian.AppendUint32(dst, uint32(1+size)), byte(t))
}

// appendFrame appends a frame with a ready body.
func appendFrame(dst []byte, t frameType, body []byte) []byte {
	return append(appendHead(dst, t, len(body)), body...)
}

func appendPing(dst []byte, t frameType, stamp uint64) []byte {
	dst, at := beginFrame(dst, t)
	return endFrame(binary.LittleEndian.AppendUint64(dst, stamp), at)
}

// appendInterest appends a frameInterest, or a frameLeafInterest if i.BehindLeaf is set.
func appendInterest(dst []byte, i router.Interest) []byte {
	t := frameInterest
	if i.BehindLeaf {
		t = frameLeafInterest
	}
	dst, at := beginFrame(dst, t)
	dst = base.AppendBlock(dst, i.Account)
	dst = base.AppendBlock(dst, i.Subject)
	dst = base.AppendBlock(dst, i.Queue)
	return endFrame(binary.AppendUvarint(dst, uint64(i.Count)), at)
}

func appendMessage(dst []byte, account string, m *router.Msg, queues []string) []byte {
	dst, at := beginFrame(dst, frameMessage)
	return endFrame(appendMessageBody(dst, account, m, queues), at)
}

func appendOwnMessage(dst []byte, account string, m *router.Msg, queues []string) []byte {
	dst, at := beginFrame(dst, frameOwnMessage)
	return endFrame(appendMessageBody(dst, account, m, queues), at)
}

func appendLeafMessage(dst []byte, cluster, account string, m *router.Msg, queues []string) []byte {
	dst, at := beginFrame(dst, frameLeafMessage)
	return endFrame(appendMessageBody(base.AppendBlock(dst, cluster), account, m, queues), at)
}

// appendGroupMessage appends a frameToGroups or frameReturn.
func appendGroupMessage(dst []byte, t frameType, attempt int, account string, m *router.Msg, queues []string) []byte {
	dst, at := beginFrame(dst, t)
	dst = binary.AppendUvarint(dst, uint64(attempt))
	return endFrame(appendMessageBody(dst, account, m, queues), at)
}

func appendMessageBody(dst []byte, account string, m *router.Msg, queues []string) []byte {
	dst = base.AppendBlock(dst, account)
	dst = base.AppendBlock(dst, m.Subject)
	dst = base.AppendBlock(dst, m.To)
	dst = base.AppendBlock(dst, m.Reply)
	dst = binary.AppendUvarint(dst, uint64(len(queues)))
	for _, queue := range queues {
		dst = base.AppendBlock(dst, queue)
	}
	dst = base.AppendBlock(dst, m.Header)
	return append(dst, m.Payload...)
}

// messageSize returns an upper bound of the size of a message in any frame, including a
// frameCrossed and a frameSender before it. The name of a leaf node's cluster is not included.
func messageSize(account string, m *router.Msg, queues []string) int {
	n := 3*frameOverhead + len(account) + len(m.Subject) + len(m.To) + len(m.Reply) + len(m.Header) + len(m.Payload)
	for _, queue := range queues {
		n += len(queue) + binary.MaxVarintLen32
	}
	return n + 8*binary.MaxVarintLen32
}

// nextFrame splits the first frame off buf. ok is false if buf does not hold a whole frame yet.
func nextFrame(buf []byte, limit int) (t frameType, body, rest []byte, ok bool, err error) {
	if len(buf) < lengthSize {
		return 0, nil, buf, false, nil
	}
	n := int(binary.LittleEndian.Uint32(buf))
	if n < 1 || n > limit {
		return 0, nil, nil, false, fmt.Errorf("%w: %d bytes, where 1 to %d are allowed", errMalformed, n, limit)
	}
	size := lengthSize + n
	if len(buf) < size {
		return 0, nil, buf, false, nil
	}
	return frameType(buf[lengthSize]), buf[frameOverhead:size:size], buf[size:], true, nil
}

// frameSize returns the size of the frame that buf begins with, or 0 if that is not known yet.
func frameSize(buf []byte) int {
	if len(buf) < lengthSize {
		return 0
	}
	return lengthSize + int(binary.LittleEndian.Uint32(buf))
}

func decodeInterest(body []byte, known names) (router.Interest, error) {
	f := base.Decoder{Rest: body}
	i := router.Interest{Account: known.get(f.Block()), Subject: string(f.Block()), Queue: known.get(f.Block())}
	count := f.Uvarint()
	if f.Bad || len(f.Rest) > 0 || count > math.MaxInt32 {
		return router.Interest{}, fmt.Errorf("%w: interest", errMalformed)
	}
	i.Count = int(count)
	return i, nil
}

// message is the body of frameMessage. Its slices are parts of the body; queues
// is reused between calls.
type message struct {
	account []byte
	queues  [][]byte
	msg     router.Msg
	crossed bool // a frameCrossed came before it
	sender  uint32
}

func (m *message) decode(body []byte) error {
	f := base.Decoder{Rest: body}
	m.account = f.Block()
	m.msg.Subject = f.Block()
	m.msg.To = f.Block()
	m.msg.Reply = f.Block()
	m.queues = m.queues[:0]
	// Each name takes a byte at least, so a false count ends with the body.
	for n := f.Uvarint(); n > 0 && !f.Bad; n-- {
		m.queues = append(m.queues, f.Block())
	}
	m.msg.Header = f.Block()
	if len(m.msg.Header) == 0 {
		m.msg.Header = nil
	}
	m.msg.Payload = f.Rest
	m.msg.Crossed, m.crossed = m.crossed, false
	m.msg.Sender, m.sender = m.sender, 0
	if f.Bad {
		return fmt.Errorf("%w: message", errMalformed)
	}
	return nil
}

// decodeAttempt decodes the body of frameToGroups and frameReturn.
func (m *message) decodeAttempt(body []byte) (attempt int, err error) {
	f := base.Decoder{Rest: body}
	n := f.Uvarint()
	if f.Bad || n > math.MaxInt32 {
		return 0, fmt.Errorf("%w: message", errMalformed)
	}
	return int(n), m.decode(f.Rest)
}

// decodeFromLeaf decodes the body of frameLeafMessage.
func (m *message) decodeFromLeaf(body []byte) (cluster []byte, err error) {
	f := base.Decoder{Rest: body}
	cluster = f.Block()
	if f.Bad {
		return nil, fmt.Errorf("%w: message", errMalformed)
	}
	return cluster, m.decode(f.Rest)
}

func decodeStamp(body []byte) (uint64, error) {
	if len(body) != 8 {
		return 0, fmt.Errorf("%w: heartbeat", errMalformed)
	}
	return binary.LittleEndian.Uint64(body), nil
}
