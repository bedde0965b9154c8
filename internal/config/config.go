package config

import (
	"crypto/tls"
	"maps"
	"net/url"
	"time"

	"weir/internal/host/logging"
	"weir/internal/protocol/api"
)

// Config is the whole configuration of one server. [Default], [Parse] and [Load]
// give complete ones: every field holds the value to use, defaults included.
type Config struct {
	// File is the path that the configuration was read from, or empty.
	File string
	// Digest is "sha256:…" of the values in the file, not of its bytes.
	Digest string
	// Warnings are things that work but should be changed.
	Warnings Errors

	// ServerName is unique in the cluster. If it is empty, the server generates a name; a server
	// with JetStream in a cluster needs a configured name.
	ServerName string            `read:"name"`
	Tags       []string          `reload:"live"` // in lower case; used by placement
	Metadata   map[string]string `reload:"live"`

	// Host and Port are the client listener. Port -1 takes any free port. The default of Host
	// depends on the logins; see chooseHost.
	Host string
	Port int
	// DontListen leaves the client listener closed. No key of a file sets it.
	DontListen bool
	// ClientAdvertise is the "host" or "host:port" that clients and other servers get in place of
	// the listener's address.
	ClientAdvertise string `reload:"live" read:"advertised"`
	// NoAdvertise keeps this server's address from the clients of other servers.
	NoAdvertise bool `reload:"live"`

	// TLS is for clients and for monitoring over HTTPS; nil means no TLS. With AllowNonTLS, clients
	// may connect without TLS.
	TLS         *TLS `reload:"live"`
	AllowNonTLS bool `reload:"live"`
	// WatchCertificates takes renewed certificates and keys of all tls blocks from their files.
	WatchCertificates bool `reload:"live"`
	// ProxyProtocol lets proxies send the addresses of clients. TrustedProxies are the public keys
	// of the proxies whose signatures on logins are trusted.
	ProxyProtocol  bool     `reload:"live"`
	TrustedProxies []string `key:"proxies" reload:"live"`

	// HTTPHost and HTTPPort are the monitoring listener. Port 0 means off, and -1 any free port.
	// HTTPHost defaults to Host.
	HTTPHost     string `key:"http"`
	HTTPPort     int    `read:"port"`
	HTTPSPort    int    `key:"https_port" read:"port"` // in place of HTTPPort, over HTTPS; needs TLS
	HTTPBasePath string `read:"path"`                  // with a leading slash and without one at the end
	Console      Console
	// HTTPAllowedOrigins are the other origins whose pages may read the monitoring port.
	HTTPAllowedOrigins []*url.URL

	Limits   Limits   `key:"/"`
	Log      Log      `key:"/" reload:"live"`
	LameDuck LameDuck `key:"/" reload:"live"`

	PIDFile      string `key:"pid_file" reload:"live"`
	PortsFileDir string `reload:"live"`
	// ProfPort is the port on which the command serves its profiles; 0 means off, and -1 any free
	// port.
	ProfPort int `read:"port"`
	// ProfBlockRate is the sampling rate of the block profile, in nanoseconds of blocking per
	// sample; 0 means off.
	ProfBlockRate int `reload:"live" read:"count"`

	Authorization Authorization `reload:"live"`
	// NoAuthUser names the user or nkey, of Authorization or of an account, that clients without
	// credentials log in as.
	NoAuthUser string `reload:"live"`
	// Accounts are in the order of the text. $G and $SYS appear here only if the text names them.
	Accounts        []Account `reload:"live"`
	SystemAccount   string    `read:"name"`
	NoSystemAccount bool
	// Mappings are the mappings of the account $G.
	Mappings []Mapping `reload:"live"`
	// DefaultDomains maps an account without JetStream to the domain whose JetStream it uses. An
	// empty domain means the JetStream without a domain at the other end of a leaf node connection.
	DefaultDomains map[string]string `key:"default_js_domain" reload:"live"`
	Operator       Operator          `key:"/"`
	Resolver       Resolver          `reload:"live"`

	Cluster   Cluster
	JetStream JetStream `key:"jetstream"`
	Backups   Backups   `reload:"live"`
	WebSocket WebSocket `key:"websocket"`
	MQTT      MQTT
	Gateway   Gateway
	LeafNodes LeafNodes `key:"leafnodes"`

	OCSP      OCSP      `reload:"live"`
	OCSPCache OCSPCache `key:"ocsp_cache" reload:"live"`

	// FeatureFlags has every known flag.
	FeatureFlags    map[string]bool `reload:"live"`
	configuredFlags []string

	empty    bool      // the text has no field
	tlsFlags *TLSFlags // nil if no TLS flag was given
	// portChosen means that OverridePort was called, and httpHostChosen that HTTPHost does not
	// follow Host.
	portChosen, httpHostChosen bool
	// hostByLogins means that the logins alone have decided Host.
	hostByLogins bool
	// givenTLS is the argument of UseTLS; nil without a call.
	givenTLS *tls.Config
	// keyPos maps "block key" to where the key stands, for Validate.
	keyPos map[string]Pos
	// secretKeys marks the keys of keyPos whose values no message may show.
	secretKeys map[string]bool
}

// Limits bound what one client connection may use.
type Limits struct {
	MaxControlLine   int           `reload:"live" read:"bytes" zero:"default"`   // bytes of one protocol line
	MaxConnectLine   int           `reload:"live" read:"bytes" zero:"default"`   // bytes of a CONNECT line
	MaxPayload       int           `reload:"live" read:"payload" zero:"default"` // bytes of one message, headers included
	MaxPending       int64         `reload:"live" zero:"default"`                // bytes that wait to be written to one connection
	MaxConnections   int           `reload:"live" read:"limit"`                  // 0 means that the server accepts no clients
	MaxSubscriptions int           `reload:"live" read:"limit"`                  // per connection; 0 is unlimited
	MaxSubTokens     int           `reload:"live" read:"8 bits"`                 // tokens of a subscription's subject; 0 is unlimited
	MaxClosedClients int           `read:"count" zero:"default"`                 // closed connections remembered for monitoring
	NoHeaders        bool          `key:"no_header_support"`                     // messages cannot have headers
	PingInterval     time.Duration `reload:"live" zero:"default"`
	PingMax          int           `reload:"live" read:"count" zero:"default"` // unanswered pings before a connection is stale
	WriteDeadline    time.Duration `reload:"live" zero:"default"`
	WriteTimeout     WriteTimeout  `reload:"live"`
	// NoFastProducerStall means that publishers do not wait for receivers that lag behind.
	NoFastProducerStall bool `reload:"live"`
	// TCPKeepAlive turns TCP's keep-alive on for new connections of clients and MQTT devices.
	TCPKeepAlive bool `key:"tcp_keep_alive" reload:"live"`
}

// WriteTimeout selects what happens to a connection when a write takes longer than WriteDeadline.
type WriteTimeout string

const (
	// The default is close for clients, and retry for other servers. An empty value means the same.
	WriteTimeoutDefault WriteTimeout = "default"
	WriteTimeoutClose   WriteTimeout = "close"
	WriteTimeoutRetry   WriteTimeout = "retry"
)

// Log says which lines are logged, and where they go.
type Log struct {
	Debug        bool
	Trace        bool
	TraceVerbose bool      // the same as Trace
	TraceHeaders bool      // implies Trace; headers without payloads
	MaxTracedLen int       `key:"max_traced_msg_len" read:"limit"` // bytes of a payload shown in a trace; 0 is all
	Format       LogFormat `key:"log_format"`                      // empty is text
	Time         bool      `key:"logtime"`                         // timestamps on lines
	UTC          bool      `key:"logtime_utc"`
	File         string    `key:"log_file"` // empty is standard error
	Syslog       bool      // lines go to this machine's syslog, unless there is a File
	RemoteSyslog string    `read:"syslog"`                  // the URL of a remote syslog daemon
	SizeLimit    int64     `key:"log_size_limit"`           // bytes after which File is rotated; 0 is never
	MaxFiles     int       `key:"log_max_num" read:"limit"` // rotated files that are kept, File included; 0 is all
}

// Traces reports whether each operation of clients is logged.
func (l *Log) Traces() bool { return l.Trace || l.TraceVerbose || l.TraceHeaders }

// LogFormat is the format of log lines.
type LogFormat string

const (
	LogText LogFormat = "text"
	LogJSON LogFormat = "json"
)

// LogOptions returns the settings of the log in the form that package logging takes.
func (c *Config) LogOptions() logging.Options {
	l := &c.Log
	return logging.Options{
		JSON: l.Format == LogJSON, Server: c.ServerName,
		Debug: l.Debug, Trace: l.Traces(), Time: l.Time, UTC: l.UTC,
		Syslog: l.Syslog, RemoteSyslog: l.RemoteSyslog,
		File: l.File, SizeLimit: l.SizeLimit, MaxFiles: l.MaxFiles,
	}
}

// LameDuck says how a server leaves. It waits for Grace after the signal, and then disconnects its
// clients one by one, within Duration.
type LameDuck struct {
	Duration time.Duration `key:"lame_duck_duration" read:"duration"`     // at least 30 s
	Grace    time.Duration `key:"lame_duck_grace_period" read:"duration"` // less than Duration
}

// Authorization is the block of that name, at the top level or in the cluster block. At most one of
// these is set: Username and Password, Token, or Users.
type Authorization struct {
	Username           string
	Password           string // in plain text or a bcrypt hash
	Token              string // in plain text or a bcrypt hash
	Users              []User
	Timeout            time.Duration `read:"timeout"` // how long a client may take to authenticate
	DefaultPermissions *Permissions  // for users that have none of their own
	Callout            *AuthCallout  `key:"auth_callout" reload:"restart"` // if nil, only the configured users may log in
	ProxyRequired      bool          // clients must come over a trusted proxy

	given bool // the single user or token comes from flags, so Users may be set too
}

// OverrideUser replaces the file's single user or token with a user. Users is not changed.
func (a *Authorization) OverrideUser(name string) {
	a.Username = name
	a.Token = ""
	a.given = true
}

// OverrideToken replaces the file's single user or token with a token. Users is not changed.
func (a *Authorization) OverrideToken(token string) {
	a.Username, a.Password = "", ""
	a.Token, a.given = token, true
}

// User is one user. It has either a name and a password or an nkey.
type User struct {
	Username    string
	Password    string // in plain text or a bcrypt hash
	NKey        string `key:"nkey" read:"user key"` // public user key
	Permissions *Permissions
	// ConnectionTypes are the kinds of connection that the user may use, such as
	// STANDARD; empty is all.
	ConnectionTypes []string `read:"connection types"`
	ProxyRequired   bool     // the user must come over a trusted proxy

	pos Pos
}

// Permissions select the subjects that a user may publish and subscribe to. Users and monitoring
// see their JSON.
type Permissions struct {
	Publish   SubjectPermission `json:"publish"`
	Subscribe SubjectPermission `json:"subscribe"`
	// Responses allows replies to received requests; nil does not.
	Responses *ResponsePermission `json:"responses,omitempty"`
}

// SubjectPermission allows the subjects that match Allow (every subject if Allow is nil) and do not
// match Deny. Entries for subscriptions may have the form "subject queue".
type SubjectPermission struct {
	Allow []string `json:"allow,omitempty"`
	Deny  []string `json:"deny,omitempty"`
}

// ResponsePermission is a temporary permission to publish to a reply subject.
type ResponsePermission struct {
	MaxMsgs int           `json:"max"` // -1 is unlimited
	Expires time.Duration `json:"ttl"` // -1 is never
}

// Account is one entry of the accounts block.
type Account struct {
	Name               string
	DisplayName        string // the readable name in operator mode, where Name is a key
	NKey               string `key:"nkey" read:"account key"` // public account key, or empty
	Users              []User
	DefaultPermissions *Permissions
	Limits             AccountLimits
	// JetStream is nil when the account may not use it.
	JetStream *AccountJetStream
	Exports   []Export
	Imports   []Import
	Mappings  []Mapping
	// Trace is nil if only messages with a trace header are traced.
	Trace *MessageTrace `key:"msg_trace"`
}

// AccountLimits bound what an account's clients may use; -1 is unlimited.
type AccountLimits struct {
	MaxConnections   int // not counting leaf nodes
	MaxLeafNodes     int `key:"max_leafnodes"` // connections of leaf nodes
	MaxSubscriptions int // per connection
	MaxPayload       int // bytes of one message
}

// UnlimitedJetStream returns the JetStream settings of an account without limits.
func UnlimitedJetStream() *AccountJetStream {
	return &AccountJetStream{AccountLimits: api.AccountLimits{
		MaxMemory: -1, MaxStore: -1, MaxStreams: -1, MaxConsumers: -1,
		MemoryMaxStreamBytes: -1, StoreMaxStreamBytes: -1, MaxAckPending: -1,
	}}
}

// AccountJetStream bounds what an account may use of JetStream.
type AccountJetStream struct {
	api.AccountLimits `key:"/"`

	// Tiers are the limits for streams with a given number of replicas, keyed by "R1", "R3" and so
	// on, in operator mode. If there are tiers, they replace the fields above, and streams without
	// a tier are refused.
	Tiers map[string]AccountJetStream
}

// Cluster is the listener for other servers and where to find them.
//
// The options pool_size and accounts of nats-server's route connections are accepted and checked
// but have no effect: Weir's links have fixed connections.
type Cluster struct {
	Name string `read:"name"` // the same on all servers
	Host string
	// Port is the listener's port, -1 for any free one, and 0 for no cluster.
	Port          int           `read:"port"`
	Advertise     string        `reload:"live" read:"advertised"` // "host" or "host:port" that other servers get
	Authorization Authorization `reload:"live" read:"route login"`
	// TrustedNetwork admits servers from any address without a password or a certificate, although
	// clients need a login.
	TrustedNetwork bool `reload:"live"`
	// Routes are the servers to connect to: host and port, with user and password if the server
	// needs them. One reachable server is enough to find all.
	Routes []*url.URL `reload:"live"`
	// ConnectRetries has no effect: a known server is dialled until it answers.
	ConnectRetries int `reload:"live"`

	TLS         *TLS              `reload:"live" read:"server tls"` // for connections between servers; nil means no encryption
	Permissions *RoutePermissions `reload:"live"`                   // if nil, all subjects may cross
	// ConnectBackoff increases the pause between attempts to dial an unreachable server, up to 30
	// seconds.
	ConnectBackoff bool `reload:"live"`
	// WriteDeadline is how long a write may take before CloseOnWriteTimeout ends the connection; 0
	// means the same as for clients.
	WriteDeadline       time.Duration `reload:"live"`
	CloseOnWriteTimeout bool          `key:"write_timeout" reload:"live" read:"closes"`
	// Core messages wait for a silent server for PingMax times PingInterval; 0 means the same as
	// for clients.
	PingInterval time.Duration `reload:"live"`
	PingMax      int           `reload:"live" read:"count"`
	// Compression has no mode by default, which means accept.
	Compression Compression `reload:"live"`
}

// Enabled says whether the server is part of a cluster.
func (c *Cluster) Enabled() bool { return c.Port != 0 }

// JetStream is the block of that name.
//
// sync_interval has no effect, because Weir acknowledges nothing before it is on disk. The options
// that tune the internals of nats-server have no effect either: max_outstanding_catchup,
// meta_compact, meta_compact_size, meta_compact_sync and max_concurrent_io.
type JetStream struct {
	Enabled  bool `key:"/jetstream" reload:"live"`
	StoreDir string
	// InMemory keeps the files of StoreDir in memory, so that they are lost when the server stops.
	// No key of a file sets it.
	InMemory bool
	// MaxMemory and MaxStore are the bytes that all streams of this server may
	// use. -1 lets the server choose by the machine's resources.
	MaxMemory int64 `key:"max_memory_store" reload:"live"`
	MaxStore  int64 `key:"max_file_store" reload:"live"`
	// SyncInterval has no effect; /varz shows it.
	SyncInterval time.Duration `reload:"live"`
	Domain       string        `read:"domain"`
	// UniqueTag is a tag prefix, such as "az:", whose value must differ between
	// the replicas of a stream.
	UniqueTag string `read:"tag"`
	// ReplaceOfflineAfter is how long a server may be offline before the cluster replaces it, and
	// RebalanceAfter how long a cluster may be uneven before it moves replicas; 0 means for ever.
	ReplaceOfflineAfter time.Duration `reload:"live" read:"delay"`
	RebalanceAfter      time.Duration `reload:"live" read:"delay"`
	// FollowWorkers moves busy durable consumers to the servers of their workers.
	FollowWorkers bool `reload:"live"`
	// FinishUpgradeAfter is how long all servers run a new release before they give up the way back
	// to the previous one; 0 means for ever.
	FinishUpgradeAfter time.Duration `reload:"live" read:"delay"`
	// MaxBufferedMsgs and MaxBufferedSize (bytes) limit the messages that were published to one
	// stream and are not yet on their way to its replicas; 0 is the default.
	MaxBufferedMsgs int `reload:"live" read:"limit"`
	MaxBufferedSize int `reload:"live" read:"bytes"`
	// RequestQueueLimit limits the waiting API requests that change something on this server, and
	// InfoQueueLimit the waiting requests that only read; 0 is the default.
	RequestQueueLimit int `read:"limit"`
	InfoQueueLimit    int `read:"limit"`
	// PlainRaft turns off optimizations between replicas, to diagnose a stream that hangs.
	PlainRaft bool
	// Strict refuses API requests with unknown fields.
	Strict     bool            `reload:"live"`
	Encryption Encryption      `key:"/jetstream"`
	Limits     JetStreamLimits `reload:"live"`
	// Streams are the streams and buckets of all accounts, in the order of the text.
	Streams []Stream `reload:"live"`
}

// JetStreamLimits bound what any account may ask for; 0 is unlimited.
type JetStreamLimits struct {
	MaxRequestBatch int           `read:"limit" json:"max_request_batch,omitempty"`                 // messages per pull request
	MaxAckPending   int           `read:"limit" json:"max_ack_pending,omitempty"`                   // per consumer
	MaxHAAssets     int           `key:"max_ha_assets" read:"limit" json:"max_ha_assets,omitempty"` // replicated streams on this server
	DuplicateWindow time.Duration `read:"duration" json:"max_duplicate_window,omitempty"`           // the longest that a stream may set
	BatchLimits     `key:"batch"`
	// MaxConsumers is the limit for a stream that sets no max_consumers.
	MaxConsumers int `key:"default_max_consumers" read:"limit" json:"default_max_consumers,omitempty"`
}

// BatchLimits limit publishing in batches; 0 selects the default. Atomic and fast batches are
// counted separately.
type BatchLimits struct {
	MaxInflightPerStream int           `read:"limit" json:"max_batch_inflight_per_stream,omitempty"` // open batches; defaults: 50 atomic, 1000 fast
	MaxInflightTotal     int           `read:"limit" json:"max_batch_inflight_total,omitempty"`      // per server; defaults: 1000 and 50000
	MaxMsgs              int           `read:"limit" json:"max_batch_size,omitempty"`                // per atomic batch; default 1000
	Timeout              time.Duration `read:"duration" json:"max_batch_timeout,omitempty"`          // for an idle batch; default 10 s
}

// DefaultPort is the port for clients unless the configuration says another.
const DefaultPort = 4222

// DefaultClusterPort is the port of a route that names none.
const DefaultClusterPort = 6222

// DefaultClusterName is the name of a cluster whose configuration sets none. A cluster with
// JetStream must set a name.
const DefaultClusterName = "default"

// GlobalAccount and DefaultSystemAccount are the accounts that exist without being configured.
const (
	GlobalAccount        = "$G"
	DefaultSystemAccount = "$SYS"
)

// Default returns the configuration of a server without a file.
func Default() *Config {
	return &Config{
		Host:         "0.0.0.0",
		Port:         DefaultPort,
		HTTPHost:     "0.0.0.0",
		HTTPBasePath: "",

		WatchCertificates: true,
		Limits: Limits{
			MaxControlLine:   4 << 10,
			MaxConnectLine:   4 << 10,
			MaxPayload:       1 << 20,
			MaxPending:       64 << 20,
			MaxConnections:   64 << 10,
			MaxClosedClients: 10000,
			PingInterval:     2 * time.Minute,
			PingMax:          2,
			WriteDeadline:    10 * time.Second,
		},
		Log:           Log{Time: true},
		LameDuck:      LameDuck{Duration: 2 * time.Minute, Grace: 10 * time.Second},
		Authorization: Authorization{Timeout: defaultAuthTimeout(nil)},
		SystemAccount: DefaultSystemAccount,
		Cluster:       Cluster{Host: "0.0.0.0", Authorization: Authorization{Timeout: 2 * time.Second}},
		OCSP:          defaultOCSP(),
		OCSPCache:     defaultOCSPCache(),
		JetStream:     JetStream{MaxMemory: -1, MaxStore: -1, SyncInterval: 2 * time.Minute, ReplaceOfflineAfter: 15 * time.Minute, FinishUpgradeAfter: 7 * 24 * time.Hour, Strict: true, FollowWorkers: true},
		Backups:       defaultBackups(),
		WebSocket:     WebSocket{Host: "0.0.0.0"},
		MQTT:          MQTT{Host: "0.0.0.0"},
		Gateway:       Gateway{Host: "0.0.0.0", Authorization: Authorization{Timeout: defaultAuthTimeout(nil)}},
		LeafNodes:     defaultLeafNodes(),
		FeatureFlags:  maps.Clone(flagDefaults),
	}
}
