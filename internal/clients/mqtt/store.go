package mqtt

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/base/panics"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// store gives MQTT access to JetStream in one account. It uses the API like any client, so that
// sessions may be stored on any server of the cluster or in another domain.
//
// Replies arrive on this server's own inbox subjects, on any goroutine. A call without a reply
// fails after a timeout.
type store struct {
	service *Service
	account *account.Account
	api     string // "$JS.API.", or the API prefix of another domain
	// domain is the domain's token in the subjects of sessions, with its dot. It is empty without a
	// domain.
	domain string
	inbox  string // the prefix of reply subjects

	adoption base.Timer // see Service.adoptWillsLocked; guarded by Service.mu

	setup base.LongMutex // held while the streams are made
	ready bool           // the streams exist; setup guards this and the next two fields
	// failure is the reason why the streams could not be created at failedAt. All callers that
	// waited for that attempt get this error.
	failure  error
	failedAt time.Time

	mu     sync.Mutex
	lastID uint64
	calls  map[uint64]*call
	timer  base.Timer // nil while there are no calls
	asking turns
	silent atomic.Bool // the last request of ask got no answer
	// reviews has a timer for each group's consumer that a member has just left; see leftGroup.
	reviews map[string]base.Timer

	admission admission
	retaining pendingRetained
	settling  chan struct{} // see awaitRetained
	settlings base.LongMutex
	hanging   map[string]time.Time // servers that are not waited for, and until when; see askServers
}

// call is a request in flight. take gets each message of the reply, which it must not keep, and
// reports whether the message was the last one.
type call struct {
	deadline time.Time
	take     func(a answer) (last bool)
	// repeatable means that the call fails when another server goes down, because that server may
	// have been about to reply. The other calls are publishes to streams, which are answered even
	// then.
	repeatable bool
	// kind is the same for calls that an idle JetStream answers equally fast. It is empty if the
	// MQTT services of the servers answer, which may wait for clients. The time that such a call
	// takes says nothing about JetStream.
	kind string

	mu    sync.Mutex // held while take runs
	ended bool
}

type answer struct {
	header, payload []byte
	err             error // set if no reply came
}

var errNoAnswer = errors.New("JetStream does not answer")

func newStore(s *Service, acc *account.Account) (*store, error) {
	domain := cmp.Or(s.cfg.Block.Domain, s.cfg.Domain)
	st := &store{service: s, account: acc, api: api.Prefix, calls: make(map[uint64]*call), asking: turns{most: maxAskedByAccount}, inbox: "$MQTT.JSA." + newClientID() + "."}
	st.admission.accounts = &s.busyAccounts
	st.setup, st.settlings = base.NewLongMutex(), base.NewLongMutex()
	if s.cfg.Block.Domain != "" {
		st.api = "$JS." + s.cfg.Block.Domain + ".API."
	}
	if domain != "" {
		st.domain = domain + "."
	}
	_, err := s.cfg.Router.Subscribe(acc, st.inbox+"*", "", st.answered, router.SubOptions{})
	return st, err
}

// request sends a request, and returns at once.
func (s *store) request(subj string, header, payload []byte, take func(answer) (last bool)) {
	operation, _, _ := strings.Cut(subj, ".$MQTT_") // the names of the stream and the consumer follow
	s.send(router.Requesting, subj, header, payload, &call{take: take, repeatable: true, kind: operation})
}

// requestAck is like request, for the ack subject of a delivery.
func (s *store) requestAck(subj string, word []byte, take func(answer) (last bool)) {
	s.send(acknowledging(subj), subj, nil, word, &call{take: take, repeatable: true, kind: "ack"})
}

// acknowledging returns the source for an ack. Other publishers than the consumers can reach a
// deliver subject, so the ack may go only to the two streams that sessions have consumers on.
func acknowledging(subj string) router.Source {
	stream := streamMessages
	if told, _ := runner.ReadSubject(subj); told.Stream == streamReleased {
		stream = streamReleased
	}
	return router.Within(api.AnswersOf(api.AckPrefix, stream, subj))
}

func (s *store) send(from router.Source, subj string, header, payload []byte, c *call) {
	now := s.service.cfg.Clock.Now()
	timeout := s.service.apiTimeout()
	s.mu.Lock()
	s.lastID++
	id := s.lastID
	c.deadline = now.Add(timeout)
	s.calls[id] = c
	if s.timer == nil {
		s.timer = s.service.cfg.Clock.AfterFunc(timeout, s.sweep)
	}
	s.mu.Unlock()
	reply := strconv.AppendUint([]byte(s.inbox), id, 10)
	if s.service.cfg.Router.Publish(s.account, from, &router.Msg{Subject: []byte(subj), Reply: reply, Header: header, Payload: payload}) == 0 {
		s.finish(id, answer{err: errNoAnswer})
	}
}

const defaultAPITimeout = 5 * time.Second

func (s *Service) apiTimeout() time.Duration {
	return cmp.Or(s.block.Load().APITimeout, defaultAPITimeout)
}

func (s *store) answered(_ *router.Sub, _ router.Source, m *router.Msg) {
	if id, err := strconv.ParseUint(string(m.Route()[len(s.inbox):]), 10, 64); err == nil {
		s.finish(id, answer{header: m.Header, payload: m.Payload})
	}
}

// finish passes one message of a reply to its call.
func (s *store) finish(id uint64, a answer) {
	s.mu.Lock()
	c := s.calls[id]
	s.mu.Unlock()
	if c == nil {
		return
	}
	if code, text, ok := wire.Status(a.header); ok && code == 503 {
		a.err = fmt.Errorf("%w: %s", errNoAnswer, text)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended {
		return
	}
	if c.kind != "" {
		s.noteAnswer(c, a.err == nil)
	}
	log := s.service.cfg.Logger
	err := panics.Contain(log, func() error {
		c.ended = c.take(a) || a.err != nil
		return nil
	})
	if err != nil { // a session may wait for the call
		c.ended = true
		_ = panics.Contain(log, func() error {
			c.take(answer{err: err})
			return nil
		})
	}
	if c.ended {
		s.mu.Lock()
		delete(s.calls, id)
		s.mu.Unlock()
	}
}

// sweep ends the calls that wait for too long.
func (s *store) sweep() {
	now := s.service.cfg.Clock.Now()
	s.mu.Lock()
	var late []uint64
	next := time.Duration(0)
	for id, c := range s.calls {
		if wait := c.deadline.Sub(now); wait <= 0 {
			late = append(late, id)
		} else if next == 0 || wait < next {
			next = wait
		}
	}
	s.timer = nil
	if next > 0 {
		s.timer = s.service.cfg.Clock.AfterFunc(next, s.sweep)
	}
	s.mu.Unlock()
	for _, id := range late {
		s.finish(id, answer{err: errNoAnswer})
	}
}

// requestsLost ends the calls that may have been lost with another server.
func (s *store) requestsLost() {
	s.mu.Lock()
	var lost []uint64
	for id, c := range s.calls {
		if c.repeatable {
			lost = append(lost, id)
		}
	}
	s.mu.Unlock()
	for _, id := range lost {
		s.finish(id, answer{err: errNoAnswer})
	}
}

// ask sends an API request with a JSON document, decodes the reply into response, and calls done
// with the error. After a temporary failure it sends the request again until the API timeout is
// over, so every request must be safe to repeat.
func (s *store) ask(subj string, request, response any, done func(error)) {
	s.askSince(s.service.cfg.Clock.Now(), subj, request, response, done)
}

// askSince is like ask for a request that has been waiting for its turn since the given time. If
// the previous request got no reply and this one has already waited for a full timeout, it fails at
// once.
func (s *store) askSince(since time.Time, subj string, request, response any, done func(error)) {
	s.asking.take(func() {
		finish := func(err error) {
			s.silent.Store(isTemporary(err))
			s.noteOutcome(err)
			s.asking.done()
			done(err)
		}
		if s.silent.Load() && s.service.cfg.Clock.Now().Sub(since) >= s.service.apiTimeout() {
			finish(errNoAnswer)
			return
		}
		s.askNow(subj, request, response, finish)
	})
}

// headerOnly is a request with this header block and an empty document.
type headerOnly struct{ block []byte }

func (s *store) askNow(subj string, request, response any, done func(error)) {
	header, _ := request.(headerOnly)
	body := base.JSON(request)
	clock := s.service.cfg.Clock
	deadline := clock.Now().Add(s.service.apiTimeout())
	var try func()
	try = func() {
		s.request(s.api+subj, header.block, body, func(a answer) bool {
			if err := readAnswer(a, response); isTemporary(err) && clock.Now().Add(retryPause).Before(deadline) {
				clock.AfterFunc(retryPause, try)
			} else {
				done(err)
			}
			return true
		})
	}
	try()
}

func readAnswer(a answer, response any) error {
	if a.err != nil {
		return a.err
	}
	var failed struct {
		Error *apierr.Error `json:"error"`
	}
	if err := json.Unmarshal(a.payload, &failed); err != nil {
		return err
	}
	if failed.Error != nil {
		return failed.Error
	}
	if response == nil {
		return nil
	}
	return json.Unmarshal(a.payload, response)
}

// do is the blocking form of ask.
func (s *store) do(subj string, request, response any) error {
	result := make(chan error, 1)
	s.ask(subj, request, response, func(err error) { result <- err })
	return <-result
}

// retryPause is the time between attempts while JetStream has no leader.
const retryPause = 50 * time.Millisecond

// patiently repeats try while it fails only for lack of a leader, until the API timeout is over.
func (s *store) patiently(try func() error) error {
	clock := s.service.cfg.Clock
	for deadline := clock.Now().Add(s.service.apiTimeout()); ; {
		err := try()
		if !isTemporary(err) || !clock.Now().Add(retryPause).Before(deadline) {
			s.noteOutcome(err)
			return err
		}
		base.Sleep(clock, retryPause, nil)
	}
}

// isTemporary reports whether JetStream could not answer at present. A message may still have been
// stored.
func isTemporary(err error) bool {
	return errors.Is(err, apierr.JSClusterNotAvailErr) || errors.Is(err, errNoAnswer)
}

// publish stores a message, and calls done when a majority of the replicas has it on disk.
//
// The JetStream of another domain is behind a leaf node link, which a message longer than
// max_payload would close. Such a message is refused here.
func (s *store) publish(subj string, header, payload []byte, done func(api.PubAck, error)) {
	if s.api != api.Prefix && len(header)+len(payload) > s.service.cfg.MaxPayload() {
		done(api.PubAck{}, errHeader)
		return
	}
	s.send(router.Requesting, subj, header, payload, &call{kind: "publish", take: func(a answer) bool {
		var ack api.PubAck
		err := a.err
		if err == nil {
			err = json.Unmarshal(a.payload, &ack)
		}
		if err == nil && ack.Error != nil {
			err = ack.Error
		}
		done(ack, err)
		return true
	}})
}

// publishNow is the blocking form of publish.
func (s *store) publishNow(subj string, header, payload []byte) (api.PubAck, error) {
	type result struct {
		ack api.PubAck
		err error
	}
	results := make(chan result, 1)
	s.publish(subj, header, payload, func(ack api.PubAck, err error) { results <- result{ack, err} })
	r := <-results
	return r.ack, r.err
}

// replace replaces the last message of a subject in $MQTT_sess. It fails unless the current message
// has the sequence last. headers are additional name and value pairs.
func (s *store) replace(subj string, last uint64, doc []byte, headers ...string) (seq uint64, err error) {
	header := wire.HeaderBlock(append(headers, headerLastOfSubject, strconv.FormatUint(last, 10))...)
	err = s.patiently(func() error {
		ack, err := s.publishNow(subj, header, doc)
		read := s.last
		if isWrongSequence(err) {
			read = s.lastKnown // a replica may lag behind the leader
		} else {
			seq = ack.Sequence
			if !isTemporary(err) {
				return err
			}
		}
		found, errRead := read(streamSessions, subj)
		// The document may have been written despite the error, by this attempt or an earlier one.
		if errRead == nil && found != nil && bytes.Equal(found.payload, doc) {
			seq = found.seq
			return nil
		}
		return err
	})
	return seq, err
}

// deleteMessage deletes a message, without waiting.
func (s *store) deleteMessage(stream string, seq uint64) { s.deleteThen(stream, seq, func(error) {}) }

func (s *store) deleteThen(stream string, seq uint64, done func(error)) {
	s.ask("STREAM.MSG.DELETE."+stream, api.StreamMsgDeleteRequest{Seq: seq, NoErase: true}, nil, func(err error) {
		if isDeletedAlready(err) { // the first answer was lost
			err = nil
		}
		if err != nil {
			s.service.cfg.Logger.Debugf("Delete message %d of %s: %v", seq, stream, err)
		}
		done(err)
	})
}
