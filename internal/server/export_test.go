package server

import (
	"context"
	"net"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/clients/conn"
	"weir/internal/config"
	"weir/internal/config/tlsconf"
	"weir/internal/jetstream"
	"weir/internal/jetstream/jsapi"
	"weir/internal/links/cluster"
	"weir/internal/links/gateway"
	"weir/internal/links/leaf"
	"weir/internal/router"
)

// The tests of this package use a server through its public API and through the names exported
// here.

var ErrNoFile = errNoFile

const DrainTime = drainTime

func (s *Server) ID() string                           { return s.id }
func (s *Server) Accounts() *account.Registry          { return s.accounts }
func (s *Server) Router() *router.Router               { return s.router }
func (s *Server) Clients() *conn.Server                { return s.clients }
func (s *Server) Mesh() *cluster.Mesh                  { return s.mesh }
func (s *Server) FarMesh() *cluster.Mesh               { return s.far.mesh }
func (s *Server) FarNodesChanged()                     { s.farNodesChanged() }
func (s *Server) Gateways() *gateway.Gateways          { return s.gateways }
func (s *Server) Leaves() *leaf.Server                 { return s.leaves }
func (s *Server) API() *jsapi.Service                  { return s.js.Load().api }
func (s *Server) WebSocketTLS() *tlsconf.Endpoint      { return s.webSocketTLS }
func (s *Server) Conf() *config.Config                 { return s.conf() }
func (s *Server) ClientConfig() conn.Config            { return s.clientConfig() }
func (s *Server) ConnectURLs() []string                { return s.addresses.allClient() }
func (s *Server) OtherNodes() []cluster.PeerInfo       { return s.mesh.Peers() }
func (s *Server) MonitorAddr() net.Addr                { return s.monitorAddr() }
func (s *Server) Unready() error                       { return s.unready() }
func (s *Server) Adopt(cfg *config.Config)             { s.adopt(cfg) }
func (s *Server) UpdateCluster()                       { s.updateCluster() }
func (s *Server) UpdateGatewayTLS(cfg *config.Gateway) { s.updateGatewayTLS(cfg) }

func (s *Server) RequestsLost(node base.NodeID)    { peerHandler{s}.RequestsLost(node) }
func (s *Server) FarRequestsLost(node base.NodeID) { farHandler{peerHandler{s}}.RequestsLost(node) }

func (s *Server) HaltDeliveries() (resume func()) { return s.haltDeliveries() }

func (s *Server) StopJetStream(stop func(*jetstream.Node, context.Context) error, drained func()) error {
	return s.js.Load().stop(stop, drained)
}

// LoadPanics is a configuration loader that panics. It is in this package because the packages on
// the stack decide how much a panic shuts down.
func LoadPanics() (*config.Config, error) { panic("about a brace") }
