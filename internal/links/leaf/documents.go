package leaf

import (
	"encoding/json"
	"net"
	"strconv"
	"strings"

	"weir/internal/auth/account"
	"weir/internal/config"
	"weir/internal/links/textlink"
	"weir/internal/protocol/wire"
)

// protocolVersion is the version that INFO and CONNECT announce. It means that message traces cross
// the link.
const protocolVersion = 3

// apart is appended to the name of the domain in a hub's INFO. A nats-server leaf node cluster that
// finds its own domain there, and whose system account is joined, waits for the hub to lead its
// JetStream. Weir does not do that, so the suffix makes the names differ. The leaf's log shows it.
const apart = " (apart)"

// info is the document of INFO between leaves and hubs.
type info struct {
	wire.Info
	IP string `json:"ip,omitempty"`
	// LeafURLs is sent even when it is empty. A nats-server leaf node before 2.15 takes an INFO
	// without this field to mean that it dialled a client or route port.
	LeafURLs []string `json:"leafnode_urls"`
	// Compression is the configured mode. It is missing if the server has no compression.
	Compression string `json:"compression,omitempty"`
	// InfoOnConnect means that the hub answers CONNECT with another INFO, which has ConnectInfo and
	// the fields below it.
	InfoOnConnect bool   `json:"info_on_connect,omitempty"`
	ConnectInfo   bool   `json:"connect_info,omitempty"`
	RemoteAccount string `json:"remote_account,omitempty"`
	IsSystem      bool   `json:"acc_is_sys,omitempty"`
	// Import and Export are the subjects that the leaf may receive and send.
	Import    *config.SubjectPermission `json:"import,omitempty"`
	Export    *config.SubjectPermission `json:"export,omitempty"`
	KeepsAcks bool                      `json:"keeps_acks,omitempty"` // see Facts

	isApart bool // the domain had the suffix apart, so the hub is a Weir server
}

// connect is the document of CONNECT, with which the side that dials introduces itself.
type connect struct {
	Version        string   `json:"version,omitempty"`
	NKey           string   `json:"nkey,omitempty"`
	JWT            string   `json:"jwt,omitempty"`
	Signature      string   `json:"sig,omitempty"`
	User           string   `json:"user,omitempty"`
	Password       string   `json:"pass,omitempty"`
	Token          string   `json:"auth_token,omitempty"`
	ServerID       string   `json:"server_id,omitempty"`
	Domain         string   `json:"domain,omitempty"`
	Name           string   `json:"name,omitempty"`
	IsHub          bool     `json:"is_hub,omitempty"`
	Cluster        string   `json:"cluster,omitempty"`
	Headers        bool     `json:"headers,omitempty"`
	JetStream      bool     `json:"jetstream,omitempty"`
	DenyPublish    []string `json:"deny_pub,omitempty"`
	Isolate        bool     `json:"isolate,omitempty"`
	Compression    string   `json:"compress_mode,omitempty"`
	RemoteAccount  string   `json:"remote_account,omitempty"`
	Protocol       int      `json:"protocol,omitempty"`
	ProxySignature string   `json:"proxy_sig,omitempty"`
	MaxPayload     int      `json:"max_payload,omitempty"` // only Weir sends it
	KeepsAcks      bool     `json:"keeps_acks,omitempty"`  // see Facts

	// Clients and gateways that dialled the wrong port send these.
	Lang    string `json:"lang,omitempty"`
	Gateway string `json:"gateway,omitempty"`
}

// info returns the INFO document that every leaf receives.
func (s *Server) info() info {
	settings := s.cfg.Settings()
	doc := info{
		Info: wire.Info{
			ServerID: s.cfg.ServerID, ServerName: s.cfg.ServerName, Version: wire.ServerVersion, Go: s.cfg.Go,
			Proto: protocolVersion, Headers: !s.cfg.Limits().NoHeaders, AuthRequired: true, MaxPayload: s.cfg.Limits().MaxPayload,
			JetStream: s.cfg.JetStream(), Domain: s.cfg.Domain + apart, Cluster: s.cfg.Cluster, APILevel: s.cfg.APILevel,
		},
		Compression: settings.Compression.Mode, InfoOnConnect: true, KeepsAcks: true,
	}
	if len(settings.Remotes) > 0 {
		// This name keeps subjects of a hub that is also a leaf from going back to its cluster.
		doc.Cluster = s.clusterName()
	}
	if at := s.Addr(); at != nil {
		host, port, _ := net.SplitHostPort(at.String())
		doc.Port, _ = strconv.Atoi(port)
		doc.Host = settings.Host
		if doc.Host == "" {
			doc.Host = host
		}
		doc.IP = settings.Advertise
		if doc.IP == "" {
			doc.IP = net.JoinHostPort(doc.Host, port)
		}
	}
	if s.cfg.URLs != nil && !settings.NoAdvertise {
		doc.LeafURLs, doc.WSConnectURLs = s.cfg.URLs()
	}
	if doc.LeafURLs == nil {
		doc.LeafURLs = []string{}
	}
	if block := s.cfg.TLS.Block(); block != nil {
		doc.TLSRequired, doc.TLSVerify = true, block.Verify
	}
	return doc
}

// urls returns all addresses of the cluster as one text, to compare them.
func (doc info) urls() string {
	return strings.Join(doc.LeafURLs, " ") + "\n" + strings.Join(doc.WSConnectURLs, " ")
}

// connected turns the first INFO into the INFO that answers CONNECT.
func (doc info) connected(u *account.User) info {
	doc.ConnectInfo, doc.Nonce, doc.RemoteAccount, doc.IsSystem = true, "", u.Account.Name(), u.Account.IsSystem()
	doc.Export, doc.Import = rulesOf(u)
	return doc
}

func readInfo(line textlink.Line) (doc info, err error) {
	err = json.Unmarshal(line.Args, &doc)
	doc.Domain, doc.isApart = strings.CutSuffix(doc.Domain, apart)
	return doc, err
}
