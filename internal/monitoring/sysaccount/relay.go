package sysaccount

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"weir/internal/auth/account"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// ownRequests maps each request that an ordinary account may make about itself to the request that
// is sent to all servers for it. All servers are needed because a server knows only its own
// clients, and the consumers that it runs.
var ownRequests = map[string]string{
	accountRequests + "PING.STREAMZ":   serverRequests + "PING.STREAMZ",
	accountRequests + "PING.CONSUMERZ": serverRequests + "PING.CONSUMERZ",
	accountRequests + "PING.TRENDZ":    serverRequests + "PING.TRENDZ",
	accountRequests + "PING.EVENTZ":    serverRequests + "PING.EVENTZ",
	accountRequests + "PING.CONNZ":     serverRequests + "PING.CONNZ",
	serverRequests + "PING.CONNZ":      serverRequests + "PING.CONNZ",
	accountRequests + "PING.STATZ":     accountRequests + "PING.STATZ",
}

// notPassedOn lists the options that only operators may set: the account, which is always the
// asking account, and the filters for servers. All servers answer, so that the client never waits
// for one in vain.
var notPassedOn = []string{"acc", "accounts", "include_unused", "server_name", "cluster", "host", "tags", "domain", "exact_match"}

// aboutOwn returns the body of a request to all servers that is limited to one account.
func aboutOwn(account string, body []byte) ([]byte, error) {
	given, err := options[map[string]json.RawMessage](body)
	if err != nil {
		return nil, err
	}
	asked := map[string]any{"acc": account, "accounts": []string{account}, "include_unused": true}
	for key, value := range given {
		// JSON field names match in any case.
		if !slices.ContainsFunc(notPassedOn, func(known string) bool { return strings.EqualFold(known, key) }) {
			asked[key] = value
		}
	}
	return json.Marshal(asked)
}

const (
	// relayTime is how long other servers may take.
	relayTime = 5 * time.Second
	// relays is how many relayed requests run at once, so that a server that hangs delays few of
	// them.
	relays = 8
)

// relayToAll asks all servers in the system account about an account, and passes on their answers.
// That way the other servers need no subscription for each account. shown returns
// the copy of an answer that the client gets.
func (s *Service) relayToAll(acc *account.Account, subject, reply string, body []byte, shown func([]byte) []byte) {
	body, err := aboutOwn(acc.Name(), body)
	if err != nil {
		s.send(acc, reply, refusedReply{s.Identity(), replyError{http.StatusBadRequest, err.Error()}})
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	timer := s.cfg.Clock.AfterFunc(relayTime, cancel)
	defer timer.Stop()
	err = s.askWithFar(ctx, ownRequests[subject], body, s.cfg.FarNodes(), func(answer []byte) bool {
		s.cfg.Router.Publish(acc, router.Internal, &router.Msg{Subject: []byte(reply), Payload: shown(answer)})
		return true
	})
	if err != nil {
		s.cfg.Logger.Debugf("Ask the other servers on %s for account %s: %v", subject, acc.Name(), err)
	}
}

// takeOwn queues a request of an account about itself.
func (s *Service) takeOwn(sub *router.Sub, _ router.Source, m *router.Msg) {
	if len(m.Reply) == 0 {
		return
	}
	shown := bytes.Clone
	wire.VisitHeaders(m.Header, func(key, value []byte) bool {
		if string(key) == api.ForbiddenHeader && string(value) == api.InboxesField {
			shown = api.WithoutInboxes
		}
		return true
	})
	s.enqueue(s.relayed, sub, m, func(acc *account.Account, subject, reply string, body []byte) {
		s.relayToAll(acc, subject, reply, body, shown)
	})
}
