package config

import (
	"cmp"
	"net"
	"net/url"
	"strconv"
	"strings"

	"weir/internal/config/syntax"
)

// Blocks of options.csv.
const (
	blockTop              = "(top)"
	blockAuthorization    = "authorization"
	blockUser             = "user"
	blockPermissions      = "permissions"
	blockSubjects         = "permissions.publish|subscribe"
	blockResponses        = "permissions.allow_responses"
	blockAccount          = "accounts.<name>"
	blockAccountLimits    = "accounts.<name>.limits"
	blockAccountJetStream = "accounts.<name>.jetstream"
	blockExports          = "accounts.<name>.exports"
	blockImports          = "accounts.<name>.imports"
	blockMappings         = "mappings.<subject>[]"
	blockCluster          = "cluster"
	blockJetStream        = "jetstream"
	blockJetStreamLimits  = "jetstream.limits"
	blockBatchLimits      = "jetstream.limits.batch"
	blockCompression      = "*.compression"
	blockTLS              = "*.tls"
	blockWebSocket        = "websocket"
	blockMQTT             = "mqtt"
	blockConsole          = "console"
	blockBackups          = "backups"
	blockGateway          = "gateway"
	blockGatewayRemote    = "gateway.gateways[]"

	blockListenerAuthorization = "websocket|mqtt.authorization"
)

func topSchema() schema[Config] {
	return schemaOf(blockTop, map[string]handler[Config]{
		"server_tags":     decodeTags,
		"server_metadata": decodeMetadata,

		"listen":  listen(func(c *Config) (*string, *int) { return &c.Host, &c.Port }),
		"port":    put(readClientPort, func(c *Config) *int { return &c.Port }),
		"http":    listen(func(c *Config) (*string, *int) { return &c.HTTPHost, &c.HTTPPort }),
		"https":   listen(func(c *Config) (*string, *int) { return &c.HTTPHost, &c.HTTPSPort }),
		"console": decodeConsole,

		"http_allowed_origins": decodeMonitoringOrigins,

		"log_format": put(keyword(LogText, LogJSON), func(c *Config) *LogFormat { return &c.Log.Format }),

		"operator":         decodeOperators,
		"resolver":         func(d *decoder, f *field, c *Config) { decodeResolver(d, f, &c.Resolver) },
		"resolver_tls":     put(readTLS(tlsOutgoing), func(c *Config) **TLS { return &c.Resolver.TLS }),
		"resolver_preload": put(readPreload, func(c *Config) *map[string]string { return &c.Resolver.Preload }),

		"authorization":      decodeAuthorization,
		"accounts":           decodeAccounts,
		"no_system_account":  onlyShown(put(readBool, func(c *Config) *bool { return &c.NoSystemAccount }), "there is always a system account"),
		"jetstream":          decodeJetStream,
		"store_dir":          put(readString, func(c *Config) *string { return &c.JetStream.StoreDir }),
		"feature_flags":      decodeFeatureFlags,
		"allowed_algorithms": checkAlgorithms,
		"default_js_domain":  decodeDefaultDomains,
		"proxies":            decodeProxies,

		// The cache of subject matches is always on and bounded.
		"disable_sublist_cache": noEffect[Config](readBool),
		// These two keys have no effect. When connections to other servers fail, each new reason is
		// logged, and the same reason again after a while.
		"connect_error_reports":   func(d *decoder, f *field, _ *Config) { readCount(d, f) },
		"reconnect_error_reports": func(d *decoder, f *field, _ *Config) { readCount(d, f) },
	})
}

// readSyslogURL reads where a daemon listens, udp://host:port or tcp://host:port.
func readSyslogURL(d *decoder, f *field) (string, bool) {
	s, ok := readString(d, f)
	if !ok || s == "" {
		return "", ok
	}
	if u, err := url.Parse(s); err != nil || u.Hostname() == "" || u.Scheme != "udp" && u.Scheme != "tcp" {
		d.fault(f, "must be udp://host:port or tcp://host:port")
		return "", false
	}
	return s, true
}

// readClientPort takes 0 as the default, as nats-server does.
func readClientPort(d *decoder, f *field) (int, bool) {
	n, ok := readPort(d, f)
	return cmp.Or(n, DefaultPort), ok
}

func decodeTags(d *decoder, f *field, c *Config) {
	tags, ok := readStrings(d, f)
	if !ok {
		return
	}
	c.Tags = nil
	for _, tag := range tags {
		c.Tags = append(c.Tags, strings.ToLower(strings.TrimSpace(tag)))
	}
}

func decodeMetadata(d *decoder, f *field, c *Config) {
	if !d.is(f, syntax.KindBlock) {
		return
	}
	c.Metadata = map[string]string{}
	for _, m := range f.Value.Fields.Fields {
		if v, ok := readString(d, m); ok {
			c.Metadata[m.Key] = v
		}
	}
}

// readPath reads a path with or without slashes at its ends.
func readPath(d *decoder, f *field) (string, bool) {
	path, ok := readString(d, f)
	if path = strings.Trim(path, "/"); path != "" {
		path = "/" + path
	}
	return path, ok
}

// listen makes a handler for the address of a listener.
func listen[T any](at func(*T) (host *string, port *int)) handler[T] {
	return func(d *decoder, f *field, t *T) {
		host, port := at(t)
		readListen(d, f, host, port)
	}
}

// readListen reads "host:port", or ":port" or a port, which leave host as it is.
func readListen(d *decoder, f *field, host *string, port *int) {
	if f.Value.Kind == syntax.KindInt {
		if n, ok := readPort(d, f); ok {
			*port = n
		}
		return
	}
	if f.Value.Kind != syntax.KindString {
		d.fault(f, "must be host:port or a port, not %s", syntax.Describe(f.Value))
		return
	}
	if isDigits(strings.TrimPrefix(f.Value.Text, "-")) {
		d.fault(f, "has a port in quotes, %q; remove the quotes", f.Value.Text)
		return
	}
	h, p, err := net.SplitHostPort(f.Value.Text)
	n, convErr := strconv.Atoi(p)
	if err != nil || convErr != nil || n < -1 || n > 65535 {
		d.fault(f, "must be host:port or a port, which %q is not", f.Value.Text)
		return
	}
	*port = n
	if h != "" {
		*host = h
	}
}

// readAdvertise reads "host" or "host:port".
func readAdvertise(d *decoder, f *field) (string, bool) {
	s, ok := readString(d, f)
	if !ok {
		return "", false
	}
	if err := checkAdvertise(plainAddress(s)); err != "" {
		d.fault(f, "%s", err)
		return "", false
	}
	return s, true
}

// plainAddress returns an address without the spaces around it, and ::1 for [::1].
func plainAddress(address string) string {
	address = strings.TrimSpace(address)
	if ip := strings.Trim(address, "[]"); address == "["+ip+"]" && net.ParseIP(ip) != nil {
		return ip
	}
	return address
}

func checkAdvertise(s string) string {
	host, port := s, ""
	if strings.Contains(s, ":") && net.ParseIP(s) == nil {
		var err error
		if host, port, err = net.SplitHostPort(s); err != nil {
			return "must be host or host:port, which " + strconv.Quote(s) + " is not"
		}
		if n, err := strconv.Atoi(port); err != nil || n < -1 || n > 65535 {
			return "has no valid port in " + strconv.Quote(s)
		}
	}
	if host == "" && port != "" {
		return "has no host in " + strconv.Quote(s)
	}
	return ""
}
