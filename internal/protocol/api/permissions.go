package api

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"weir/internal/protocol/subject"
)

// AllRequests matches all requests to JetStream that name no domain.
const AllRequests = Prefix + ">"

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

// The values of ForbiddenHeader for a consumer or a backup. Those for a stream are of ReachField.
const (
	NameField       = "name"
	SourcingField   = "sourcing"
	FileField       = "restore from a file"
	DeliverField    = "deliver_subject"
	DeadLetterField = "weir.dead_letter"
)

// ClientsNameField replaces NameField if the sender is a client. Unlike a server, it has no mirror
// or source whose consumer it would have to take over.
const ClientsNameField = "name from a client"

// InboxesField is the value of ForbiddenHeader in a request for connections whose sender may not
// learn the inboxes of other clients.
const InboxesField = "inboxes"

// inboxName matches the first two tokens of an inbox in a JSON document.
var inboxName = regexp.MustCompile(`"_INBOX\.([^."\\]|\\.)+`)

// WithoutInboxes returns a copy of a JSON document that hides the names of inboxes, with which a
// user could subscribe to them.
func WithoutInboxes(doc []byte) []byte {
	return inboxName.ReplaceAllLiteral(doc, []byte(`"_INBOX.hidden`))
}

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

// NamedInBody returns "STREAM.CONSUMER" for a request, named without its prefix, that creates a
// consumer whose name is only in the body. It returns "" for other requests.
func NamedInBody(request string, body []byte) string {
	stream, ok := strings.CutPrefix(request, "CONSUMER.CREATE.")
	if !ok || strings.Contains(stream, ".") {
		return ""
	}
	var req ConsumerCreateRequest
	if json.Unmarshal(body, &req) != nil || req.Config.Name == "" {
		return ""
	}
	return stream + "." + req.Config.Name
}

// SourcedStream returns the stream of a request, named without its prefix, for the consumer of a
// mirror or source. It returns "" for other requests.
func SourcedStream(request string, body []byte) string {
	var req ConsumerCreateRequest
	creates := strings.HasPrefix(request, "CONSUMER.CREATE.") || strings.HasPrefix(request, "CONSUMER.DURABLE.CREATE.")
	if !creates || json.Unmarshal(body, &req) != nil || !req.Config.Sourcing {
		return ""
	}
	return req.Stream
}

// ConfigOf returns the configuration in a request, named without its prefix, that creates, updates
// or restores a stream. It returns nil for other requests, and for a body that the API refuses
// because it cannot be decoded.
func ConfigOf(request string, body []byte) (cfg *StreamConfig, restores bool) {
	switch {
	case strings.HasPrefix(request, "STREAM.CREATE."), strings.HasPrefix(request, "STREAM.UPDATE."):
		var req StreamCreateRequest
		if json.Unmarshal(body, &req) == nil {
			return &req.StreamConfig, false
		}
	case strings.HasPrefix(request, "STREAM.RESTORE."):
		var req StreamRestoreRequest
		if json.Unmarshal(body, &req) == nil {
			return &req.Config, true
		}
	}
	return nil, false
}

// Reach is a setting by which a stream reads or writes what belongs to others.
type Reach struct {
	Field string
	// Subjects are patterns, of which a user needs the permission for one. For ListensField and
	// SubjectsField that is the permission to subscribe, and otherwise to publish.
	Subjects []string
	Origin   string // the stream of this JetStream that a mirror or source copies
	// IsOwn marks the subjects of a declared queue, which only a deny rule withholds.
	IsOwn bool
}

// The values of Reach.Field.
const (
	SubjectsField  = "subjects"
	RepublishField = "republish"
	TransformField = "subject_transform"
	MirrorField    = "mirror"
	SourcesField   = "sources"

	// These are settings of a mirror or source.
	ListensField       = "consumer.deliver_subject"
	DeliverPrefixField = "external.deliver"
)

// ReachField returns the value of ForbiddenHeader for an index into StreamConfig.Reaches.
func ReachField(index int) string { return reachPrefix + strconv.Itoa(index) }

const reachPrefix = "reach "

// ReachIndex is the inverse of ReachField. It reports false for other values.
func ReachIndex(field string) (index int, ok bool) {
	number, ok := strings.CutPrefix(field, reachPrefix)
	index, err := strconv.Atoi(number)
	return index, ok && err == nil && index >= 0
}

// IsWithin reports whether r reaches nothing that another setting does not.
func (r Reach) IsWithin(other Reach) bool {
	if r.Field == SubjectsField && other.Field == SubjectsField {
		return subject.Subset(r.Subjects[0], other.Subjects[0])
	}
	return r.Field == other.Field && slices.Equal(r.Subjects, other.Subjects)
}

// Reaches lists the settings that need permissions of their own. prefix is the prefix under which
// the user reaches the API.
func (c *StreamConfig) Reaches(prefix string) (list []Reach) {
	subjects := c.Subjects
	copies := c.Mirror != nil || len(c.Sources) > 0
	if len(subjects) == 0 && !copies && c.Name != "" {
		subjects = []string{c.Name}
	}
	for _, pattern := range subjects {
		// Rules deny the subjects of buckets to links, whose requests name a domain instead.
		isOwn := c.isOwnSubject(pattern)
		if isOfBucket := isOwn && pattern[0] == '$'; !isOfBucket {
			list = append(list, Reach{Field: SubjectsField, Subjects: []string{pattern}, IsOwn: isOwn})
		}
	}
	if r := c.RePublish; r != nil { // without a destination, messages keep their subjects
		to := subject.DestinationFilter(cmp.Or(r.Destination, r.Source, ">"))
		list = append(list, Reach{Field: RepublishField, Subjects: []string{to}})
	}
	list = c.Mirror.reaches(list, MirrorField, prefix)
	for _, from := range c.Sources {
		list = from.reaches(list, SourcesField, prefix)
	}
	for _, t := range c.transforms() {
		if t.Destination != "" && t.Destination != t.Source {
			list = append(list, Reach{Field: TransformField, Subjects: []string{subject.DestinationFilter(t.Destination)}})
		}
	}
	return list
}

// ownSubjects has how the names of the streams of buckets, object stores and declared queues begin,
// and their subjects. NAME stands for the rest of the stream's name.
var ownSubjects = map[string][]string{
	"KV_":               {"$KV.NAME.>"},
	"OBJ_":              {"$O.NAME.>"},
	QueueStreamPrefix:   {"queue.NAME.jobs.>", "queue.NAME.later.>"},
	DeadStreamPrefix:    {"queue.NAME.dead"},
	TrackedStreamPrefix: {"queue.NAME.tracked.>"},
}

// isOwnSubject reports whether a pattern is within the subjects that the stream's name stands for.
func (c *StreamConfig) isOwnSubject(pattern string) bool {
	kind, name, _ := strings.Cut(c.Name, "_")
	return slices.ContainsFunc(ownSubjects[kind+"_"], func(own string) bool {
		return subject.Subset(pattern, strings.Replace(own, "NAME", name, 1))
	})
}

// transforms returns all transforms that choose the subjects of stored messages.
func (c *StreamConfig) transforms() (list []SubjectTransform) {
	if c.SubjectTransform != nil {
		list = append(list, *c.SubjectTransform)
	}
	for _, from := range append([]*StreamSource{c.Mirror}, c.Sources...) {
		if from != nil {
			list = append(list, from.SubjectTransforms...)
		}
	}
	return list
}

// reaches adds the requests by which a client could read the same messages, once for each filter,
// and the subjects on which they arrive.
func (s *StreamSource) reaches(list []Reach, field, prefix string) []Reach {
	if s == nil {
		return list
	}
	origin := s.Name
	if s.External != nil && s.External.APIPrefix != "" {
		origin = ""
		prefix = s.External.APIPrefix + "."
	}
	create := prefix + "CONSUMER.CREATE." + s.Name
	add := func(narrow ...string) {
		list = append(list, Reach{Field: field, Subjects: slices.Concat(narrow, []string{create, create + ".*"}), Origin: origin})
	}
	if s.Consumer != nil {
		add(prefix + "CONSUMER.RESET." + s.Name + "." + s.Consumer.Name)
		return append(list, Reach{Field: ListensField, Subjects: []string{s.Consumer.DeliverSubject}})
	}
	if s.External != nil && s.External.DeliverPrefix != "" {
		kind := ".S.*"
		if field == MirrorField {
			kind = ".M.*"
		}
		list = append(list, Reach{Field: DeliverPrefixField, Subjects: []string{s.External.DeliverPrefix + kind}})
	}
	switch {
	case s.FilterSubject != "":
		add(create + ".*." + s.FilterSubject)
	case len(s.SubjectTransforms) == 0:
		add()
	}
	for _, t := range s.SubjectTransforms {
		add(create + ".*." + cmp.Or(t.Source, ">"))
	}
	return list
}
