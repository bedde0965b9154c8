package mirrors

import (
	"cmp"
	"errors"
	"slices"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

// This file handles an origin that does not continue the messages that were copied so far.

var errOriginReplaced = errors.New("the origin was created again, or has lost messages")

// startOver handles an origin that is not the stream that was copied so far. It makes the next
// consumer begin with the first message that the copying stream lacks.
func (f *fetcher) startOver(c *consumerInfo, position uint64) error {
	identity, err := f.afterAncestor(c, position)
	if err != nil {
		return err
	}
	f.former = new(copied)
	if err := f.propose(&groupstate.SetOriginIdentity{Origin: f.key, Identity: identity}); err != nil {
		return err
	}
	return errOriginReplaced
}

// afterAncestor returns the identity to record for an origin that was restored from a backup of a
// stream that was copied before, or is a later life of it. That identity makes the source continue
// after the messages that both share. For any other origin, afterAncestor returns "".
func (f *fetcher) afterAncestor(c *consumerInfo, position uint64) (string, error) {
	shared, found := stream.SharedWith(c.ancestors, f.identity)
	if found && c.wentBack && f.bookmark().Time > 0 { // the ancestor may have gone back, too
		shared = min(shared, c.shared)
	}
	if !found && c.ancestors != "" { // an application may have created the origin before the restore
		err := f.searchHeaders(func(header []byte) bool {
			from, _ := wire.GetHeader(header, headerSource)
			if seq, identity, isCopy := stream.CopyOf(string(from), f.Config); isCopy {
				position = seq
				shared, found = stream.SharedWith(c.ancestors, identity)
			}
			return !found
		})
		if err != nil {
			return "", err
		}
	}
	if !found {
		return "", nil
	}
	return stream.IdentityAfter(c.identity, min(position, shared)), nil
}

// checkIdentity records the origin's identity. If the origin of a source has a new identity, its
// messages are copied from the start, which requires another consumer. A mirror also records the
// sequence at which the origin begins, because no earlier message will ever arrive.
func (f *fetcher) checkIdentity(c *consumerInfo, position uint64) error {
	verdict := originFacts{
		isMirror: f.isMirror, recorded: f.identity, position: position,
		identity: c.identity, ancestors: c.ancestors, wentBack: c.wentBack,
	}.continuity()
	if verdict == unproven && f.isOtherStream() {
		verdict = lacksMessages
	}
	now := &groupstate.SetOriginIdentity{Origin: f.key, Identity: cmp.Or(c.identity, f.identity)}
	switch verdict {
	case rewinds:
		return f.goBack(now.Identity, position, c.shared)
	case startsOver:
		identity, err := f.afterAncestor(c, position)
		if err != nil {
			return err
		}
		now.Identity = cmp.Or(identity, now.Identity)
		return cmp.Or(f.recordIdentity(now), errOriginReplaced)
	case lacksMessages:
		now.Identity = replacedMark + c.identity
		if now.Identity != f.identity {
			f.env.Log.Warnf("Stream %s > %s mirrors %s: %v", f.Account, f.stream, f.Config.Name, errMirrorLacks)
		}
		f.inbox.setLacks(apierr.JSMirrorConsumerSetupFailedErrF(errMirrorLacks))
	default:
		f.inbox.setLacks(nil)
	}
	if f.isMirror && f.Config.Consumer == nil {
		now.Before = c.start()
	}
	return f.recordIdentity(now)
}

// recordIdentity proposes the command, unless it would change nothing.
func (f *fetcher) recordIdentity(now *groupstate.SetOriginIdentity) error {
	if last, _ := f.env.Last(); now.Identity == f.identity && now.Before <= last {
		return nil
	}
	f.identity = now.Identity
	return f.propose(now)
}

// goBack makes a source continue after the sequence shared instead of its position, with another
// consumer. That takes two steps, because only a change of a recorded identity moves the position,
// and none may be recorded, or this very one from an earlier time.
func (f *fetcher) goBack(identity string, position, shared uint64) error {
	for _, seq := range []uint64{position, shared} {
		if err := f.propose(&groupstate.SetOriginIdentity{Origin: f.key, Identity: stream.IdentityAfter(identity, seq)}); err != nil {
			return err
		}
	}
	f.former = new(copied)
	f.env.Log.Warnf("Stream %s > %s: its source %s has lost messages that were copied up to sequence %d. Copying continues after sequence %d",
		f.Account, f.stream, f.Config.Name, position, shared)
	return errOriginReplaced
}

// bookmark returns how far the stream has copied the origin. A mirror that waits for its start
// sequence has copied nothing, although it has skipped to there.
func (f *fetcher) bookmark() (b stream.Bookmark) {
	f.env.View(func(s *stream.Stream) { b = s.Bookmark(f.key) })
	if b.Seq < f.Config.OptStartSeq {
		return stream.Bookmark{}
	}
	return b
}

// storeChecked is storeAll up to the first new message that has the sequence of a copied message.
// The stream would skip that message, and the origin might delete it once it is confirmed.
func (f *fetcher) storeChecked(queue []delivery) error {
	b := f.bookmark()
	i := slices.IndexFunc(queue, func(d delivery) bool { return d.flowControl == "" && b.Misses(d.seq, d.time) })
	if i < 0 {
		return f.storeAll(queue)
	}
	if err := f.storeAll(queue[:i]); err != nil {
		return err
	}
	if f.isMirror {
		return unusableConsumerError{errMirrorStopped}
	}
	return f.goBack(f.identity, b.Seq, max(queue[i].seq, 1)-1)
}

var errMirrorStopped = errors.New("the origin has given the sequences of lost messages to new ones, so " + api.MirrorLacks +
	". The mirror has stopped, and they stay in the origin. To copy them, create another mirror or a source")

// isOtherStream reports whether the origin cannot be the stream that the mirror's last message came
// from. That is the case if the origin has not reached that message's sequence, or if its first
// message has no higher sequence but is newer. A stream that was moved or restored still counts as
// the same stream.
func (f *fetcher) isOtherStream() bool {
	origin, err := f.ask("STREAM.INFO."+f.Config.Name, struct{}{})
	last, at := f.env.Last()
	is := &origin.State
	beganLater := is.Msgs > 0 && is.FirstSeq <= last && is.FirstTime.UnixNano() > at
	return err == nil && (is.LastSeq < last || beganLater)
}

var errMirrorLacks = errors.New("the origin was deleted and created again, was restored from an older backup or lost messages, and " + api.MirrorLacks +
	". To copy them, create another mirror")
