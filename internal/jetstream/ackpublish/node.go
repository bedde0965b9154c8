package ackpublish

import (
	"context"
	"errors"
	"fmt"
	"time"

	"weir/internal/base"
	"weir/internal/links/rpc"
	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

// Node routes this package's calls to the node that must answer them.
type Node struct{ NodeConfig }

// NodeConfig gives a Node access to its server.
type NodeConfig struct {
	Self  base.NodeID
	Clock base.Clock
	Calls *rpc.Endpoint
	// Party returns the Party of this node's replica of a group, or nil if there is no replica.
	Party func(base.GroupID) *Party
	// Leader returns the node that leads a group, or a node that knows the leader, or 0. deleted
	// means that the group was deleted for good.
	Leader func(base.GroupID) (node base.NodeID, deleted bool)
	// Hold asks a runner on this node to hold a delivery. If the consumer runs elsewhere, it
	// returns the consumer's node, or a node that knows where the consumer runs.
	Hold func(context.Context, Claim) (d groupstate.Delivery, elsewhere base.NodeID, err error)
}

// Claim asks for a delivery to be held.
type Claim struct {
	Account string          `json:"account"`
	Subject string          `json:"subject"` // the delivery's ack subject
	By      consumer.Holder `json:"by"`
	Hops    int             `json:"hops,omitempty"`
}

// forLeader wraps a request to the leader of a group.
type forLeader[Q any] struct {
	Group base.GroupID `json:"group"`
	Ask   Q            `json:"ask"`
	Hops  int          `json:"hops,omitempty"`
}

// question asks for the outcomes of publishes that hold deliveries of the group From.
type question struct {
	From base.GroupID      `json:"from"`
	List []consumer.Holder `json:"list"`
}

// maxHops is how often a request is passed on: once to a node that knows the right node, and once
// to that node.
const maxHops = 2

// The numbers of methods are wire format, and must differ from those of package jetstream.
var (
	methodHold     = rpc.Method[Claim, groupstate.Delivery]{Number: 24}
	methodSettle   = rpc.Method[forLeader[[]groupstate.Settled], rpc.None]{Number: 25}
	methodOutcomes = rpc.Method[forLeader[question], []int]{Number: 26}
	methodTake     = rpc.Method[forLeader[*groupstate.Take], rpc.None]{Number: 28}
	methodStore    = rpc.Method[forLeader[*Publish], stream.Published]{Number: 27}
	methodStoreAll = rpc.Method[forLeader[[]*Publish], []*stream.Published]{Number: 29}
)

// NewNode returns a Node, and registers its handlers for calls from other nodes.
func NewNode(cfg NodeConfig) *Node {
	n := &Node{cfg}
	methodHold.Handle(n.Calls, func(ctx context.Context, _ base.NodeID, c Claim) (groupstate.Delivery, error) { return n.hold(ctx, c) })
	handle(n, methodSettle, settle)
	handle(n, methodOutcomes, outcomes)
	handle(n, methodStore, store)
	handle(n, methodTake, take)
	handle(n, methodStoreAll, storeAll)
	return n
}

func settle(ctx context.Context, p *Party, list []groupstate.Settled) (none rpc.None, err error) {
	_, err = p.propose(ctx, &groupstate.Settle{Time: p.env.Clock.Now().UnixNano(), List: list})
	return none, err
}

func outcomes(ctx context.Context, p *Party, q question) (list []int, err error) {
	found, err := p.Outcomes(ctx, q.From, q.List)
	for _, o := range found {
		list = append(list, int(o)) // JSON would encode a list of bytes as a string
	}
	return list, err
}

// errTaken says that another publish holds a message.
var errTaken = errors.New("another publish holds the message")

func take(ctx context.Context, p *Party, t *groupstate.Take) (none rpc.None, err error) {
	switch reply, err := p.propose(ctx, t); {
	case err != nil:
		return none, err
	case reply.Err != nil:
		return none, reply.Err
	case reply.Late:
		return none, errTaken
	}
	return none, nil
}

func store(ctx context.Context, p *Party, pub *Publish) (stream.Published, error) {
	return p.Store(ctx, pub)
}

func storeAll(ctx context.Context, p *Party, list []*Publish) ([]*stream.Published, error) {
	return p.StoreAll(ctx, list), nil
}

func handle[Q, A any](n *Node, m rpc.Method[forLeader[Q], A], answer func(context.Context, *Party, Q) (A, error)) {
	m.Handle(n.Calls, func(ctx context.Context, _ base.NodeID, q forLeader[Q]) (A, error) {
		return askLeader(ctx, n, m, q, answer)
	})
}

// askLeader answers a request if this node leads the group, and passes it on otherwise.
func askLeader[Q, A any](ctx context.Context, n *Node, m rpc.Method[forLeader[Q], A], q forLeader[Q],
	answer func(context.Context, *Party, Q) (A, error),
) (a A, err error) {
	if p := n.Party(q.Group); p != nil && p.env.Term() != 0 {
		return answer(ctx, p, q.Ask)
	}
	to, deleted := n.Leader(q.Group)
	switch {
	case deleted:
		return a, errDeleted
	case to == 0 || to == n.Self || q.Hops >= maxHops:
		return a, fmt.Errorf("%w: the leader of group %s is not known", ErrNotTaken, q.Group)
	}
	q.Hops++
	return m.Call(ctx, n.Calls, to, q)
}

// errDeleted says that a group was deleted. Its text is wire format.
var errDeleted = errors.New("the stream of the other side was deleted")

// Errors lists the errors that other nodes must be able to recognise in answers.
var Errors = []error{ErrNotTaken, ErrUnknown, errDeleted}

func (n *Node) hold(ctx context.Context, c Claim) (groupstate.Delivery, error) {
	d, elsewhere, err := n.Hold(ctx, c)
	if elsewhere == 0 {
		return d, err
	}
	if elsewhere == n.Self || c.Hops >= maxHops {
		return d, fmt.Errorf("the consumer of %s is not known to run", c.Subject)
	}
	c.Hops++
	return methodHold.Call(ctx, n.Calls, elsewhere, c)
}

// OthersOf returns the way in which a stream of an account reaches the other streams.
func (n *Node) OthersOf(account string, group base.GroupID) Others { return others{n, account, group} }

type others struct {
	*Node
	account string
	group   base.GroupID
}

func (n others) Hold(ctx context.Context, subject string, by consumer.Holder) (groupstate.Delivery, error) {
	return n.hold(ctx, Claim{Account: n.account, Subject: subject, By: by})
}

func (n others) Take(ctx context.Context, m groupstate.Delivery, by consumer.Holder) error {
	ask := &groupstate.Take{Consumer: m.Consumer, Seq: m.Seq, By: by}
	_, err := askLeader(ctx, n.Node, methodTake, forLeader[*groupstate.Take]{Group: m.Group, Ask: ask}, take)
	if errors.Is(err, errDeleted) {
		return apierr.WeirAckLost("its stream was deleted")
	}
	return err
}

func (n others) Settle(ctx context.Context, group base.GroupID, list []groupstate.Settled) error {
	_, err := askLeader(ctx, n.Node, methodSettle, forLeader[[]groupstate.Settled]{Group: group, Ask: list}, settle)
	if errors.Is(err, errDeleted) {
		return nil
	}
	return err
}

func (n others) Outcomes(ctx context.Context, of base.GroupID, list []consumer.Holder) ([]Outcome, error) {
	answer, err := askLeader(ctx, n.Node, methodOutcomes, forLeader[question]{Group: of, Ask: question{n.group, list}}, outcomes)
	found := make([]Outcome, len(list))
	for i := range found {
		switch {
		case errors.Is(err, errDeleted):
			found[i] = NotStored
		case i < len(answer):
			found[i] = Outcome(answer[i])
		}
	}
	if errors.Is(err, errDeleted) {
		err = nil
	}
	return found, err
}

// storeTime is the longest time that a publisher waits. Clients wait for five seconds by default.
const storeTime = 4 * time.Second

// Store asks the leader of a group to store a publish. It may be called on any node.
func (n *Node) Store(ctx context.Context, group base.GroupID, pub *Publish) (stream.Published, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTime+time.Duration(len(pub.Body)+len(pub.Sequel))*byteTime)
	defer cancel()
	for {
		result, err := askLeader(ctx, n, methodStore, forLeader[*Publish]{Group: group, Ask: pub}, store)
		if !errors.Is(err, ErrNotTaken) || !base.Sleep(n.Clock, holdRetry, ctx.Done()) {
			return result, err
		}
	}
}

// StoreAll asks the leader of a group to store several publishes: see Party.StoreAll.
func (n *Node) StoreAll(ctx context.Context, group base.GroupID, list []*Publish) ([]*stream.Published, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	return askLeader(ctx, n, methodStoreAll, forLeader[[]*Publish]{Group: group, Ask: list}, storeAll)
}
