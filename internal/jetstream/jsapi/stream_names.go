package jsapi

import (
	"slices"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/meta"
)

const namesPage = 1024

// streamNames answers $JS.API.STREAM.NAMES on the meta leader: a page of names,
// of all streams or of those with a subject that overlaps the given one.
func (c *call) streamNames() *apierr.Error {
	var req api.StreamNamesRequest
	if err := c.decodeOptional(&req); err != nil {
		return err
	}
	if (req.Subject == "" || subject.HasWildcard(req.Subject)) && c.movesToScanners() {
		return nil
	}
	list := c.streams(req.Subject)
	from, to, paged := page(req.Offset, len(list), namesPage)
	doc := api.StreamNamesResponse{Response: c.response(), Paged: paged} // an empty list is encoded as null
	for _, a := range list[from:to] {
		doc.Streams = append(doc.Streams, a.Name)
	}
	return c.answer(doc)
}

// streams returns the account's streams that overlap subj, sorted by name, or all streams if subj
// is empty. Streams that are being restored are left out. Streams that are being taken over from
// nats-server are included, because clients already know them.
func (c *call) streams(subj string) (list []*meta.Assignment) {
	c.node.View(func(s *meta.State) {
		if subj == "" {
			list = s.Streams(c.Account)
		} else {
			list = s.StreamsOverlapping(c.Account, subj)
		}
	})
	// Clients use this to find the one stream of a subject. Only in a cluster does nats-server
	// treat the name of a stream without subjects as its subject.
	needsSubjects := subj != "" && c.svc.cfg.Cluster == ""
	return slices.DeleteFunc(list, func(a *meta.Assignment) bool {
		return a.Restoring && !a.TakenOver() || needsSubjects && len(a.Config.Subjects) == 0
	})
}
