package server

import (
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/clients/conn"
	"weir/internal/router"
)

// # Disconnecting clients without losing a delivery
//
// A consumer counts a message as delivered when it has handed it to the router. So a server that
// stops, or is in lame duck mode, takes these steps for each group of clients:
//
//  1. Consumers behind a leaf node link or a gateway cannot be halted. It withdraws the interest of
//     the subscriptions that they have delivered to, and waits for a round trip on those links.
//  2. It halts the consumers of the cluster that deliver to this node. Each node answers when its
//     runners have ended their turns, so the answer follows the last delivery on the link.
//  3. It withdraws all the clients' interest. Their consumers then wait for them, halted or not.
//  4. It writes what is queued, and reads the clients' last acks until they close their side.
//
// After a round trip the other end has seen the withdrawal, and its deliveries have arrived. It may
// still drop those of that moment. Between steps 3 and 4 the clients miss the core messages of
// other servers, and do not reconnect yet. That is why the links, which may be long, come first.

const (
	// linkTime bounds step 1.
	linkTime = time.Second
	// haltTime bounds step 2 on near lines.
	haltTime = time.Second
)

// haltKind is the request kind of halts on the links of a cluster. A frame has one of the bytes
// below, and the number of the halt.
const haltKind = 67

const (
	beginHalt byte = iota + 1
	confirmHalt
	endHalt
)

// halts has the state of this server's own halts.
type halts struct {
	one base.LongMutex // held from the beginning of a halt to its end

	mu      sync.Mutex
	number  uint64
	awaited []base.NodeID // the nodes that have not confirmed that halt; router.ThisNode is one
}

// confirmed notes that a node makes no further delivery during a halt.
func (h *halts) confirmed(node base.NodeID, number uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if number == h.number {
		h.awaited = slices.DeleteFunc(h.awaited, func(n base.NodeID) bool { return n == node })
	}
}

// awaits reports whether a confirmation is missing that can still come.
func (h *halts) awaits(isLinked func(base.NodeID) bool) bool {
	h.mu.Lock()
	awaited := slices.Clone(h.awaited)
	h.mu.Unlock()
	return slices.ContainsFunc(awaited, func(n base.NodeID) bool { return n == router.ThisNode || isLinked(n) })
}

// haltDeliveries is step 2. The caller must call resume.
func (s *Server) haltDeliveries() (resume func()) {
	h, nodes, limit := &s.halts, []base.NodeID{router.ThisNode}, haltTime
	h.one.Lock()
	for _, p := range s.mesh.Peers() {
		distance, _ := s.mesh.Distance(p.Node)
		nodes, limit = append(nodes, p.Node), max(limit, base.Patience(haltTime, distance))
	}
	h.mu.Lock()
	h.number++
	number := h.number
	h.awaited = slices.Clone(nodes)
	h.mu.Unlock()
	for _, node := range nodes {
		s.sendHalt(node, beginHalt, number)
	}
	s.await(limit, func() bool { return !h.awaits(s.mesh.Has) })
	return func() {
		defer h.one.Unlock()
		for _, node := range nodes {
			s.sendHalt(node, endHalt, number)
		}
	}
}

// sendHalt needs no answer to a failure: the wait for a confirmation is bounded, and a halt ends
// with the next one or with its link.
func (s *Server) sendHalt(to base.NodeID, step byte, number uint64) {
	frame := binary.AppendUvarint([]byte{step}, number)
	if to == router.ThisNode {
		s.handleHalt(to, haltKind, frame)
	} else if err := s.mesh.SendRequest(to, haltKind, frame); err != nil {
		s.log.Debugf("Halt of deliveries: %v", err)
	}
}

// handleHalt is the cluster.RequestHandler of haltKind.
func (s *Server) handleHalt(from base.NodeID, _ byte, frame []byte) {
	d := base.Decoder{Rest: frame}
	switch step, number := d.Byte(), d.Uvarint(); {
	case d.Bad:
	case step == beginHalt:
		s.router.SetHalted(from, true)
		confirm := func() { s.sendHalt(from, confirmHalt, number) }
		if node := s.Node(); node != nil {
			node.AfterTurns(confirm)
		} else {
			confirm()
		}
	case step == confirmHalt:
		s.halts.confirmed(from, number)
	case step == endHalt:
		s.router.SetHalted(from, false)
	}
}

// withdrawFromLinks is step 1.
func (s *Server) withdrawFromLinks(clients conn.Leaving) {
	var pongs []func() bool
	for link := range clients.WithdrawFromLinks() {
		pongs = append(pongs, link.Ping())
	}
	s.await(linkTime, func() bool {
		pongs = slices.DeleteFunc(pongs, func(hasPong func() bool) bool { return hasPong() })
		return len(pongs) == 0
	})
}

// await polls until done returns true, or limit has passed.
func (s *Server) await(limit time.Duration, done func() bool) {
	for until := s.clock.Elapsed() + limit; !done() && s.clock.Elapsed() < until; {
		base.Sleep(s.clock, time.Millisecond, nil)
	}
}

// disconnectSome disconnects clients in lame duck mode, while others stay.
func (s *Server) disconnectSome(clients conn.Leaving) {
	s.withdrawFromLinks(clients)
	resume := s.haltDeliveries()
	clients.Withdraw()
	resume()
	clients.End()
}

// disconnectAll ends the connections of all clients, leaf nodes and gateways. The links end last,
// because they carry the clients' last acks. The halt lasts until then, for the workers behind
// the links.
func (s *Server) disconnectAll() {
	s.router.ForwardAnswers()
	clients, emptied := s.clients.StopAccepting()
	s.withdrawFromLinks(clients)
	resume := s.haltDeliveries()
	clients.Withdraw()
	if node := s.Node(); node != nil && s.mesh == nil {
		node.EndPulls() // no other server will serve them
	}
	clients.End()
	<-emptied
	s.gateways.Shutdown()
	s.leaves.Shutdown()
	s.clients.Shutdown()
	resume()
	s.passOnAnswers()
}
