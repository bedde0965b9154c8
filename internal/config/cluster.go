package config

import (
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"

	"weir/internal/config/syntax"
	"weir/internal/protocol/subject"
)

func clusterSchema() schema[Cluster] {
	return schemaOf(blockCluster, map[string]handler[Cluster]{
		"listen":          listen(func(c *Cluster) (*string, *int) { return &c.Host, &c.Port }),
		"routes":          decodeRoutes,
		"permissions":     decodeRoutePermissions,
		"connect_retries": put(readLimit, func(c *Cluster) *int { return &c.ConnectRetries }), // shown in monitoring
		"no_advertise": func(d *decoder, f *field, _ *Cluster) {
			if v, ok := readBool(d, f); ok {
				d.cfg.NoAdvertise = v
			}
		},

		"compression":   put(readRouteCompression, func(c *Cluster) *Compression { return &c.Compression }),
		"ping_interval": put(readDuration, func(c *Cluster) *time.Duration { return &c.PingInterval }),

		"pool_size": noEffect[Cluster](readInt),
		"accounts":  noEffect[Cluster](readStrings),
	})
}

// readRouteCompression is readCompression for routes, where switching it on means s2_fast.
func readRouteCompression(d *decoder, f *field) (Compression, bool) {
	return readCompressionWith(d, f, "s2_fast", "accept")
}

// RouteLoginTime is how long the handshake of a route may take.
const RouteLoginTime = 3 * time.Second

// routeAuthSchema warns of a timeout that allows more time than a route gets.
func routeAuthSchema() schema[Authorization] {
	s := singleUserSchema(blockAuthorization)
	timeout := s.keys["timeout"]
	s.keys["timeout"] = func(d *decoder, f *field, a *Authorization) {
		timeout(d, f, a)
		if a.Timeout > RouteLoginTime {
			d.warn(f, "has no effect: a route has %v to log in", RouteLoginTime)
		}
	}
	return s
}

// RoutePermissions select the subjects that may be imported from other servers and exported to
// them. Without a list of allowed subjects, all are allowed.
type RoutePermissions struct {
	Import SubjectPermission
	Export SubjectPermission
}

func decodeRoutePermissions(d *decoder, f *field, c *Cluster) {
	if !d.is(f, syntax.KindBlock) {
		return
	}
	c.Permissions = &RoutePermissions{}
	// publish and subscribe are named import and export in options.csv.
	schema[RoutePermissions]{blockPermissions, map[string]handler[RoutePermissions]{
		"publish":   func(d *decoder, f *field, p *RoutePermissions) { decodeSubjects(d, f, &p.Import, subject.Valid) },
		"subscribe": func(d *decoder, f *field, p *RoutePermissions) { decodeSubjects(d, f, &p.Export, subject.Valid) },
	}}.decode(d, f.Value.Fields, c.Permissions)
}

// readCloses reads whether a connection is closed when a write to it takes too long.
func readCloses(d *decoder, f *field) (bool, bool) {
	v, ok := keyword(WriteTimeoutDefault, WriteTimeoutClose, WriteTimeoutRetry)(d, f)
	return v == WriteTimeoutClose, ok
}

func decodeRoutes(d *decoder, f *field, c *Cluster) {
	if !d.is(f, syntax.KindList) {
		return
	}
	c.Routes = readURLs(d, f, ParseRoute)
}

// readURLs reads the URL of another server, or a list of them.
func readURLs(d *decoder, f *field, parse func(string) (*url.URL, error)) (urls []*url.URL) {
	texts, _ := readStrings(d, f)
	for _, text := range texts {
		if u, err := parse(text); err != nil {
			d.fault(f, "%v", err)
		} else {
			urls = append(urls, u)
		}
	}
	return urls
}

// ParseRoutes reads a comma-separated list of routes, as the command line flag gives it.
func ParseRoutes(list string) ([]*url.URL, error) {
	var routes []*url.URL
	for _, text := range strings.Split(list, ",") {
		if text = strings.TrimSpace(text); text == "" {
			continue
		}
		u, err := ParseRoute(text)
		if err != nil {
			return nil, err
		}
		routes = append(routes, u)
	}
	return routes, nil
}

// schemeTLS is the scheme that routes may have in a cluster with TLS. It does not turn TLS on; the
// tls block does.
const schemeTLS = "tls"

// ParseRoute reads a URL like nats-route://user:pass@host:6222.
func ParseRoute(text string) (*url.URL, error) {
	return parseServerURL(text, "route", DefaultClusterPort, "nats")
}

// parseServerURL reads the URL of another server. All but the host may be left out, and any scheme
// is accepted, as in nats-server's files. The result always has a scheme and a port. The argument
// what names the URL in error messages.
func parseServerURL(text, what string, port int, scheme string) (*url.URL, error) {
	full, shown := strings.TrimSpace(text), syntax.RedactAddress(text)
	if !strings.Contains(full, "://") {
		full = scheme + "://" + full
	}
	u, err := url.Parse(full)
	switch {
	case err != nil:
		return nil, fmt.Errorf("has the invalid %s %q", what, shown)
	case u.Hostname() == "":
		return nil, fmt.Errorf("has the %s %q without a host", what, shown)
	}
	if u.Port() == "" {
		u.Host = net.JoinHostPort(u.Hostname(), strconv.Itoa(port))
	}
	if n, err := strconv.Atoi(u.Port()); err != nil || n < 1 || n > 65535 {
		return nil, fmt.Errorf("has the %s %q with an invalid port", what, shown)
	}
	return u, nil
}

// ParseClusterListen reads the URL of a flag that says where to listen for other servers, with the
// user and password that they must give. Port -1 means any free port; an empty text means no
// cluster.
func ParseClusterListen(text string) (Override, error) {
	if text == "" {
		return func(c *Config) { c.Cluster.Port, c.Cluster.Routes = 0, nil }, nil
	}
	// A URL cannot have a negative port.
	full, anyPort := strings.CutSuffix(text, ":-1")
	if anyPort {
		full += ":0"
	}
	u, err := url.Parse(full)
	if err != nil || u.Host == "" {
		return nil, fmt.Errorf("%q is no URL like nats://host:6222", syntax.RedactAddress(text))
	}
	port, err := strconv.Atoi(u.Port())
	if err != nil || port > 65535 || port == 0 && !anyPort {
		return nil, fmt.Errorf("%q has no valid port", syntax.RedactAddress(text))
	}
	if anyPort {
		port = -1
	}
	if u.User != nil && u.User.Username() == "" {
		return nil, fmt.Errorf("%q has an empty user; give a user and a password, or leave out the @", syntax.RedactAddress(text))
	}
	return func(c *Config) {
		c.Cluster.Host, c.Cluster.Port = u.Hostname(), port
		if u.User != nil {
			c.Cluster.Authorization.Username = u.User.Username()
			c.Cluster.Authorization.Password, _ = u.User.Password()
		}
	}, nil
}
