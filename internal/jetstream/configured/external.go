package configured

import (
	"slices"

	"weir/internal/config"
	"weir/internal/protocol/api"
	"weir/internal/state/stream"
)

// An origin in another account or domain may be a work queue, which deletes what its present
// readers have copied. A server can read neither its retention nor its consumers. So new copies of
// one such origin take no messages until the origin has answered each of them.

// externalOrigin names a stream of another account or domain.
type externalOrigin struct{ prefix, name string }

// externalOrigins returns the external origins on which a stream creates its own consumers.
func externalOrigins(cfg *api.StreamConfig) (list []externalOrigin) {
	for _, from := range stream.Origins(cfg) {
		if from != nil && from.External != nil && from.Consumer == nil {
			list = append(list, externalOrigin{from.External.APIPrefix, from.Name})
		}
	}
	return list
}

// mayRobExternal reports whether e shares an external origin with another copy in the file that may
// not read it yet. A stream with subjects does not wait, because its publishers need no link.
func (p *planner) mayRobExternal(e *streamEntry) bool {
	own := externalOrigins(&e.file)
	return len(e.file.Subjects) == 0 && slices.ContainsFunc(p.entries, func(other *streamEntry) bool {
		if other == e || other.Missing == Deleted {
			return false
		}
		exists := p.Streams[other.Stream]
		if exists == nil {
			return slices.ContainsFunc(externalOrigins(&other.file), func(o externalOrigin) bool { return slices.Contains(own, o) })
		}
		return slices.ContainsFunc(externalOrigins(exists.Config), func(o externalOrigin) bool {
			return slices.Contains(own, o) && !slices.Contains(exists.Reached, o)
		})
	})
}

// readReached fills Existing.Reached for the streams that a waiting copy shares an origin with.
func (r *round) readReached(streams []config.Stream, have State) {
	var awaited []externalOrigin
	for _, x := range have.Streams {
		if x.Config.Awaiting().Messages {
			awaited = append(awaited, externalOrigins(x.Config)...)
		}
	}
	isAwaited := func(o externalOrigin) bool { return slices.Contains(awaited, o) }
	for _, s := range streams {
		x := have.Streams[s.Config.Name]
		if x == nil || !slices.ContainsFunc(externalOrigins(x.Config), isAwaited) {
			continue
		}
		var info api.StreamInfo
		if r.request(s.Account, api.Prefix+"STREAM.INFO."+s.Config.Name, nil, &info) != nil {
			continue // the copies keep waiting
		}
		if info.Mirror != nil {
			info.Sources = append(info.Sources, *info.Mirror)
		}
		for _, from := range info.Sources {
			if from.External != nil && from.Active >= 0 {
				x.Reached = append(x.Reached, externalOrigin{from.External.APIPrefix, from.Name})
			}
		}
	}
}
