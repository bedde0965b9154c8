package mirrors

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// origin is a fake stream O with the part of the JetStream API that fetchers use.
type origin struct {
	w  *world
	mu sync.Mutex

	identity string
	// durable means that the origin deletes delivered messages, and therefore keeps the consumers
	// of mirrors and sources.
	durable   bool
	isOld     bool // it refuses fields newer than nats-server 2.12 and replaces no consumer
	isQueue   bool // it deletes delivered messages and keeps no consumer
	mute      int  // the number of upcoming consumer creates that get no answer
	silent    bool // it neither answers nor sends anything
	busy      bool // it sends no heartbeats, like an origin that delivers constantly
	window    int  // the number of messages between two flow control requests
	first     uint64
	messages  []originMsg // the first message has sequence 1
	consumers map[string]*originConsumer
	requests  []string // verbs of the consumer requests received: "CREATE", "DELETE", ...
	subs      []*router.Sub

	isLeaderless bool // it refuses all requests for now

	isClogged bool // all that it sends waits in clogged
	clogged   []*router.Msg
	late      time.Duration // how long the stream's messages take, and nothing else
}

type originMsg struct {
	subject, data string
	header        []byte
}

type originConsumer struct {
	api.ConsumerConfig
	filter    subject.Filter
	next      uint64 // the next stream sequence to deliver
	delivered uint64 // the number of delivered messages
	confirmed uint64 // the last stream sequence that flow control confirmed
	waits     string // the subject of the unanswered flow control request
}

// otherAPI is a prefix under which the API is reached as if the origin were in another account or
// domain.
const otherAPI = "other.API"

func newOrigin(w *world) *origin {
	o := &origin{w: w, identity: "first", window: 1000, first: 1, consumers: map[string]*originConsumer{}}
	o.connect()
	w.running.Go(func() {
		for w.ctx.Err() == nil {
			time.Sleep(heartbeat)
			o.change(o.sendHeartbeats)
		}
	})
	return o
}

// connect subscribes to the API subjects, which makes the origin reachable.
func (o *origin) connect() {
	for _, prefix := range []string{"$JS.API", otherAPI} {
		o.listen(prefix+".CONSUMER.*.O.>", o.request)
		o.listen(prefix+".CONSUMER.*.O", o.request)
	}
	o.listen("$JS.FC.>", o.confirm)
}

// disconnect makes the origin unreachable and drops everything that it sends, like a link that is
// down.
func (o *origin) disconnect() {
	for _, s := range o.subs {
		o.w.env.Router.Unsubscribe(s)
	}
	o.subs = nil
	o.change(func() { o.silent = true })
}

func (o *origin) listen(subj string, handle func(*router.Msg)) {
	sub, err := o.w.env.Router.Subscribe(o.w.env.Account, subj, "", func(_ *router.Sub, _ router.Source, m *router.Msg) {
		o.mu.Lock()
		defer o.mu.Unlock()
		if !o.silent {
			handle(m)
		}
	}, router.SubOptions{})
	if err != nil {
		o.w.t.Fatal(err)
	}
	o.subs = append(o.subs, sub)
}

func (o *origin) change(f func()) { o.mu.Lock(); defer o.mu.Unlock(); f() }

func (o *origin) send(subj, reply string, header []byte, data string) {
	o.transmit(&router.Msg{Subject: []byte(subj), Reply: []byte(reply), Header: header, Payload: []byte(data)})
}

func (o *origin) transmit(m *router.Msg) {
	switch {
	case o.isClogged:
		o.clogged = append(o.clogged, m)
	case o.late > 0 && m.To != nil:
		time.AfterFunc(o.late, func() { o.arrive(m) })
	default:
		o.arrive(m)
	}
}

func (o *origin) arrive(m *router.Msg) { o.w.env.Router.Publish(o.w.env.Account, router.Internal, m) }

// publish stores messages on a subject, and delivers them.
func (o *origin) publish(subj string, data ...string) {
	o.change(func() {
		for _, d := range data {
			o.messages = append(o.messages, originMsg{subject: subj, data: d})
		}
		o.deliverAll()
	})
	synctest.Wait()
}

// count counts the requests of one kind.
func (o *origin) count(verb string) (n int) {
	o.change(func() {
		for _, r := range o.requests {
			if r == verb {
				n++
			}
		}
	})
	return n
}

// request answers <prefix>.API.CONSUMER.<verb>.O[.<name>[.<filter>]].
func (o *origin) request(m *router.Msg) {
	t := strings.SplitN(string(m.Subject), ".", 7)
	verb := t[3]
	if len(m.Payload) > 0 && m.Payload[0] != '{' {
		o.requests = append(o.requests, "PROBE")
		o.answer(m, apierr.JSInvalidJSONErr("no object"), nil)
		return
	}
	o.requests = append(o.requests, verb)
	if o.isLeaderless {
		o.answer(m, apierr.JSClusterNotAvailErr, nil)
		return
	}
	if known, _ := wire.GetHeader(m.Header, api.StreamIdentityHeader); len(known) > 0 && string(known) != o.identity {
		o.answer(m, apierr.JSConsumerStreamIdentityMismatchF(o.identity), nil)
		return
	}
	var c *originConsumer
	if verb == "CREATE" && o.isOld && strings.Contains(string(m.Payload), `"sourcing"`) {
		o.answer(m, apierr.JSInvalidJSONErr(`json: unknown field "sourcing"`), nil)
		return
	}
	if verb == "CREATE" {
		var refused *apierr.Error
		if c, refused = o.create(m.Payload); refused != nil {
			o.answer(m, refused, nil)
			return
		}
		if o.mute > 0 {
			o.mute--
			o.deliverAll()
			return
		}
	} else if c = o.consumers[t[5]]; c == nil {
		o.answer(m, apierr.JSConsumerNotFoundErr, nil)
		return
	}
	switch verb {
	case "DELETE":
		delete(o.consumers, c.Name)
	case "RESET":
		c.next, c.delivered, c.waits = c.confirmed+1, 0, ""
	}
	o.answer(m, nil, c)
	o.deliverAll()
}

func (o *origin) create(body []byte) (*originConsumer, *apierr.Error) {
	var r api.ConsumerCreateRequest
	if err := json.Unmarshal(body, &r); err != nil {
		o.w.t.Error(err)
	}
	c := &originConsumer{ConsumerConfig: r.Config, next: max(r.Config.OptStartSeq, o.first), filter: subject.NewFilter(r.Config.Filters()...)}
	if o.durable {
		c.Durable, c.Direct, c.AckPolicy = c.Name, false, api.AckFlowControl
		if old := o.consumers[c.Name]; old != nil {
			c.next, c.confirmed = max(old.confirmed+1, o.first), old.confirmed
		}
	}
	if old := o.consumers[c.Name]; old != nil && o.isOld {
		if old.OptStartSeq != c.OptStartSeq {
			return nil, apierr.JSConsumerCreateErrF("deliver policy can not be updated")
		}
		old.DeliverSubject = c.DeliverSubject
		return old, nil
	}
	o.consumers[c.Name] = c
	return c, nil
}

func (o *origin) answer(m *router.Msg, refused *apierr.Error, c *originConsumer) {
	doc := map[string]any{"error": refused}
	if c != nil {
		doc = map[string]any{"name": c.Name, "config": c.ConsumerConfig, "num_pending": o.pending(c),
			"delivered": api.SequenceInfo{Consumer: c.delivered, Stream: c.next - 1}}
	}
	body, err := json.Marshal(doc)
	if err != nil {
		o.w.t.Error(err)
	}
	o.send(string(m.Reply), "", wire.HeaderBlock(api.StreamIdentityHeader, o.identity), string(body))
}

// pending counts the messages that a consumer still has to deliver.
func (o *origin) pending(c *originConsumer) (n int) {
	for seq := max(c.next, o.first); seq <= uint64(len(o.messages)); seq++ {
		if c.filter.Match(o.messages[seq-1].subject) {
			n++
		}
	}
	return n
}

func (o *origin) deliverAll() {
	for _, c := range o.consumers {
		for c.next = max(c.next, o.first); c.next <= uint64(len(o.messages)) && c.waits == ""; {
			m := o.messages[c.next-1]
			c.next++
			if !c.filter.Match(m.subject) {
				continue
			}
			c.delivered++
			o.deliver(c, m)
			if o.isQueue {
				o.first = c.next
			}
			if c.delivered%uint64(o.window) == 0 {
				c.waits = fmt.Sprintf("$JS.FC.O.%s.%d", c.Name, c.delivered)
				o.send(c.DeliverSubject, c.waits, wire.StatusBlock(100, "FlowControl Request"), "")
			}
		}
	}
}

// deliver sends the consumer's last message, under the subject that it was published to.
func (o *origin) deliver(c *originConsumer, m originMsg) {
	reply := fmt.Sprintf("$JS.ACK.O.%s.1.%d.%d.%d.%d", c.Name, c.next-1, c.delivered, time.Now().UnixNano(), o.pending(c))
	o.transmit(&router.Msg{To: []byte(c.DeliverSubject), Subject: []byte(m.subject), Reply: []byte(reply), Header: m.header, Payload: []byte(m.data)})
}

// confirm takes the answer to a flow control request.
func (o *origin) confirm(m *router.Msg) {
	for _, c := range o.consumers {
		if c.waits != string(m.Subject) {
			continue
		}
		last, _ := wire.GetHeader(m.Header, lastStreamHeader)
		c.confirmed, _ = strconv.ParseUint(string(last), 10, 64)
		c.waits = ""
	}
	o.deliverAll()
}

func (o *origin) sendHeartbeats() {
	if o.silent || o.busy {
		return
	}
	for _, c := range o.consumers {
		h := []string{lastConsumerHeader, strconv.FormatUint(c.delivered, 10), lastStreamHeader, strconv.FormatUint(c.next-1, 10)}
		if c.waits != "" {
			h = append(h, "Nats-Consumer-Stalled", c.waits)
		}
		o.send(c.DeliverSubject, "", wire.StatusBlock(100, "Idle Heartbeat", h...), "")
	}
}

// names returns the sorted names of the origin's consumers.
func (o *origin) names() (list []string) {
	o.change(func() {
		for name := range o.consumers {
			list = append(list, name)
		}
	})
	slices.Sort(list)
	return list
}
