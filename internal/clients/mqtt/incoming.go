package mqtt

import (
	"bytes"
	"hash/maphash"
	"maps"
	"slices"
	"sync"

	"weir/internal/base"
)

// incoming holds the QoS 2 messages that a client has published through this connection and whose
// exchange is not over. The table shows, for each state of an identifier, how the next packet with
// that identifier is handled:
//
//	           PUBLISH                                          PUBREL
//	unknown    is stored, whatever a former connection left     is looked for in $MQTT_qos2in if the session is older
//	held       is answered if it is the same; else a new one    goes to the subscribers
//	released   is answered with DUP; else waits for the end     is answered
type incoming struct {
	mu    sync.Mutex
	open  map[uint16]*received
	bytes int // the size of the messages in open
}

// received is one QoS 2 message from the client whose exchange is not over.
type received struct {
	message
	held   bool          // the message is in memory, not only in $MQTT_qos2in
	digest uint64        // a hash of the message, to recognize a duplicate
	stored chan struct{} // closed when seq and err are set
	seq    uint64        // the sequence in $MQTT_qos2in; 0 if not stored there
	err    error

	released bool          // guarded by incoming.mu
	over     chan struct{} // closed when the identifier is free
}

func newReceived(m *message) *received {
	return &received{message: *m, held: true, stored: make(chan struct{}), over: make(chan struct{})}
}

const (
	// maxHeld is how many bytes of a client's messages are kept in memory until PUBREL. Further
	// messages are read back from the stream.
	maxHeld = 1 << 20
	// maxStoring is how many bytes of a client's messages may be in memory while they are being
	// stored.
	maxStoring = 8 << 20
)

var digestSeed = maphash.MakeSeed()

func (m *message) digest() uint64 {
	var h maphash.Hash
	h.SetSeed(digestSeed)
	for _, part := range [][]byte{m.subject, m.header, m.payload} {
		h.Write(part)
		h.WriteByte(0)
	}
	return h.Sum64()
}

// size returns about how many bytes of memory a message takes.
func (m *message) size() int { return len(m.topic) + len(m.subject) + len(m.payload) }

// hold keeps a message until PUBREL. It copies the subject and payload, which m only borrows.
func (in *incoming) hold(m *message, id uint16) *received {
	r := newReceived(m)
	r.subject, r.payload, r.digest = bytes.Clone(m.subject), bytes.Clone(m.payload), m.digest()
	in.put(r, id)
	return r
}

func (in *incoming) put(r *received, id uint16) {
	in.mu.Lock()
	defer in.mu.Unlock()
	base.Put(&in.open, id, r)
	in.bytes += r.size()
}

func (in *incoming) find(id uint16) *received {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.open[id]
}

// exceeds reports whether the messages in memory take more than limit bytes.
func (in *incoming) exceeds(limit int) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.bytes > limit
}

// isStored records the sequence of a message in the stream. The message also stays in memory if
// there is room.
func (in *incoming) isStored(r *received, seq uint64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	r.seq = seq
	if in.bytes > maxHeld {
		in.bytes -= r.size()
		r.message, r.held = message{}, false
	}
	close(r.stored)
}

// release marks a message as released, and reports whether this is its first PUBREL.
func (in *incoming) release(r *received) (first bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	first, r.released = !r.released, true
	return first
}

// end frees an identifier.
func (in *incoming) end(r *received, id uint16) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.open[id] == r {
		delete(in.open, id)
		in.bytes -= r.size()
		close(r.over)
	}
}

// await waits until no message is on its way to the stream or to the subscribers. Otherwise the
// next connection could send the message again, and a copy would arrive after the exchange has
// ended.
func (in *incoming) await() {
	in.mu.Lock()
	open := slices.Collect(maps.Values(in.open))
	in.mu.Unlock()
	for _, r := range open {
		<-r.stored // every request to JetStream ends
		if r.released {
			<-r.over
		}
	}
}
