package api

import (
	"bytes"
	"encoding/json"
	"time"
	"unicode/utf8"

	"weir/internal/protocol/apierr"
)

// StreamCreateRequest asks for a stream. Pedantic refuses what would otherwise
// be corrected by a default.
type StreamCreateRequest struct {
	StreamConfig
	Pedantic bool `json:"pedantic,omitempty"`
	// SetAlarms takes the place of the configuration in an update. It has an operator's changes of
	// Alarms.Set, where an empty value removes a key.
	SetAlarms map[string]string `json:"set_alarms,omitempty"`
}

// StreamInfo describes a stream.
type StreamInfo struct {
	Config     StreamConfig       `json:"config"`
	Created    time.Time          `json:"created"`
	State      StreamState        `json:"state"`
	Domain     string             `json:"domain,omitempty"`
	Cluster    *ClusterInfo       `json:"cluster,omitempty"`
	Mirror     *StreamSourceInfo  `json:"mirror,omitempty"`
	Sources    []StreamSourceInfo `json:"sources,omitempty"`
	Alternates []StreamAlternate  `json:"alternates,omitempty"`
	// Alarms is the result of Alarms.Beside.
	Alarms map[string]string `json:"alarms,omitempty"`
	// Timestamp is when the description was made.
	Timestamp time.Time `json:"ts"`
}

// StreamSourceInfo describes the progress of a mirror or source.
type StreamSourceInfo struct {
	Name     string          `json:"name"`
	External *ExternalStream `json:"external,omitempty"`
	Lag      uint64          `json:"lag"`
	// Sequence is the last sequence copied from the origin.
	Sequence uint64 `json:"seq,omitempty"`
	// Active is the time since the origin was last heard of; -1 for never.
	Active            time.Duration      `json:"active"`
	Error             *apierr.Error      `json:"error,omitempty"`
	FilterSubject     string             `json:"filter_subject,omitempty"`
	SubjectTransforms []SubjectTransform `json:"subject_transforms,omitempty"`
}

// StreamAlternate is the stream itself or one of its mirrors. Lists of them have the nearest first.
type StreamAlternate struct {
	Name    string `json:"name"`
	Domain  string `json:"domain,omitempty"`
	Cluster string `json:"cluster"`
}

// StreamCreateResponse answers a create. DidCreate is false if an equal stream already existed.
type StreamCreateResponse struct {
	Response
	*StreamInfo
	DidCreate bool `json:"did_create,omitempty"`
}

// StreamUpdateResponse answers an update and a move, and the cancel of one.
type StreamUpdateResponse struct {
	Response
	*StreamInfo
}

// StreamInfoRequest asks for more than the counts.
type StreamInfoRequest struct {
	PagedRequest
	DeletedDetails bool   `json:"deleted_details,omitempty"`
	SubjectsFilter string `json:"subjects_filter,omitempty"`
	// Count asks for the messages of a work queue that no consumer's filter matches.
	Count bool `json:"count,omitempty"`
	// Match asks how many messages a selection has.
	Match *MessageSelection `json:"match,omitempty"`
}

// MessageSelection chooses stored messages. Each field that is set narrows it.
type MessageSelection struct {
	Subjects []string `json:"subjects,omitempty"` // may have wildcards
	// The sequence is at least From, and below Before.
	From   uint64 `json:"from_seq,omitempty"`
	Before uint64 `json:"before_seq,omitempty"`
	// OlderThan is an age by the server's clock.
	OlderThan time.Duration `json:"older_than,omitempty"`
	// BeyondPerSubject leaves out so many messages of each subject. It goes only with Subjects.
	BeyondPerSubject uint64 `json:"beyond_per_subject,omitempty"`
}

// StreamInfoResponse describes a stream. Paged refers to the subjects in its state, and is zero if
// no subjects were asked for.
type StreamInfoResponse struct {
	Response
	Paged
	*StreamInfo
	AbandonedCount
	// Format is that of the stream's log, if the request has Count. compat(0.10.0): weir apply
	// --safe needs it to tell which rules hold.
	Format int `json:"format,omitempty"`
	// Matches answers the request's Match.
	Matches *uint64 `json:"matches,omitempty"`
}

// StreamNamesRequest filters by overlap with a subject.
type StreamNamesRequest struct {
	PagedRequest
	Subject string `json:"subject,omitempty"`
}

// StreamNamesResponse lists names in order.
type StreamNamesResponse struct {
	Response
	Paged
	Streams []string `json:"streams"`
}

// StreamListRequest filters by overlap with a subject.
type StreamListRequest = StreamNamesRequest

// StreamListResponse lists descriptions by name. Missing names those that did
// not answer; Offline says why a stream cannot be served by this version.
type StreamListResponse struct {
	Response
	Paged
	Streams []*StreamInfo     `json:"streams"`
	Missing []string          `json:"missing,omitempty"`
	Offline map[string]string `json:"offline,omitempty"`
}

// StreamPurgeRequest limits a purge: to a filter, below a sequence, or all but
// the last Keep. Sequence and Keep exclude each other.
type StreamPurgeRequest struct {
	Subject  string `json:"filter,omitempty"`
	Sequence uint64 `json:"seq,omitempty"`
	Keep     uint64 `json:"keep,omitempty"`
}

// StreamPurgeResponse says how many messages were removed.
type StreamPurgeResponse struct {
	SuccessResponse
	Purged uint64 `json:"purged"`
}

// StreamPeerRequest names a member by server name or peer id (peer remove and
// evacuate).
type StreamPeerRequest struct {
	Peer string `json:"peer"`
}

// LeaderStepdownRequest may say where the new leader should be.
type LeaderStepdownRequest struct {
	Placement *Placement `json:"placement,omitempty"`
}

// StreamMoveRequest moves a stream off a server (system account).
type StreamMoveRequest struct {
	Server  string   `json:"server,omitempty"`
	Cluster string   `json:"cluster,omitempty"`
	Domain  string   `json:"domain,omitempty"`
	Tags    []string `json:"tags,omitempty"`
}

// StreamSnapshotRequest asks for a backup to be sent to a subject in chunks.
type StreamSnapshotRequest struct {
	DeliverSubject string `json:"deliver_subject"`
	NoConsumers    bool   `json:"no_consumers,omitempty"`
	// ChunkSize and WindowSize are bytes; 0 takes the server's default.
	ChunkSize  int  `json:"chunk_size,omitempty"`
	WindowSize int  `json:"window_size,omitempty"`
	CheckMsgs  bool `json:"jsck,omitempty"`
}

// StreamSnapshotResponse describes the stream whose backup will be sent.
type StreamSnapshotResponse struct {
	Response
	Config *StreamConfig `json:"config,omitempty"`
	State  *StreamState  `json:"state,omitempty"`
}

// StreamRestoreRequest announces a backup.
type StreamRestoreRequest struct {
	Config StreamConfig `json:"config"`
	State  StreamState  `json:"state"`
}

// StreamRestoreResponse names the subject that takes the chunks.
type StreamRestoreResponse struct {
	Response
	DeliverSubject string `json:"deliver_subject"`
}

// SubjectList is a list of subjects, of which there may be a hundred thousand. They are read as
// parts of one string, in a fraction of the time and memory that a []string takes.
type SubjectList []string

// UnmarshalJSON accepts and refuses the same input as decoding into a []string.
func (l *SubjectList) UnmarshalJSON(data []byte) error {
	if list, ok := plainStrings(data); ok {
		*l = list
		return nil
	}
	return json.Unmarshal(data, (*[]string)(l))
}

// plainStrings reads an array of strings in which nothing is escaped. The data is valid JSON.
func plainStrings(data []byte) (list []string, ok bool) {
	if len(data) == 0 || data[0] != '[' || bytes.IndexByte(data, '\\') >= 0 || !utf8.Valid(data) {
		return nil, false
	}
	text := string(data)
	list = make([]string, 0, bytes.Count(data, []byte(`"`))/2)
	for at := 1; at < len(text); at++ {
		switch text[at] {
		case '"':
			end := at + 1
			for text[end] != '"' {
				end++
			}
			list = append(list, text[at+1:end])
			at = end
		case ' ', '\t', '\r', '\n', ',', ']':
		default:
			return nil, false
		}
	}
	return list, true
}
