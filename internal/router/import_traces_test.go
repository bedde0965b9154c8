package router

import (
	"testing"

	"weir/internal/protocol/wire"
)

// An importer must not write to the exporter's streams by naming one as a trace's destination.
func TestImportersTraceReachesNoStream(t *testing.T) {
	x := newAcross(t, `accounts {
		A { exports: [{service: s, allow_trace: true}, {service: "stored.shared"}] }
		B { imports: [{service: {account: A, subject: s}}, {service: {account: A, subject: "stored.shared"}}] }
	}`)
	x.router.PeerInterest(x.peer, Interest{Account: "A", Subject: "stored.*", Queue: LeaderGroup + "1", Count: 1})
	for dest, want := range map[string]bool{"inbox": true, "stored.shared": true, "stored.private": false} {
		m := &Msg{Subject: []byte("s"), Header: wire.HeaderBlock(traceDestHeader, dest)}
		if refused := x.router.authorizeImport(x.accounts.Account("B"), x.accounts.Account("A"), m); refused != nil {
			t.Fatalf("%s: the request is refused: %+v", dest, refused)
		}
		if asked, _ := askedDest(m.Header); (asked == dest) != want {
			t.Errorf("a trace to %s goes to %q", dest, asked)
		}
	}
}
