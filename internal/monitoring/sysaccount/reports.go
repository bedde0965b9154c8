package sysaccount

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base/panics"
	"weir/internal/monitoring/problems"
	"weir/internal/router"
)

// ownStatus is the request of an ordinary account for its problems in the whole cluster.
const ownStatus = accountRequests + "PING.STATUSZ"

// reportTime is how long another server may take for its report.
const reportTime = 3 * time.Second

// Reports asks the other servers of the cluster for their problems. A server that does not answer
// in time gets a report that says so.
func (s *Service) Reports() []problems.Report {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	timer := s.cfg.Clock.AfterFunc(reportTime, cancel)
	defer timer.Stop()
	names := s.cfg.ServerNames()
	reports := make([]problems.Report, 0, len(names))
	var mu sync.Mutex
	var asked sync.WaitGroup
	for id, name := range names {
		asked.Go(func() {
			report := s.reportOf(ctx, id, name)
			mu.Lock()
			defer mu.Unlock()
			reports = append(reports, report)
		})
	}
	asked.Wait()
	return reports
}

func (s *Service) reportOf(ctx context.Context, id, name string) problems.Report {
	if report := askServer[problems.Report](ctx, s, id, "PROBLEMZ"); report != nil {
		return *report
	}
	return problems.Silent(name, s.cfg.Clock.Now().UTC())
}

// askServer returns a document of another server, or nil if that server does not send it.
func askServer[D any](ctx context.Context, s *Service, id, request string) *D {
	var reply struct{ Data *D }
	err := s.Ask(ctx, serverRequests+id+"."+request, nil, func(answer []byte) bool {
		if json.Unmarshal(answer, &reply) != nil {
			reply.Data = nil
		}
		return false
	})
	if err != nil {
		s.cfg.Logger.Debugf("Ask server %s for its %s: %v", id, request, err)
	}
	return reply.Data
}

// takeOwnStatus queues the request of an account for its problems.
func (s *Service) takeOwnStatus(sub *router.Sub, _ router.Source, m *router.Msg) {
	if len(m.Reply) == 0 {
		return
	}
	s.enqueue(s.relayed, sub, m, func(acc *account.Account, _, reply string, _ []byte) {
		answer := dataReply{Server: s.Identity()}
		if err := panics.ContainRequest(s.cfg.Logger, func() error {
			answer.Data = s.cfg.Monitor.AccountStatus(acc.Name())
			return nil
		}); err != nil {
			answer.Error = &replyError{http.StatusInternalServerError, err.Error()}
		}
		s.send(acc, reply, answer)
	})
}
