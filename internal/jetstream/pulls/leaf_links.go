package pulls

import (
	"maps"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/router"
)

// # Pulls over the link of a leaf node
//
// When the link is lost, its pulls end. The clients pull again at once, long before the link is
// back. "No responders" would stop them, so these pulls end after linkPause instead.

const (
	linkPause = 250 * time.Millisecond
	// linkPatience is the time after which pulls for a lost link get "no responders".
	linkPatience = 10 * time.Minute
	// maxAPIs is how many remoteAPIs are remembered for one link.
	maxAPIs = 1 << 10
)

// remoteAPI is a JetStream API behind a link, as the clients of an account address it.
type remoteAPI struct{ account, prefix string }

func (c *Client) apiOf(p *pull) remoteAPI {
	prefix, _ := splitSubject(p.subject)
	return remoteAPI{c.conn.Account().Name(), prefix}
}

// link records that a client's pull goes over p.link.
func (t *Tracker) link(c *Client, p *pull) {
	to := c.apiOf(p)
	t.mu.Lock()
	defer t.mu.Unlock()
	base.Put(&t.linked, c, struct{}{})
	if known := t.behind[p.link]; len(known) < maxAPIs && !slices.Contains(known, to) {
		base.Put(&t.behind, p.link, append(known, to))
	}
}

func (t *Tracker) unlink(c *Client) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.linked, c)
}

// linkLost ends the pulls that went over a link. It does so twice, because pulls still go there
// until the router has forgotten the link.
func (t *Tracker) linkLost(link router.Peer) {
	end := func() {
		for _, c := range t.forgetLink(link) {
			c.endPullsOver(link)
		}
	}
	end()
	t.cfg.Clock.AfterFunc(linkPause, end)
}

// forgetLink marks the APIs behind a link as away, and returns the clients that may have used it.
func (t *Tracker) forgetLink(link router.Peer) []*Client {
	now := t.cfg.Clock.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.behind[link] == nil {
		return nil
	}
	maps.DeleteFunc(t.away, func(_ remoteAPI, until time.Time) bool { return now.After(until) })
	for _, to := range t.behind[link] {
		base.Put(&t.away, to, now.Add(linkPatience))
	}
	delete(t.behind, link)
	return slices.Collect(maps.Keys(t.linked))
}

func (c *Client) endPullsOver(link router.Peer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, in := range c.inboxes {
		for _, p := range in.pulls {
			if p.link == link {
				p.link = nil
				c.endLocked(in, p, p.open)
			}
		}
	}
}

func (t *Tracker) isAway(to remoteAPI) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.cfg.Clock.Now().Before(t.away[to])
}

// awaitLink takes a pull without responders if its link was lost. Otherwise it returns false.
func (c *Client) awaitLink(sub *router.Sub, p *pull, r Request) bool {
	if !r.Waits() || !c.tracker.isAway(c.apiOf(p)) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.unsent.isZero() {
		c.after(linkPause, sub, func(in *inbox) {
			c.endLocked(in, p, p.unsent)
			p.unsent = Count{}
		})
	}
	p.unsent = p.unsent.plus(r.Count)
	return true
}
