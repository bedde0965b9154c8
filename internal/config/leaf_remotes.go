package config

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nkeys"

	"weir/internal/base"
	"weir/internal/config/syntax"
	"weir/internal/protocol/subject"
)

func leafRemoteSchema() schema[LeafRemote] {
	return schemaOf(blockLeafRemotes, map[string]handler[LeafRemote]{
		"url":                       func(d *decoder, f *field, r *LeafRemote) { r.URLs = readURLs(d, f, parseLeafURL) },
		"nkey":                      decodeLeafSeed,
		"jetstream_cluster_migrate": decodeLeafMigration,
		"proxy": func(d *decoder, f *field, r *LeafRemote) {
			if d.is(f, syntax.KindBlock) {
				r.Proxy = &LeafProxy{}
				leafProxySchema().decode(d, f.Value.Fields, r.Proxy)
			}
		},
	})
}

func leafProxySchema() schema[LeafProxy] {
	return schemaOf(blockLeafProxy, map[string]handler[LeafProxy]{
		"url": func(d *decoder, f *field, p *LeafProxy) {
			if text, ok := readString(d, f); ok {
				u, err := url.Parse(text)
				if err != nil {
					d.fault(f, "has no valid URL")
					return
				}
				p.URL = u
			}
		},
	})
}

func readLeafRemotes(d *decoder, f *field) (remotes []LeafRemote, _ bool) {
	options := leafRemoteSchema()
	readBlocks(d, f, func(v *value) {
		r := LeafRemote{Compression: Compression{Mode: compressionAuto}, FirstInfoTimeout: defaultFirstInfo, pos: v.Pos}
		before := len(d.faults)
		options.decode(d, v.Fields, &r)
		if len(d.faults) == before {
			if fault := r.check(); fault != "" {
				d.faults.Addf(v.Pos, "%s", fault)
			}
		}
		remotes = append(remotes, r)
	})
	return remotes, true
}

// parseLeafURL reads the URL of a hub.
func parseLeafURL(text string) (*url.URL, error) {
	port := DefaultLeafPort
	switch scheme, _, _ := strings.Cut(strings.TrimSpace(text), "://"); strings.ToLower(scheme) {
	case "ws":
		port = 80
	case "wss":
		port = 443
	}
	return parseServerURL(text, "URL", port, "nats-leaf")
}

func decodeLeafSeed(d *decoder, f *field, r *LeafRemote) {
	seed, ok := readString(d, f)
	if !ok {
		return
	}
	if isPostQuantum(seed) {
		d.fault(f, postQuantum)
	} else if kp, err := nkeys.FromSeed([]byte(seed)); err != nil {
		d.faults.Addf(f.Value.Pos, "Remote leafnode nkey is not a valid seed")
	} else {
		kp.Wipe()
		r.NKeySeed = seed
	}
}

// readDenied reads subjects, each with an optional queue group after a space. It accepts the
// functions for the accounts on both sides, which are known only once there is a connection. It
// refuses other functions, because they would deny nothing.
func readDenied(d *decoder, f *field) ([]string, bool) {
	subjects, ok := readSubjects(d, f, validSubscription)
	for _, s := range subjects {
		pattern, _, _ := strings.Cut(s, " ")
		expanded, err := subject.Accounts{Own: GlobalAccount, Hub: GlobalAccount}.Expand(pattern)
		if err != nil {
			d.fault(f, "has %q: %v", s, err)
			ok = false
		} else if hasFunction(expanded) {
			d.fault(f, "has %q: functions are not supported here", s)
			ok = false
		}
	}
	return subjects, ok
}

func decodeLeafMigration(d *decoder, f *field, r *LeafRemote) {
	if f.Value.Kind == syntax.KindBool {
		r.Migrate = LeafMigration{Enabled: f.Value.Bool}
		return
	}
	if !d.is(f, syntax.KindBlock) {
		return
	}
	r.Migrate = LeafMigration{Enabled: true}
	for _, inner := range f.Value.Fields.Fields {
		if !strings.EqualFold(inner.Key, "leader_migrate_delay") {
			d.faults.Addf(inner.Pos, "unknown key %q in block jetstream_cluster_migrate", inner.Key)
		} else if v, ok := readInterval(d, inner); ok {
			r.Migrate.Delay = v
		}
	}
}

// readMinVersion reads a version that is new enough for leaf nodes.
func readMinVersion(d *decoder, f *field) (string, bool) {
	text, ok := readString(d, f)
	if !ok || text == "" {
		return "", ok
	}
	if _, valid := ParseVersion(text); !valid {
		d.faults.Addf(f.Value.Pos, "invalid leafnode's minimum version: invalid semver")
		return "", false
	}
	if OlderVersion(text, "2.8.0") {
		d.faults.Addf(f.Value.Pos, "the minimum version should be at least 2.8.0")
		return "", false
	}
	return text, true
}

// ParseVersion reads a version such as "2.10.0", and ignores a suffix after "-" or "+".
func ParseVersion(text string) (version [3]int, ok bool) {
	text, _, _ = strings.Cut(strings.TrimPrefix(text, "v"), "-")
	text, _, _ = strings.Cut(text, "+")
	parts := strings.Split(text, ".")
	if len(parts) != 3 {
		return version, false
	}
	for i, part := range parts {
		n, err := strconv.Atoi(part)
		if err != nil || n < 0 {
			return version, false
		}
		version[i] = n
	}
	return version, true
}

// OlderVersion reports whether a version is lower than another. A version that cannot be parsed
// counts as low.
func OlderVersion(text, than string) bool {
	version, _ := ParseVersion(text)
	limit, _ := ParseVersion(than)
	return slices.Compare(version[:], limit[:]) < 0
}

// readCompression reads a mode, a boolean, or a block with the mode and its thresholds.
func readCompression(d *decoder, f *field) (Compression, bool) {
	return readCompressionWith(d, f, compressionAuto, compressionAuto)
}

// readCompressionWith is readCompression with the mode that true and "on" stand for, and that of a
// block which names none.
func readCompressionWith(d *decoder, f *field, on, unnamed string) (c Compression, ok bool) {
	switch f.Value.Kind {
	case syntax.KindBool:
		if f.Value.Bool {
			return Compression{Mode: on}, true
		}
		return Compression{Mode: "off"}, true
	case syntax.KindBlock:
		c.Mode = unnamed
		before := len(d.faults)
		schema[Compression]{blockCompression, map[string]handler[Compression]{
			"mode": func(d *decoder, f *field, c *Compression) {
				if f.Value.Kind == syntax.KindBlock {
					d.is(f, syntax.KindString)
				} else if inner, ok := readCompressionWith(d, f, on, unnamed); ok {
					c.Mode = inner.Mode
				}
			},
			"rtt_thresholds": decodeThresholds,
		}}.decode(d, f.Value.Fields, &c)
		return c, len(d.faults) == before
	}
	mode, ok := readString(d, f)
	if !ok {
		return c, false
	}
	c.Mode = strings.ToLower(mode)
	switch c.Mode {
	case "off", "accept", "s2_fast", "s2_better", "s2_best", "s2_uncompressed", compressionAuto:
	case "disabled":
		c.Mode = "off"
	case "on", "enabled":
		c.Mode = on
	case "auto":
		c.Mode = compressionAuto
	case "fast", "better", "best":
		c.Mode = "s2_" + c.Mode
	default:
		d.faults.Addf(f.Value.Pos, "unsupported compression mode %q", syntax.Conceal(f.Value, mode))
		return c, false
	}
	return c, true
}

func decodeThresholds(d *decoder, f *field, c *Compression) {
	texts, ok := readStrings(d, f)
	if !ok {
		return
	}
	c.Thresholds = nil
	last := time.Duration(0)
	for _, text := range texts {
		v, err := base.ParseDuration(text)
		if err != nil || v < 0 || v != 0 && v < last || len(c.Thresholds) == 4 {
			d.fault(f, "must have up to four rising durations such as \"10ms\"")
			return
		}
		c.Thresholds, last = append(c.Thresholds, v), max(v, last)
	}
}

// readCredentialsFile reads a path. The file is only needed when the hub answers.
func readCredentialsFile(d *decoder, f *field) (string, bool) {
	path, ok := readString(d, f)
	if ok && path != "" {
		text, err := readFile(path)
		if err != nil {
			d.warn(f, "names a file that does not exist or cannot be read")
		}
		clear(text)
	}
	return path, ok
}
