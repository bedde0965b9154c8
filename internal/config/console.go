package config

import (
	"cmp"
	"errors"
	"net/url"
	"strings"

	"weir/internal/config/syntax"
)

// Console is the web console on the monitoring port.
type Console struct {
	// Enabled is the value in the file; nil if the file has none.
	Enabled *bool
	// PlainHTTP takes logins over unencrypted HTTP from other machines, too.
	PlainHTTP bool
	// Actions lets users change some things.
	Actions bool
}

// HasMonitoringPort reports whether the server listens for HTTP or HTTPS.
func (c *Config) HasMonitoringPort() bool { return c.HTTPPort != 0 || c.HTTPSPort != 0 }

// ServesConsole reports whether the monitoring port has the console. By default it has the console
// only if no other machine can reach the port.
func (c *Config) ServesConsole() bool {
	if c.Console.Enabled != nil {
		return *c.Console.Enabled
	}
	return isLoopback(cmp.Or(c.HTTPHost, c.Host))
}

func decodeMonitoringOrigins(d *decoder, f *field, c *Config) {
	c.HTTPAllowedOrigins = readURLs(d, f, func(text string) (*url.URL, error) {
		if strings.Contains(text, "*") {
			return nil, errors.New("takes no wildcards; list each origin, such as https://example.com")
		}
		return parseOrigin(text)
	})
}

// decodeConsole reads true, false, or a block of settings, which turns the console on.
func decodeConsole(d *decoder, f *field, c *Config) {
	on := true
	switch f.Value.Kind {
	case syntax.KindBool:
		on = f.Value.Bool
	case syntax.KindBlock:
		schemaOf[Console](blockConsole, nil).decode(d, f.Value.Fields, &c.Console)
	default:
		d.fault(f, "must be true, false or a block, not %s", syntax.Describe(f.Value))
	}
	c.Console.Enabled = &on
}

func (v *validator) console() {
	if on := v.cfg.Console.Enabled; on != nil && *on && !v.cfg.HasMonitoringPort() {
		v.faultf(blockTop, "console", "console needs the monitoring port: set http or https, as in http: 127.0.0.1:8222")
	}
}
