package router

import (
	"testing"

	"weir/internal/auth/account"
	"weir/internal/config"
)

type salesOnly struct{}

func (salesOnly) Denies(string) bool { return false }

func (salesOnly) MayAcknowledge(string) bool { return false }

func (salesOnly) Relays() bool { return false }

func (salesOnly) Permissions() *account.Permissions {
	return account.NewPermissions(&config.Permissions{Publish: config.SubjectPermission{Allow: []string{"sales.>"}}})
}

type silentNode struct{ info PeerInfo }

func (n *silentNode) Info() *PeerInfo                        { return &n.info }
func (n *silentNode) Flush() <-chan struct{}                 { return nil }
func (n *silentNode) Deliver(string, *Batch, *Msg, []string) {}

// TestServerWithoutJetStreamGuardsStreams: such a server knows streams by their queue groups only.
func TestServerWithoutJetStreamGuardsStreams(t *testing.T) {
	r, acc, node := New(1), account.New("A"), &silentNode{PeerInfo{Kind: KindRoute, Node: 2}}
	for subj, group := range map[string]string{
		"sales.>": LeaderGroup + "1", "books": LeaderGroup + "2", "service": "workers",
		"audited": LeaderGroup + "3", string(OnlyListens(LeaderGroup + "3")): FactGroup,
	} {
		r.PeerInterest(node, Interest{Account: "A", Subject: subj, Queue: group, Count: 1})
	}
	for reply, want := range map[string]bool{"books": true, "sales.b": false, "service": false, "audited": false, "_INBOX.a": false} {
		m := &Msg{Subject: []byte("sales.a"), Reply: []byte(reply)}
		if refused := r.Authorize(acc, salesOnly{}, m); refused != nil || m.UnstoredAnswers != want {
			t.Errorf("the reply subject %s is refused for %+v, or kept from streams: %t", reply, refused, m.UnstoredAnswers)
		}
	}
}
