package router

// Flusher is something that queues bytes and writes them later.
type Flusher interface {
	// Flush starts to write the queued bytes, without waiting. If the receiver is congested, Flush
	// returns a channel that is closed when it has caught up, as a hint for the publisher to slow
	// down. Otherwise it returns nil.
	Flush() (congested <-chan struct{})
}

// StreamQueue is a Flusher that stores messages, or sends them to be stored.
type StreamQueue interface {
	Flusher
	// StoresMessages only marks the type.
	StoresMessages()
}

// Congestion says which kinds of receivers are slower than a publisher. Each channel is nil, or is
// closed when one receiver of that kind has caught up.
type Congestion struct{ Client, Peer, Stream <-chan struct{} }

// Batch collects the receivers that one publishing goroutine has queued messages for, so that each
// is woken once per read from the publisher's socket instead of once per message. It belongs to one
// goroutine. Each receiver keeps a Mark, so that it enters the list only once. A flush increments
// generation, which invalidates all marks without visiting them.
type Batch struct {
	touched    []Flusher
	generation uint64
	gathered   Flusher // see Gather
}

// maxTouched limits the length of a batch's list. A longer list is flushed early.
const maxTouched = 4096

// Mark records which batch a receiver is registered with. The receiver guards it with its own lock.
type Mark struct {
	batch      *Batch
	generation uint64
}

// IsOf reports whether b is the batch that the receiver was last registered with.
func (m *Mark) IsOf(b *Batch) bool { return m.batch == b }

// Touch registers f to be flushed with the batch, unless its mark says that it
// already is.
func (b *Batch) Touch(mark *Mark, f Flusher) {
	if mark.batch == b && mark.generation == b.generation {
		return
	}
	mark.batch, mark.generation = b, b.generation
	b.touched = append(b.touched, f)
}

// Gather lets a handler keep state while it gathers the publisher's consecutive messages. The batch
// has room for one such Flusher, and flushes it before all receivers.
func (b *Batch) Gather(f Flusher) {
	b.FlushGathered()
	b.gathered = f
}

// Gathered returns the argument of Gather, or nil if that has been flushed.
func (b *Batch) Gathered() Flusher { return b.gathered }

// FlushGathered flushes only the argument of Gather. Call it before anything that must not overtake
// the gathered messages.
func (b *Batch) FlushGathered() {
	if f := b.gathered; f != nil {
		b.gathered = nil
		f.Flush()
	}
}

// Full reports whether it is time to flush because many receivers are registered.
func (b *Batch) Full() bool { return len(b.touched) >= maxTouched }

// Flush flushes every registered receiver and empties the batch.
func (b *Batch) Flush() (slow Congestion) {
	b.FlushGathered()
	b.generation++
	for i, f := range b.touched {
		if congested := f.Flush(); congested != nil {
			switch f.(type) {
			case Peer:
				slow.Peer = congested
			case StreamQueue:
				slow.Stream = congested
			default:
				slow.Client = congested
			}
		}
		b.touched[i] = nil
	}
	b.touched = b.touched[:0]
	return slow
}
