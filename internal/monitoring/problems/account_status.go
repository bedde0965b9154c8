package problems

import (
	"fmt"
	"slices"
	"time"
)

// AccountFacts say how an account depends on the servers.
type AccountFacts struct {
	// InFile means that the configuration declares streams of the account, or has no accounts.
	InFile  bool
	Streams []Placement
}

// Placement names the servers that have the replicas of a stream.
type Placement struct {
	Stream  string
	Servers []string
}

// MergeFor is Merge for the users of an account. They do not see the problems of servers, so it
// tells them what those problems mean for their streams. It calls facts only if there are any.
func MergeFor(account string, reports []Report, facts func() AccountFacts, now time.Time) Status {
	var own, ofServers []Report
	for _, r := range reports {
		own, ofServers = append(own, r.Of([]string{account}, false)), append(ofServers, r.Of(nil, true))
	}
	servers := Merge(ofServers, now)
	if len(servers.Groups) > 0 {
		own = append(own, consequences(account, facts(), servers.Groups, own))
	}
	st := Merge(own, now)
	st.Account = account
	if slices.ContainsFunc(servers.Groups, func(g Group) bool { return g.Kind == ServerSilent }) {
		st.Unknown = append(st.Unknown, "Not all servers have answered, so this list may be incomplete.")
	}
	return st
}

const askOperator = "Tell the operator. The monitoring port and users of the system account see the cause."

// consequences returns the problems of an account that follow from those of the servers. It leaves
// out the streams that the account's own reports list as stopped.
func consequences(account string, f AccountFacts, ofServers []Group, own []Report) (r Report) {
	missing, stopped, listed := map[string]time.Time{}, map[string]bool{}, listing{}
	for _, g := range ofServers {
		for _, p := range g.Problems {
			p.Detail = ""
			switch {
			case p.Kind == ServerOffline, p.Kind == ServerSilent, p.Kind == ServerTooOld:
				missing[p.Server] = p.Since
			case p.Kind == ReloadFailed && f.InFile:
				r.Problems = append(r.Problems, p)
			case p.Kind == NoMetaLeader && (f.InFile || len(f.Streams) > 0):
				p.Severity, p.Action = Warning, askOperator // streams that have a leader keep working
				r.Problems = append(r.Problems, p)
			}
		}
	}
	for _, report := range own {
		for _, p := range report.Problems {
			if p.Kind == StreamLost || p.Kind == StreamOffline || p.Kind == StreamLeaderless {
				stopped[p.Stream] = true
			}
		}
	}
	for _, st := range f.Streams {
		away := slices.DeleteFunc(slices.Clone(st.Servers), func(name string) bool { return missing[name].IsZero() })
		if len(away) > 0 && !stopped[st.Stream] {
			r.add(listed, ReplicasOffline, account, func() Problem { return st.lacking(account, away, missing[away[0]]) })
		}
	}
	return r
}

func (st Placement) lacking(account string, away []string, since time.Time) Problem {
	p := Problem{
		Kind: ReplicasOffline, Severity: Warning, Subject: Subject{Account: account, Stream: st.Stream}, Since: since, Action: askOperator,
		Title: fmt.Sprintf("Stream %s lacks %d of %s", st.Stream, len(away), counted(len(st.Servers), "replica", "replicas")),
		Cause: counted(len(away), "server", "servers") + " cannot be reached.",
	}
	if 2*len(away) >= len(st.Servers) {
		p.Severity, p.Cause = Critical, p.Cause+" Without a majority, a stream stores no messages."
	}
	return p
}
