package configured

import (
	"cmp"
	"slices"

	"github.com/nats-io/nuid"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/state/meta"
	"weir/internal/state/stream"
)

// A stream and its consumers are created in several steps, and any time may pass between two of
// them. So a stream is created without the settings that would cost a late consumer its messages
// (api.Awaiting), and gets these settings when the consumers exist. Where possible the stream keeps
// all messages meanwhile, so that a refused consumer stops neither publishers nor other consumers.

// linkCopies tells the mirrors and sources of the file and their origins of each other.
func linkCopies(all []*streamEntry) {
	origins := map[Name]*origin{}
	for _, e := range all {
		for _, from := range stream.Origins(&e.file) {
			if from != nil && from.External == nil {
				name := Name{Account: e.name.Account, Stream: from.Name}
				o := cmp.Or(origins[name], &origin{name: name})
				origins[name], o.copies, e.origins = o, append(o.copies, e), append(e.origins, o)
			}
		}
	}
	for _, e := range all {
		if o := origins[e.name]; o != nil {
			o.entry, e.copies = e, o.copies
		}
	}
}

// mustAwait returns the settings that have to wait for a consumer or a copy that has not existed
// yet. A copy only has to exist, because the change to interest retention creates its consumer.
func (e *streamEntry) mustAwait() (w api.Awaiting) {
	isInterest := e.file.Retention == api.InterestRetention
	// A work queue deletes a copied message unless it has a worker for that message.
	isCopiedQueue := e.file.Retention == api.WorkQueueRetention && len(e.copies) > 0
	w.Interest = isInterest && slices.ContainsFunc(e.copies, func(c *streamEntry) bool { return !c.seen })
	for _, c := range e.consumers {
		if !c.seen {
			w.Interest = isInterest
			w.Messages = w.Messages || isCopiedQueue || slices.Contains(skipsBacklog, c.file.DeliverPolicy)
		}
	}
	return w
}

// skipsBacklog lists the policies with which a consumer's start depends on when it is created.
var skipsBacklog = []api.DeliverPolicy{api.DeliverNew, api.DeliverLast, api.DeliverLastPerSubject}

// finish gives a stream the settings that no longer have to wait. It leaves a stream alone that was
// created again, because the consumers that this plan has seen were those of its predecessor.
func (r *round) finish(e *streamEntry) {
	e.awaiting = api.Awaiting{}
	a := r.assignment(e)
	if a == nil || a.Restoring || a.Config == nil {
		return
	}
	e.awaiting = a.Config.Awaiting()
	must := e.mustAwait()
	must.Messages = must.Messages || e.awaiting.Messages && e.invalid == nil && r.awaitsReader(e)
	left := api.Awaiting{Interest: e.awaiting.Interest && must.Interest, Messages: e.awaiting.Messages && must.Messages}
	if left == e.awaiting || a.Created != e.created || e.invalid != nil || r.silent {
		return
	}
	next := a.Config.WithAwaiting(left)
	if e.file.Retention != api.InterestRetention { // the file may have been corrected meanwhile
		next.Retention = a.Config.Retention
	}
	switch done, err := r.update(a, &next); {
	case done:
		e.awaiting = left
		r.created.Add(1)
	case err != nil && r.ctx.Err() == nil:
		r.cfg.Logger.Warnf("%s of the configuration cannot be finished: %v. The server keeps trying", e.name, err)
	}
}

// update changes a stream unless it has changed since the assignment a, and waits until its leader
// has applied the change. The API has no such condition, so a request could undo a user's update.
func (r *round) update(a *meta.Assignment, next *api.StreamConfig) (done bool, err error) {
	acc := r.cfg.Accounts.Account(a.Account)
	if acc == nil { // a reload is removing it
		return false, nil
	}
	origin := &meta.Origin{
		Node: r.cfg.Node.ID(), Subject: api.Prefix + "STREAM.UPDATE." + a.Name, Reply: "_INBOX." + nuid.Next(),
		Client: base.JSON(api.ClientInfo{Account: a.Account, Name: clientName, Kind: clientKind}),
	}
	answered := make(chan struct{}, 1)
	sub, err := r.cfg.Router.Subscribe(acc, origin.Reply, "", func(*router.Sub, router.Source, *router.Msg) { base.Wake(answered) }, router.SubOptions{})
	if err != nil {
		return false, err
	}
	defer r.cfg.Router.Unsubscribe(sub)
	ctx, cancel := r.within(requestTime)
	defer cancel()
	result, err := r.cfg.Node.Meta().Propose(ctx, &meta.StreamUpdate{
		Account: a.Account, Name: a.Name, Config: base.JSON(next), IfRevision: a.Revision, Preferred: a.Preferred, Request: origin,
	})
	if err != nil || result.Err != nil || result.Stale {
		r.silent = err != nil
		return false, cmp.Or(err, asError(result.Err))
	}
	select {
	case <-answered:
	case <-ctx.Done(): // the stream's next leader applies the change
	}
	return true, nil
}

// meanwhile says what waits while one of the stream's consumers is missing, or returns "".
func (e *streamEntry) meanwhile() string {
	switch {
	case e.awaiting.Messages:
		return "Stream " + e.name.Stream + " takes no messages until its consumers exist."
	case e.awaiting.Interest:
		return "Stream " + e.name.Stream + " has limits retention until its consumers exist."
	}
	return ""
}

// Unfinished returns the streams that have taken no messages since their creation, for longer than
// a round. Their wait outlasts their block in the file, because its end could empty a work queue.
func (s *Service) Unfinished() (list []Name) {
	before := s.cfg.Clock.Now().Add(-lastPause).UnixNano()
	s.cfg.Node.View(func(m *meta.State) {
		m.All(func(a *meta.Assignment) bool {
			if a.Config != nil && a.Config.Awaiting().Messages && a.Created < before {
				list = append(list, Name{Account: a.Account, Stream: a.Name})
			}
			return true
		})
	})
	return list
}
