package configured

import (
	"fmt"
	"strings"
)

// Name names a stream, or a consumer if Consumer is set.
type Name struct{ Account, Stream, Consumer string }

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

// Request is a request to the JetStream API.
type Request struct{ Subject, Body string }

// Finding is a stream or consumer that is missing, or is not as the configuration says.
type Finding struct {
	Name
	Missing Reason // empty if it exists
	// Differences has each key that differs. It is empty if Err prevents a comparison.
	Differences []Difference
	// Err is the error behind Missing, or the reason why no update can apply the differences.
	Err error
	// Meanwhile is a sentence about a stream that waits for the missing one, or empty.
	Meanwhile string
	// Remedy creates or updates it. It is empty if the API would refuse it, or if only unnamed
	// settings differ.
	Remedy Request
}

// Texts describes the differences.
func (f *Finding) Texts() (list []string) {
	for _, d := range f.Differences {
		list = append(list, d.String())
	}
	return list
}

func (f *Finding) String() string {
	switch {
	case f.Missing == "" && len(f.Differences) == 0:
		return fmt.Sprintf("%s cannot be compared with the configuration: %v", f.Name, f.Err)
	case f.Missing == "":
		return fmt.Sprintf("%s differs from the configuration, and stays as it is: %s", f.Name, strings.Join(f.Texts(), "; "))
	case f.Err != nil:
		return fmt.Sprintf("%s of the configuration is missing, because %s: %v", f.Name, f.Missing, f.Err)
	}
	return fmt.Sprintf("%s of the configuration is missing, because %s", f.Name, f.Missing)
}
