package console

import (
	"encoding/json"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
)

// roster lists the servers that answer requests to all servers. From it the console knows when the
// last answer has arrived, and which servers are missing. The server knows its own cluster and
// meta group. Other clusters and leaf nodes are known only by their earlier answers.
type roster struct {
	clock   base.Clock
	known   func() map[string]bool // see Options.Known
	removed func(name string) bool

	mu      sync.Mutex
	servers map[string]*serverSeen // by id
	// full is when a request last waited for servers that are new, slow or gone. For fullEvery
	// after that, requests do not wait for such servers.
	full time.Time
}

type serverSeen struct {
	serverIdentity
	last    time.Time // the time of its last answer
	missing bool      // it did not answer the last request in time
}

// serverIdentity identifies the server that sent an answer.
type serverIdentity struct {
	ID        string `json:"id"`
	Name      string `json:"name"`
	Cluster   string `json:"cluster"`
	JetStream bool   `json:"jetstream"`
}

// members are the names of the servers of a cluster's meta group.
type members map[string]bool

const (
	// settleTime is the time without a further answer after which the list of servers counts as
	// complete.
	settleTime = 250 * time.Millisecond
	// lateTime is how long to wait for other servers once all known servers have answered.
	lateTime  = 5 * time.Millisecond
	fullEvery = 15 * time.Second
	// missedTime is how long a server that no longer answers is reported as missing.
	missedTime = 10 * time.Minute
)

// rollCall tracks which servers answer one request.
type rollCall struct {
	roster   *roster
	known    map[string]bool
	expected []string                  // the ids of the servers to wait for, besides the linked ones
	here     map[string]serverIdentity // by id
	names    map[string]bool           // of the servers in here
	full     bool
	// clusters holds the members of each cluster that an answer describes, as the documents of
	// /varz do. A server that was removed from its cluster is not missing.
	clusters map[string]members
}

func (s *roster) begin() *rollCall {
	r := &rollCall{roster: s, known: s.known(), here: map[string]serverIdentity{}, names: map[string]bool{}, clusters: map[string]members{}}
	s.mu.Lock()
	defer s.mu.Unlock()
	r.full = len(s.servers) == 0 || s.clock.Now().Sub(s.full) >= fullEvery
	if r.full {
		s.full = s.clock.Now()
	}
	for id, x := range s.servers {
		if _, known := r.known[x.Name]; !known && (!x.missing || r.full) {
			r.expected = append(r.expected, id)
		}
	}
	return r
}

// answered notes who sent an answer, and returns how long to wait for the next one.
func (r *rollCall) answered(answer []byte) time.Duration {
	var from struct {
		Server serverIdentity `json:"server"`
		Data   struct {
			JetStream struct {
				Meta *metaGroup `json:"meta"`
			} `json:"jetstream"`
		} `json:"data"`
	}
	if json.Unmarshal(answer, &from) == nil {
		r.here[from.Server.ID], r.names[from.Server.Name] = from.Server, true
		r.note(from.Server.Cluster, from.Data.JetStream.Meta)
	}
	for name, linked := range r.known {
		if linked && !r.names[name] {
			return patience
		}
	}
	for _, id := range r.expected {
		if _, ok := r.here[id]; !ok {
			return patience
		}
	}
	if r.full {
		return settleTime
	}
	return lateTime
}

// metaGroup is a meta group as one of its servers describes it.
type metaGroup struct {
	Leader   string `json:"leader"`
	Replicas []struct {
		Name string `json:"name"`
	} `json:"replicas"`
}

// note adds the members of the meta group that a server reports. The list counts only while the
// group has a leader.
func (r *rollCall) note(cluster string, group *metaGroup) {
	if group == nil || group.Leader == "" {
		return
	}
	if r.clusters[cluster] == nil {
		r.clusters[cluster] = members{}
	}
	r.clusters[cluster][group.Leader] = true
	for _, p := range group.Replicas {
		r.clusters[cluster][p.Name] = true
	}
}

// wasRemoved reports whether a server is no member of its cluster any more.
func (r *rollCall) wasRemoved(x *serverSeen) bool {
	group := r.clusters[x.Cluster]
	return r.roster.removed(x.Name) || x.JetStream && group != nil && !group[x.Name]
}

// end returns the names of the servers that should have answered and have not.
func (r *rollCall) end() (missing []string) {
	s := r.roster
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.clock.Now()
	if s.servers == nil {
		s.servers = map[string]*serverSeen{}
	}
	for id, server := range r.here {
		s.servers[id] = &serverSeen{serverIdentity: server, last: now}
	}
	for id, x := range s.servers {
		if _, ok := r.here[id]; ok {
			continue
		}
		// A restarted server has a new id.
		if r.names[x.Name] || now.Sub(x.last) > missedTime || r.wasRemoved(x) {
			delete(s.servers, id)
			continue
		}
		x.missing = x.missing || slices.Contains(r.expected, id)
		if x.missing {
			missing = append(missing, x.Name)
		}
	}
	for name := range r.known {
		if !r.names[name] {
			missing = append(missing, name)
		}
	}
	slices.Sort(missing)
	return slices.Compact(missing)
}
