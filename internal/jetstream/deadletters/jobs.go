package deadletters

import (
	"strconv"

	"weir/internal/base"
	"weir/internal/jetstream/ackpublish"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/ascii"
	"weir/internal/protocol/wire"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// Source names the message that a dead letter was made of.
type Source struct {
	Stream, Consumer, Subject string
	Seq                       uint64
}

// SourceOf reads the Source of a message in one pass over its headers. ok is false unless a server
// has stored it as a dead letter. The texts may point into header.
func SourceOf(header []byte) (s Source, ok bool) {
	isEscaped := false
	wire.VisitHeaders(header, func(name, value []byte) bool {
		switch string(name) {
		case stream.LetterHeader:
			ok = true
		case deadStream:
			s.Stream = base.View(value)
		case deadConsumer:
			s.Consumer = base.View(value)
		case deadSubject:
			s.Subject = base.View(value)
		case deadSequence:
			s.Seq, _ = strconv.ParseUint(base.View(value), 10, 64) // 0 if it is damaged
		case deadStream + ascii.EncodingSuffix, deadConsumer + ascii.EncodingSuffix, deadSubject + ascii.EncodingSuffix:
			isEscaped = true
		}
		return true
	})
	if isEscaped {
		s.Stream, s.Subject, _ = origin(header)
		s.Consumer, _ = ascii.GetHeader(header, deadConsumer)
	}
	return s, ok
}

// ReturnEach sends letters of this stream back to the consumers that gave them up, in order, and
// returns the outcome of each by its sequence. layout is that of their queue. request is the id for
// groupstate.RequestHeader, or empty.
func (l *Letters) ReturnEach(list []msg.Message, layout api.JobLayout, request string) map[uint64]*apierr.Error {
	pubs := make(map[base.GroupID][]*ackpublish.Publish)
	results := make(map[uint64]*apierr.Error, len(list))
	for i := range list {
		to, pub, refused := l.message(&list[i], returnOptions{toConsumer: true, layout: layout, request: request})
		if refused != nil {
			results[list[i].Seq] = refused
			continue
		}
		pubs[to] = append(pubs[to], pub)
	}
	down := make(map[base.GroupID]*apierr.Error)
	for to, list := range pubs {
		l.returnTo(to, list, down, results)
	}
	for i := len(list) - 1; i >= 0; i-- {
		if results[list[i].Seq] == nil {
			l.awaitRemoval(list[i].Seq)
			break
		}
	}
	return results
}

// returnOptions say how a letter goes back.
type returnOptions struct {
	toConsumer bool
	layout     api.JobLayout // zero unless the request knows the letter's queue
	request    string
}

// addTo adds the headers by which the queue decides about a job that returns. A declared queue is
// known by its name, and a library's job in an operator's queue by its id, so that keys hold for
// every request that sends letters back.
func (o returnOptions) addTo(header []byte, from, literal string) []byte {
	layout := o.layout
	_, isOfLibrary := wire.GetHeader(header, "Weir-Job-Id")
	if usual, _ := api.LayoutOf(from, nil); layout.Jobs == "" && (usual.Name != "" || isOfLibrary) {
		layout = usual
	}
	if twin := layout.Twin(literal); twin != "" && layout.Jobs != "" {
		header = wire.SetHeader(header, groupstate.TwinHeader, twin)
	}
	header = wire.DelHeader(header, groupstate.RequestHeader)
	if o.request == "" {
		return header
	}
	return wire.AppendHeader(header, groupstate.RequestHeader, o.request)
}
