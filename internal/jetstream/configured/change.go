package configured

import (
	"fmt"
	"strings"

	"weir/internal/base"
	"weir/internal/config"
)

// Name names a stream, or a consumer if Consumer is set.
type Name struct {
	Account  string `json:"-"`
	Stream   string `json:"stream"`
	Consumer string `json:"consumer,omitempty"`
}

func (n Name) String() string {
	if n.Consumer == "" {
		return fmt.Sprintf("Stream %s > %s", n.Account, n.Stream)
	}
	return fmt.Sprintf("Consumer %s > %s > %s", n.Account, n.Stream, n.Consumer)
}

// Reason says why a stream or consumer is missing, as a part of a sentence.
type Reason string

// The reasons. The first two apply to consumers, too.
const (
	Refused        Reason = "the server cannot create it"
	Deleted        Reason = "it was deleted"
	NotTakenOver   Reason = "nats-server may have a stream of this name that was not taken over"
	ReadOnly       Reason = "the backups are read_only, as during a restore"
	Saved          Reason = "the backups have a stream of this name"
	SubjectsSaved  Reason = "the backups have another stream with its subjects"
	BackupsUnknown Reason = "the backups cannot be read, and may have a stream of this name"
)

// Obstacle says why a stream or consumer is missing.
type Obstacle struct {
	Missing Reason
	Err     error // the error behind Missing, or nil
}

// Size is what a stream holds.
type Size struct {
	Messages uint64 `json:"messages"`
	Bytes    uint64 `json:"bytes"`
}

// Now is a text to append to a warning. It is empty for nil.
func (s *Size) Now() string {
	if s == nil {
		return ""
	}
	return fmt.Sprintf("; the stream has %s, %s", base.Counted(int(s.Messages), "message"), base.Size(int64(s.Bytes)))
}

// Request is a request to the JetStream API.
type Request struct {
	Subject string `json:"subject"`
	Body    string `json:"body"`
}

// Change is a stream, bucket or consumer that is not as the file says.
type Change struct {
	Name
	Title   string `json:"title"` // such as "stream ORDERS"
	Creates bool   `json:"creates"`
	// Differences has the named settings if the change creates. It is empty if the settings in the
	// file are not known.
	Differences []Difference `json:"differences,omitempty"`
	// Refused says why the change cannot be made.
	Refused  string `json:"refused,omitempty"`
	Size     *Size  `json:"size,omitempty"` // that of the stream
	Obstacle `json:"-"`
	// Remedy creates or updates it in one request. It is empty if the API would refuse it, or if
	// only unnamed settings differ.
	Remedy Request `json:"-"`

	pos        config.Pos
	forLetters bool // Refused is about its dead letters
}

// refuse keeps the first of the reasons against a change. err may be nil.
func (c *Change) refuse(err error) {
	if err != nil && c.Refused == "" {
		c.Refused = err.Error()
	}
}

// changes reports whether a request creates or updates it.
func (c *Change) changes() bool { return c.Remedy != Request{} }

func (c *Change) isListed() bool { return c.Creates || c.Refused != "" || len(c.Differences) > 0 }

// differencesOf returns the differences that the step of a phase removes.
func (c *Change) differencesOf(when phase) (list []Difference) {
	for _, d := range c.Differences {
		if d.phase == when && !d.Unnamed {
			list = append(list, d)
		}
	}
	return list
}

func (c *Change) String() string {
	switch {
	case c.Creates && c.Err != nil:
		return fmt.Sprintf("%s of the configuration is missing, because %s: %v", c.Name, c.Missing, c.Err)
	case c.Creates:
		return fmt.Sprintf("%s of the configuration is missing, because %s", c.Name, c.Missing)
	case len(c.Differences) == 0:
		return fmt.Sprintf("%s cannot be compared with the configuration: %v", c.Name, c.Refused)
	}
	var texts []string
	for _, d := range c.Differences {
		texts = append(texts, d.String())
	}
	return fmt.Sprintf("%s differs from the configuration, and stays as it is: %s", c.Name, strings.Join(texts, "; "))
}

// String says what the step does, as in "change stream S: max_age (can delete messages)".
func (s *Step) String() string {
	text := "create " + s.Title
	if len(s.Settings) > 0 {
		text = "change " + s.Title + ": " + strings.Join(s.Settings, ", ")
	}
	if s.Deletes != "" {
		text += " (" + s.Deletes + s.Size.Now() + ")"
	}
	if len(s.After) > 0 && !s.DeletesMessages() {
		text += ", after the start of " + strings.Join(s.After, " and ")
	} else if len(s.After) > 0 {
		text += ", after the catch-up of " + strings.Join(s.After, " and ")
	}
	return text
}
