package api

import (
	"encoding/json"
	"strings"
)

// BackupsRestore is the subject of a BackupsRestoreRequest, after the prefix.
const BackupsRestore = "BACKUPS.RESTORE"

// RestoreImplies returns the API requests, without their prefix, that have the same effect as a
// BackupsRestoreRequest. The request restores streams, and a copy also reads the stream that it is
// made of. A request that names no stream, or that cannot be decoded, covers all streams.
func RestoreImplies(body []byte) (requests []string) {
	var req BackupsRestoreRequest
	if json.Unmarshal(body, &req) != nil || len(req.Streams) == 0 {
		return []string{"STREAM.RESTORE.*"}
	}
	verb := "STREAM.RESTORE."
	if req.As != "" {
		requests, verb = []string{verb + req.As}, "STREAM.SNAPSHOT."
	}
	for _, name := range req.Streams {
		requests = append(requests, verb+name)
	}
	return requests
}

// ForbiddenHeader names a field of a request that has a subject to which the request's sender may
// not publish. The server that knows the sender adds the header, once for each such field.
const ForbiddenHeader = "Weir-Forbidden"

// The values of ForbiddenHeader.
const (
	DeliverField    = "deliver_subject"
	DeadLetterField = "weir.dead_letter"
)

// Destinations returns the subjects to which a request, named without its prefix, has the messages
// of a stream sent: as deliveries or a backup, and as dead letters. It returns none for a body that
// the API refuses because it cannot be decoded.
func Destinations(request string, body []byte) (deliver, letters string) {
	switch {
	case strings.HasPrefix(request, "CONSUMER.CREATE."), strings.HasPrefix(request, "CONSUMER.DURABLE.CREATE."):
		var req ConsumerCreateRequest
		if json.Unmarshal(body, &req) == nil {
			return req.Config.DeliverSubject, req.Config.Metadata[DeadLetterField]
		}
	case strings.HasPrefix(request, "STREAM.SNAPSHOT."):
		var req StreamSnapshotRequest
		if json.Unmarshal(body, &req) == nil {
			return req.DeliverSubject, ""
		}
	}
	return "", ""
}
