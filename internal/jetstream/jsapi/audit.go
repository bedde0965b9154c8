package jsapi

import (
	"fmt"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/ascii"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// show publishes a copy of a request in the system account, for nats server watch api.
func (c *call) show() {
	rt, system := c.svc.cfg.Router, c.svc.cfg.Accounts.System()
	if c.acc == system || len(c.Client) == 0 || !rt.IsWatched(system, c.Subject) {
		return
	}
	header := wire.SetHeader(c.Header, router.RequestInfoHeader, ascii.JSON(c.Client))
	rt.Publish(system, router.Shown, &router.Msg{Subject: []byte(c.Subject), Header: header, Payload: c.Body})
}

// requester describes the client of a request for the log. Clients choose their names, so these are
// quoted.
func (c *call) requester() string {
	client := c.ClientInfo()
	if client == nil {
		return "server " + c.node.NodeName(c.Origin)
	}
	text := "a client"
	if client.User != "" {
		text = fmt.Sprintf("user %.256q", client.User)
	}
	if client.Account != "" && client.Account != c.Account {
		text += fmt.Sprintf(" of account %.256q", client.Account)
	}
	if client.Host != "" {
		text += fmt.Sprintf(" at %.256s", client.Host)
	}
	if client.Name != "" {
		text += fmt.Sprintf(", with the connection name %.256q", client.Name)
	}
	return text
}

// audit publishes the advisory for an answered request.
func (c *call) audit(response []byte) {
	if c.InDoubt {
		return // the lost node has published one if it carried the request out
	}
	c.show()
	s := c.svc
	if c.quiet || !s.heard(c.acc, "API") {
		return
	}
	client := c.ClientInfo()
	if client == nil { // the request came from a server, for a mirror or source
		client = &api.ClientInfo{Account: c.Account, Server: s.node.NodeName(c.Origin), Cluster: s.cfg.Cluster, Kind: "JetStream"}
	}
	s.advise(c.acc, "API", &api.APIAudit{
		JSAdvisory: s.newAdvisory("api_audit", "", ""), Server: s.cfg.Name, Client: client,
		Subject: c.Subject, Request: string(c.Body), Response: string(response),
	})
}

// limitAdvisor reports, at most once a second, that requests were dropped because the queues were
// full.
type limitAdvisor struct {
	mu    sync.Mutex
	count int64
	told  time.Time
}

func (l *limitAdvisor) dropped(s *Service) {
	now := s.cfg.Clock.Now()
	l.mu.Lock()
	l.count++
	count := l.count
	tell := now.Sub(l.told) >= time.Second
	if tell {
		l.told, l.count = now, 0
	}
	l.mu.Unlock()
	if !tell {
		return
	}
	s.cfg.Logger.Warnf("JetStream API queue is full, %s dropped", base.Counted(count, "request"))
	s.advise(s.cfg.Accounts.System(), "API.LIMIT_REACHED", &api.APILimitReached{
		JSAdvisory: s.newAdvisory("api_limit_reached", "", ""), Server: s.cfg.Name, Dropped: count,
	})
}
