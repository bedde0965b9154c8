package router

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"weir/internal/auth/account"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
)

// A request about jobs makes the server write and read for its sender. So it needs the right to
// publish the jobs and results that it stores, and a worker's request needs the right to pull. The
// other subjects of a declared queue follow from its name, which the request's subject has, so only
// a deny rule keeps them from the sender. An operator's queue may name any prefixes, and needs the
// rights for them. Which of all this a request uses depends on what it finds, so each missing right
// only becomes a mark, which package jetstream/jobs reads.

// impliedByJobs adds what a request, named without its prefix, may reach in acc.
func (r *Router) impliedByJobs(list []Implied, acc *account.Account, prefix, request string, m *Msg) []Implied {
	rest, ok := strings.CutPrefix(request, "JOB.")
	if !ok {
		return list
	}
	tokens := strings.Split(rest, ".") // role, verb, stream, consumer, and perhaps tenant and kind
	if len(tokens) < 4 {
		return list
	}
	role, verb, stream, consumer := tokens[0], tokens[1], tokens[2], tokens[3]
	layout, ok := api.LayoutOf(stream, m.Header)
	if !ok {
		return list // the request is refused
	}
	own := Included
	if layout.Name != "" {
		own = Undenied
	}
	add := func(use Use, field, pattern string) {
		list = append(list, Implied{Subject: pattern, Use: use, field: field})
	}
	addRecords := func() {
		add(own, api.WriteRecordsField, layout.Tracked+".>")
		if names := api.NamesInRef(m.Payload); names != "" {
			add(own, api.WriteNamedRecordsField, layout.Tracked+"."+names+".>")
		}
	}
	if verb == "DECLARE" && layout.Name != "" {
		all := "queue." + layout.Name + ".>"
		list = append(list, Implied{Subject: all, Use: Captured, field: api.SubjectsField, api: prefix, isOwn: true})
	}
	if verb == "OPEN" || verb == "DECLARE" {
		add(Heard, api.CancelsField, "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED."+stream+"."+consumer)
	}
	for _, place := range placesOf(verb, layout, m) {
		list = impliedByPlace(list, prefix, place)
	}
	if verb == "DEAD" || verb == "CHILDREN" {
		list = append(list, Implied{Subject: stream, Use: Equivalents, api: prefix})
	}
	switch {
	case verb == "FLOW":
	case len(tokens) == 6:
		names := "." + tokens[4] + "." + tokens[5]
		add(Included, api.SharedSubjectField, layout.Jobs+names)
		if verb == "REPEAT" {
			add(own, api.LaterField, layout.Later+"."+tokens[4]+".*")
			break
		}
		add(Included, api.OwnSubjectField, layout.Jobs+names+".*")
		add(own, api.LaterField, layout.Later+names+".*")
		add(own, api.WriteRecordsField, layout.Tracked+names+".>")
	case role == "USE":
		add(Included, api.WorkField, prefix+"CONSUMER.MSG.NEXT."+stream+"."+consumer)
		add(Undenied, api.WorkField, api.AckPrefix+stream+"."+consumer+".>")
		addRecords()
		if result, _ := wire.GetHeader(m.Header, api.JobResultHeader); subject.ValidLiteral(string(result)) {
			add(Included, api.ResultField, string(result))
		}
	default:
		addRecords()
		if layout.Name == "" {
			add(Included, api.ReadRecordsField, prefix+api.GetMessage+"."+r.recordsOf(acc, layout))
		}
		list = append(list, Implied{Subject: stream, Use: Equivalents, api: prefix})
	}
	return list
}

// recordsOf returns the stream with the records of a queue, or a wildcard if its name is not known.
func (r *Router) recordsOf(acc *account.Account, layout api.JobLayout) string {
	records, _ := r.streamAt(place{acc, layout.Tracked + ".t.k.~.~id.end"})
	if records == "" || isStream(records) {
		return "*"
	}
	return records
}

// impliedByPlace adds what a request would need that adds a job by itself.
func impliedByPlace(list []Implied, prefix string, p api.JobPlace) []Implied {
	request, job := p.Needs()
	queue := "queue." + p.Queue
	names := "." + p.Tenant + "." + p.Kind
	return append(list,
		Implied{Subject: prefix + request, Use: Included, field: request},
		Implied{Subject: job, Use: Included, field: job},
		Implied{Subject: queue + ".later" + names + ".*", Use: Undenied, field: job},
		Implied{Subject: queue + ".tracked" + names + ".>", Use: Undenied, field: job},
	)
}

// placesOf returns where a flow or a follow-up adds jobs. A request that is invalid is refused
// later.
func placesOf(verb string, layout api.JobLayout, m *Msg) []api.JobPlace {
	if verb == "END" {
		text, _ := wire.GetHeader(m.Header, api.JobFollowUpHeader)
		if place, ok := api.ParseJobPlace(string(text)); ok {
			return []api.JobPlace{place}
		}
	}
	var flow api.FlowRequest
	if verb != "FLOW" || json.Unmarshal(m.Payload, &flow) != nil {
		return nil
	}
	places := map[api.JobPlace]bool{}
	for _, job := range flow.Flatten(layout.Name) {
		if job.Place.IsValid() {
			places[job.Place] = true
		}
	}
	return slices.Collect(maps.Keys(places))
}

// markEquivalents marks the requests about a queue's streams that a deny rule covers. The server of
// the sender may not know the names of these streams, so each mark has the name in the rule.
func (r *Router) markEquivalents(acc *account.Account, p *account.Permissions, i *Implied, m *Msg) {
	for _, request := range api.JobEquivalents(i.Subject) {
		pattern := i.api + request + ".*"
		for _, form := range []string{pattern, r.WithoutDomain(acc, pattern)} {
			p.HasDenyRule(func(rule string) bool {
				if subject.Overlap(rule, form) {
					name := strings.ReplaceAll(rule[strings.LastIndexByte(rule, '.')+1:], ">", "*")
					m.Header = wire.AppendHeader(m.Header, api.ForbiddenHeader, request+"."+name)
				}
				return false
			})
		}
	}
}
