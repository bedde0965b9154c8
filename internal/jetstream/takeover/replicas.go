package takeover

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"weir/internal/base"
	"weir/internal/store/natsstore"
)

// A server that was down may still have the directory of a stream that has since been deleted and
// recreated, or moved to other servers. Positions from different Raft groups cannot be compared,
// and a stream with a single replica has no position. So a directory counts only if it belongs to
// the listed stream, and replicas on the stream's current servers take precedence over all others.

// oldReplica is a directory of a listed stream on one server.
type oldReplica struct {
	held
	node base.NodeID
	// current is set if the newest list has the stream on this server.
	current bool
}

// isSame reports whether two list entries mean the same stream or consumer. It is enough if either
// the group or the creation time matches: scaling changes the group, and before nats-server 2.11 a
// repeated create request changes the time. The time in a stream's directory is of no use, because
// releases before 2.15 write the local clock there.
func isSame(a, b *natsstore.Assignment) bool {
	return a.Group != "" && a.Group == b.Group || a.Created.Equal(b.Created)
}

// replicas finds the directories of a listed stream, in the order of their nodes.
func (a *assigner) replicas(st *natsstore.Listed) (list []oldReplica) {
	isMissing := func(id string) bool { return a.nodes[id] == 0 }
	for _, node := range slices.Sorted(maps.Keys(a.reports)) {
		r := a.reports[node]
		h := r.held(streamName{st.Account, st.Config.Name})
		if h == nil {
			continue
		}
		known := r.listed(h)
		if known == nil || !isSame(&known.Assignment, &st.Assignment) {
			continue
		}
		x := oldReplica{held: *h, node: node, current: slices.Contains(st.Peers, r.Server)}
		if known.Group != st.Group {
			x.At = natsstore.Position{}
		} else if r.Cluster != nil && !slices.Contains(r.Cluster.Peers, r.Server) && slices.ContainsFunc(st.Peers, isMissing) {
			x.current = true // The server has got another name.
		}
		list = append(list, x)
	}
	// A server may have logged that a stream was deleted and created again, and have stopped before
	// it did either.
	if slices.ContainsFunc(list, func(x oldReplica) bool { return x.current && x.At != natsstore.Position{} }) {
		list = slices.DeleteFunc(list, func(x oldReplica) bool { return x.At == natsstore.Position{} && x.Created.Before(st.Created) })
	}
	return list
}

// choose returns the replica that a stream is taken from; its node is 0 if there is none. unstored
// is set if the stream's last messages are only in a log.
func (a *assigner) choose(st *natsstore.Listed) (source oldReplica, unstored bool) {
	all := a.replicas(st)
	if len(all) == 0 {
		return source, false
	}
	name := streamName{st.Account, st.Config.Name}
	candidates := slices.DeleteFunc(slices.Clone(all), func(x oldReplica) bool { return !x.current })
	if len(candidates) == 0 {
		candidates = all
	}
	// A new replica receives the messages separately from the log, so it may have the whole log but
	// no messages.
	source = slices.MaxFunc(candidates, func(x, y oldReplica) int { return cmp.Or(compareLast(x, y), x.At.Compare(y.At)) })
	furthest := slices.MaxFunc(candidates, func(x, y oldReplica) int { return cmp.Or(x.At.Compare(y.At), compareLast(x, y)) })
	if !source.current {
		a.report(name, fmt.Sprintf("may lack its newest messages: it comes from server %s, which had only a former replica", a.name(source.node)))
	}
	for _, x := range all {
		if compareLast(x, source) > 0 {
			a.report(name, fmt.Sprintf("ends at message %d, and a former replica on server %s at %d", *source.Last, a.name(x.node), *x.Last))
		}
	}
	return source, furthest.Unstored
}

// compareLast orders replicas by their last sequence. A server may have reported none.
func compareLast(x, y oldReplica) int {
	if x.Last == nil || y.Last == nil {
		return 0
	}
	return cmp.Compare(*x.Last, *y.Last)
}
