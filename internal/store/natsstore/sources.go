package natsstore

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"weir/internal/protocol/wire"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
	"weir/internal/store/natsfile"
)

// copied returns how far the stream has copied its sources, in the form of Nats-Stream-Source
// headers. The messages cannot tell that once they have left the stream, as the finished jobs of a
// work queue have.
func (a *Archive) copied() (headers []string, err error) {
	file := path.Join(a.st.dir, "sources.db")
	data, err := a.st.store.read(file)
	if err != nil || len(a.st.Config.Sources) == 0 {
		return nil, err
	}
	a.copies = map[string]string{}
	if data == nil {
		return nil, nil
	}
	sources, err := natsfile.DecodeSources(data)
	if err != nil {
		a.damages = append(a.damages, *a.damage(file, fmt.Errorf("%w, so its sources may be copied again", err)))
		return nil, nil
	}
	if sources.Next > a.last {
		a.copies = nil
	}
	for _, src := range sources.List {
		origin, selection, _ := strings.Cut(src.Name, " ")
		header := fmt.Sprint(origin, " ", src.Last, " ", selection)
		// A position with an identity replaces the position that the messages give. After a crash
		// the file may be older than the messages, and the greater of the two positions counts.
		if src.Identity != "" && a.copies == nil {
			const anySubject = "_"
			header += " " + anySubject + " " + src.Identity
		}
		headers = append(headers, header)
	}
	return headers, nil
}

// maxCopies bounds Archive.copies, because a client can set any header.
const maxCopies = 1 << 16

// noteCopy remembers the source of a message, which may be deleted. Without a current sources.db,
// the deleted messages that are still in the blocks tell how far the sources were copied.
func (a *Archive) noteCopy(m *msg.Message) {
	if a.copies == nil || len(a.copies) >= maxCopies {
		return
	}
	a.noted++
	header, _ := wire.GetHeader(m.Header, "Nats-Stream-Source")
	// The fields are origin, sequence, filters, destinations, subject and identity.
	if f := strings.Split(string(header), " "); len(f) >= 2 {
		f = f[:min(len(f), 4)]
		a.copies[f[0]+" "+strings.Join(f[2:], " ")] = strings.Join(f, " ")
	}
}

// concludeCopies completes the state with the positions that noteCopy has found, and reports the
// sources without a position.
func (a *Archive) concludeCopies() {
	for _, key := range slices.Sorted(maps.Keys(a.copies)) {
		a.state.Copied = append(a.state.Copied, a.copies[key])
	}
	for _, src := range a.st.Config.Sources {
		isOf := func(header string) bool {
			_, _, ok := stream.CopyOf(header, src)
			return ok
		}
		// If the blocks have all messages that the stream ever had, the source has brought none.
		if a.copies != nil && a.noted < a.last && src.OptStartSeq == 0 && !slices.ContainsFunc(a.state.Copied, isOf) {
			a.damages = append(a.damages, *a.damage(a.st.dir, fmt.Errorf("no file tells how far source %q was copied, so it is copied from its "+
				"beginning. To skip messages that have left the stream, set the source's opt_start_seq before the takeover", src.Name)))
		}
	}
	a.copies = nil
}
