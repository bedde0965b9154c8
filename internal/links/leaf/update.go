package leaf

import (
	"maps"
	"slices"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/links/textlink"
)

// Update applies the remotes of the current configuration. It dials new remotes and closes removed
// or disabled remotes. A remote whose compression has changed is dialled again. Changed TLS
// settings apply from a remote's next dial.
func (s *Server) Update() {
	wanted := s.cfg.Settings().Remotes
	s.mu.Lock()
	defer s.mu.Unlock()
	known := map[string]bool{}
	s.remotes = slices.DeleteFunc(s.remotes, func(r *remote) bool {
		i := slices.IndexFunc(wanted, func(c config.LeafRemote) bool { return c.Identity() == r.conf.Identity() })
		if i < 0 || wanted[i].Disabled || wanted[i].Compression.Mode != r.conf.Compression.Mode {
			s.leaveLocked(r)
			return true
		}
		r.tls.Update(wanted[i].TLS)
		s.endUnpinnedLocked(r)
		known[r.conf.Identity()] = true
		return false
	})
	for i := range wanted {
		if !known[wanted[i].Identity()] {
			s.dialLocked(&wanted[i])
		}
	}
}

// leaveLocked ends a remote and its link.
func (s *Server) leaveLocked(r *remote) {
	close(r.ended)
	for l := range s.links {
		if l.remote == r {
			l.Close(&textlink.End{Reason: textlink.ReasonClosed})
		}
	}
}

// endUnpinnedLocked ends the link to a hub whose certificate is no longer pinned.
func (s *Server) endUnpinnedLocked(r *remote) {
	for l := range s.links {
		if l.remote != r {
			continue
		}
		if err := textlink.CheckPinned(r.tls, l.Conn()); err != nil {
			l.Close(&textlink.End{Reason: textlink.ReasonTLSHandshake, Cause: err})
		}
	}
}

// Recheck ends the links of leaves whose certificates are no longer pinned, or whose users are no
// longer allowed or have another account or other permissions.
func (s *Server) Recheck() {
	s.mu.Lock()
	links := slices.AppendSeq(make([]*link, 0, len(s.links)), maps.Keys(s.links))
	s.mu.Unlock()
	for _, l := range links {
		if l.user == nil {
			continue
		}
		if err := s.cfg.Accounts.CheckPinned(l.credentials.Entrance, l.credentials.TLS); err != nil {
			l.Close(&textlink.End{Reason: textlink.ReasonTLSHandshake, Cause: err})
			continue
		}
		now, end := s.cfg.Accounts.Recheck(l.user, l.credentials)
		if end != account.Stays || now.Account != l.account || !now.Permissions.Same(l.user.Permissions) {
			// Changed permissions apply to the leaf's next connection, which it opens at once.
			l.Close(&textlink.End{Reason: "Credentials Revoked", Text: "Authorization Violation"})
		}
	}
}

// announcement is an INFO line with the addresses of the cluster.
type announcement struct {
	urls string // see info.urls
	line []byte
}

// Announce sends leaves the addresses of the cluster, if they have changed. Calls must not overlap.
func (s *Server) Announce() {
	doc := s.info()
	latest := &announcement{doc.urls(), append(append([]byte("INFO "), base.JSON(&doc)...), "\r\n"...)}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.announced = latest
	for l := range s.links {
		s.announceLocked(l)
	}
}

// announceLocked sends a leaf the announced addresses, unless its latest INFO had them.
func (s *Server) announceLocked(l *link) {
	if a := s.announced; a != nil && l.remote == nil && l.urls != a.urls {
		l.urls = a.urls
		l.Send(a.line)
	}
}
