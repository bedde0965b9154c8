package weirtest

import (
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/host/virtual/virtualtest"
)

// Run runs a test in virtual time, which begins in the year 2030. Use it in place of
// [testing/synctest.Test], and pass the inner t to this package.
//
//   - Neither the test nor a parent of it may be parallel, and no client of nats.go may be in use
//     outside of Run meanwhile. That client shares timers in a global pool, and a timer that gets
//     into another test's time ends the process. Run empties all pools before and after the test.
//   - Servers have no real ports. A client that [Server.Connect] does not make needs the option
//     that [Network] returns.
//   - The rules of synctest hold. There are no subtests: call Run within each. All goroutines have
//     to end with the test. Time stands still while a goroutine waits for a mutex or a real socket.
func Run(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	virtualtest.Run(t, test)
}

// Network returns the option with which a client reaches the servers of a test within [Run].
// Outside of Run the option changes nothing.
func Network(t testing.TB) nats.Option {
	if virtualtest.Network(t) == nil {
		return func(*nats.Options) error { return nil }
	}
	dialer := startedDialer{virtualtest.StockDialer(t)}
	return func(o *nats.Options) error {
		o.CustomDialer, o.SkipHostLookup = dialer, true
		return nil
	}
}

// starting has the client ports, as text, of the servers that are being started within Run.
var starting sync.Map

// startedDialer refuses to connect to a server that listens and does not accept yet. The stock
// client would wait for it with its mutex held, and a publisher that waits for that mutex would
// keep virtual time from passing.
type startedDialer struct{ nats.CustomDialer }

func (d startedDialer) Dial(network, address string) (net.Conn, error) {
	_, port, _ := net.SplitHostPort(address) // the dial reports a bad address
	if _, is := starting.Load(port); is {
		return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
	}
	return d.CustomDialer.Dial(network, address)
}

// checkTime fails a test that would use real sockets in virtual time, where it would hang. Only in
// virtual time does the clock have no monotonic reading.
func checkTime(t testing.TB) {
	t.Helper()
	if now := time.Now(); now == now.Round(0) && virtualtest.Network(t) == nil {
		t.Fatal("weirtest: in virtual time, use weirtest.Run in place of synctest.Test, and the t that it passes")
	}
}
