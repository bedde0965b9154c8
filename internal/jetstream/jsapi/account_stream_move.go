package jsapi

import (
	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/meta"
)

// accountStreamMove answers $JS.API.ACCOUNT.STREAM.MOVE.<account>.<stream> (system account). It
// moves the stream off the named server, or to servers in a cluster or with certain tags. Replicas
// that already match stay where they are. The placement in the stream's configuration does not
// change. A request that names no server, cluster or tag moves the first replica to any server.
func (c *call) accountStreamMove() *apierr.Error {
	var req api.StreamMoveRequest
	if len(c.Body) > 0 {
		if err := c.decode(&req); err != nil {
			return err
		}
	}
	account, name := c.arg(0), c.arg(1)
	switch {
	case !c.svc.knownAccount(account):
		return apierr.JSNoAccountErr
	case c.svc.assignment(account, name) == nil:
		return apierr.JSStreamNotFoundErr
	case len(c.Body) == 0:
		return apierr.JSBadRequestErr
	case req.Server != "" && !c.svc.knownServer(req.Server):
		return apierr.JSClusterServerNotMemberErr
	}
	if err := c.move(account, name, &req); err != nil {
		return err
	}
	return c.answer(api.StreamUpdateResponse{Response: c.response(), StreamInfo: c.svc.moving(account, name)})
}

func (s *Service) knownAccount(name string) bool {
	_, err := s.cfg.Accounts.Lookup(s.ctx, name)
	return err == nil
}

func (s *Service) knownServer(peer string) (known bool) {
	s.node.View(func(st *meta.State) { known = st.NodeByPeer(peer) != nil })
	return known
}

func (c *call) move(account, name string, req *api.StreamMoveRequest) *apierr.Error {
	anywhere := req.Cluster == "" && len(req.Tags) == 0
	if anywhere && req.Server != "" {
		return c.moveOff(account, name, req.Server, true)
	}
	return c.proposePlanned(account, name, c.sizes(), func(p *meta.Planner, a *meta.Assignment) (meta.Body, *apierr.Error) {
		var away base.NodeID
		if req.Server != "" {
			if away = memberNode(p.State, a, req.Server); away == 0 {
				return nil, apierr.JSClusterPeerNotMemberErr
			}
		}
		if !anywhere {
			p.Clusters = c.clusters(p.State)
		} else if len(a.Replicas) > 0 {
			away = a.Replicas[0].Node
		}
		cluster, nodes, err := p.Move(a, away, req.Cluster, req.Tags)
		return &meta.StreamUpdate{
			Account: account, Name: name, Config: a.RawConfig, Cluster: cluster, Nodes: nodes, IfRevision: a.Revision, Request: c.origin(),
		}, err
	})
}

// moving describes a stream whose move has just begun, using only its assignment.
func (s *Service) moving(account, name string) *api.StreamInfo {
	a := s.assignment(account, name)
	if a == nil {
		return nil
	}
	info := s.OfflineInfo(a)
	for _, p := range info.Cluster.Replicas {
		p.Offline = false
	}
	return info
}
