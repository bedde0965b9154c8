package replica

import (
	"fmt"

	"weir/internal/base"
	"weir/internal/state/groupstate"
)

// ReadExactly raises the stream's log to groupstate.ExactLevel, so that later commands are applied
// with exact headers. It proposes this only once per term, because many messages may call it before
// the entry is applied.
func (s *Stream) ReadExactly() {
	if s.level.Load() >= groupstate.ExactLevel || s.askedExact.Load() == s.lead.Load().Term {
		return
	}
	raise := groupstate.Append(nil, groupstate.Origin{Proposer: s.replica}, &groupstate.Raise{Level: groupstate.ExactLevel})
	if term, err := s.group.ProposeInTerm(raise); err == nil {
		s.askedExact.Store(term)
	}
}

// raiseIfAllowed raises the stream's log to a level ahead of the next command, if the cluster has
// that format.
func (s *Stream) raiseIfAllowed(level int) error {
	if int(s.level.Load()) >= level || s.env.mayStore(level) != nil {
		return nil
	}
	return s.propose(&groupstate.Raise{Level: level})
}

// RaiseTo raises the stream's log to a level ahead of the next command, or says why the upgrade is
// not finished. The level must be above base.OldestFormat. Once the cluster has that format, it has
// no members of an earlier release, so an offline server is no obstacle.
func (s *Stream) RaiseTo(level int) error {
	if int(s.level.Load()) >= level {
		return nil
	}
	if err := s.env.mayStore(level); err != nil {
		return err
	}
	s.debug("raise the level of the log", s.propose(&groupstate.Raise{Level: level})) // the command fails, too
	return nil
}

// mayStore returns an error if an earlier release could not read entries of a level, and servers
// may still go back to it.
func (env *Services) mayStore(level int) error {
	if level <= base.OldestFormat {
		return nil
	}
	return env.Meta.MayStore(level)
}

// understands returns an error unless a node can apply a log of a level. The cluster's format does
// not tell that of a server that has come back with an older release and an older disk.
func (env *Services) understands(node base.NodeID, level int) error {
	switch known := env.Peers.Protocol(node); {
	case base.FormatOf(max(known, base.OldestProtocol)) >= level || node == env.Self:
		return nil
	case known < 0:
		return fmt.Errorf("server %s is offline, and its version is not known", env.Meta.NodeName(node))
	}
	return fmt.Errorf("server %s has an older version: upgrade it first", env.Meta.NodeName(node))
}

// UseNewFormat has the leaders raise the levels of their logs, after an upgrade was finished.
func (set *Set) UseNewFormat() {
	for _, s := range set.AllStreams() {
		if s.lead.Load().Self {
			s.group.InTurn(s.reconcileSoon)
		}
	}
}
