package jobs

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"weir/conformance/internal/trial"
)

// gate is a proxy before a server, and stands for the machine of another.
type gate struct {
	url      string
	isSilent atomic.Bool // it reads and forwards nothing, and closes nothing
	isShut   atomic.Bool // it closes each connection at once, and counts those
	refused  atomic.Int64
	isThin   atomic.Bool // it carries 100 KB a second
}

func (s *scene) newGate() *gate {
	// With the segments of a real line, a socket has a small buffer. On loopback it has megabytes.
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) {
			syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1400)
			syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 16<<10)
		})
	}}
	listener := trial.Must(config.Listen(s.ctx, "tcp", "127.0.0.1:0"))
	g := &gate{url: "nats://" + listener.Addr().String()}
	ctx, end := context.WithCancel(s.ctx)
	var running sync.WaitGroup
	s.Cleanup(func() {
		end()
		listener.Close()
		running.Wait()
	})
	running.Go(func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			if g.isShut.Load() {
				g.refused.Add(1)
				client.Close()
				continue
			}
			server := trial.Must(net.Dial("tcp", strings.TrimPrefix(s.cluster.Nodes[0].URL(), "nats://")))
			context.AfterFunc(ctx, func() { server.Close() })
			running.Go(func() { g.forward(ctx, client, server) })
			running.Go(func() { g.forward(ctx, server, client) })
		}
	})
	return g
}

func (g *gate) forward(ctx context.Context, to io.WriteCloser, from io.Reader) {
	defer to.Close()
	for buffer := make([]byte, 4096); ; {
		n, err := from.Read(buffer)
		if g.isSilent.Load() {
			<-ctx.Done()
			return
		}
		if err != nil || g.isShut.Load() {
			return
		}
		if g.isThin.Load() {
			time.Sleep(time.Duration(n) * 10 * time.Microsecond)
		}
		to.Write(buffer[:n])
	}
}

// startConnected starts a program that uses its library's call to connect.
func (s *scene) startConnected(user, urls string) *program {
	s.env = []string{"CONNECT=1"}
	return s.startAt(s.lang, user, urls)
}

var kilobytes = strings.Repeat("x", 20_000)

func TestSilentServerOfBusyAdder(t *testing.T) {
	inEachLanguage(t, func(t *testing.T, lang language) {
		s := newScene(t, lang, setup{})
		g := s.newGate()
		p := s.startConnected("admin", g.url+","+s.cluster.URLs())
		p.call("add", nil)
		g.isSilent.Store(true)
		began := time.Now()
		var adds []int
		for len(p.seen("answer")) == 1 {
			if time.Since(began) > 20*time.Second {
				t.Fatal("no job is stored")
			}
			adds = append(adds, p.send("add", with{"data": kilobytes}))
			s.hold(50 * time.Millisecond)
		}
		t.Log("a job is stored after", time.Since(began))
		for _, id := range adds {
			p.succeeded(id)
		}
		s.awaitCount("JOBS", uint64(1+len(adds)))
	})
}

// The answers to pings wait behind the deliveries for 15 seconds.
func TestThinLineIsNotSilent(t *testing.T) {
	inEachLanguage(t, func(t *testing.T, lang language) {
		const jobs = 75
		s := newScene(t, lang, named)
		g := s.newGate()
		s.start().call("addMany", with{"items": slices.Repeat([]with{{"data": with{"text": kilobytes}}}, jobs)})
		p := s.startConnected("admin", g.url)
		p.call("open", with{"name": "mail"})
		g.isThin.Store(true)
		p.work(with{"concurrency": jobs}).firstAttempts(jobs)
	})
}

// TestDeadlinesOnSilentServer has the program's own connection, whose writes block for a minute.
func TestDeadlinesOnSilentServer(t *testing.T) {
	inEachLanguage(t, func(t *testing.T, lang language) {
		s := newScene(t, lang, setup{})
		g := s.newGate()
		p := s.startAt(lang, "admin", g.url)
		ref := p.add(with{"track": true})
		g.isSilent.Store(true)
		p.send("add", with{"data": strings.Repeat(kilobytes, 45)})
		calls := []string{"wait", "wait"}
		if lang.name == golang.name { // in TypeScript, only wait has a deadline
			calls = append(calls, "add", "addMany", "count", "get", "repeat")
		}
		for _, call := range calls {
			began := time.Now()
			e := p.ask(call, with{"timeout": 200, "ref": ref, "items": []with{{}}, "name": "n", "every": 1000})
			s.equal("the error of "+call, e.Class, "timeout")
			if took := time.Since(began); took > 10*time.Second {
				t.Fatalf("%s has taken %v", call, took)
			}
		}
	})
}

func TestConnectNeverGivesUp(t *testing.T) {
	inEachLanguage(t, func(t *testing.T, lang language) {
		s := newScene(t, lang, setup{extra: users})
		g := s.newGate()
		openAfter := func(attempts int64) {
			s.eventually(fmt.Sprint(attempts, " attempts"), func(context.Context) error {
				if n := g.refused.Load(); n < attempts {
					return fmt.Errorf("there are %d", n)
				}
				return nil
			})
			g.isShut.Store(false)
		}
		g.isShut.Store(true)
		p := s.startConnected("admin", g.url)
		openAfter(2)
		p.call("add", nil)

		g.isShut.Store(true)
		add := p.send("add", nil)
		openAfter(70) // the stock clients end after 10 and 60
		p.succeeded(add)

		stranger := s.startConnected("stranger", g.url)
		s.contains(strings.ToLower(stranger.await(1, "unconnected")[0].Error), "authorization violation")
	})
}
