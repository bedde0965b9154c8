package conn

import "weir/internal/links/sockets"

// Reason says why a connection ended, in the words of the monitoring endpoints.
type Reason string

// Why connections end.
const (
	ReasonClientClosed       Reason = "Client Closed"
	ReasonAuthFailure        Reason = "Authentication Failure"
	ReasonTLSHandshake       Reason = "TLS Handshake Failure"
	ReasonProxyRequired      Reason = "Proxy Required"
	ReasonProxyNotTrusted    Reason = "Proxy Not Trusted"
	ReasonAuthTimeout        Reason = "Authentication Timeout"
	ReasonSlowPending        Reason = "Slow Consumer (Pending Bytes)"
	ReasonSlowWrite          Reason = "Slow Consumer (Write Deadline)"
	ReasonWriteError         Reason = "Write Error"
	ReasonReadError          Reason = "Read Error"
	ReasonParseError         Reason = "Parse Error"
	ReasonBadProtocol        Reason = "Bad Client Protocol Version"
	ReasonStale              Reason = "Stale Connection"
	ReasonProtocolViolation  Reason = "Protocol Violation"
	ReasonMaxPayload         Reason = "Maximum Message Payload Exceeded"
	ReasonMaxConnections     Reason = "Maximum Connections Exceeded"
	ReasonMaxAccountConns    Reason = "Maximum Account Connections Exceeded"
	ReasonMaxControlLine     Reason = "Maximum Control Line Exceeded"
	ReasonMissingHeaders     Reason = "No Responders Requires Headers"
	ReasonServerShutdown     Reason = "Server Shutdown"
	ReasonKicked             Reason = "Kicked"
	ReasonInternalError      Reason = "Internal Error"
	ReasonCredentialsRevoked Reason = "Credentials Revoked"
	ReasonNoCallout          Reason = "Auth Callout Unavailable"
	// ReasonTakenOver: the same MQTT client has connected again.
	ReasonTakenOver Reason = "Duplicate Client ID"
)

// Unauthenticated reports whether the client presented no credentials in time, or was refused.
func (r Reason) Unauthenticated() bool { return r == ReasonAuthTimeout || r.LoginRefused() }

// LoginRefused reports whether the credentials were wrong, or their service has not judged them.
func (r Reason) LoginRefused() bool { return r == ReasonAuthFailure || r == ReasonNoCallout }

// slow reports whether the client was disconnected for not reading fast enough.
func (r Reason) slow() bool { return r == ReasonSlowPending || r == ReasonSlowWrite }

// broken reports whether nothing more can be written to the client.
func (r Reason) broken() bool {
	return r.slow() || r == ReasonReadError || r == ReasonWriteError || r == ReasonInternalError
}

// parting returns how long the client may take to read its queued data, and to close its side. The
// waits are bounded more tightly when a shutdown or the client's next connection waits for this
// connection to end.
func (r Reason) parting() sockets.Parting {
	switch r {
	case ReasonServerShutdown:
		return sockets.Parting{Write: shutdownTime, Close: lingerTime, Quiet: lingerTime / 2}
	case ReasonTakenOver:
		return sockets.Parting{Write: lingerTime, Close: lingerTime, Quiet: quietTime}
	}
	return sockets.Parting{Write: lingerTime, Close: lingerTime}
}

// Texts of -ERR.
const (
	errAuthViolation   = "Authorization Violation"
	errAuthTimeout     = "Authentication Timeout"
	errStale           = "Stale Connection"
	errMaxConnections  = "maximum connections exceeded"
	errThrottled       = "Connection throttling is active. Please try again later."
	errMaxAccountConns = "maximum account active connections exceeded"
	errMaxSubs         = "maximum subscriptions exceeded"
	errNeedsHeaders    = "no responders requires headers support"
	errPublishSubject  = "Invalid Publish Subject"
	errSubject         = "Invalid Subject"
	errBadProtocol     = "invalid client protocol"
)
