// Package pulls makes stock clients pull again when the servers have lost their pulls. It counts on
// each client's own server what the client is still waiting for. DESIGN.md says what each client
// does, and which part notices which loss.
package pulls

import (
	"sync"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/router"
)

// Config gives a Tracker access to the server.
type Config struct {
	Router   *router.Router
	Accounts *account.Registry
	Clock    base.Clock
	// Send sends a frame to a node that was given to NodeUp.
	Send func(to base.NodeID, frame []byte) error
	// Standalone means that the server has no cluster.
	Standalone bool
}

// Tracker has what the Clients of a server share. Every server has one, also without JetStream.
//
// Its only goroutine writes the journal. A Client's lock is taken before the Tracker's. The router
// is never called with either, because the router calls connections with its own locks held.
type Tracker struct {
	cfg Config

	mu sync.Mutex
	// See reconnects.go.
	nodes   []base.NodeID
	notes   map[noteKey]note
	swept   time.Time
	journal *journal // nil without a store
	// See leaf_links.go.
	behind map[router.Peer][]remoteAPI
	away   map[remoteAPI]time.Time
	linked map[*Client]struct{}
}

// NewTracker returns the Tracker of a server. Call it before the server has links.
func NewTracker(cfg Config) *Tracker {
	t := &Tracker{cfg: cfg}
	cfg.Router.WatchPeers(t.linkLost)
	return t
}

// Connection is a client's connection. *conn.Session implements it.
type Connection interface {
	router.Client
	Account() *account.Account
	// Pulls returns the connection's Client.
	Pulls() *Client
	// MayPull checks a pull that the server sends in the client's place against the rights that the
	// client has now. Like router.Authorize, it may change m. It is called without a lock.
	MayPull(m *router.Msg) bool
	// SendStatus sends a status to the client without showing it to Client.Intercept.
	SendStatus(sub *router.Sub, reply string, status []byte)
}
