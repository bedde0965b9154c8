package replica

import (
	"weir/internal/router"
	"weir/internal/state/groupstate"
)

// A rollup may be published to a subject with wildcards; clients purge many keys at once that way.
// It replaces all messages that the subject matches. The entry that stores the rollup removes only
// messages with exactly the same subject, because it must have the same effect on replicas of older
// versions. So the replica that proposed the rollup purges the other messages in a separate entry.
// It acknowledges the rollup only after that, so that the publisher tries again if the leader is
// lost in between. Package mirrors does the same for mirrors and sources.

// PurgeReplaced purges the messages that the first rollup in p.Replaces replaces, and then calls
// ack with the rest of p.
func (s ingestReplica) PurgeReplaced(p groupstate.Published, ack func(*groupstate.Published, *router.Batch)) {
	first := p.Replaces[0]
	failed := func(why any) {
		s.env.Logger.Debugf("Purge %s for a rollup in stream %s: %v", first.Subject, s.name, why)
	}
	err := s.ProposeFunc(&groupstate.Purge{Filter: first.Subject, Below: first.Below}, func(r groupstate.Reply, err error) {
		p.Replaces = p.Replaces[1:]
		switch {
		case err != nil:
			failed(err)
		case r.Err != nil:
			failed(r.Err)
		default:
			var out router.Batch
			ack(&p, &out) // acknowledges p, or purges for its next rollup
			out.Flush()
		}
	})
	if err != nil {
		failed(err)
	}
}
