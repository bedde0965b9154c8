// Package virtualtest runs a test in virtual time, on a network in memory. A time limit then passes
// only when no goroutine of the test has anything to do, so the load of the machine cannot change
// the outcome, and waiting for a minute costs no time.
//
//	func TestGreeting(t *testing.T) {
//		virtualtest.Run(t, func(t *testing.T) {
//			listener := virtualtest.Listen(t)
//			conn := virtualtest.Dial(t, listener.Addr().String())
//			...
//		})
//	}
//
// Outside of Run, the same functions use the real network. So the helpers of tests serve both.
//
// The rules of testing/synctest hold within Run. There are no subtests: Case makes each subtest a
// Run of its own. All goroutines have to end with the test. A goroutine that waits for a mutex
// keeps time from passing, so the test hangs if the mutex's holder waits for time or the network.
package virtualtest

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"runtime/metrics"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual"
)

// world is the network of a test within Run, and the host of the test's own clients.
type world struct {
	network *virtual.Network
	host    *virtual.Host
}

// worlds has a *world for the testing.TB of each test that is within Run.
var worlds sync.Map

// TestHost is the name of the host that a test's own connections come from.
const TestHost = "test"

// began is the time at which each test begins. Unlike the year 2000, where testing/synctest begins,
// it is later than the times in the stores of testdata.
var began = time.Date(2030, time.January, 1, 12, 0, 0, 0, time.UTC)

// windDown is how long the goroutines of a test may wait for timers after its end.
const windDown = 10 * time.Minute

// Run runs a test in virtual time. The test must not be parallel: the stock client keeps timers in
// a sync.Pool, and a timer that gets from one test's time into another's ends the process. For the
// same reason Run empties all pools before and after the test.
func Run(t *testing.T, test func(*testing.T)) {
	t.Helper()
	t.Setenv("WEIR_VIRTUAL_TIME", "1") // called only because Setenv panics in a parallel test
	if goroutinesCreated() > emptiedAt+goroutinesOfASubtest {
		emptyPools()
	}
	defer emptyPools()
	skipped := false
	synctest.Test(t, func(t *testing.T) {
		defer func() { skipped = t.Skipped() }()
		time.Sleep(time.Until(began))
		network := virtual.NewNetwork()
		worlds.Store(t, &world{network, network.NewHost(TestHost, virtual.Loopback)})
		t.Cleanup(func() {
			worlds.Delete(t)
			network.Close()
			time.Sleep(windDown)
		})
		test(t)
	})
	if skipped { // synctest.Test would let the caller continue, and report a pass
		t.SkipNow()
	}
}

// Case is Run in a subtest.
func Case(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { Run(t, test) })
}

// Step takes the place of a subtest within Run, for parts of a test that share their servers. The
// log of a test that fails names the steps.
func Step(t *testing.T, name string, step func()) {
	t.Helper()
	t.Log("step:", name)
	step()
}

// emptyPools empties all sync.Pools. One collection sets their items aside, and the next one drops
// them.
func emptyPools() {
	runtime.GC()
	runtime.GC()
	emptiedAt = goroutinesCreated()
}

// emptiedAt is the value of goroutinesCreated when the pools were last emptied. If only the next
// test and its subtest have begun since, no client or server has run, and they are still empty.
var emptiedAt uint64

const goroutinesOfASubtest = 2

func goroutinesCreated() uint64 {
	sample := []metrics.Sample{{Name: "/sched/goroutines-created:goroutines"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// Network is the network of a test, for its faults. It is nil outside of Run.
func Network(t testing.TB) *virtual.Network {
	if w, ok := worlds.Load(t); ok {
		return w.(*world).network
	}
	return nil
}

// Host is the test's own access to the network. Outside of Run it is the real network.
func Host(t testing.TB) base.Network {
	if w, ok := worlds.Load(t); ok {
		return w.(*world).host
	}
	return base.SystemNetwork
}

// FreeAddresses returns n addresses on loopback that nothing listens on.
func FreeAddresses(t testing.TB, n int) (list []string) {
	t.Helper()
	network := Network(t)
	if network == nil {
		return basetest.FreeAddresses(t, n)
	}
	for range n {
		list = append(list, fmt.Sprintf("127.0.0.1:%d", network.FreePort()))
	}
	return list
}

// Listen listens on a free port of loopback until the end of the test.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	l, err := Host(t).Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// Dial connects to an address until the end of the test.
func Dial(t testing.TB, address string) net.Conn {
	t.Helper()
	conn, err := Dialer(t).Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// DialTLS is tls.Dial from the test's host, for a configuration that names the server.
func DialTLS(t testing.TB, address string, config *tls.Config) (*tls.Conn, error) {
	conn, err := Dialer(t).Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	secure := tls.Client(conn, config)
	if err := secure.Handshake(); err != nil {
		conn.Close()
		return nil, err
	}
	return secure, nil
}

// NetDialer has the method of net.Dialer that clients use.
type NetDialer struct {
	dial func(ctx context.Context, address string) (net.Conn, error)
}

// Dialer connects from the test's host.
func Dialer(t testing.TB) NetDialer { return NetDialer{Host(t).Dial} }

// StockDialer is the Dialer for the stock client; see virtual.Host.DialAtOnce.
func StockDialer(t testing.TB) NetDialer {
	if host, ok := Host(t).(*virtual.Host); ok {
		return NetDialer{host.DialAtOnce}
	}
	return Dialer(t)
}

// Dial connects to a TCP address.
func (d NetDialer) Dial(_, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), basetest.Patience)
	defer cancel()
	return d.dial(ctx, address)
}

// Connect is nats.Connect from the test's host. The connection ends with the test.
func Connect(t testing.TB, url string, opts ...nats.Option) (*nats.Conn, error) {
	own := []nats.Option{nats.Timeout(basetest.Patience)}
	if Network(t) != nil {
		own = append(own, nats.SetCustomDialer(StockDialer(t)), nats.SkipHostLookup())
	}
	nc, err := nats.Connect(url, append(own, opts...)...)
	if err != nil {
		return nil, err
	}
	t.Cleanup(nc.Close)
	if Network(t) != nil {
		// Until time passes, requests would count as the handshake and have no latency. The
		// servers' other goroutines would then be ahead of an answer in most runs, and behind it in
		// a few.
		<-time.After(virtual.Latency)
	}
	return nc, nil
}

// HTTPClient returns a client that connects from the test's host. Its Transport is an
// *http.Transport.
func HTTPClient(t testing.TB) *http.Client {
	transport := base.HTTPTransport(Host(t))
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// NewHTTPServer is httptest.NewUnstartedServer on the test's network. It ends with the test.
func NewHTTPServer(t testing.TB, handler http.Handler) *httptest.Server {
	t.Helper()
	s := &httptest.Server{Listener: Listen(t), Config: &http.Server{Handler: handler}}
	t.Cleanup(s.Close)
	return s
}

// ServeHTTP starts a NewHTTPServer without TLS.
func ServeHTTP(t testing.TB, handler http.Handler) *httptest.Server {
	t.Helper()
	s := NewHTTPServer(t, handler)
	s.Start()
	return s
}
