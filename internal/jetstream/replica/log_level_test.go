package replica_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"weir/internal/base"
	"weir/internal/jetstream/nodetest"
	"weir/internal/jetstream/peers"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/state/groupstate"
)

// awaitRules waits until a stream has the rules of this release, which older servers do not know.
func awaitRules(c *nodetest.Cluster, stream string) {
	c.T.Helper()
	s := c.Leader(stream).Stream(stream)
	c.Until("the level of this release", func() bool { return logLevel(s) == base.Format })
}

// TestOlderServerJoinsLater checks that a stream with newer log entries is not scaled onto an older
// server until that server is upgraded, and that the stream's info says why.
func TestOlderServerJoinsLater(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		cfg := nodetest.StreamConfig("S", api.FileStorage, 1)
		c.CreateStream(cfg, c.All[0])
		awaitRules(c, "S")
		h, old := c.All[0], c.All[2]
		s, id := h.Stream("S"), old.Node.ID()
		h.Node.PeerUp(peers.Peer{Node: id, Name: old.Name, JetStream: true, Protocol: base.OldestProtocol})
		cfg.Replicas = 3
		c.Update(cfg, c.All...)
		c.Until("the reason in the stream's info", func() bool {
			st := s.ReconfigStatus()
			return st != nil && strings.Contains(st.Description, "server "+old.Name+" has an older version")
		})
		c.Publish("S")
		if len(s.Voters())+len(s.Learners()) != 1 {
			t.Errorf("voters %v, learners %v", s.Voters(), s.Learners())
		}
		h.Node.PeerUp(peers.Peer{Node: id, Name: old.Name, JetStream: true, Protocol: base.Protocol})
		c.Until("three replicas", func() bool { return slices.Equal(c.Voters("S"), nodetest.Sorted(nodetest.IDs(c.All))) })
	})
}

// TestOlderServerRunsNoOrderedConsumer: a replica whose server was replaced by an older one gets no
// consumers to run.
func TestOlderServerRunsNoOrderedConsumer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		awaitRules(c, "S")
		h := c.Leader("S")
		s := h.Stream("S")
		for _, o := range c.All {
			if o != h {
				h.Node.PeerUp(peers.Peer{Node: o.Node.ID(), Name: o.Name, JetStream: true, Protocol: base.OldestProtocol})
			}
		}
		if online := s.OnlineVoters(); !slices.Equal(online, []base.ReplicaID{s.Replica()}) {
			t.Errorf("replicas %v can run consumers, want %v", online, s.Replica())
		}
	})
}

// TestIDsThatEndInSpace: white space that is not ASCII is a part of a message's id, on all
// replicas.
func TestIDsThatEndInSpace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		h := c.Leader("S")
		s := h.Stream("S")
		acks := h.Inbox("acks")
		publish := func(id string, isNew bool) {
			t.Helper()
			header := []byte("NATS/1.0\r\nNats-Msg-Id: " + id + "\r\n\r\n")
			h.Router.Publish(h.Account, router.Internal, &router.Msg{Subject: []byte("S.x"), Reply: []byte("acks"), Header: header})
			if got := string(h.Receive(acks).Payload); strings.Contains(got, "duplicate") == isNew {
				t.Errorf("id %q: %s", id, got)
			}
		}
		c.Until("the subscription", s.TakesMessages)
		publish("a", true)
		publish("a\u00a0", true)
		publish("a\u2003", true)
		publish("a\u2003", false)
		publish("a", false)
		c.UntilAll("S", 3)
	})
}

func logLevel(s *replica.Stream) (level int) {
	s.View(func(m *groupstate.Machine) { level = m.Level() })
	return level
}
