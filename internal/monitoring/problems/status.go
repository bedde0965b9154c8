package problems

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Status is what is wrong in a cluster.
type Status struct {
	// Status is ok, or the severity of the gravest problem.
	Status   string    `json:"status"`
	Headline string    `json:"headline"` // see Summary
	Now      time.Time `json:"now"`
	Servers  []string  `json:"servers"` // the servers that have reported
	Groups   []Group   `json:"groups"`  // the gravest first
	// Account is set if the status has only the problems of this account, and not those of servers.
	Account string `json:"account,omitempty"`
	// Notes say in sentences what the cluster does by itself, and what it will do.
	Notes []string `json:"notes,omitempty"`
	// Unknown says in sentences what the list cannot show.
	Unknown []string `json:"unknown,omitempty"`
}

// OK is Status.Status if nothing is wrong.
const OK = "ok"

// Group is all problems of one kind. Cause and Action are empty if its problems have different
// ones. So is a Cause that counts something of each problem.
type Group struct {
	Kind     Kind      `json:"kind"`
	Severity Severity  `json:"severity"`
	Rank     int       `json:"rank"` // groups with a lower rank come first
	Since    time.Time `json:"since"`
	Title    string    `json:"title"`
	Cause    string    `json:"cause,omitempty"`
	Action   string    `json:"action,omitempty"`
	Count    int       `json:"count"`
	Problems []Problem `json:"problems"` // the first of them
}

// rank orders problems: the critical ones first, and then by kind. A missing server comes before
// the problems of streams and consumers even as a warning, because it often is their cause.
func rank(kind Kind, severity Severity) int {
	_, n := kind.rules()
	if _, last := ServerSilent.rules(); severity != Critical && n > last {
		n += len(kinds) + 1
	}
	return n
}

func graver(a, b Problem) int {
	return cmp.Or(cmp.Compare(rank(a.Kind, a.Severity), rank(b.Kind, b.Severity)), cmp.Compare(a.Severity, b.Severity),
		cmp.Compare(a.Account, b.Account), cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Consumer, b.Consumer), cmp.Compare(a.Server, b.Server))
}

// Silent returns the report for a server that has a link to this one and does not answer.
func Silent(server string, now time.Time) Report {
	return Report{Problems: []Problem{{
		Kind: ServerSilent, Severity: Warning, Subject: Subject{Server: server}, Since: now, Title: "Server " + serverName(server) + " does not answer",
		Cause: "It is overloaded or suspended, or its network is.", Action: "Check its machine and its log.",
	}}}
}

// Merge joins the reports of a cluster's servers.
func Merge(reports []Report, now time.Time) Status {
	st := Status{Status: OK, Now: now.UTC(), Servers: []string{}, Groups: []Group{}, Notes: mergeNotes(reports)}
	var all []Problem
	omitted, noMajority, tooOld := map[Kind]int{}, false, tooOldServers(reports)
	// Of equal problems the first counts. A server that has returned may not know who votes by now.
	for _, r := range slices.SortedStableFunc(slices.Values(reports), func(a, b Report) int { return cmp.Compare(b.MetaIndex, a.MetaIndex) }) {
		if r.Server != "" {
			st.Servers = append(st.Servers, r.Server)
		}
		if slices.Contains(tooOld, r.Server) {
			continue // it takes its own exclusion for a failure of the cluster
		}
		all, noMajority = append(all, r.Problems...), noMajority || r.NoMajority
		for _, counts := range r.Omitted {
			for kind, n := range counts {
				omitted[kind] += n
			}
		}
	}
	slices.Sort(st.Servers)
	st.Groups = absorb(fold(distinct(all, st.Servers), omitted), noMajority)
	slices.SortStableFunc(st.Groups, func(a, b Group) int { return cmp.Compare(a.Rank, b.Rank) })
	for _, g := range st.Groups {
		if st.Status != string(Critical) {
			st.Status = string(g.Severity)
		}
	}
	if i := slices.IndexFunc(st.Groups, func(g Group) bool { return g.Kind == ServerSilent }); i >= 0 {
		st.Unknown = append(st.Unknown, "The problems of "+st.Groups[i].names(func(p *Problem) string { return serverName(p.Server) })+" are missing from this list.")
	}
	if len(tooOld) > 0 {
		st.Unknown = append(st.Unknown, "The problems of servers that are too old are missing from this list.")
	}
	if noMajority {
		st.Unknown = append(st.Unknown, "Without a majority, consumers that ran on the missing servers are not listed, and the numbers of the others may be out of date.")
	}
	st.Headline = st.Summary()
	return st
}

func tooOldServers(reports []Report) (servers []string) {
	for _, r := range reports {
		for _, p := range r.Problems {
			if p.Kind == ServerTooOld {
				servers = append(servers, p.Server)
			}
		}
	}
	return servers
}

// Summary sums up the groups in one sentence. It only counts them, so it cannot contradict them.
func (st *Status) Summary() string {
	critical := 0
	for _, g := range st.Groups {
		if g.Severity == Critical {
			critical++
		}
	}
	var parts []string
	if critical > 0 {
		parts = append(parts, counted(critical, "critical problem", "critical problems"))
	}
	if warnings := len(st.Groups) - critical; warnings > 0 {
		parts = append(parts, counted(warnings, "warning", "warnings"))
	}
	if len(parts) == 0 {
		return "Nothing needs attention."
	}
	return strings.Join(parts, " and ") + oneOr(len(st.Groups), " needs", " need") + " attention."
}

// distinct sorts problems, the gravest first, and keeps one of each. A server that has reported is
// not offline, even if another server has no link to it.
func distinct(all []Problem, reported []string) (list []Problem) {
	slices.SortStableFunc(all, graver)
	index := map[Key]int{}
	for _, p := range all {
		i, known := index[p.Key()]
		_, offline := index[Key{ServerOffline, p.Subject}]
		switch {
		case p.Kind == ServerOffline && slices.Contains(reported, p.Server), p.Kind == ServerSilent && offline:
		case !known:
			index[p.Key()], list = len(list), append(list, p)
		case p.Since.Before(list[i].Since):
			list[i].Since = p.Since
		}
	}
	return list
}

// countInCause finds a number that counts things, such as messages.
var countInCause = regexp.MustCompile(`\b\d[\d,]* (message|job|key|tenant|dead letter|schedule)`)

// fold makes one group for each kind of a sorted list.
func fold(list []Problem, omitted map[Kind]int) []Group {
	groups := []Group{}
	for _, p := range list {
		i := slices.IndexFunc(groups, func(g Group) bool { return g.Kind == p.Kind })
		if i < 0 {
			i, groups = len(groups), append(groups, Group{
				Kind: p.Kind, Severity: p.Severity, Rank: rank(p.Kind, p.Severity), Since: p.Since, Title: p.Title, Cause: p.Cause, Action: p.Action, Count: omitted[p.Kind],
			})
		}
		g := &groups[i]
		g.Count++
		if len(g.Problems) < maxListed {
			g.Problems = append(g.Problems, p)
		}
		if p.Since.Before(g.Since) {
			g.Since = p.Since
		}
		if p.Cause != g.Cause {
			g.Cause = ""
		}
		if p.Action != g.Action {
			g.Action = ""
		}
	}
	for i := range groups {
		if g := &groups[i]; g.Count > 1 {
			rules, _ := g.Kind.rules()
			if g.Problems[0].Stream != "" && countInCause.MatchString(g.Cause) {
				g.Cause = "" // it would read as the sum of all
			}
			g.Title = strings.NewReplacer("%d", number(g.Count), "%s", g.servers()).Replace(g.inUsersWords(rules.several))
		}
	}
	return groups
}

// servers names the servers of the group's problems, each once.
func (g *Group) servers() string {
	var list []string
	for i := range g.Problems {
		if name := serverName(g.Problems[i].Server); !slices.Contains(list, name) {
			list = append(list, name)
		}
	}
	if len(list) < len(g.Problems) { // then the problems that are not listed are no count of servers
		return names(list, len(list))
	}
	return names(list, g.Count)
}

func (g *Group) names(of func(*Problem) string) string {
	var list []string
	for i := range g.Problems {
		list = append(list, of(&g.Problems[i]))
	}
	return names(list, g.Count)
}

// absorb makes the streams that have stopped because servers are offline a part of that problem.
func absorb(groups []Group, noMajority bool) []Group {
	find := func(kind Kind) *Group {
		if i := slices.IndexFunc(groups, func(g Group) bool { return g.Kind == kind }); i >= 0 {
			return &groups[i]
		}
		return nil
	}
	servers := find(ServerOffline)
	if servers == nil {
		return groups
	}
	stream := func(p *Problem) string { return p.Stream }
	them := oneOr(servers.Count, "it", "them")
	if !noMajority {
		var causes []string
		if servers.Count > 1 {
			servers.Action = "Start them again, and restart no other server before."
		}
		if g := find(StreamLeaderless); g != nil {
			causes = append(causes, fmt.Sprintf("%s no majority and no leader: %s.", counted(g.Count, "stream has", "streams have"), g.names(stream)))
		}
		if g := find(StreamOffline); g != nil {
			causes = append(causes, fmt.Sprintf("%s offline, too: %s.", counted(g.Count, "stream has no other replica and is", "streams have no other replica and are"), g.names(stream)))
			servers.Action = fmt.Sprintf(`Start %s again. "nats server cluster peer-remove" would delete all messages and consumers of %s.`, them, counted(g.Count, "stream", "streams"))
		}
		if len(causes) > 0 {
			servers.Severity, servers.Cause = Critical, strings.Join(causes, " ")
		}
	}
	return slices.DeleteFunc(groups, func(g Group) bool {
		return g.Kind == StreamOffline || g.Kind == StreamLeaderless || noMajority && g.Kind == NoMetaLeader
	})
}
