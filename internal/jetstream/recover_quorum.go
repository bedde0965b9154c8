package jetstream

import (
	"io"
	"sync"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/state/meta"
)

// stopAndReportLog stops the replica r and returns where its log ends, as the answer to a survey.
// The replica stays stopped unless the survey is dropped.
func (n *Node) stopAndReportLog(a *meta.Assignment, r base.Replica) (answer meta.ReplicaRemains, err error) {
	if s := n.ByGroup(a.Group); s != nil {
		s.StopForSurvey()
	}
	log := n.stores.Log(a.Storage() == api.MemoryStorage).Group(a.Group, r.ID)
	last, err := log.LastIndex()
	if err != nil {
		return answer, err
	}
	answer = meta.ReplicaRemains{Group: a.Group, Since: a.Survey.Since, Remains: meta.Remains{Replica: r.ID, Index: last}}
	if last > 0 {
		answer.Term, err = log.Term(last)
	}
	return answer, err
}

// continuesWith reports whether r is the replica with which a group continues after a survey.
func continuesWith(a *meta.Assignment, r base.Replica) bool {
	return a.Seed != nil && a.IsInitial(r.ID)
}

// survivorGone reports whether a memory group is to continue with this node's replica after a
// survey, but a restart of the process has erased that replica since.
func (n *Node) survivorGone(a *meta.Assignment, r base.Replica) bool {
	if s := n.ByGroup(a.Group); a.Storage() != api.MemoryStorage || !continuesWith(a, r) || s != nil && (s.Replica() == r.ID || s.Replica() == a.Seed.Replica) {
		return false
	}
	last, err := n.stores.Log(true).Group(a.Group, r.ID).LastIndex()
	return err == nil && last == 0
}

// moveReplica copies the store and the log of the memory replica s, which a survey has stopped, to
// the fresh replica r, with which the group continues. Meanwhile the node holds the messages twice.
func (n *Node) moveReplica(s *replica.Stream, r base.Replica) error {
	image, err := s.Store().Snapshot()
	if err != nil {
		return err
	}
	defer image.Close()
	heir, err := n.stores.DB(true).Store(s.GroupID(), r.ID)
	if err != nil {
		return err
	}
	out, in := io.Pipe()
	var writer sync.WaitGroup
	writer.Go(func() {
		_, err := image.WriteTo(in)
		in.CloseWithError(err)
	})
	err = heir.Restore(out)
	out.CloseWithError(err)
	writer.Wait()
	if err != nil {
		return err
	}
	n.cfg.Logger.Noticef("JetStream memory stream %s > %s recovered from the replica on this server after a loss of quorum", s.Account(), s.Name())
	return n.host.Inherit(s.GroupID(), s.Replica(), r, image.Index())
}
