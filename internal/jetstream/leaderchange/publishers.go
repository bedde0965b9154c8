package leaderchange

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/router"
)

const (
	// standInTime is how long publishers may wait for the next leader.
	standInTime = 900 * time.Millisecond
	// standInTimeMQTT replaces standInTime for the messages of MQTT clients, which lose their
	// connection if a message is refused.
	standInTimeMQTT = 4 * time.Second
	// maxHeldBytes bounds the messages that one stand-in holds.
	maxHeldBytes = 16 << 20
	// maxFrameBytes is the size at which a frame of forwarded messages is closed.
	maxFrameBytes = 1 << 20
)

// Env gives Publishers access to its node.
type Env struct {
	Self     base.NodeID
	Accounts *account.Registry
	Router   *router.Router
	Clock    base.Clock
	Logger   base.Logger
	Send     func(to base.NodeID, kind byte, frame []byte) error // must also work with this node as to
	Linked   func(base.NodeID) bool
	// Refuse answers a publisher whose message may or may not be stored.
	Refuse func(acc *account.Account, stream base.GroupID, reply []byte)
}

// Publishers runs on a node whose clients publish. It tracks the unanswered messages that went to
// leaders on other nodes. When such a leader is lost, messages with a message id wait to be
// published again, and the other messages are refused. A stand-in holds the messages that clients
// publish meanwhile. The next leader asks for all waiting messages with a FrameAsk.
type Publishers struct {
	Env
	unanswered
	eras

	mu       sync.Mutex
	standIns map[string]*standIn // by queue group

	// returning is held while a leader that was cut off gets its waiting messages back. So the
	// FrameAsk of a later leader is handled entirely before that, or after it.
	returning sync.Mutex
}

// NewPublishers returns the Publishers of a node.
func NewPublishers(env Env) *Publishers {
	return &Publishers{
		Env: env, unanswered: unanswered{seed: maphash.MakeSeed(), self: env.Self},
		eras: eras{groups: make(map[base.GroupID]*leaders)}, standIns: make(map[string]*standIn),
	}
}

// standIn holds the messages for a stream that has lost its leader.
type standIn struct {
	p     *Publishers
	acc   *account.Account
	group string
	lost  base.NodeID
	of    router.LostGroup

	mu    sync.Mutex
	subs  []*router.Sub
	held  []waiting
	bytes int
	over  bool
	back  bool // the lost leader has returned, and gets the messages that still arrive
}

// LeadersLost is called when the link to a node has closed, while the router may still send
// messages there. It starts stand-ins for the node's streams that have unanswered messages from
// this node, and for the streams of MQTT.
func (p *Publishers) LeadersLost(node base.NodeID, groups []router.LostGroup) {
	if len(groups) == 0 {
		return
	}
	waiting := p.groupsAt(node)
	for _, g := range groups {
		acc := p.Accounts.Account(g.Account)
		if acc == nil || !waiting[g.Group] && !isOfMQTT(&g) {
			continue
		}
		s := &standIn{p: p, acc: acc, group: g.Group, lost: node, of: g}
		p.mu.Lock()
		known := p.standIns[g.Group] != nil
		if !known {
			p.standIns[g.Group] = s
		}
		p.mu.Unlock()
		if !known {
			s.begin()
		}
	}
}

// groupsAt returns the queue groups of the streams for which a node owes this node answers.
func (p *Publishers) groupsAt(node base.NodeID) map[string]bool {
	groups := make(map[string]bool)
	p.each(func(x *sentMessage) bool {
		if x.to == node {
			groups[x.group] = true
		}
		return false
	})
	return groups
}

// AwaitedAt returns the streams whose publishers on this node wait for an answer from a node.
func (p *Publishers) AwaitedAt(node base.NodeID) (ids []base.GroupID) {
	for group := range p.groupsAt(node) {
		ids = append(ids, GroupOf(group))
	}
	return ids
}

// LeadersForgotten is called when the router sends no more messages to a lost node. Unanswered
// messages that went there are refused, unless they can be published again.
func (p *Publishers) LeadersForgotten(node base.NodeID) {
	p.lost(node, p.Clock.Now())
	p.mu.Lock()
	standIns := maps.Clone(p.standIns)
	p.mu.Unlock()
	p.refuse(p.each(func(x *sentMessage) bool { return x.to == node && !(x.again && standIns[x.group] != nil) }))
}

// Returned refuses a message that a leader did not take, unless its publisher has an answer
// already.
func (p *Publishers) Returned(reply []byte) {
	p.refuse(p.each(func(x *sentMessage) bool { return bytes.Equal(x.text[:x.reply], reply) }))
}

func (p *Publishers) refuse(list []sentMessage) {
	for i := range list {
		x := &list[i]
		if acc := p.Accounts.Account(x.account); acc != nil {
			p.Refuse(acc, GroupOf(x.group), x.text[:x.reply])
		}
	}
}

// begin subscribes to the stream's subjects with the lost leader's rank. So the stand-in gets
// messages in preference to earlier leaders, which may still be forwarding, and a later leader gets
// them in preference to the stand-in.
func (s *standIn) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over { // there is a leader already
		return
	}
	for _, subj := range s.of.Subjects {
		sub, err := s.p.Router.Subscribe(s.acc, subj, s.group, s.take, router.SubOptions{Local: true, Rank: s.of.Rank})
		if err != nil {
			s.p.Logger.Errorf("Publishers to %s get no answer until the stream has a leader: %v", subj, err)
			continue
		}
		s.subs = append(s.subs, sub)
	}
	patience := standInTime
	if isOfMQTT(&s.of) {
		patience = standInTimeMQTT
	}
	s.p.Clock.AfterFunc(patience, s.giveUp)
}

func isOfMQTT(g *router.LostGroup) bool {
	return len(g.Subjects) > 0 && strings.HasPrefix(g.Subjects[0], mqttPrefix)
}

func (s *standIn) take(_ *router.Sub, _ router.Source, m *router.Msg) {
	s.mu.Lock()
	back, refused := s.back, s.over || s.bytes+sizeOf(m) > maxHeldBytes
	if !refused {
		s.held = append(s.held, waiting{cloneMsg(m), s.acc.Name(), s.p.last.Add(1)})
		s.bytes += sizeOf(m)
	}
	s.mu.Unlock()
	if back {
		refused = !s.sendBack(&waiting{m, s.acc.Name(), s.p.last.Add(1)})
	}
	if refused && len(m.Reply) > 0 {
		s.p.Refuse(s.acc, GroupOf(s.group), m.Reply)
	}
}

// end removes the subscriptions and returns the held messages.
func (s *standIn) end() []waiting {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.endLocked()
}

func (s *standIn) endLocked() []waiting {
	for _, sub := range s.subs {
		s.p.Router.Unsubscribe(sub)
	}
	held := s.held
	s.subs, s.held, s.over = nil, nil, true
	return held
}

// giveUp refuses the waiting messages if no leader has appeared in time.
func (s *standIn) giveUp() {
	p := s.p
	if !s.claim() {
		return
	}
	p.refuse(p.each(func(x *sentMessage) bool { return x.group == s.group && x.to == s.lost }))
	p.refuseWaiting(s.group, s.end())
}

// claim removes the stand-in from the table. If it returns true, the caller must end the
// stand-in; otherwise another goroutine does.
func (s *standIn) claim() bool {
	p := s.p
	p.mu.Lock()
	defer p.mu.Unlock()
	current := p.standIns[s.group] == s
	if current {
		delete(p.standIns, s.group)
	}
	return current
}

func (p *Publishers) refuseWaiting(group string, list []waiting) {
	for _, m := range list {
		if acc := p.Accounts.Account(m.account); acc != nil && len(m.Reply) > 0 {
			p.Refuse(acc, GroupOf(group), m.Reply)
		}
	}
}

// TakeAsk answers the FrameAsk of a leader. The frame names the former leader if its forwarded
// messages are still accepted. Unanswered messages that cannot arrive by that path are published
// again or refused. Then TakeAsk sends the barriers.
func (p *Publishers) TakeAsk(leader base.NodeID, frame []byte) {
	d := base.Decoder{Rest: frame}
	id, term := base.GroupID(d.Uvarint()), d.Uvarint()
	var former []base.NodeID
	for len(d.Rest) > 0 {
		former = append(former, base.NodeID(d.Uvarint()))
	}
	if d.Bad {
		return
	}
	group := QueueGroup(id)
	p.expectAnswers(id)
	p.returning.Lock()
	before, stale := p.asked(id, era{term, leader, p.last.Load()})
	p.returning.Unlock()
	p.Router.AwaitSent()
	if stale { // a later leader has asked, and messages forwarded to this one will not reach it
		p.refuse(p.each(func(x *sentMessage) bool { return x.group == group && x.to == leader && x.via != 0 }))
	} else {
		p.handOver(group, era{term: term, node: leader}, before, slices.DeleteFunc(slices.Clone(former), func(f base.NodeID) bool { return !p.Linked(f) }))
	}
	// A leader that seems stale gets its barriers, too. Its group may have begun again with lower
	// terms, and it would hold this node's messages for ever.
	p.send(leader, FrameForward, (&Barrier{Node: p.Self, Term: term}).Encode(id))
	for _, f := range former {
		if p.Linked(f) {
			p.send(f, FrameBarrier, EncodeAsk(id, term, 0))
		} else { // handOver has just repeated or refused all messages that went to f
			p.send(leader, FrameForward, (&Barrier{Node: p.Self, Former: f, Term: term}).Encode(id))
		}
	}
}

func (p *Publishers) send(to base.NodeID, kind byte, frame []byte) {
	if err := p.Send(to, kind, frame); err != nil {
		p.Logger.Debugf("Send a barrier to %s: %v", to, err) // the link is lost, so the barrier is not needed
	}
}

// fate says what happens to an unanswered message when its stream gets a new leader.
type fate byte

const (
	// awaited means that the message went to the next leader, or that a former leader is already
	// expected to forward it there.
	awaited fate = iota
	// forwarded means that the message went to the former leader, which will forward it.
	forwarded
	// forwardedTwice means that the message was on its way from one former leader to another. It
	// may be lost there while newer messages are stored.
	forwardedTwice
	// lost means that no leader will answer the message.
	lost
)

// fate returns what becomes of a message when the node next begins to lead. former lists the
// leaders that still forward there. lostUpTo is the result of lostAt.
func (x *sentMessage) fate(next base.NodeID, former []base.NodeID, lostUpTo uint64) fate {
	switch isFormer := slices.Contains(former, x.to); {
	case isFormer && x.via != 0:
		return forwardedTwice
	case isFormer:
		return forwarded
	case x.to == next && (x.via == 0 && x.number > lostUpTo || slices.Contains(former, x.via)):
		return awaited
	}
	return lost
}

// mayRepeat reports whether a lost message is published again. It must have been kept for that, and
// have gone to the leader of the previous era. It must also be newer than newest, the last message
// that may be stored.
func (x *sentMessage) mayRepeat(before era, newest uint64) bool {
	return x.again && x.number > newest && (before.node == 0 || cmp.Or(x.via, x.to) == before.node)
}

// handOver sends the next leader of a stream the messages that wait for it here, and the lost
// messages that the former leader will not forward. It refuses messages that are older than the
// previous era, or older than a message that the former leader may forward, because newer messages
// may be stored already.
func (p *Publishers) handOver(group string, next, before era, former []base.NodeID) {
	newest, lostUpTo := before.since, p.lostAt(group, next)
	refused := p.each(func(x *sentMessage) bool {
		if x.group != group {
			return false
		}
		switch x.fate(next.node, former, lostUpTo) {
		case awaited:
			return false
		case lost:
			return true
		case forwardedTwice:
			p.forgetText(x)
		case forwarded:
			if next.node == p.Self {
				p.own.Add(1)
			}
			x.to, x.via = next.node, x.to
		}
		newest = max(newest, x.number)
		return false
	})
	var again []waiting
	refused = slices.DeleteFunc(refused, func(x sentMessage) bool {
		repeat := x.mayRepeat(before, newest)
		if repeat {
			again = append(again, x.message())
		}
		return repeat
	})
	p.refuse(refused)
	p.forward(group, next, PublishedAgain, again)
	p.mu.Lock()
	s := p.standIns[group]
	delete(p.standIns, group)
	p.mu.Unlock()
	if s == nil {
		return
	}
	held := s.end()
	late := 0
	for late < len(held) && held[late].number <= newest {
		late++
	}
	p.refuseWaiting(group, held[:late])
	p.forward(group, next, PublishedOnce, held[late:])
}

// lostAt returns the number of the last message that went to the next leader's node before that
// node was lost. It returns 0 unless a stand-in waits for the successor of that very node, as after
// a quick restart.
func (p *Publishers) lostAt(group string, next era) uint64 {
	p.mu.Lock()
	s := p.standIns[group]
	p.mu.Unlock()
	if s == nil || s.lost != next.node {
		return 0
	}
	return p.beganAfter(GroupOf(group), next.term)
}

// Attempt says whether a forwarded message may be stored already. Wire format.
type Attempt byte

const (
	PublishedOnce Attempt = iota
	// PublishedAgain marks a message that a lost leader may have stored.
	PublishedAgain
	_ // retired
	// MaybeStored marks messages for a leader that was cut off for a moment, and may have stored
	// them already. All such messages are sent in one frame.
	MaybeStored

	// withSenders is set in every frame. It says that each message is followed by its Sender.
	withSenders Attempt = 0x80
)

// forward sends messages to the next leader, or refuses them.
func (p *Publishers) forward(group string, next era, how Attempt, list []waiting) {
	p.refuseWaiting(group, p.trySend(group, next, how, list))
}

// trySend sends messages to a leader. It returns the messages that the caller must refuse.
func (p *Publishers) trySend(group string, next era, how Attempt, list []waiting) (refused []waiting) {
	if len(list) > 0 {
		p.handedOver(GroupOf(group), list[len(list)-1].number)
	}
	to := next.node
	for len(list) > 0 {
		frame := append(AppendForward(nil, GroupOf(group), next.term, ForwardMessages), byte(how|withSenders))
		n := 0
		for ; n < len(list) && (len(frame) < maxFrameBytes || how == MaybeStored); n++ {
			m := list[n]
			if len(m.Reply) > 0 && to != p.Self {
				// It must not be repeated a second time: if this leader is lost, too, newer
				// messages may have overtaken it.
				p.note(m.number, m.account, group, to, m.Msg, false)
			}
			for _, part := range [...][]byte{m.Subject, m.Reply, m.Header, m.Payload} {
				frame = base.AppendBlock(frame, part)
			}
			frame = binary.AppendUvarint(frame, uint64(m.Sender))
		}
		if err := p.Send(to, FrameForward, frame); err != nil {
			p.Logger.Debugf("Send messages to the leader %s of %s: %v", to, group, err)
			for _, m := range list[:n] { // unless the loss of the link has answered them already
				if len(m.Reply) > 0 && p.Answered(m.Reply) {
					refused = append(refused, m)
				}
			}
		}
		list = list[n:]
	}
	return refused
}

// DecodeMessages decodes the bytes that follow ForwardMessages.
func DecodeMessages(d *base.Decoder) (list []*router.Msg, how Attempt) {
	how = Attempt(d.Byte())
	senders := how&withSenders != 0
	how &^= withSenders
	for len(d.Rest) > 0 {
		m := &router.Msg{Subject: d.Block(), Reply: d.Block(), Header: d.Block(), Payload: d.Block()}
		if senders {
			m.Sender = uint32(d.Uvarint())
		}
		if d.Bad {
			break
		}
		if len(m.Header) == 0 {
			m.Header = nil
		}
		list = append(list, m)
	}
	return list, how
}
