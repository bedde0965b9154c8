package server

import (
	"net"

	"weir/internal/auth/account"
	"weir/internal/clients/mqtt"
	"weir/internal/jetstream/peers"
)

func (s *Server) buildMQTT() {
	if !s.cfg.MQTT.Enabled() {
		return
	}
	s.mqtt = mqtt.New(mqtt.Config{
		Block: s.cfg.MQTT, TLS: s.mqttTLS, Clients: s.clients, Router: s.router, Clock: s.clock, Logger: s.log,
		ServerName: s.name, Cluster: s.meshName(), Domain: s.cfg.JetStream.Domain, Size: s.clusterSize, InContact: s.mesh.InContact,
		Clocks:     s.clusterClocks,
		MaxPayload: func() int { return s.conf().Limits.MaxPayload },
		Others:     s.addresses.otherMQTT, AllowNonTLS: func() bool { return s.conf().AllowNonTLS },
		MayPublish: func(acc *account.Account, user, subj string) bool {
			return mayStillPublish(s.accounts.Named(user), acc, subj)
		},
	})
}

// clusterClocks returns nil on a server without JetStream.
func (s *Server) clusterClocks() *peers.Clocks {
	if n := s.Node(); n != nil {
		return n.Services().Clocks
	}
	return nil
}

// mayStillPublish reports whether a user may still publish to a subject after a reload. It returns
// true if that cannot be known: u is nil because the reload removed the user, or u belongs to
// another account.
func mayStillPublish(u *account.User, acc *account.Account, subj string) bool {
	return u == nil || u.Account != acc || u.Permissions.CanPublish(subj)
}

// clusterSize estimates the number of servers in the cluster, from the configured routes and the
// linked peers.
func (s *Server) clusterSize() int {
	return max(len(s.cfg.Cluster.Routes), len(s.mesh.Peers())+1)
}

// MQTTAddr is where clients that speak MQTT connect; nil while there is no listener.
func (s *Server) MQTTAddr() net.Addr { return s.clients.AddrAt(account.EntranceMQTT) }
