package console

import (
	"crypto/rand"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
)

// Limits of sessions. A session ends maxAge after its last login, idleTime after the last request
// of a page, and leaveTime after the browser has closed its last page.
const (
	maxAge      = 12 * time.Hour
	idleTime    = time.Hour
	leaveTime   = 90 * time.Second
	maxSessions = 256
	maxLogins   = 8
)

// sessions are the browsers that have logged in, by the secret in their cookie.
type sessions struct {
	clock base.Clock

	mu     sync.Mutex
	byKey  map[string]*session
	closed bool
}

// session is one browser. It may hold several logins side by side: operators usually have a login
// to the system account and a login to an application's account.
type session struct {
	key    string
	logins []*login // the oldest first
	begun  time.Time
	used   time.Time
	left   time.Time // when a page was closed; zero if one is open
	timer  base.Timer
}

// cookieName returns a name that contains the port, as browsers share cookies between the ports of
// a host.
func cookieName(r *http.Request) string {
	_, port, err := net.SplitHostPort(r.Host)
	if err != nil {
		port = "default"
	}
	return "weir-login-" + port
}

// setCookie names no path, because a proxy may serve the console below a prefix. The browser then
// takes the folder of the request, which is api.
func setCookie(w http.ResponseWriter, r *http.Request, key string) {
	http.SetCookie(w, &http.Cookie{
		Name: cookieName(r), Value: key, MaxAge: int(maxAge / time.Second),
		HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: r.TLS != nil,
	})
}

func sessionKey(r *http.Request) string {
	cookie, err := r.Cookie(cookieName(r))
	if err != nil {
		return ""
	}
	return cookie.Value
}

// logins returns a browser's logins that are still connected.
func (s *sessions) logins(key string) []*login {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.byKey[key]
	if x == nil {
		return nil
	}
	x.used, x.left = s.clock.Now(), time.Time{}
	x.logins = slices.DeleteFunc(x.logins, func(l *login) bool { return l.nc.IsClosed() })
	return slices.Clone(x.logins)
}

// add gives a browser one more login, and returns the secret for its cookie. The secret changes
// each time, so that a former one does not give access to the login. add reports false if there is
// no room.
func (s *sessions) add(key string, l *login) (string, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.byKey[key]
	switch {
	case s.closed || x == nil && len(s.byKey) >= maxSessions || x != nil && len(x.logins) >= maxLogins:
		return "", false
	case x == nil:
		x = &session{}
		x.timer = s.clock.AfterFunc(idleTime, func() { s.expire(x) })
	}
	delete(s.byKey, x.key)
	x.key = rand.Text()
	base.Put(&s.byKey, x.key, x)
	x.begun = s.clock.Now()
	x.used = x.begun
	x.logins = append(x.logins, l)
	return x.key, true
}

// setOpen notes that a page is open, or that a page was closed. After a close, another page of the
// browser may report that it is still open.
func (s *sessions) setOpen(key string, open bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.byKey[key]
	switch {
	case x == nil:
	case open:
		x.left = time.Time{}
	default:
		x.left = s.clock.Now()
		x.timer.Reset(leaveTime)
	}
}

// remove ends one login of a browser.
func (s *sessions) remove(key, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.byKey[key]
	if x == nil {
		return
	}
	x.logins = slices.DeleteFunc(x.logins, func(l *login) bool {
		if l.id == id {
			l.nc.Close()
		}
		return l.id == id
	})
	if len(x.logins) == 0 {
		s.endLocked(x)
	}
}

// expire ends a session whose time is over, or looks again when it will be.
func (s *sessions) expire(x *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byKey[x.key] != x {
		return
	}
	now := s.clock.Now()
	remaining := min(x.used.Add(idleTime).Sub(now), x.begun.Add(maxAge).Sub(now))
	if !x.left.IsZero() {
		remaining = min(remaining, x.left.Add(leaveTime).Sub(now))
	}
	if remaining > 0 {
		x.timer.Reset(remaining)
		return
	}
	s.endLocked(x)
}

func (s *sessions) endLocked(x *session) {
	x.timer.Stop()
	for _, l := range x.logins {
		l.nc.Close()
	}
	delete(s.byKey, x.key)
}

func (s *sessions) closeAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for _, x := range s.byKey {
		s.endLocked(x)
	}
}

// describedLogin is the page's view of a login.
type describedLogin struct {
	ID      string `json:"login"`
	User    string `json:"user"`
	Account string `json:"account"` // followed by the domain, if the login names one
	System  bool   `json:"system"`
	Domain  string `json:"domain,omitempty"`
}

// describedSession is the first document that the page loads.
type describedSession struct {
	Server     string           `json:"server"`
	Cluster    string           `json:"cluster,omitempty"`
	Version    string           `json:"version"`
	Servers    int              `json:"servers"`
	NeedsLogin bool             `json:"needs_login"`
	Notice     string           `json:"notice,omitempty"` // why the user can see less
	Actions    bool             `json:"actions"`
	Logins     []describedLogin `json:"logins"`
}

func (c *Console) serveSession(_ http.ResponseWriter, r *http.Request) (any, error) {
	access := c.opts.Access(r.TLS)
	doc := describedSession{
		Server: c.opts.ServerName, Cluster: c.opts.ClusterName, Version: c.opts.Version, Servers: c.opts.Servers(), Actions: c.opts.Actions, Logins: []describedLogin{},
		NeedsLogin: !access.Anybody, Notice: access.Notice,
	}
	for _, l := range c.sessions.logins(sessionKey(r)) {
		doc.Logins = append(doc.Logins, c.describe(l))
	}
	return doc, nil
}

// servePage receives a page's report that it is open, or was closed.
func (c *Console) servePage(_ http.ResponseWriter, r *http.Request) (any, error) {
	c.sessions.setOpen(sessionKey(r), !r.URL.Query().Has("closed"))
	return struct{}{}, nil
}

func (c *Console) describe(l *login) describedLogin {
	d := describedLogin{ID: l.id, User: l.user, Account: l.account, System: l.account == c.opts.SystemAccount(), Domain: l.domain}
	if l.domain != "" {
		d.Account += " in " + l.domain
	}
	return d
}
