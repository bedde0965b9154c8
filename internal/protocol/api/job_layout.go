package api

import (
	"bytes"
	"strings"

	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
)

// These are the headers of requests about jobs. They are not in the body, so that the server which
// knows the sender can check its rights without reading that.
const (
	// JobLayoutHeader has the three prefixes of an operator's queue, with spaces between them.
	JobLayoutHeader = "Weir-Job-Layout"
	// JobResultHeader has the subject of JobRequest.Result.
	JobResultHeader = "Weir-Job-Result"
	// JobFollowUpHeader has the JobPlace of a follow-up, with dots between its texts.
	JobFollowUpHeader = "Weir-Job-Follow-Up"
)

// A queue with the name NAME, which is escaped, has these streams and this consumer.
const (
	QueueStreamPrefix   = "QUEUE_"
	DeadStreamPrefix    = "DEAD_"
	TrackedStreamPrefix = "TRACKED_"
	QueueConsumer       = "workers"
	// DeadConsumer is on the stream of the dead letters once a worker has a handler for them.
	DeadConsumer = "dead-handlers"
)

// DefaultTenant is that of a job which was added without one.
const DefaultTenant = "default"

// JobAddedHeader has the time at which a job was added, unless that is the time of its message.
const JobAddedHeader = "Weir-Job-Added"

// QueueKey is in the metadata of the stream of a declared queue.
const QueueKey = "jobs.queue"

// TrackKey is in the metadata of the consumer of a declared queue whose jobs are all tracked.
const TrackKey = "jobs.track"

// JobLayout says how the subjects of a queue begin: those of its jobs, of its schedules, and of the
// records of tracked jobs.
type JobLayout struct {
	Jobs, Later, Tracked string
	// Name is the escaped name of a declared queue, and empty for an operator's queue.
	Name string
}

// LayoutOf returns the layout for a request about a stream. Without JobLayoutHeader it follows from
// the stream's name. ok is false if the header is invalid.
func LayoutOf(stream string, header []byte) (l JobLayout, ok bool) {
	if text, given := wire.GetHeader(header, JobLayoutHeader); given {
		p := strings.Split(string(text), " ")
		if len(p) != 3 || !subject.ValidLiteral(p[0]) || !subject.ValidLiteral(p[1]) || !subject.ValidLiteral(p[2]) {
			return l, false
		}
		return JobLayout{Jobs: p[0], Later: p[1], Tracked: p[2]}, true
	}
	if name, _ := strings.CutPrefix(stream, QueueStreamPrefix); name != stream && name != "" {
		prefix := "queue." + name
		return JobLayout{Jobs: prefix + ".jobs", Later: prefix + ".later", Tracked: prefix + ".tracked", Name: name}, true
	}
	return JobLayout{Jobs: "jobs", Later: "later", Tracked: "tracked"}, true
}

// Twin returns the subject that a job with a key has while it is delayed, or "" if a subject is not
// that of such a job.
func (l JobLayout) Twin(literal string) string {
	rest, ok := strings.CutPrefix(literal, l.Jobs+".")
	if !ok || strings.Count(rest, ".") != 2 || strings.Contains(rest, "~") {
		return ""
	}
	return l.Later + "." + rest
}

// NamesInRef returns "TENANT.KIND" of the first ref in the body of a request, or "". It does not
// decode the body, so the request's handler has to compare the result with the job.
func NamesInRef(body []byte) string {
	const longest = 4 << 10
	_, rest, _ := bytes.Cut(body[:min(len(body), longest)], []byte(`"ref":`))
	ref, _, _ := bytes.Cut(bytes.TrimLeft(rest, `" `), []byte(`"`))
	tokens := strings.SplitN(string(ref), ".", 3)
	if len(tokens) < 3 || !subject.ValidLiteral(tokens[0]+"."+tokens[1]) {
		return ""
	}
	return tokens[0] + "." + tokens[1]
}

// These are the values of ForbiddenHeader in a request about jobs. Further values are the requests
// that a deny rule covers, as "STREAM.PURGE.NAME" or "STREAM.PURGE.*"; see JobEquivalents.
const (
	OwnSubjectField    = "job with a subject of its own"
	SharedSubjectField = "job"
	LaterField         = "schedule"
	WorkField          = "work"
	CancelsField       = "cancels"
	ResultField        = "result"
	WriteRecordsField  = "record"
	// WriteNamedRecordsField is for the records of the tenant and the kind of NamesInRef.
	WriteNamedRecordsField = "record of the ref"
	ReadRecordsField       = "records"
)

// These are the requests whose work a request about jobs can do. A deny rule for one of them holds
// there, too. Those about a consumer are followed by the stream's name.
const (
	GetMessage     = "STREAM.MSG.GET"
	DeleteMessage  = "STREAM.MSG.DELETE"
	ReturnMessage  = "STREAM.MSG.RETURN"
	PurgeStream    = "STREAM.PURGE"
	CreateStream   = "STREAM.CREATE"
	UpdateStream   = "STREAM.UPDATE"
	CreateConsumer = "CONSUMER.CREATE"
	InfoOfConsumer = "CONSUMER.INFO"
	PauseConsumer  = "CONSUMER.PAUSE"
	RetryConsumer  = "CONSUMER.RETRY"
)

// JobEquivalents returns these requests for the queue in a stream, each without its last token.
func JobEquivalents(stream string) []string {
	list := []string{GetMessage, DeleteMessage, ReturnMessage, PurgeStream, CreateStream, UpdateStream}
	for _, request := range []string{CreateConsumer, InfoOfConsumer, PauseConsumer, RetryConsumer} {
		list = append(list, request+"."+stream)
	}
	return list
}
