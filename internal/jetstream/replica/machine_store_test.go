package replica_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"weir/internal/jetstream/nodetest"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/router"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

// watchedSearches is a store that calls during in each search for a last message.
type watchedSearches struct {
	stream.Store
	during func()
}

func (w watchedSearches) LastMatching(f subject.Filter, upTo uint64) (uint64, bool, error) {
	w.during()
	return w.Store.LastMatching(f, upTo)
}

// The state machine can be read while an entry searches, and does not show that entry's change yet.
func TestViewDoesNotWaitForSearches(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h, s := nodetest.AloneWith(t, nodetest.StreamConfig("S", api.FileStorage, 1))
		h.Fill(s, 1)
		var sawConsumer []bool
		s.WrapMachineStore(func(store stream.Store) stream.Store {
			return watchedSearches{store, func() {
				if !s.Mu().TryRLock() {
					t.Error("the machine is locked during a search")
					return
				}
				s.Mu().RUnlock()
				sawConsumer = append(sawConsumer, s.HasConsumer("C"))
			}}
		})
		cfg := nodetest.ConsumerConfig("C")
		cfg.DeliverPolicy, cfg.FilterSubject = api.DeliverLast, "S.*"
		if err := s.ProposeOK(t.Context(), &groupstate.ConsumerCreate{Config: cfg, Runner: s.Replica()}); err != nil {
			t.Fatal(err)
		}
		acks, m := h.Inbox("ack"), nodetest.Message("S.y", "ack")
		m.Header = wire.SetHeader(nil, "Nats-Expected-Last-Subject-Sequence", "1")
		m.Header = wire.SetHeader(m.Header, "Nats-Expected-Last-Subject-Sequence-Subject", "S.*")
		h.Router.Publish(h.Account, router.Internal, m)
		h.Receive(acks)
		if pending := s.ConsumerInfo("C").NumPending; pending != 2 || !slices.Equal(sawConsumer, []bool{false, true}) {
			t.Errorf("%d messages are pending, and the searches saw the consumer: %v", pending, sawConsumer)
		}
	})
}
