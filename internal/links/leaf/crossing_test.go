package leaf

import (
	"fmt"
	"io"
	"testing"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/router"
)

// node is another server of the cluster.
type node struct{ info router.PeerInfo }

func (n *node) Info() *router.PeerInfo                               { return &n.info }
func (n *node) Deliver(string, *router.Batch, *router.Msg, []string) {}
func (n *node) Flush() <-chan struct{}                               { return nil }

// A server does not become a leaf of a cluster that has leaves connected to this server's cluster.
// It dials again when those leaves have disconnected.
func TestClustersThatDialEachOther(t *testing.T) {
	for name, late := range map[string]bool{"the other direction is there": false, "it comes at the same time": true} {
		virtualtest.Case(t, name, func(t *testing.T) {
			dials, ended := make(chan int, 10), make(chan struct{})
			crossing := make(chan struct{})
			address := fakeHub(t, func(n int, p *peer) {
				const answer, theirs = `INFO {"connect_info":true,"client_id":5,"remote_account":"$G"}`, "LS+ $LDS.theirs"
				p.say(fakeInfo)
				p.hears("CONNECT")
				if late {
					p.say(answer, theirs)
					p.hears("PING")
				}
				dials <- n
				<-crossing
				if late {
					p.say("PONG")
				} else {
					p.say(answer, theirs)
				}
				if n == 0 {
					func() {
						defer close(ended) // also if hears fails the test
						p.hears("-ERR 'Loop detected")
					}()
				}
				io.Copy(io.Discard, p)
			})
			s, _ := start(t, fmt.Sprintf("cluster { name: ours }, leafnodes { reconnect: '5ms', remotes: [ { url: 'nats-leaf://%s' } ] }", address))
			<-dials
			other := &node{router.PeerInfo{Kind: router.KindRoute, Name: "other"}}
			leaf := router.Interest{Account: "$G", Subject: "$LDS.theirs", Queue: originPrefix + base.ShortName("h"), Count: 1}
			s.cfg.Router.PeerInterest(other, leaf)
			close(crossing)
			<-ended
			if t.Failed() {
				return
			}
			s.cfg.Router.PeerGone(other)
			<-dials
			basetest.Until(t, "a link", func() bool { return len(s.Links()) == 1 })
		})
	}
}
