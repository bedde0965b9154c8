package sysaccount

import (
	"context"

	"weir/internal/auth/resolver"
	"weir/internal/router"
)

var _ resolver.Peers = (*Service)(nil)

// maxAnswers is how many answers to one request may wait to be read.
const maxAnswers = 256

// Servers are the ids of the other servers of the cluster.
func (s *Service) Servers() []string { return s.cfg.Servers() }

// Ask sends a request to all servers that listen to its subject, and gives each answer to take
// until that returns false, no server is left that could answer, or ctx ends.
func (s *Service) Ask(ctx context.Context, subject string, body []byte, take func(answer []byte) bool) error {
	return s.askWithFar(ctx, subject, body, 0, take)
}

// askWithFar is Ask that also waits for a number of servers in other clusters. A gateway counts as
// one receiver, however many servers are behind it.
func (s *Service) askWithFar(ctx context.Context, subject string, body []byte, far int, take func(answer []byte) bool) error {
	q, err := s.cfg.Router.NewRequester(s.acc, "")
	if err != nil {
		return err
	}
	defer q.Close()
	in := q.NewInbox(maxAnswers)
	asked := in.Send(router.Requesting, &router.Msg{Subject: []byte(subject), Payload: body})
	// A subscriber may be a client that only watches, so expect at most one answer from each
	// server.
	for range min(asked, 1+len(s.Servers())) + far {
		select {
		case answer := <-in.Answers:
			if !take(answer.Payload) {
				return nil
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-s.quit:
			return errStopping
		}
	}
	return nil
}
