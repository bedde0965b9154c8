package source

import (
	"weir/internal/auth/account"
	"weir/internal/clients/conn"
	"weir/internal/monitoring/monitor"
	"weir/internal/protocol/wire"
)

// fillTLS describes how clients connect.
func (s *server) fillTLS(v *monitor.Varz) {
	block := s.TLS.Block()
	if block == nil {
		v.TLSTimeout = defaultTLSTimeout
		return
	}
	var info wire.Info
	s.Clients.AnnounceTLS(&info)
	v.TLSRequired, v.TLSVerify = info.TLSRequired, info.TLSVerify
	v.TLSTimeout, v.TLSCertNotAfter = block.Timeout.Seconds(), s.TLS.NotAfter()
}

// trustedProxies describes the trusted proxies, or returns nil if there are none.
func trustedProxies(keys []string) *monitor.VarzProxies {
	if len(keys) == 0 {
		return nil
	}
	proxies := &monitor.VarzProxies{}
	for _, key := range keys {
		proxies.Trusted = append(proxies.Trusted, conn.Proxy{Key: key})
	}
	return proxies
}

// defaultTLSTimeout is what nats-server shows without TLS, in seconds.
const defaultTLSTimeout = 2

func (s *server) varzWebSocket() monitor.VarzWebSocket {
	w := &s.Config().WebSocket
	if !w.Enabled() {
		return monitor.VarzWebSocket{}
	}
	v := monitor.VarzWebSocket{
		Host: w.Host, Port: portOf(s.Clients.AddrAt(account.EntranceWebSocket), w.Port), Advertise: w.Advertise, NoAuthUser: w.NoAuthUser, JWTCookie: w.JWTCookie,
		HandshakeTimeout: w.HandshakeTimeout, AuthTimeout: w.Authorization.Timeout.Seconds(), NoTLS: w.NoTLS,
		SameOrigin: w.SameOrigin, Compression: w.Compression,
	}
	for _, u := range w.AllowedOrigins {
		v.AllowedOrigins = append(v.AllowedOrigins, u.String())
	}
	if w.TLS != nil {
		v.TLSMap, v.TLSPinnedCerts = w.TLS.VerifyAndMap, w.TLS.PinnedCerts
		if len(w.TLS.Certificates) > 0 {
			v.TLSCertNotAfter = w.TLS.Certificates[0].Leaf.NotAfter
		}
	}
	return v
}

func (s *server) varzMQTT() monitor.VarzMQTT {
	m := &s.Config().MQTT
	if !m.Enabled() {
		return monitor.VarzMQTT{}
	}
	v := monitor.VarzMQTT{
		Host: m.Host, Port: portOf(s.Clients.AddrAt(account.EntranceMQTT), m.Port), NoAuthUser: m.NoAuthUser, AuthTimeout: m.Authorization.Timeout.Seconds(),
		JSDomain: m.Domain, AckWait: m.AckWait, MaxAckPending: uint16(m.MaxAckPending), TLSTimeout: defaultTLSTimeout,
	}
	if m.TLS != nil {
		v.TLSMap, v.TLSTimeout, v.TLSPinnedCerts = m.TLS.VerifyAndMap, m.TLS.Timeout.Seconds(), m.TLS.PinnedCerts
		if len(m.TLS.Certificates) > 0 {
			v.TLSCertNotAfter = m.TLS.Certificates[0].Leaf.NotAfter
		}
	}
	return v
}
