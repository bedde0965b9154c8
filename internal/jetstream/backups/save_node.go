package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream"
	"weir/internal/jetstream/mirrors"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
	"weir/internal/store/offsite"
)

// ForNode is a SaverConfig that saves the streams of a node.
func ForNode(n *jetstream.Node, clock base.Clock, log base.Logger, settings func() (Settings, error)) SaverConfig {
	return SaverConfig{
		Clock: clock, Stamps: n.Services().Clocks.Stamping(), Logger: log, Settings: settings,
		Streams: func(visit func(Stream)) {
			cluster := clusterOf(n)
			for _, s := range n.AllStreams() {
				if s.Ready() && s.Assignment().Storage() != api.MemoryStorage {
					visit(led{s, n, cluster})
				}
			}
		},
		Compare: func(to string) error {
			n.SaveIn(to)
			return n.PlacesDiffer()
		},
		Sign: func() *offsite.Sign { return signOf(n) }, Signed: n.NoteSigned,
		Exists: func(id offsite.ID) bool { return exists(n, id.Group) },
		Sweep: func(ctx context.Context, settings Settings) error {
			return settings.Store.Sweep(ctx, clusterOf(n), n.Services().Clocks.Stamp(clock.Now()), settings.Keep, mayExist(n))
		},
		Sweeps: n.LeadsMeta,
	}
}

func signOf(n *jetstream.Node) *offsite.Sign {
	sign := &offsite.Sign{Time: n.Services().Clocks.Stamping().Now().UTC(), Cluster: clusterOf(n), Server: fmt.Sprintf("%016x", uint64(n.ID()))}
	for _, peer := range n.Signers() {
		base.Put(&sign.Peers, fmt.Sprintf("%016x", uint64(peer)), n.Peer(peer).Name)
	}
	return sign
}

// IDOf returns the identity of a stream in the bucket.
func IDOf(n *jetstream.Node, st *replica.Stream) offsite.ID { return led{st, n, clusterOf(n)}.ID() }

func clusterOf(n *jetstream.Node) (id string) {
	n.View(func(s *meta.State) { id = s.ClusterID() })
	return id
}

// led is a stream that a node leads.
type led struct {
	*replica.Stream
	node    *jetstream.Node
	cluster string
}

func (l led) ID() offsite.ID {
	return offsite.ID{Account: l.Account(), Stream: l.Name(), Cluster: l.cluster, Group: uint64(l.Assignment().Group)}
}

func (l led) Leadership() offsite.Leader { return leaderOf(l.Tenure()) }

func leaderOf(t replica.Tenure) offsite.Leader {
	return offsite.Leader{ID: t.Began, LastSeq: t.LastSeq}
}

func (l led) Term() uint64 { return l.Leader().Term }

var errNotLeading = errors.New("another server leads the stream")

func (l led) Take(term uint64) (*offsite.Source, error) {
	b, err := l.TakeBackup()
	if err != nil {
		return nil, err
	}
	// If this replica still leads in the same term, it also led when the snapshot was taken.
	now, tenure := l.Leader(), l.Tenure()
	if !now.Self || now.Term != term || tenure.Term != term {
		return nil, errors.Join(errNotLeading, b.Close())
	}
	src := &offsite.Source{
		Config: b.Config, State: b.State, Index: b.Image.Index(), Head: b.WriteHead, Image: b.Image,
		Created: time.Unix(0, l.Assignment().Created).UTC(), Leader: leaderOf(tenure), CopiedElsewhere: l.isCopiedElsewhere(),
	}
	l.View(func(m *groupstate.Machine) {
		src.Identity, src.Ancestors = m.Stream().Identity(), m.Stream().Ancestors()
	})
	b.Former = stream.WithAncestor(b.Former, src.Identity, b.State.LastSeq)
	return src, nil
}

// isCopiedElsewhere reports whether a mirror or source of another account or cluster copies the
// stream.
func (l led) isCopiedElsewhere() (yes bool) {
	var copying []*api.ConsumerConfig
	l.View(func(m *groupstate.Machine) {
		for c := range m.Consumers() {
			if c.Role() == consumer.MirrorOrSource {
				copying = append(copying, c.Config)
			}
		}
	})
	if len(copying) == 0 {
		return false
	}
	domain := l.Info().Domain
	l.node.View(func(s *meta.State) {
		yes = slices.ContainsFunc(copying, func(c *api.ConsumerConfig) bool {
			return !mirrors.IsLocal(c, domain, l.Account(), func(name string) *api.StreamConfig {
				if a := s.Stream(l.Account(), name); a != nil {
					return a.Config
				}
				return nil
			})
		})
	})
	return yes
}

func (l led) StoredAfter(seq uint64) time.Time {
	var m msg.Message
	found, err := l.Store().Reader().Next(seq+1, subject.Filter{}, &m, nil)
	if err != nil || !found {
		return time.Time{}
	}
	// A restored stream or a mirror has messages that are older than the stream itself.
	return time.Unix(0, max(m.Time, l.Assignment().Created))
}

func (l led) Created() time.Time { return time.Unix(0, l.Assignment().Created) }

func (l led) HasDeleted(seq uint64) bool {
	reader := l.Store().Reader()
	if seq > reader.State().LastSeq {
		return false
	}
	found, err := reader.Load(seq, new(msg.Message), nil)
	return err == nil && !found
}

// registry is the part of a node that knows the cluster's streams.
type registry interface {
	View(func(*meta.State)) bool
	LeadsMeta() bool
}

// exists reports whether a stream was not deleted. Servers that were set back to older disks have
// never known the streams that came later, and a restore has to bring these back.
func exists(r registry, group uint64) bool {
	found := true // assumed if the meta state cannot be read
	r.View(func(s *meta.State) { found = s.ByGroup(base.GroupID(group)) != nil || !s.Knows(base.GroupID(group)) })
	return found
}

// mayExist returns a function that checks the meta state at each call. Streams are created while
// the bucket is being listed, and a server that no longer leads the meta group may not know them.
func mayExist(r registry) func(group uint64) bool {
	return func(group uint64) bool { return !r.LeadsMeta() || exists(r, group) }
}
