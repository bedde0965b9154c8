package sockets

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
)

// connected returns both ends of a TCP connection.
func connected(t *testing.T) (a, b net.Conn) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if a, err = net.Dial("tcp", listener.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if b, err = listener.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { a.Close(); b.Close() })
	return a, b
}

// options returns the options of a Sender without a write timeout, whose errors go to failed.
func options(maxPending int64, failed chan error) Options {
	return Options{
		Clock: base.SystemClock, Log: base.NopLogger{}, MaxPending: maxPending,
		Timeout: func() (time.Duration, bool) { return 0, false },
		Failed:  func(err error) { failed <- err },
	}
}

// send queues text and flushes.
func (s *Sender) send(text string) (fits bool, congested <-chan struct{}) {
	s.Lock()
	defer s.Unlock()
	fits = s.AppendLocked([]byte(text))
	return fits, s.FlushLocked()
}

// The lines of each goroutine arrive whole and in order, whichever goroutine writes them, and the
// bytes passed to Finish arrive last.
func TestManyGoroutinesSend(t *testing.T) {
	const goroutines, lines = 8, 500
	ours, theirs := connected(t)
	s := NewSender(ours, options(1<<30, nil))
	s.send("first\n")
	go s.Run(ours)
	var senders sync.WaitGroup
	for id := range goroutines {
		senders.Go(func() {
			for n := range lines {
				s.send(fmt.Sprintf("%d %d %*s\n", id, n, n%100*30, "."))
			}
		})
	}
	go func() {
		senders.Wait()
		s.Finish([]byte("last\n"), Parting{Write: time.Minute, Close: time.Minute})
	}()
	var next [goroutines]int
	in := bufio.NewReader(theirs)
	if line, err := in.ReadString('\n'); line != "first\n" {
		t.Fatalf("%q, %v", line, err)
	}
	for range goroutines * lines {
		line, err := in.ReadString('\n')
		var id, n int
		if _, scanErr := fmt.Sscan(line, &id, &n); errors.Join(err, scanErr) != nil || n != next[id] || len(line) < n%100*30 {
			t.Fatalf("%q after line %d: %v", line, next[id], err)
		}
		next[id]++
	}
	if rest, err := io.ReadAll(in); err != nil || string(rest) != "last\n" {
		t.Errorf("%q, %v", rest, err)
	}
	<-s.Done()
	if c := s.Counts(); c.Pending != 0 || c.Written == 0 {
		t.Errorf("%+v", c)
	}
}

// The queue has a bound, and asks publishers to wait from half of it on.
func TestPublishersWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		s := NewSender(ours, options(100, make(chan error, 1)))
		go s.Run(ours)
		s.Lock()
		s.AppendExemptLocked(make([]byte, 1000))
		s.Unlock()
		if fits, congested := s.send(string(make([]byte, 50))); !fits || congested != nil {
			t.Errorf("half of the queue: %v, %v", fits, congested)
		}
		fits, congested := s.send(".")
		if !fits || congested == nil {
			t.Errorf("more than half of the queue: %v, %v", fits, congested)
		}
		if fits, _ := s.send(string(make([]byte, 50))); fits {
			t.Error("more than the queue may have fits")
		}
		if _, err := io.ReadFull(theirs, make([]byte, 1101)); err != nil {
			t.Fatal(err)
		}
		<-congested
		synctest.Wait()
		if fits, _ := s.send(string(make([]byte, 101))); fits {
			t.Error("what was exempt from the bound still is after it was written")
		}
		_, congested = s.send("")
		s.Abort()
		<-congested
		<-s.Done()
	})
}

// Publishers do not wait for a peer that has read nothing for stuckAfter, until that peer reads
// again.
func TestPublishersLeaveStuckPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		s := NewSender(ours, options(100, make(chan error, 1)))
		go s.Run(ours)
		line := string(make([]byte, 30))
		s.send(line)
		synctest.Wait() // the writer blocks on the first line
		if _, congested := s.send(line); congested == nil {
			t.Error("the peer is slow, and publishers do not wait")
		}
		time.Sleep(stuckAfter + 1)
		if _, congested := s.send(""); congested != nil {
			t.Error("the peer is stuck, and publishers wait")
		}
		if _, err := io.ReadFull(theirs, make([]byte, 30)); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if _, congested := s.send(line); congested == nil {
			t.Error("the peer reads again, slowly, and publishers do not wait")
		}
		s.Abort()
		<-s.Done()
	})
}

func TestSlowWrites(t *testing.T) {
	for _, patient := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			ours, theirs := net.Pipe()
			failed, slow := make(chan error, 1), time.Duration(0)
			o := options(100, failed)
			o.Timeout = func() (time.Duration, bool) { return time.Second, patient }
			o.Slow = func(limit time.Duration) { slow = limit }
			s := NewSender(ours, o)
			go s.Run(ours)
			s.send("text")
			time.Sleep(2 * time.Second)
			if !patient {
				if err := <-failed; !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("failed with %v", err)
				}
				s.Abort()
				return
			}
			if _, err := io.ReadFull(theirs, make([]byte, 4)); err != nil {
				t.Error(err)
			}
			synctest.Wait()
			if slow != time.Second {
				t.Errorf("a slow write is reported with a limit of %v", slow)
			}
			s.Abort()
			<-s.Done()
		})
	}
}

// halfClosed is a pipe whose peer does not close its side. It notes the read deadline.
type halfClosed struct {
	net.Conn
	until time.Time
}

func (*halfClosed) CloseWrite() error { return nil }

func (h *halfClosed) SetReadDeadline(t time.Time) error {
	h.until = t
	return h.Conn.SetReadDeadline(t)
}

// A peer that still sends gets time to read the last bytes. Each read extends that time, up to
// Parting.Close. A silent peer gets only Parting.Quiet.
func TestTimeToClose(t *testing.T) {
	const total, quiet, near = 250 * time.Millisecond, 20 * time.Millisecond, 5 * time.Millisecond
	for _, p := range []Parting{{Write: time.Second, Close: total}, {Write: time.Second, Close: total, Quiet: quiet}} {
		synctest.Test(t, func(t *testing.T) {
			ours, theirs := net.Pipe()
			conn := &halfClosed{Conn: ours}
			s := NewSender(conn, options(100, nil))
			s.Finish([]byte("last"), p)
			time.Sleep(10 * time.Second) // the writer is late, not the peer
			go s.Run(conn)
			lingered := make(chan struct{})
			go func() { s.Linger(conn, nil); close(lingered) }()
			if _, err := io.ReadFull(theirs, make([]byte, 4)); err != nil {
				t.Fatal(err)
			}
			<-s.Done()
			begun, first := time.Now(), total
			if p.Quiet > 0 {
				first = quiet
			}
			if left := time.Until(conn.until); left != first {
				t.Errorf("closed after %v, not %v", left, first)
			}
			for time.Since(begun) < total-near {
				time.Sleep(near)
				theirs.Write([]byte("."))
			}
			synctest.Wait()
			if left := time.Until(conn.until); left != near {
				t.Errorf("closed %v after the last read", left)
			}
			<-lingered
			ours.Close()
		})
	}
}

// A blocked write fails Parting.Write after Finish.
func TestFinishEndsWriteThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, _ := net.Pipe()
		failed := make(chan error, 1)
		s := NewSender(ours, options(100, failed))
		go s.Run(ours)
		s.send("text")
		synctest.Wait()
		s.Finish([]byte("last"), Parting{Write: time.Second})
		begun := time.Now()
		if err := <-failed; !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(begun) != time.Second {
			t.Errorf("%v after %v", err, time.Since(begun))
		}
		<-s.Done()
	})
}

// Bytes that the handler leaves over are passed to it again with the following bytes, in a buffer
// that grows as needed.
func TestReadKeepsWhatIsLeftOver(t *testing.T) {
	ours, theirs := net.Pipe()
	long := bytes.Repeat([]byte("0123456789"), 30_000)
	go func() {
		for _, text := range []string{"a", "b;c", "d;", string(long), ";e;!;never"} {
			io.WriteString(theirs, text)
		}
	}()
	var got []string
	err := Read(ours, 16, func(data []byte) ([]byte, bool) {
		for {
			word, rest, whole := bytes.Cut(data, []byte(";"))
			if !whole {
				return data, true
			}
			if string(word) == "!" {
				return nil, false
			}
			got = append(got, string(word))
			data = rest
		}
	})
	if err != nil || len(got) != 4 || got[0] != "ab" || got[1] != "cd" || got[2] != string(long) || got[3] != "e" {
		t.Errorf("%d words, %v", len(got), err)
	}
	theirs.Close()
	if err := Read(ours, 16, nil); err != io.EOF {
		t.Errorf("at the end: %v", err)
	}
}

// failing is a listener that fails for a while and is closed then.
type failing struct {
	net.Listener
	times int
}

func (f *failing) Accept() (net.Conn, error) {
	f.times--
	if f.times > 0 {
		return nil, errors.New("too many open files")
	}
	return nil, net.ErrClosed
}

type lines struct {
	base.NopLogger
	n int
}

func (l *lines) Errorf(string, ...any) { l.n++ }

func TestAcceptTriesAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, begun := new(lines), time.Now()
		listener := &failing{times: int(90 * time.Second / acceptPause)}
		Accept(listener, base.SystemClock, log, "Clients", nil)
		if d := time.Since(begun); d < time.Minute || log.n != 2 {
			t.Errorf("%d lines in %v", log.n, d)
		}
	})
}
