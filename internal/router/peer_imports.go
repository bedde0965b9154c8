package router

import (
	"slices"

	"weir/internal/auth/account"
	"weir/internal/base"
)

// importedPeer represents a leaf node or hub in the exporting account of a stream import. Like a
// client's subscriptions, the peer's subscriptions in the importing account may cover imported
// subjects. It is a separate peer so that it gets each message only once, however many of its
// subscriptions match.
//
// Nodes of the cluster and gateways need no importedPeer, because they apply the imports for their
// own clients and leaves.
type importedPeer struct {
	Peer
	router  *Router
	account *account.Account // the importing account
	stream  *account.StreamImport
	// members counts the members of each of the peer's subscriptions. total sums them by their
	// subject in the exporting account.
	members, total map[interestKey]int
}

// imports reports whether the peer is an importedPeer.
func (p *peer) imports() bool {
	_, imports := p.Peer.(*importedPeer)
	return imports
}

// change records the members of one subscription. It returns the combined interest, for the
// exporting account, of all subscriptions that map to the subject origin.
func (p *importedPeer) change(i Interest, origin string) Interest {
	here, there := interestKey{i.Account, i.Subject, i.Queue}, interestKey{p.stream.From.Name(), origin, i.Queue}
	p.total[there] += i.Count - p.members[here]
	p.members[here] = i.Count
	count := p.total[there]
	if i.Count == 0 {
		delete(p.members, here)
	}
	if count == 0 {
		delete(p.total, there)
	}
	if i.Queue == "" {
		count = min(count, 1)
	}
	return Interest{Account: there.account, Subject: there.subject, Queue: there.queue, Count: count}
}

// Deliver forwards a message under the subject of the importing account.
func (p *importedPeer) Deliver(_ string, b *Batch, m *Msg, queues []string) {
	out, ok := cross(p.stream.Mapping, m)
	if !ok {
		return
	}
	if !p.stream.AllowTrace {
		if _, asked := askedDest(out.Header); asked && asksForTraceOnly(out.Header) {
			return // without its trace headers the message would really be delivered
		}
		out.Header = WithoutTrace(out.Header)
	}
	p.router.limitExportedOrders(p.account, p.stream.From, &out)
	m = p.router.stampDelivery(p.router.subsOf(p.account), stampOf(p.stream.From), &out)
	p.Peer.Deliver(p.account.Name(), b, withSafeReply(p.account, m), queues)
}

// Admits reports whether the peer may receive the message under its subject in the importing
// account. The exporter has chosen to share the message, so it counts as wanted by its name.
func (p *importedPeer) Admits(subject []byte, _, queue string) bool {
	to, ok := p.stream.Mapping.Apply(base.View(subject))
	if !ok {
		return false
	}
	restricted, limited := p.Peer.(Restricted)
	return !limited || restricted.Admits([]byte(to), to, queue)
}

// importForPeerLocked records a peer's interest in the accounts that export the subject.
func (r *Router) importForPeerLocked(p *peer, i Interest) {
	if r.importing == nil || p.kind != KindLeaf && p.kind != KindHub {
		return
	}
	acc := r.importing.importers[i.Account]
	if acc == nil {
		return
	}
	for _, im := range acc.StreamImports() {
		if origin, ok := im.Mapping.Origin(i.Subject); ok {
			to := r.importedPeerLocked(p, acc, im)
			r.changePeerInterestLocked(to, r.subsOf(im.From), to.Peer.(*importedPeer).change(i, origin))
		}
	}
}

func (r *Router) importedPeerLocked(p *peer, acc *account.Account, im *account.StreamImport) *peer {
	for _, known := range p.imported {
		if as := known.Peer.(*importedPeer); as.account.Name() == acc.Name() && as.stream.Same(im) {
			return known
		}
	}
	added := r.addPeerLocked(&importedPeer{p.Peer, r, acc, im, make(map[interestKey]int), make(map[interestKey]int)})
	p.imported = append(p.imported, added)
	return added
}

// updatePeerImportsLocked updates the importedPeers after an account's stream imports have changed.
func (r *Router) updatePeerImportsLocked(acc *account.Account) {
	if len(acc.StreamImports()) > 0 {
		r.importing.importers[acc.Name()] = acc
	} else if r.importing.importers[acc.Name()] == nil {
		return
	}
	for _, p := range slices.Clone(r.peerList) {
		p.imported = slices.DeleteFunc(p.imported, func(known *peer) bool {
			as := known.Peer.(*importedPeer)
			gone := as.account.Name() == acc.Name() && !slices.ContainsFunc(acc.StreamImports(), as.stream.Same)
			if gone {
				r.removePeerLocked(known)
			}
			return gone
		})
	}
	var own []*peerInterest // the index must not change during the walk
	r.subsOf(acc).remote.All(func(_, _ string, in *peerInterest) bool {
		own = append(own, in)
		return true
	})
	for _, in := range own {
		r.importForPeerLocked(in.peer, Interest{Account: acc.Name(), Subject: in.of.subject, Queue: in.of.queue, Count: int(in.count.Load())})
	}
}
