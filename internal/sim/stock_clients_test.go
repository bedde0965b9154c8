package sim

import (
	"fmt"
	"strconv"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
)

// library says how the endless consume of a stock client counts its pulls. The table in
// jetstream/pulls/DESIGN.md is the source.
type library struct {
	name, lang string
	refillAt   int  // it pulls when this percentage of its buffer is still open
	whole      bool // each pull asks for a whole buffer, not for the missing part
	numbers    bool // each pull has another reply subject
	belowZero  bool // its count may fall below zero
	reconnects bool // it pulls at a reconnect
	adds       bool // it does so and keeps its count, as when another pull waits at the consumer
	// These are its reactions to "409 Leadership Change", 408, any other 409, and 503.
	onMove, onTimeout, onConflict, onNoResponders reaction
}

type reaction int

const (
	ignores     reaction = iota
	onlyCounts           // subtracts the numbers of the status, and does not pull
	refills              // subtracts them, and pulls if little is open
	alwaysPulls          // subtracts them, and pulls; without numbers it does nothing
	beginsAnew           // takes nothing for open, and pulls
	assumesFull          // takes a whole buffer for open
	ends
)

var libraries = []library{
	{name: "go", lang: "go", refillAt: 50, reconnects: true, onMove: beginsAnew, onTimeout: refills, onConflict: refills},
	{name: "javascript", lang: "nats.js", refillAt: 75, belowZero: true, reconnects: true, onMove: onlyCounts, onTimeout: refills, onConflict: onlyCounts},
	{name: "java", lang: "java", refillAt: 75, numbers: true, onMove: alwaysPulls, onTimeout: alwaysPulls, onConflict: alwaysPulls},
	{name: "dotnet", lang: ".NET", refillAt: 50, onMove: assumesFull, onTimeout: refills, onConflict: refills, onNoResponders: assumesFull},
	{name: "python", lang: "python", refillAt: 50, whole: true, onMove: beginsAnew, onTimeout: alwaysPulls, onConflict: alwaysPulls, onNoResponders: ends},
	{name: "rust", lang: "rust", refillAt: 50, whole: true, adds: true, onMove: beginsAnew, onTimeout: refills, onConflict: refills},
}

const (
	stockStream = "STOCK"
	stockBuffer = 20
)

// stockWorker consumes like a library, from the consumer with its name. It ignores missing
// heartbeats, so a pull that is lost without a word stops it for good.
type stockWorker struct {
	library
	world *world
	inbox string

	mu      sync.Mutex
	life    *life
	conn    *connection
	pulls   int
	open    int  // messages that it has asked for and not received, by its own count
	resting bool // it does not pull
	ended   bool
	newest  int             // the highest payload
	extra   int             // messages that came while none was open
	firsts  map[uint64]bool // the sequences of the messages whose first delivery has come
}

func stockConsumers() (list []api.ConsumerCreateRequest) {
	for _, l := range libraries {
		list = append(list, api.ConsumerCreateRequest{Stream: stockStream, Config: api.ConsumerConfig{
			Name: l.name, Durable: l.name, AckPolicy: api.AckExplicit, AckWait: 3 * time.Second, DeliverPolicy: api.DeliverAll, ReplayPolicy: api.ReplayInstant,
		}})
	}
	return list
}

// hireStock starts a worker of each library on a server.
func (w *world) hireStock(l *life) (list []*stockWorker) {
	for _, lib := range libraries {
		s := &stockWorker{library: lib, world: w, inbox: "_INBOX." + lib.name + "@" + l.name}
		s.connect(l)
		list = append(list, s)
	}
	return list
}

// connect makes the worker's first connection, or its next one.
func (s *stockWorker) connect(l *life) {
	conn, err := l.server.InProcessConn()
	if err != nil {
		s.world.fail("%s: %v", s.inbox, err)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.life, s.conn = l, s.world.connectWith(conn, map[string]any{"lang": s.lang, "no_responders": true}, l.ending.Load)
	l.workers = append(l.workers, s.conn)
	if s.numbers {
		s.conn.subscribe(s.inbox+".*", s.receive)
	} else {
		s.conn.subscribe(s.inbox, s.receive)
	}
	if s.pulls == 0 || s.reconnects {
		s.react(beginsAnew, 0)
	} else if s.adds {
		s.pull()
	}
}

func (s *stockWorker) receive(m *message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	code, text, isStatus := wire.Status(m.Header)
	value, _ := wire.GetHeader(m.Header, "Nats-Pending-Messages")
	rest, _ := strconv.Atoi(string(value))
	if code > 100 && s.world.options.Debug {
		s.world.logf("%s: %d %s, %d of %d", m.Subject, code, text, rest, s.open)
	}
	switch {
	case s.ended:
	case !isStatus:
		number, _ := strconv.Atoi(string(m.Payload))
		s.newest = max(s.newest, number)
		subject, _ := runner.ReadSubject(string(m.Reply))
		if a, ok := runner.ParseAckTokens(subject.Rest); ok && a.Deliveries == 1 {
			base.Put(&s.firsts, a.Stream, true)
		}
		s.conn.publish(string(m.Reply), "", nil, nil)
		if s.open <= 0 {
			s.extra++
		}
		s.react(refills, min(max(s.open, 0), 1))
	case text == "Leadership Change":
		s.react(s.onMove, rest)
	default:
		s.react(map[int]reaction{408: s.onTimeout, 409: s.onConflict, 503: s.onNoResponders}[code], rest)
	}
}

// react changes the count, and may pull. The caller holds mu.
func (s *stockWorker) react(how reaction, rest int) {
	switch how {
	case ignores:
		return
	case ends:
		s.ended = true
		return
	case beginsAnew:
		s.open = 0
	case assumesFull:
		s.open = stockBuffer
	default:
		s.open -= rest
	}
	if !s.belowZero {
		s.open = max(s.open, 0)
	}
	if how == alwaysPulls && rest > 0 || how != onlyCounts && s.open*100 <= stockBuffer*s.refillAt {
		s.pull()
	}
}

func (s *stockWorker) pull() {
	if s.resting {
		return
	}
	batch, prefix, reply := max(stockBuffer-s.open, 1), "$JS.API", s.inbox
	if s.whole {
		batch = stockBuffer
	}
	if batch > stockBuffer {
		s.world.fail("%s is made to ask for %d messages, with room for %d", s.inbox, batch, stockBuffer)
	}
	if s.life.node.isLeaf() {
		prefix = domainPrefix(hubDomain)
	}
	if s.numbers {
		reply += fmt.Sprint(".", s.pulls)
	}
	s.pulls++
	s.open += batch
	body := base.JSON(api.ConsumerNextRequest{Batch: batch, Expires: 30 * time.Second, Heartbeat: 15 * time.Second})
	s.conn.publish(prefix+".CONSUMER.MSG.NEXT."+stockStream+"."+s.name, reply, nil, body)
}

// eachWorker visits workers with their locks held.
func eachWorker(list []*stockWorker, visit func(*stockWorker)) {
	for _, s := range list {
		s.mu.Lock()
		visit(s)
		s.mu.Unlock()
	}
}

// behind names the workers that have not received a message with at least this number.
func behind(list []*stockWorker, number int) (names []string) {
	eachWorker(list, func(s *stockWorker) {
		if s.newest < number {
			names = append(names, s.inbox)
		}
	})
	return names
}
