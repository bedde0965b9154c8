package backup

import (
	"io"

	"weir/internal/protocol/api"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// CopyConfig returns the configuration of a stream that holds the messages of another stream's
// backup. The copy is passive: it copies nothing, republishes nothing, and expires nothing.
// bytes is the size of the messages.
func CopyConfig(from *api.StreamConfig, bytes uint64, name, description string) api.StreamConfig {
	// A stream that discards new messages may be above its limit, and the copy must keep them all.
	// Other copies discard old messages, so that the status does not call them nearly full.
	discard := api.DiscardOld
	if from.MaxBytes > 0 && bytes > uint64(from.MaxBytes) {
		discard = api.DiscardNew
	}
	return api.StreamConfig{
		Name: name, Description: description,
		Storage: from.Storage, Replicas: from.Replicas, Placement: from.Placement, Compression: from.Compression,
		MaxBytes: from.MaxBytes, Discard: discard,
		MaxMsgs: -1, MaxMsgsPer: -1, MaxMsgSize: -1, MaxConsumers: -1, AllowDirect: true,
	}
}

// OnlyMessages turns the state into that of a copy, which has no consumers, origins, alarms or
// outbox.
func (s *State) OnlyMessages() {
	*s = State{StreamState: s.StreamState, Former: stream.OnlyTenants(s.Former)}
	s.Consumers = 0
}

// WriteCopy reads an archive that a Writer wrote, and writes the archive of its copy.
func WriteCopy(to io.Writer, from io.Reader, now int64) error {
	in, out := newReader(decompress(from)), NewWriter(to, now)
	state, err := in.State()
	if err != nil {
		return err
	}
	for more := true; more; {
		c, err := in.Consumer()
		if err != nil {
			return err
		}
		more = c != nil
	}
	state.OnlyMessages()
	if err := out.State(state); err != nil {
		return err
	}
	var m msg.Message
	for {
		more, err := in.Message(&m)
		if err != nil {
			return err
		}
		if !more {
			return out.Close()
		}
		if err := out.Message(&m); err != nil {
			return err
		}
	}
}
