package router

import (
	"crypto/rand"
	"slices"

	"weir/internal/auth/account"
)

// ServeImports enables the imports of accounts. Call it once, before the first message, and call
// UpdateImports after accounts were added or changed.
func (r *Router) ServeImports(accounts []*account.Account, env ImportEnv) error {
	r.importing = &importing{
		env: env, secret: []byte(rand.Text()), services: make(map[*account.Account][]*Sub), answers: make(map[*account.Account]bool),
		mapped: make(map[string][]string), importers: make(map[string]*account.Account),
	}
	r.importing.replies.init(env.Clock)
	r.importing.pulls = pullInboxes{router: r, all: make(map[inbox][]*pullInbox), prefix: replyPrefix + token() + "."}
	return r.UpdateImports(accounts)
}

// UpdateImports applies the current imports and mappings of the accounts. Imports that did not
// change keep working without a gap.
func (r *Router) UpdateImports(accounts []*account.Account) error {
	im := r.importing
	im.mu.Lock()
	defer im.mu.Unlock()
	defer r.claims.changes.Add(1)
	for _, acc := range accounts {
		if err := r.updateServices(acc); err != nil {
			return err
		}
		r.updateStreams(acc)
		r.updateMappings(acc)
		if acc.HasAliases() {
			r.subsOf(acc).aliased.Store(acc)
		} else {
			r.subsOf(acc).aliased.Store(nil)
		}
	}
	return nil
}

// updateServices subscribes to the subjects of imported services, and unsubscribes from others.
// The caller holds importing.mu.
func (r *Router) updateServices(acc *account.Account) error {
	wanted := slices.Clone(acc.ServiceImports())
	var kept []*Sub
	for _, s := range r.importing.services[acc] {
		if i := slices.IndexFunc(wanted, func(im *account.ServiceImport) bool { return im.Same(s.service) }); i >= 0 {
			wanted = slices.Delete(wanted, i, i+1)
			kept = append(kept, s)
		} else {
			r.Unsubscribe(s)
			r.Withdraw(acc.Name(), s.Subject)
		}
	}
	for _, im := range wanted {
		s := &Sub{Subject: im.Mapping.From(), local: true, service: im}
		if err := r.listenToAnswers(acc, im.From); err != nil {
			return err
		}
		if err := r.insert(acc, s); err != nil {
			return err
		}
		r.Announce(acc.Name(), s.Subject)
		kept = append(kept, s)
	}
	if len(kept) == 0 && len(r.importing.services[acc]) == 0 {
		return nil
	}
	r.importing.services[acc] = kept
	subjects := make([]string, len(kept))
	for i, s := range kept {
		subjects[i] = s.Subject
	}
	r.subsOf(acc).services.Store(&subjects)
	return nil
}

// listenToAnswers subscribes to the reply subjects that requests between accounts get.
func (r *Router) listenToAnswers(accounts ...*account.Account) error {
	for _, acc := range accounts {
		if r.importing.answers[acc] {
			continue
		}
		if err := r.insert(acc, &Sub{Subject: r.importing.replies.prefix + ">", handler: r.forwardAnswer, answers: true}); err != nil {
			return err
		}
		r.importing.answers[acc] = true
	}
	return nil
}

// updateStreams adjusts the shadows of the account's subscriptions to its current stream imports.
func (r *Router) updateStreams(acc *account.Account) {
	r.interestMu.Lock()
	defer r.interestMu.Unlock()
	var subs []*Sub
	r.subsOf(acc).local.All(func(_, _ string, s *Sub) bool {
		if !s.local && s.of == nil && s.acc != nil && (len(s.shadows) > 0 || len(acc.StreamImports()) > 0) {
			subs = append(subs, s)
		}
		return true
	})
	for _, s := range subs {
		r.updateShadowsLocked(s)
	}
	r.updatePeerImportsLocked(acc)
}

func (r *Router) updateShadowsLocked(s *Sub) {
	old := s.shadows
	s.shadows = nil
	for _, im := range s.acc.StreamImports() {
		origin, ok := im.Mapping.Origin(s.Subject)
		if !ok {
			continue
		}
		same := func(shadow *Sub) bool { return shadow.Subject == origin && shadow.stream.Same(im) }
		if i := slices.IndexFunc(old, same); i >= 0 {
			s.shadows = append(s.shadows, old[i])
			old = slices.Delete(old, i, i+1)
		} else {
			r.addShadowLocked(s, im, origin)
		}
	}
	for _, shadow := range old {
		r.removeShadowLocked(shadow)
	}
}
