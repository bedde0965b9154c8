package api

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// BackupsRestoreRequest asks to restore streams that have backups in the bucket and do not exist.
// The zero value asks for the latest backups of all such streams. Only the system account may set
// Account; if it leaves Account empty, the request covers all accounts.
type BackupsRestoreRequest struct {
	Account string   `json:"account,omitempty"`
	Streams []string `json:"streams,omitempty"`
	// Before asks for the last backups made before this time.
	Before *time.Time `json:"before,omitempty"`
	// As is the name of a copy that is made of the one stream that the request names.
	As string `json:"as,omitempty"`
	// Cluster selects the cluster that wrote the backups, by its id or a prefix of the id.
	Cluster string `json:"cluster,omitempty"`
	// SkipDamaged leaves out the messages of objects that cannot be read.
	SkipDamaged bool `json:"skip_damaged,omitempty"`
	// AllowUnencrypted accepts backups that were written without the key of the servers. Everyone
	// who can write to the bucket can make such backups, so only the system account may set it.
	AllowUnencrypted bool `json:"allow_unencrypted,omitempty"`
}

// Check refuses a request with names that no stream can have.
func (r *BackupsRestoreRequest) Check() error {
	for _, name := range r.Streams {
		if err := CheckName("a stream", name); err != nil {
			return err
		}
	}
	switch {
	case r.Cluster != "" && CheckName("", r.Cluster) != nil:
		return fmt.Errorf("%.80q cannot be the id of a cluster", r.Cluster)
	case r.As == "":
		return nil
	case len(r.Streams) != 1:
		return errors.New("a copy (--as NAME) needs the name of one stream")
	}
	return CheckName("the copy", r.As)
}

// CheckName refuses a name that no stream or consumer can have. All other names are safe as one
// token of a subject. The error refers to the name's owner by the text owner.
func CheckName(owner, name string) error {
	const maxLength = 255
	if name == "" || len(name) > maxLength || strings.ContainsAny(name, ".*>/\\ \t\r\n\f") {
		return fmt.Errorf("%.80q cannot be the name of %s: a name has 1 to %d bytes, and no white space, dots, wildcards or slashes", name, owner, maxLength)
	}
	return nil
}

// BackupsRestoreResponse is one of the replies to a BackupsRestoreRequest. One reply is sent for
// each finished stream, and progress replies every few seconds in between. The last reply has Done
// or an error.
type BackupsRestoreResponse struct {
	Response
	Server string `json:"server,omitempty"` // the server that does the work
	Total  int    `json:"total"`            // streams in the bucket that were asked for
	// Deleted counts further streams, not included in Total, that were deleted on purpose rather
	// than lost. They are restored only by a request that names them.
	Deleted int `json:"deleted,omitempty"`
	// Restored, Existing and Failed count the finished streams by their outcome.
	Restored int `json:"restored"`
	Existing int `json:"existing"`
	Failed   int `json:"failed"`
	// Stream is the stream that this reply is about. It is nil in a progress reply.
	Stream  *RestoredStream  `json:"stream,omitempty"`
	Running []RestoredStream `json:"running,omitempty"`
	Done    bool             `json:"done,omitempty"`
}

// RestoredStream describes a stream that is being restored, or was restored, from the bucket. For a
// stream that already exists, only the names and Existing are set.
type RestoredStream struct {
	Account string `json:"account"`
	Name    string `json:"name"`
	// Time is the time of the backup.
	Time     time.Time `json:"time,omitzero"`
	Messages uint64    `json:"messages,omitempty"`
	// Sent is how many of the messages were sent to the stream's leader, and Bytes their size,
	// compressed.
	Sent     uint64 `json:"sent,omitempty"`
	Bytes    int64  `json:"bytes,omitempty"`
	Existing bool   `json:"existing,omitempty"`
	// MaxAge is the stream's max_age in nanoseconds. It is set if it makes messages of the backup
	// expire.
	MaxAge time.Duration `json:"max_age,omitempty"`
	// HadReplicas is the original number of replicas. It is set if the stream now has only
	// Replicas, because there are too few servers.
	Replicas    int `json:"replicas,omitempty"`
	HadReplicas int `json:"had_replicas,omitempty"`
	// Cluster is the id of the cluster that wrote the backup, if that is not this cluster.
	Cluster string `json:"cluster,omitempty"`
	// Skipped counts the messages that were left out, as their objects cannot be read.
	Skipped uint64 `json:"skipped,omitempty"`
	// Notes are sentences for the user to read.
	Notes []string `json:"notes,omitempty"`
	// Error is why the stream could not be restored.
	Error string `json:"error,omitempty"`
}

// BackupsSaveRequest asks for immediate backups. The client repeats the request until no stream is
// pending. Only the system account may set Account; if it leaves Account empty, the request covers
// all accounts.
type BackupsSaveRequest struct {
	Account string   `json:"account,omitempty"`
	Streams []string `json:"streams,omitempty"`
	// Waited is the time in nanoseconds since the client first asked. Only backups that began
	// within that time count.
	Waited time.Duration `json:"waited,omitempty"`
}

// BackupsSaveResponse counts the streams of a BackupsSaveRequest.
type BackupsSaveResponse struct {
	Response
	Saved int `json:"saved"`
	// Pending counts the streams that are being saved. Unled counts the streams that at present
	// have no leader to save them.
	Pending int `json:"pending"`
	Unled   int `json:"unled"`
	Failed  int `json:"failed"`
	// InMemory counts the memory streams, which are never saved.
	InMemory int `json:"in_memory,omitempty"`
	// Unsaved lists the first few streams that count as Unled or Failed.
	Unsaved []UnsavedStream `json:"unsaved,omitempty"`
}

// UnsavedStream says why a stream is not saved.
type UnsavedStream struct {
	Account string `json:"account"`
	Name    string `json:"name"`
	Error   string `json:"error"`
}
