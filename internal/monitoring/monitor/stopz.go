package monitor

import (
	"errors"
	"slices"
)

// StopzOptions name the server that is to stop.
type StopzOptions struct {
	Server string `json:"server" query:"server"`
}

// Stopz is the document of /stopz: what would stop working if a server stopped now.
type Stopz struct {
	Server  string `json:"server"`
	CanStop bool   `json:"can_stop"`
	// Meta and Streams are the groups that would have no majority.
	Meta    bool        `json:"meta"`
	Streams StreamNames `json:"streams"`
	// Singles are the streams whose only replica is on the server. They do not affect CanStop.
	Singles StreamNames `json:"single_replica_streams"`
	// Silent names the other servers that have a link and do not answer.
	Silent []string `json:"silent,omitempty"`
}

// StreamNames counts streams, and names the first of them as "ACCOUNT > STREAM".
type StreamNames struct {
	Count int      `json:"count"`
	Names []string `json:"names,omitempty"`
}

// maxStreamNames keeps a Stopz within one message.
const maxStreamNames = 500

// FirstStreams sorts names, and keeps as many as a document lists.
func FirstStreams(names []string) StreamNames {
	slices.Sort(names)
	return StreamNames{len(names), names[:min(len(names), maxStreamNames)]}
}

// Stopz is the document of /stopz. It waits for the other servers.
func (m *Monitor) Stopz(opts StopzOptions) (*Stopz, error) {
	if opts.Server == "" {
		return nil, errors.New("name the server that is to stop")
	}
	return m.source().Stop(opts.Server)
}
