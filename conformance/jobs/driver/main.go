// Command driver calls the Go library for the cases of the folder above. It reads commands and
// writes events, as lines of JSON. ../typescript/driver.ts does the same with the other library.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"weir/jobs"
)

type event map[string]any

type driver struct {
	nc          *nats.Conn
	working     context.Context
	stop        func()
	released    chan struct{}
	running     atomic.Int64
	putOff      atomic.Int64 // how often handlers have put a job off
	named       atomic.Pointer[jobs.Queue]
	byName      sync.Map // all named queues
	concurrency chan int
	mu          sync.Mutex
}

// classes are the errors that a program can tell apart.
var classes = map[string]error{
	"failed": jobs.ErrFailed, "cancelled": jobs.ErrCancelled, "no job": jobs.ErrNoJob, "running": jobs.ErrRunning,
	"timeout": context.DeadlineExceeded,
}

func main() {
	nc, err := connect()
	d := &driver{nc: nc, released: make(chan struct{}), concurrency: make(chan int)}
	if err != nil {
		d.say(event{"type": "unconnected", "error": err.Error()})
		log.Fatal(err)
	}
	d.working, d.stop = context.WithCancel(context.Background())
	for in := json.NewDecoder(os.Stdin); in.More(); {
		var c command
		if err := in.Decode(&c); err != nil {
			log.Fatal(err)
		}
		go d.answer(c)
	}
}

func connect() (*nats.Conn, error) {
	options := []nats.Option{nats.UserInfo(os.Getenv("NATS_USER"), "secret"), nats.CustomInboxPrefix("own"), nats.DontRandomize()}
	if os.Getenv("CONNECT") != "" {
		options = append(options, nats.ReconnectWait(10*time.Millisecond), nats.ReconnectJitter(0, 0))
		return jobs.Connect(context.Background(), os.Getenv("NATS_URL"), options...)
	}
	options = append(options, nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond))
	if os.Getenv("PINGS") != "" {
		options = append(options, nats.PingInterval(5*time.Second))
	}
	return nats.Connect(os.Getenv("NATS_URL"), options...)
}

func (d *driver) answer(c command) {
	e := event{"type": "answer", "id": c.ID}
	if err := d.call(c, e); err != nil {
		e["error"], e["unknown"] = err.Error(), errors.Is(err, jobs.ErrUnknownOutcome)
		for name, class := range classes {
			if errors.Is(err, class) {
				e["class"] = name
			}
		}
	}
	d.say(e)
}

func (d *driver) say(e event) {
	d.mu.Lock()
	defer d.mu.Unlock()
	e["clock"] = time.Now().UnixMilli()
	if err := json.NewEncoder(os.Stdout).Encode(e); err != nil {
		log.Fatal(err)
	}
}

func ms(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

func timeOf(millis int64) time.Time {
	if millis == 0 {
		return time.Time{}
	}
	return time.UnixMilli(millis)
}

func allMS(list []int64) (times []time.Duration) {
	for _, n := range list {
		times = append(times, ms(n))
	}
	return times
}
