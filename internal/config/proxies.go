package config

import (
	"strings"

	"weir/internal/config/syntax"

	"github.com/nats-io/nkeys"
)

// decodeProxies reads the public keys of proxies that are trusted.
func decodeProxies(d *decoder, f *field, c *Config) {
	if !d.is(f, syntax.KindBlock) {
		return
	}
	for _, f := range f.Value.Fields.Fields {
		if !strings.EqualFold(f.Key, "trusted") {
			d.faults.Addf(f.Pos, "unknown key %q in block proxies", f.Key)
			continue
		}
		c.TrustedProxies = nil
		readBlocks(d, f, func(v *value) {
			var proxy struct{ Key string }
			schemaOf[struct{ Key string }]("proxies.trusted[]", nil).decode(d, v.Fields, &proxy)
			if isPostQuantum(proxy.Key) {
				d.fault(f, "has a key that "+postQuantum)
				return
			}
			if !nkeys.IsValidPublicKey(proxy.Key) {
				d.faults.Addf(v.Pos, "invalid proxy key %q; it must be a public nkey", proxy.Key)
				return
			}
			c.TrustedProxies = append(c.TrustedProxies, proxy.Key)
		})
	}
}
