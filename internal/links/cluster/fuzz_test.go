package cluster

import (
	"io"
	"net"
	"testing"

	"weir/internal/auth/account"
	"weir/internal/router"
)

// FuzzHandshake gives a node any bytes as the beginning of a connection.
func FuzzHandshake(f *testing.F) {
	begin := append([]byte(magic), framingVersion)
	f.Add(append(begin, appendFrame(nil, frameHello, []byte(`{"info":{"node":7,"name":"x","cluster":"C","addr":":1"},"link":1}`))...))
	f.Add(append(begin, appendFrame(nil, frameRefuse, []byte(`{"reason":"no"}`))...))
	f.Add([]byte("INFO {}\r\n"))
	n := &node{id: 9}
	m, err := New(Config{Node: 9, Name: "n9", Cluster: "C", Authorize: func(net.Conn, string, string) error { return account.ErrUnauthorized }}, router.New(1), n)
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, sent []byte) {
		mine, theirs := net.Pipe()
		go io.Copy(io.Discard, theirs)
		go func() {
			theirs.Write(sent)
			theirs.Close()
		}()
		if l, err := m.acceptHandshake(mine); err == nil {
			t.Fatalf("%q became a link to %q", sent, l.info.Name)
		}
		mine.Close()
	})
}

// FuzzReceive gives the receiver of a data link any frames.
func FuzzReceive(f *testing.F) {
	interest := router.Interest{Account: "A", Subject: "a.>", Queue: "q", Count: 7}
	m := &router.Msg{Subject: []byte("a"), Payload: []byte("x")}
	f.Add(appendInterest(nil, interest))
	f.Add(appendMessage(appendInterest(nil, interest), "A", m, []string{"q"}))
	interest.BehindLeaf = true
	f.Add(appendLeafMessage(appendInterest(nil, interest), "K", "A", m, []string{"q"}))
	f.Add(appendFrame(nil, frameInfo, []byte(`{"client_urls":["x:1"]}`)))
	f.Fuzz(func(t *testing.T, stream []byte) {
		n := newNode(t, 9)
		n.mesh.closed = true // so that no address is dialed
		conn, _ := net.Pipe()
		l := n.mesh.newLink(conn, new(hello), &hello{Info: PeerInfo{Node: 7}}, linkData, nil)
		n.mesh.peers[7] = &peer{data: l}
		in := receiver{link: l, names: make(names)}
		in.inbound = n.router.Inbound(l, &in.batch)
		rest, err := in.handleFrames(stream)
		if err == nil && len(rest) > len(stream) {
			t.Fatalf("%d bytes of %d are left", len(rest), len(stream))
		}
		n.router.PeerGone(l)
	})
}
