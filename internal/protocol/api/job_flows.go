package api

import (
	"cmp"
	"encoding/json"
	"strings"

	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
)

// MaxFlow is the most jobs of one flow.
const MaxFlow = 2000

// ParkedSchedule is the Nats-Schedule of the messages in which a queue keeps the parents that wait,
// and what they know of their children.
const ParkedSchedule = "@at 2200-01-01T00:00:00Z"

// IsParked reports whether a message is one of these, and so is no delayed job.
func IsParked(literal string, header []byte) bool {
	if pattern, _ := wire.GetHeader(header, "Nats-Schedule"); string(pattern) != ParkedSchedule {
		return false
	}
	return subject.Match(literal, "queue.*.parents.>") || subject.Match(literal, "queue.*.slots.>") || subject.Match(literal, "queue.*.notes.>")
}

// FlowRequest adds a tree of jobs.
type FlowRequest struct {
	ID  string   `json:"id"`
	Job *FlowJob `json:"job"`
}

// FlowJob is a job of a flow. Queue and Tenant are those of its parent by default.
type FlowJob struct {
	Queue  string          `json:"queue,omitempty"`
	Tenant string          `json:"tenant,omitempty"`
	Kind   string          `json:"kind"`
	Data   json.RawMessage `json:"data"`
	JobOptions
	// Optional means that the job's parent runs even if this job is dead or gone.
	Optional bool       `json:"optional,omitempty"`
	Children []*FlowJob `json:"children,omitempty"`
}

// JobPlace says where a job of a declared queue belongs. Its texts are escaped.
type JobPlace struct{ Queue, Tenant, Kind string }

// ParseJobPlace reads the value of JobFollowUpHeader.
func ParseJobPlace(text string) (JobPlace, bool) {
	tokens := strings.Split(text, ".")
	if len(tokens) != 3 {
		return JobPlace{}, false
	}
	p := JobPlace{Queue: tokens[0], Tenant: tokens[1], Kind: tokens[2]}
	return p, p.IsValid()
}

// IsValid reports whether each text is one escaped token.
func (p JobPlace) IsValid() bool {
	isFilled := p.Queue != "" && p.Tenant != "" && p.Kind != ""
	return isFilled && IsJobToken(p.Queue+p.Tenant+p.Kind)
}

// Needs returns what a user needs to add a job there: the request, without the prefix of the API,
// and the job's subject.
func (p JobPlace) Needs() (request, job string) {
	names := "." + p.Tenant + "." + p.Kind
	return "JOB.USE.ADD." + QueueStreamPrefix + p.Queue + "." + QueueConsumer + names, "queue." + p.Queue + ".jobs" + names + ".*"
}

// PlacedJob is a job of a flow, with its place and the index of its parent, which is -1 for the
// root.
type PlacedJob struct {
	*FlowJob
	Place  JobPlace
	Parent int
}

// Flatten lists the jobs of a flow in a queue with an escaped name, level by level, so that the
// children of a parent stand together. It returns nil if one is missing, or they are too many.
func (r *FlowRequest) Flatten(queue string) []PlacedJob {
	list := []PlacedJob{{FlowJob: r.Job, Place: JobPlace{Queue: queue, Tenant: DefaultTenant}, Parent: -1}}
	for i := 0; i < len(list); i++ {
		j := list[i].FlowJob
		if j == nil || len(list)+len(j.Children) > MaxFlow {
			return nil
		}
		from := list[i].Place
		place := JobPlace{Queue: cmp.Or(JobToken(j.Queue), from.Queue), Tenant: cmp.Or(JobToken(j.Tenant), from.Tenant), Kind: JobToken(j.Kind)}
		list[i].Place = place
		for _, child := range j.Children {
			list = append(list, PlacedJob{FlowJob: child, Place: place, Parent: i})
		}
	}
	return list
}

// JobParent names the parent of a job.
type JobParent struct {
	Queue string `json:"queue"`
	Ref   string `json:"ref"`
}

// JobChild describes a child to its parent.
type JobChild struct {
	Queue  string          `json:"queue,omitempty"`
	Ref    string          `json:"ref,omitempty"`
	Tenant string          `json:"tenant,omitempty"`
	Kind   string          `json:"kind,omitempty"`
	State  JobState        `json:"state,omitempty"`
	Reason string          `json:"reason,omitempty"`
	Output json.RawMessage `json:"output,omitempty"`
}
