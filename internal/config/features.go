package config

import (
	"maps"
	"slices"
	"strings"

	"weir/internal/config/syntax"
)

// FlagAckV2 is the feature flag for subjects of acks and flow control that name the
// domain and the account (ADR-15).
const FlagAckV2 = "js_ack_fc_v2"

// FlagReplyV2 is the feature flag for reply subjects of mirrors and sources that name the domain,
// the account, the origin and the consumer.
const FlagReplyV2 = "js_api_reply_v2"

// flagDefaults are the default values of nats-server's feature flags (ADR-53). The flags without a
// constant choose between internal formats of nats-server, which Weir does not have.
var flagDefaults = map[string]bool{
	FlagAckV2:              false,
	FlagReplyV2:            false,
	"js_raft_delete_range": true,
	"js_snapshot_sources":  false,
}

func decodeFeatureFlags(d *decoder, f *field, c *Config) {
	if !d.is(f, syntax.KindBlock) {
		return
	}
	c.FeatureFlags, c.configuredFlags = maps.Clone(flagDefaults), nil
	for _, flag := range f.Value.Fields.Fields {
		_, known := flagDefaults[flag.Key]
		if flag.Used && !known {
			continue // the field defines a variable
		}
		on, ok := readBool(d, flag)
		switch {
		case !ok:
		case !known:
			d.warn(flag, "is no feature flag that is known")
		case flag.Key != FlagAckV2 && flag.Key != FlagReplyV2:
			d.warn(flag, "has no effect")
			fallthrough
		default:
			c.FeatureFlags[flag.Key] = on
			c.configuredFlags = append(c.configuredFlags, flag.Key)
		}
	}
}

// DescribeFlags lists the feature flags that are configured and whether that is the
// default, an opt-in or an opt-out; empty without any.
func (c *Config) DescribeFlags() string {
	var list []string
	for _, name := range slices.Sorted(slices.Values(c.configuredFlags)) {
		how := "default"
		if on := c.FeatureFlags[name]; on != flagDefaults[name] {
			how = "opt-out"
			if on {
				how = "opt-in"
			}
		}
		list = append(list, name+" ("+how+")")
	}
	return strings.Join(list, ", ")
}

// keyAlgorithms lists nats-server's algorithms for keys and tokens, and whether Weir supports each.
var keyAlgorithms = map[string]bool{"ed25519": true, "ed25519-nkey": true, "ML-DSA-44": false, "ML-DSA-65": false, "ML-DSA-87": false}

// checkAlgorithms checks the list of algorithms that clients and operators may use. Weir supports
// only Ed25519, so there is nothing to restrict; a list without Ed25519 is a fault.
func checkAlgorithms(d *decoder, f *field, _ *Config) {
	names, ok := readStrings(d, f)
	usable := false
	for _, name := range names {
		has, known := keyAlgorithms[name]
		usable = usable || has
		if !known {
			d.fault(f, "has the unknown algorithm %q", name)
			return
		}
	}
	if ok && !usable {
		d.fault(f, "must have \"ed25519\": this version does not support post-quantum keys")
	}
}
