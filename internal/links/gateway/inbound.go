package gateway

import (
	"bytes"
	"reflect"
	"slices"
	"strings"
	"sync"

	"weir/internal/base"
	"weir/internal/links/textlink"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// inbound is a connection that a server of another cluster dialled. It brings messages, and gets
// the interest of this whole cluster.
type inbound struct {
	*textlink.Link
	gateways *Gateways
	cluster  string
	hash     []byte // of cluster
	router   router.PeerInfo
	peer     *info
	own      *info // as sent in the handshake
	messages *router.Inbound
	queues   []string // of the message that is being handled

	mu sync.Mutex
	// begun means that standing has been sent, and that changes of interest are sent at once.
	begun    bool
	standing map[string][]byte // each account's encoded interest, collected until begun
	told     map[string]bool   // accounts whose interest the peer knows
}

func (g *Gateways) newInbound(setup *textlink.Setup, hello *connect, peer, own *info) *inbound {
	config := g.linkConfig()
	config.Protocol = wire.Gateway
	in := &inbound{
		Link: textlink.New(setup, config), gateways: g, cluster: hello.Gateway, hash: []byte(router.GatewayHash(hello.Gateway)), peer: peer, own: own,
		router:   router.PeerInfo{Kind: router.KindGateway, Name: peer.ServerName, ID: g.cfg.NextID()},
		standing: make(map[string][]byte), told: make(map[string]bool),
	}
	in.messages = g.cfg.Router.Inbound(in, in.Batch())
	return in
}

// runInbound registers the connection and serves it until it ends.
func (g *Gateways) runInbound(in *inbound) {
	g.mu.Lock()
	if g.closed {
		g.mu.Unlock()
		in.Conn().Close()
		return
	}
	g.inbound = append(g.inbound, in)
	g.mu.Unlock()
	g.cfg.Log.Noticef("%s - Inbound gateway connection from %q (%s) registered", in.Conn().RemoteAddr(), in.cluster, in.peer.ServerID)
	in.Contain(func() {
		in.tellChange()
		g.tellOfOthers(in)
		g.hear(in.cluster, in.peer.URLs)
		g.hearOfNodes(in.cluster, in.peer.Nodes)
		in.begin()
	})
	end := in.Run(inboundReader{in})
	g.Faults.Ended(end)
	g.cfg.Router.RemoveInterestListener(in)
	g.mu.Lock()
	g.inbound = slices.DeleteFunc(g.inbound, func(other *inbound) bool { return other == in })
	g.mu.Unlock()
	g.changed()
	if g.ctx.Err() == nil {
		g.cfg.Log.Noticef("%s - Gateway connection from %q closed: %v", in.Conn().RemoteAddr(), in.cluster, end)
	}
}

// tellChange sends this cluster's description again if it has changed since the handshake.
func (in *inbound) tellChange() {
	g := in.gateways
	g.telling.Lock()
	defer g.telling.Unlock()
	if now := g.info(); !reflect.DeepEqual(now, in.own) {
		in.Send(now.line())
	}
}

// Info describes the peer to the router.
func (in *inbound) Info() *router.PeerInfo { return &in.router }

// Deliver is never called: the router knows of no interest of this peer.
func (in *inbound) Deliver(string, *router.Batch, *router.Msg, []string) {
	base.Assert(false, "a message for an inbound gateway connection")
}

// begin sends all interest, account by account, and all changes from now on.
func (in *inbound) begin() {
	in.gateways.cfg.Router.AddInterestListener(router.Audience{Kind: router.KindGateway}, in)
	in.mu.Lock()
	defer in.mu.Unlock()
	for account, lines := range in.standing {
		in.tellAllLocked(account, lines)
	}
	in.standing, in.begun = nil, true
}

// tellAllLocked sends all interest of an account. nats-server sends no messages of an account
// before it has this.
func (in *inbound) tellAllLocked(account string, lines []byte) {
	g := in.gateways
	in.told[account] = true
	in.Send(g.accountCommand(append(g.accountCommand(nil, interestAll, account), lines...), interestDone, account))
}

// Interest sends a change of interest in this cluster.
func (in *inbound) Interest(i router.Interest) {
	if i.Queue == router.FactGroup && in.peer.isNatsServer() {
		i.Subject, _ = router.AckInterest(i.Subject)
		if i.Subject == "" {
			return
		}
		i.Queue = ackGroup + in.gateways.hash
	}
	if in.peer.isNatsServer() { // its gateways send no number of members
		i.Count = min(i.Count, 1)
	}
	if strings.HasPrefix(i.Subject, router.LoopPrefix) {
		// A leaf that is linked to both clusters finds the loop by its own subject.
		i.Queue = ""
	}
	line := wire.Gateway.AppendInterest(nil, i.Account, i.Subject, in.gateways.groups.Name(i.Queue), i.Count)
	in.mu.Lock()
	defer in.mu.Unlock()
	switch {
	case !in.begun:
		in.standing[i.Account] = append(in.standing[i.Account], line...)
	case !in.told[i.Account]:
		in.tellAllLocked(i.Account, line)
	default:
		in.Send(line)
	}
}

// inboundReader handles the messages that the other cluster sends on an inbound connection.
type inboundReader struct{ *inbound }

func (in inboundReader) Connect([]byte) error  { return textlink.Unexpected("CONNECT") }
func (in inboundReader) Err(text []byte) error { return refused(text) }

func (in inboundReader) Interest([]byte, []byte, []byte, int) error {
	return textlink.Unexpected("interest on an inbound gateway connection")
}

func (in inboundReader) Account([]byte, bool) error {
	return textlink.Unexpected("interest on an inbound gateway connection")
}

func (in inboundReader) Info(text []byte) error {
	i, err := decodeInfo(text)
	if err == nil && i.Command == 0 {
		in.gateways.hear(in.cluster, i.URLs)
		in.gateways.hearOfNodes(in.cluster, i.Nodes)
	}
	return err
}

// Message delivers a message.
func (in inboundReader) Message(account []byte, m *wire.Msg, queues [][]byte) error {
	if !in.peer.InterestOnly {
		in.endOptimism(string(account))
	}
	leafCluster := ""
	if len(queues) > 0 && !in.peer.isNatsServer() {
		if name, ok := bytes.CutPrefix(queues[0], []byte(leafOrigin)); ok {
			leafCluster, queues = string(name), queues[1:]
		}
	}
	in.queues = in.queues[:0]
	for _, queue := range queues {
		in.queues = append(in.queues, in.gateways.groups.Here(queue))
	}
	if in.peer.isNatsServer() { // it has not checked that the publisher may acknowledge
		m.Header = router.WithoutAck(m.Header, "from a cluster of nats-server")
	}
	if router.NamesAcks(m) {
		m = in.messages.FromBorder(account, in.stamp(), m)
	}
	if in.isAckForHere(m) {
		in.messages.DeliverAck(account, m)
	}
	in.messages.DeliverFromLeaf(leafCluster, account, m, in.queues)
	return nil
}

// endOptimism switches an account to interest-only mode, for a peer that sends messages without
// regard to interest.
func (in *inbound) endOptimism(account string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.begun && !in.told[account] {
		in.tellAllLocked(account, nil)
	}
}
