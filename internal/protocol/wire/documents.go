package wire

import (
	"encoding/json"
	"fmt"
)

// ServerVersion is the version of nats-server whose protocol and features clients may rely
// on. INFO, monitoring and the metadata of configurations report it.
const ServerVersion = "2.15.4"

// LoginUnavailable is the -ERR for a login that was not judged. Stock clients keep trying after it.
// They give up at the second "Authorization Violation", and nats.js at "Authentication Timeout".
const LoginUnavailable = "Login Unavailable"

// Info is the document of INFO, which a server sends first and again whenever
// something in it changed.
type Info struct {
	ServerID      string   `json:"server_id"`
	ServerName    string   `json:"server_name"`
	Version       string   `json:"version"`
	Proto         int      `json:"proto"`
	Go            string   `json:"go"`
	Host          string   `json:"host"`
	Port          int      `json:"port"`
	Headers       bool     `json:"headers"`
	AuthRequired  bool     `json:"auth_required,omitempty"`
	TLSRequired   bool     `json:"tls_required,omitempty"`
	TLSVerify     bool     `json:"tls_verify,omitempty"`
	TLSAvailable  bool     `json:"tls_available,omitempty"`
	MaxPayload    int      `json:"max_payload"` // bytes
	JetStream     bool     `json:"jetstream,omitempty"`
	ClientID      uint64   `json:"client_id,omitempty"`
	ClientIP      string   `json:"client_ip,omitempty"`
	Nonce         string   `json:"nonce,omitempty"`
	Cluster       string   `json:"cluster,omitempty"`
	Domain        string   `json:"domain,omitempty"`
	ConnectURLs   []string `json:"connect_urls,omitempty"`
	WSConnectURLs []string `json:"ws_connect_urls,omitempty"`
	LameDuck      bool     `json:"ldm,omitempty"`
	APILevel      int      `json:"api_lvl,omitempty"`
	XKey          string   `json:"xkey,omitempty"`
}

// ConnectOptions is the document of CONNECT, with which a client introduces
// itself.
type ConnectOptions struct {
	Verbose      bool   `json:"verbose"`
	Pedantic     bool   `json:"pedantic"`
	TLSRequired  bool   `json:"tls_required"`
	Echo         bool   `json:"echo"`
	Headers      bool   `json:"headers"`
	NoResponders bool   `json:"no_responders"`
	Name         string `json:"name"`
	Lang         string `json:"lang"`
	Version      string `json:"version"`
	Protocol     int    `json:"protocol"`
	User         string `json:"user,omitempty"`
	Pass         string `json:"pass,omitempty"`
	AuthToken    string `json:"auth_token,omitempty"`
	NKey         string `json:"nkey,omitempty"`
	Sig          string `json:"sig,omitempty"`
	JWT          string `json:"jwt,omitempty"`
	Account      string `json:"account,omitempty"`
	NewAccount   bool   `json:"new_account,omitempty"`
	ProxySig     string `json:"proxy_sig,omitempty"`
}

// DefaultOptions returns the options of a client that sends no CONNECT. They are also the defaults
// for fields that a CONNECT leaves out.
func DefaultOptions() ConnectOptions {
	return ConnectOptions{Verbose: true, Pedantic: true, Echo: true}
}

// ParseConnect reads the document of CONNECT. Fields that the document leaves out keep their values
// from options.
func ParseConnect(document []byte, options ConnectOptions) (ConnectOptions, error) {
	if err := json.Unmarshal(document, &options); err != nil {
		return ConnectOptions{}, fmt.Errorf("read CONNECT: %w", err)
	}
	return options, nil
}
