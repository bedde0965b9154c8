package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strings"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/monitoring/problems"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// liveAccount is the configured.Account of a session's login.
type liveAccount struct {
	*session
	hasBackups bool
	status     *problems.Status // nil until it is known
}

// isDirect reports whether the streams are those of the login's own account and cluster.
func (a *liveAccount) isDirect() bool { return a.login.domain+a.login.apiPrefix == "" }

func (a *liveAccount) Clustered() bool {
	return a.nc.ConnectedClusterName() != "" || !a.isDirect()
}

func (a *liveAccount) Stream(name string) (*api.StreamConfig, error) {
	var info struct{ Config *api.StreamConfig }
	if err := a.ask("STREAM.INFO."+name, struct{}{}, &info); err != nil && !errors.Is(err, apierr.JSStreamNotFoundErr) {
		return nil, err
	}
	return info.Config, nil
}

func (a *liveAccount) Consumer(stream, name string) (*api.ConsumerConfig, error) {
	q, err := a.queue(stream, name)
	if errors.Is(err, apierr.JSConsumerNotFoundErr) {
		return nil, nil
	}
	return q.Config, err
}

func (a *liveAccount) Consumers(stream string) (list []*api.ConsumerInfo) {
	for offset := 0; ; {
		var page api.ConsumerListResponse
		a.askIfAllowed(a.login.apiSubject("CONSUMER.LIST."+stream), api.PagedRequest{Offset: offset}, &page)
		list, offset = append(list, page.Consumers...), offset+page.Limit
		if offset >= page.Total || page.Limit == 0 {
			return list
		}
	}
}

func (a *liveAccount) Taking(subject string) ([]string, bool) {
	var page api.StreamNamesResponse
	answered := a.askIfAllowed(a.login.apiSubject("STREAM.NAMES"), map[string]string{"subject": subject}, &page)
	return page.Streams, answered && page.Error == nil
}

// Held follows the servers, which do not create a stream whose messages may be elsewhere.
func (a *liveAccount) Held(stream string) error {
	if a.status == nil && a.isDirect() {
		a.askIfAllowed("$SYS.REQ.ACCOUNT.PING.STATUSZ", struct{}{}, &struct{ Data **problems.Status }{&a.status})
	}
	searched := false // the servers look only for the streams of the file that they have loaded
	for _, g := range cmp.Or(a.status, new(problems.Status)).Groups {
		for _, p := range g.Problems {
			searched = searched || p.Kind == problems.ConfiguredMissing && p.Stream == stream && p.Consumer == ""
			if p.Stream == stream && p.AwaitsMessages() {
				return errors.New("its messages may be in backups or in the store of nats-server. See weir status")
			}
		}
	}
	if !searched && a.hasBackups {
		return errors.New("it is not known whether the backups have its messages. Reload the servers, which look there before they create it")
	}
	return nil
}

// accountName returns the name of the account, or "" if it is not known.
func (a *liveAccount) accountName() string {
	var info struct{ Data struct{ Account string } }
	if a.isDirect() {
		a.askIfAllowed("$SYS.REQ.USER.INFO", struct{}{}, &info)
	}
	return info.Data.Account
}

// askIfAllowed sends a request that the command can do without, and reports whether it has got an
// answer. A lack of the permission does not end the session. No other request may be under way.
func (s *session) askIfAllowed(subject string, body, answer any) bool {
	ctx, cancel := context.WithTimeout(s.ctx, statusTimeout)
	defer cancel()
	defer s.nc.SetErrorHandler(s.nc.ErrorHandler())
	s.nc.SetErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
		if !strings.Contains(err.Error(), subject) {
			s.refused(err)
		}
		cancel()
	})
	m, err := s.nc.RequestWithContext(ctx, subject, base.JSON(body))
	return err == nil && json.Unmarshal(m.Data, answer) == nil
}
