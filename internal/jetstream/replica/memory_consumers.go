package replica

import (
	"cmp"
	"context"
	"slices"

	"weir/internal/base"
	"weir/internal/jetstream/stores"
	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
)

// ConsumersToSave returns the consumers of a memory stream, to be kept on disk. ok is false while
// the stream is not open or still being loaded, because its list of consumers is incomplete then.
func (set *Set) ConsumersToSave(id base.GroupID) (list stores.ConsumerList, ok bool) {
	s := set.ByGroup(id)
	if s == nil || !s.complete.Load() {
		return list, false
	}
	owner, edition := OwnerOf(s.Assignment()), s.edition()
	s.View(func(m *groupstate.Machine) {
		for c := range m.Consumers() {
			if !c.Config.Direct { // mirrors and sources recreate their consumers themselves
				list.Consumers = append(list.Consumers, asSaved(c, owner))
			}
		}
	})
	slices.SortFunc(list.Consumers, byCreation)
	if len(list.Consumers) > 0 || s.durables.used.Load() { // an empty list must outdate the copies, too
		list.Edition = edition
	}
	return list, true
}

func asSaved(c *consumer.Consumer, owner string) stores.SavedConsumer {
	return stores.SavedConsumer{Config: *c.Config, Created: c.Created.UnixNano(), Options: c.Options != nil, Stream: owner}
}

func byCreation(a, b stores.SavedConsumer) int {
	return cmp.Or(cmp.Compare(a.Created, b.Created), cmp.Compare(a.Config.Name, b.Config.Name))
}

// saveConsumers schedules a write of the file that keeps the consumers of a memory stream.
func (s *Stream) saveConsumers() {
	if s.memory {
		s.env.Stores.Saved.Note(s.id, false)
	}
}

// savedConsumers returns the consumers that this node has kept on disk for the stream. If the file
// cannot be read, it logs that they are lost. A lack of file descriptors says nothing about the
// file, and is returned as an error.
func (s *Stream) savedConsumers() (stores.ConsumerList, error) {
	list, err := s.env.Stores.Saved.Read(s.id)
	if lacksDescriptors(err) {
		return list, err
	}
	if err != nil {
		s.env.Logger.Errorf("JetStream: the consumers of memory stream %s > %s are lost: %v", s.account, s.name, err)
	}
	owner := OwnerOf(s.Assignment())
	if slices.ContainsFunc(list.Consumers, func(c stores.SavedConsumer) bool { return c.Stream != "" && c.Stream != owner }) {
		return stores.ConsumerList{}, nil
	}
	return list, nil
}

// beginAgain recreates a stream that has lost all its replicas, in a new life. A memory stream gets
// the consumers that the servers have kept for it. They go through the log like the consumers of a
// backup. So no client sees the stream without them, and a new leader can finish the work.
func (s *Stream) beginAgain(ctx context.Context, a *meta.Assignment, exists bool) (err error) {
	var list []stores.SavedConsumer
	if s.memory {
		if list, err = s.formerConsumers(ctx, a); err != nil {
			return err
		}
	}
	if !exists {
		if len(list) > 0 {
			s.env.Logger.Noticef("JetStream memory stream %s > %s lost its messages in a restart; %s again", s.account, s.name,
				base.Counted(len(list), "consumer starts", "consumers start"))
		}
		if err := s.proposeOK(ctx, &groupstate.Init{Config: *a.Config, Created: a.Created, Account: a.Account, Loading: true}); err != nil {
			return err
		}
	}
	last := max(a.Config.FirstSeq, 1) - 1
	for _, c := range list {
		if s.HasConsumer(c.Config.Name) {
			continue
		}
		r, err := s.Propose(ctx, &groupstate.LoadConsumer{
			Time: c.Created, Config: c.Config, Options: c.Options, Declared: consumer.NeedsDeclared(&c.Config, c.Options),
			Jobs: c.Options && consumer.HasJobOptions(c.Config.Metadata), Losses: c.Options && consumer.HasAlarms(c.Config.Metadata),
			Delivered: consumer.Pair{Stream: last}, AckFloor: consumer.Pair{Stream: last}, Limits: consumer.Limits{Relaxed: true},
		})
		if err != nil {
			return err
		}
		if r.Err != nil {
			s.env.Logger.Warnf("JetStream consumer %q of memory stream %s > %s cannot be created again: %v", c.Config.Name, s.account, s.name, r.Err)
		}
	}
	if err := s.beginLife(ctx, a); err != nil {
		return err
	}
	return s.proposeOK(ctx, &groupstate.LoadEnd{Last: last})
}

// proposeOK proposes a command and waits for it. A refusal by the state machine is returned as an
// error.
func (s *Stream) proposeOK(ctx context.Context, c groupstate.Command) error {
	r, err := s.Propose(ctx, c)
	return commandError(err, r.Err)
}

// commandError joins the two ways in which a command can fail: err says that it was not applied,
// and refused that the state machine refused it.
func commandError(err error, refused *apierr.Error) error {
	if err == nil && refused != nil {
		return refused
	}
	return err
}
