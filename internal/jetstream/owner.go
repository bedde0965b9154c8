package jetstream

import (
	"cmp"
	"encoding/json"
	"slices"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
	"weir/internal/store/msgstore"
)

// IsForeign reports whether the log of a replica says that it belongs to another stream than a.
func (s *salvager) IsForeign(a *meta.Assignment, r base.ReplicaID) bool {
	label, _ := s.Host.Origin(a.Group, r)
	return label != "" && label != replica.OwnerOf(a)
}

// HoldsOther is like IsForeign, but for a replica whose log has no label. It reads the store and
// the start of the log. Releases after 0.3.0 label every log.
func (s *salvager) HoldsOther(a *meta.Assignment, r base.ReplicaID) bool {
	id := msgstore.StoreID{Group: a.Group, Replica: r}
	if label, _ := s.Host.Origin(a.Group, r); label != "" {
		return false
	}
	if first := s.firstOwner(id); first.Name != "" && (first.Name != a.Name || cmp.Or(first.Account, a.Account) != a.Account) {
		return true
	}
	if !slices.Contains(s.DB.Stores(), id) {
		return false
	}
	store, err := s.DB.Store(a.Group, r)
	if err != nil {
		return false // the store cannot be opened as a replica either
	}
	m, err := groupstate.New(store, r)
	return err == nil && m.Exists() && (m.Stream().Config().Name != a.Name || m.Stream().Created().UnixNano() != a.Created)
}

// firstOwner returns the stream that the first entries of a log name. Its creation time is not set.
func (s *salvager) firstOwner(id msgstore.StoreID) replica.Owner {
	log := s.Log.Group(id.Group, id.Replica)
	first, _ := log.FirstIndex()
	last, err := log.LastIndex()
	if err != nil || first > last {
		return replica.Owner{}
	}
	entries, _ := log.Entries(first, last+1, 1<<20) // unreadable entries name nothing
	for _, e := range entries {
		if len(e.Data) == 0 || e.GetType() != 0 {
			continue
		}
		if cfg, account, err := groupstate.Configured(e.Data); err == nil && cfg != nil {
			return replica.Owner{Account: account, Name: cfg.Name}
		}
	}
	return replica.Owner{}
}

// accountOf returns the account of a stored replica, or "unknown".
func (s *salvager) accountOf(id msgstore.StoreID) string {
	var o replica.Owner
	if label, _ := s.Host.Origin(id.Group, id.Replica); json.Unmarshal([]byte(label), &o) != nil {
		o = s.firstOwner(id)
	}
	return cmp.Or(o.Account, "unknown")
}
