package runner

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/state/consumer"
)

// TestJobsModel runs random schedules against consumers with random options for jobs. Limits are so
// low that queues forget messages, and that there are too many tenants and retries. Each run
// begins with events in any order, and ends with a pool of workers that behave like real ones.
func TestJobsModel(t *testing.T) {
	for seed := range uint64(12 * basetest.Rounds(2)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newJobsModel(t, seed)
				t.Logf("%v, max_deliver %d, max_ack_pending %d", m.w.cfg.Metadata, m.w.cfg.MaxDeliver, m.w.cfg.MaxAckPending)
				for range 250 {
					m.event()
					m.check()
				}
				m.heal()
				m.runPool()
				m.heal()
				m.w.run.Close(CloseSilent)
				m.w.settle()
			})
		})
	}
}

// check waits for the runner, and compares it with itself and with the replicated state.
func (m *jobsModel) check() {
	m.w.settle()
	if text := m.w.run.Disagreement(m.w.state); text != "" {
		m.w.t.Fatal(text)
	}
}

const modelPutOff = `-NAK {"delay":"50ms","count":false}`

const modelAckWait = 2 * time.Second

// jobsModel is the view of the workers. The world's lock guards it.
type jobsModel struct {
	w       *world
	rng     *rand.Rand
	conns   []*fakeConnection
	jobs    map[uint64]*modelJob   // by stream sequence
	sent    map[string][]time.Time // recent deliveries by tenant, and under "all"
	moves   int                    // counts the runners
	crashes int                    // counts the runners that were lost
	keys    storedKeys
	isFull  bool // the runner may stop reading because of its limit of backlogs
}

type modelJob struct {
	tenant, priority string
	deleted          bool
	retriedNow       bool // since its last delivery
	poolJob
	sends int
	// putOffs counts the deliveries that were put off, and isPutOff says that the last one was.
	putOffs  int
	isPutOff bool
	ack      Ack // of the last delivery
	// with has the last delivery, unless it was answered. Its ack wait ends at failsAt.
	with    *fakeConnection
	failsAt time.Time
	crashes int // at the last delivery
}

// fakeConnection is a worker. It implements Connection.
type fakeConnection struct {
	w     *world
	id    uint64
	ended bool
	poolWorker
	watches []func(News)
}

func (c *fakeConnection) Client() Client                           { return Client{Node: 1, ID: c.id + 1} }
func (c *fakeConnection) PassOnAck(string, string, []byte, []byte) {}

func (c *fakeConnection) Watch(tell func(News)) (stop func()) {
	if c.w == nil {
		return nil
	}
	var ended bool
	c.w.set(func() { c.watches, ended = append(c.watches, tell), c.ended })
	tell(News{Name: fmt.Sprint("worker-", c.id), Ended: ended})
	return func() {}
}

func newJobsModel(t *testing.T, seed uint64) *jobsModel {
	rng := rand.New(rand.NewPCG(seed, 2))
	meta := map[string]string{}
	maybe := func(oneIn int, key string, values ...string) bool {
		if rng.IntN(oneIn) == 0 {
			meta["weir."+key] = values[rng.IntN(len(values))]
		}
		return meta["weir."+key] != ""
	}
	if maybe(4, "order_by", "subject:2", "header:Tenant") {
		maybe(2, "order_in_flight", "3")
	} else {
		if maybe(2, "fair_by", "subject:2", "header:Tenant") {
			maybe(3, "tenant_in_flight", "1", "3")
			maybe(3, "tenant_rate", "5/s", "40/s")
		}
		if maybe(2, "priority_by", "subject:3") {
			meta["weir.priorities"] = "p0,p1"
		}
	}
	maybe(3, "ack_wait_after_disconnect", "0s", "300ms")
	maybe(2, "retry_after", "100ms,3s", "0s,1s,10s")
	if maybe(2, "dead_letter", "dead") {
		maybe(2, "dead_letter_expired", "true")
	}
	maybe(3, "rate", "8/s", "100/s")
	maybe(1, "worker_in_flight", "2", "5", "1000")
	cfg := api.ConsumerConfig{AckPolicy: api.AckExplicit, AckWait: modelAckWait, Metadata: meta, MaxAckPending: []int{-1, 4, 30}[rng.IntN(3)]}
	if meta["weir.dead_letter"] != "" && cfg.MaxAckPending < 0 {
		cfg.MaxAckPending = 1000
	}
	if rng.IntN(2) == 0 {
		cfg.MaxDeliver = 2 + rng.IntN(3)
	}
	if rng.IntN(3) == 0 {
		cfg.FilterSubjects = []string{"s.0.*", "s.2.*", "s.3.*"}
	}
	m := &jobsModel{w: newWorld(t, cfg), rng: rng, jobs: map[uint64]*modelJob{}, sent: map[string][]time.Time{}, keys: storedKeys{}, isFull: seed%4 == 0}
	w := m.w
	w.settle()
	w.onMsg, w.applied = m.delivered, m.checkState
	w.tune = func(r *Runner) {
		r.maxRetries = 20
		r.env.SafeQueue.Store(true)
		if r.keys != nil {
			r.keys.maxSeqs = 8
		}
		if r.sharing != nil && m.isFull {
			r.sharing.maxBacklogs = 3
		}
	}
	w.refuseAtRandom(seed)
	w.state.SaveConfig(m.keys)
	w.takeOver()
	for range 3 {
		m.connect()
	}
	return m
}

func (m *jobsModel) connect() {
	m.w.set(func() { m.conns = append(m.conns, &fakeConnection{w: m.w, id: uint64(len(m.conns))}) })
}

// worker returns one of the workers that are connected.
func (m *jobsModel) worker() *fakeConnection {
	for {
		if c := m.conns[m.rng.IntN(len(m.conns))]; !c.ended {
			return c
		}
	}
}

func (m *jobsModel) pull(c *fakeConnection, batch int) {
	m.w.run.Pull(PullRequest{Reply: fmt.Sprint("in.", c.id), Body: fmt.Appendf(nil, `{"batch":%d,"expires":1000000000}`, batch), Client: c.Client(), Connection: c})
}

func (m *jobsModel) event() {
	w := m.w
	switch m.rng.IntN(23) {
	case 0, 1:
		m.publish(1+m.rng.IntN(1+60*m.rng.IntN(2)), 1+m.rng.IntN(5))
	case 2, 3, 4, 5, 6:
		m.pull(m.worker(), 1+m.rng.IntN(20))
	case 7, 8, 9, 10:
		m.answer("+ACK", "+ACK", "+ACK", "-NAK", `-NAK {"reason":"x"}`, modelPutOff, "+WPI", "+TERM", "", "")
	case 11:
		w.set(func() { w.stalled = m.rng.IntN(3) == 0 })
		w.commitN(m.rng.IntN(4))
	case 12:
		w.commit()
	case 13:
		m.disconnect(m.worker())
	case 14:
		[]func(){m.crash, m.crash, m.replace, m.changePriorities, m.delete, m.delete}[m.rng.IntN(6)]()
	case 15, 16:
		[]func(){m.evict, m.evict, m.hold, m.hold, m.retryNow, m.loseLink, m.move, m.commitLate}[m.rng.IntN(8)]()
	case 17:
		m.finishPublishes(2)
	default:
		time.Sleep(time.Duration(m.rng.IntN(900)) * time.Millisecond)
	}
}

func (m *jobsModel) publish(n, tenants int) {
	for range n {
		j := &modelJob{tenant: fmt.Sprint(m.rng.IntN(tenants)), priority: fmt.Sprint("p", m.rng.IntN(4))}
		m.w.set(func() {
			seq := m.w.store.add("s."+j.tenant+"."+j.priority, "x")
			m.w.store.set(func() { m.w.store.list[seq-1].Header = wire.HeaderBlock("Tenant", j.tenant) })
			if m.w.state.Filter.Match("s." + j.tenant + ".p") {
				m.jobs[seq] = j
			}
		})
	}
	m.w.run.Stored()
}

// answer lets the workers answer their messages with one of the words. "" is no answer.
func (m *jobsModel) answer(words ...string) {
	var acks []Ack
	m.w.set(func() {
		for _, seq := range m.withWorkers() {
			j, word := m.jobs[seq], words[m.rng.IntN(len(words))]
			if word == "" {
				continue
			}
			a := j.ack
			a.Payload, a.From = []byte(word), j.with
			acks = append(acks, a)
			if word == modelPutOff {
				j.putOffs, j.isPutOff = j.putOffs+1, true
			}
			if word != "+WPI" {
				j.with, j.failsAt = nil, earlier(j.failsAt, time.Now())
			}
		}
	})
	// The runner gets all answers in one turn. Between two turns it could deliver a message again
	// whose late answer is still to come, and the model would not see that answer end the delivery.
	for _, a := range acks {
		m.w.run.QueueAck(a)
	}
	m.w.run.Wake()
}

// withWorkers returns the messages that connected workers have not answered.
func (m *jobsModel) withWorkers() (seqs []uint64) {
	for seq, j := range m.jobs {
		if j.with != nil && !j.with.ended {
			seqs = append(seqs, seq)
		}
	}
	slices.Sort(seqs)
	return seqs
}

func earlier(a, b time.Time) time.Time { return slices.MinFunc([]time.Time{a, b}, time.Time.Compare) }

func (m *jobsModel) disconnect(c *fakeConnection) {
	m.w.set(func() {
		c.ended, m.w.deaf[fmt.Sprint("in.", c.id)] = true, true
		for _, j := range m.jobs {
			if o := m.w.state.Options; j.with == c && o.WatchesClients {
				j.failsAt = earlier(j.failsAt, time.Now().Add(o.AfterDisconnect))
			}
		}
	})
	for _, tell := range c.watches {
		tell(News{Ended: true})
	}
	m.connect()
}

// crash replaces the runner by one that starts from the state as it was stored.
func (m *jobsModel) crash() {
	w := m.w
	w.run.Close(CloseSilent)
	w.settle()
	w.state.Flush(m.keys)
	loaded, err := consumer.Load(m.keys, consumer.NewSpans())
	if err != nil || loaded[0].Hash() != w.state.Hash() || loaded[0].NumRetries() != w.state.NumRetries() {
		w.t.Fatalf("the stored state differs: %v", err)
	}
	w.state = loaded[0]
	m.moves++
	m.crashes++
	w.takeOver()
}

func (m *jobsModel) replace() {
	m.w.set(func() { m.moves++; m.crashes++ }) // uncommitted work is lost
	m.w.replaceRunner()
}

// changePriorities updates the consumer as its group does.
func (m *jobsModel) changePriorities() {
	w, cfg := m.w, *m.w.state.Config
	if cfg.Metadata["weir.priorities"] == "" {
		return
	}
	list := []string{"p0", "p1", "p2", "p3"}
	m.rng.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	cfg.Metadata = maps.Clone(cfg.Metadata)
	cfg.Metadata["weir.priorities"] = strings.Join(list[:1+m.rng.IntN(3)], ",")
	o, refused := consumer.ParseOptions(&cfg)
	if refused != nil || consumer.FollowOptions(w.state.Options, o) != nil {
		w.t.Fatal("the update is refused")
	}
	newEpoch := w.state.NeedsNewEpoch(&cfg, o)
	w.set(func() {
		w.state.SetOptions(o)
		w.state.Update(cfg, newEpoch)
		w.state.SaveConfig(m.keys)
	})
	if newEpoch {
		m.replace()
	} else {
		w.run.Update(w.state.Config, o)
	}
}

func (m *jobsModel) delete() {
	for range min(10, len(m.w.store.list)) {
		m.remove(uint64(1+m.rng.IntN(len(m.w.store.list))), false)
	}
}

// delivered checks a message that the runner has sent.
func (m *jobsModel) delivered(to, ack string) {
	w := m.w
	w.mu.Lock()
	defer w.mu.Unlock()
	a, _ := ParseAckTokens(strings.TrimPrefix(ack, "$JS.ACK.S.C."))
	j, o, now := m.jobs[a.Stream], w.state.Options, time.Now()
	if j == nil || w.released[a.Stream] || (w.cfg.MaxDeliver > 0 && j.sends-j.putOffs == w.cfg.MaxDeliver) {
		w.t.Errorf("message %d is filtered out, acknowledged or at max_deliver, and was sent", a.Stream)
		return
	}
	if j.sends > 0 && (o.Retries() || o.WatchesClients) {
		wait := time.Duration(0)
		if o.Retries() && !j.retriedNow && !j.isPutOff {
			wait = o.RetryAfter[min(int(j.ack.Deliveries), len(o.RetryAfter))-1]
		}
		if j.crashes != m.crashes && !o.WatchesClients { // the ack wait then counts from the commit
			j.failsAt = earlier(j.failsAt, time.Unix(0, j.ack.Time))
		}
		if early := j.failsAt.Add(wait).Sub(now); early > time.Microsecond {
			w.t.Errorf("message %d came again %v too early", a.Stream, early)
		}
	}
	var id int
	fmt.Sscanf(to, "in.%d", &id)
	a.Time = now.UnixNano()
	j.sends, j.ack, j.with, j.failsAt, j.crashes = j.sends+1, a, m.conns[id], now.Add(modelAckWait), m.crashes
	if j.with.ended && o.WatchesClients { // it has ended while the delivery was committed
		j.failsAt = now
	}
	j.retriedNow, j.isPutOff, j.isExcused = false, false, m.excuses(j.with)
	m.checkLimits(j)
	if a.Deliveries == 1 && j.putOffs == 0 && o.TakesTurns() {
		m.checkTurn(a.Stream, j)
	}
}

// checkLimits checks the limits of messages in flight, and the rates.
func (m *jobsModel) checkLimits(j *modelJob) {
	o, now := m.w.state.Options, time.Now()
	ofWorker, ofTenant := 0, 0
	for _, other := range m.jobs {
		if other.with == nil || other.deleted || other.crashes != m.crashes || !now.Add(time.Microsecond).Before(other.failsAt) {
			continue
		}
		if other.with == j.with {
			ofWorker++
		}
		if other.tenant == j.tenant {
			ofTenant++
		}
	}
	if ofWorker > o.WorkerInFlight || o.TenantInFlight > 0 && ofTenant > o.TenantInFlight {
		m.w.t.Errorf("worker %d has %d messages, and tenant %s has %d", j.with.id, ofWorker, j.tenant, ofTenant)
	}
	for name, rate := range map[string]consumer.Rate{"all": o.Rate, j.tenant: o.TenantRate} {
		if rate.Interval == 0 {
			continue
		}
		key := fmt.Sprint(name, " ", m.moves) // each runner begins with what may be saved up
		m.sent[key] = append(m.sent[key], now)
		for i, at := range m.sent[key] {
			if n := len(m.sent[key]) - i; n > int(now.Sub(at)/rate.Interval+max(savedUp/rate.Interval, 1)) {
				m.w.t.Errorf("%d messages of %s in %v", n, name, now.Sub(at))
			}
		}
	}
}

// checkTurn checks that a first delivery has overtaken no message of its tenant and priority, nor a
// more urgent one that could be delivered. Only a runner that sends at once is checked for that.
func (m *jobsModel) checkTurn(seq uint64, j *modelJob) {
	w, o := m.w, m.w.state.Options
	key := func(j *modelJob) consumer.Key {
		return o.KeyOf("s."+j.tenant+"."+j.priority, wire.HeaderBlock("Tenant", j.tenant))
	}
	gated := o.DeadLetterExpired || o.Retries() || o.WatchesClients || o.TenantInFlight > 0 || w.cfg.MaxDeliver > 0
	for at, other := range m.jobs {
		if other.sends > 0 || other.deleted || gated && m.crashes > 0 { // a commit may have been its only delivery
			continue
		}
		if at < seq && key(other) == key(j) {
			w.t.Errorf("message %d has overtaken %d of the same tenant and priority", seq, at)
		}
		if !gated && !m.isFull && o.TenantRate.Interval == 0 && o.Rank(key(other)) < o.Rank(key(j)) {
			w.t.Errorf("message %d has overtaken the more urgent %d", seq, at)
		}
	}
}

// checkState checks the replicated state after each delta. The caller holds the world's lock.
func (m *jobsModel) checkState(c *consumer.Consumer) {
	c.Flush(m.keys)
	if limit := m.w.cfg.MaxAckPending; limit > 0 && c.NumAckPending()-c.NumDead() > limit {
		m.w.t.Errorf("%d messages count as pending, the limit is %d", c.NumAckPending(), limit)
	}
	for seq, j := range m.jobs {
		if seq <= c.AckFloor.Stream && j.sends == 0 && !j.deleted && m.w.cfg.MaxDeliver == 0 {
			m.w.t.Errorf("the ack floor %d has passed message %d", c.AckFloor.Stream, seq)
		}
	}
}

// heal acknowledges all further deliveries, and checks that nothing is left.
func (m *jobsModel) heal() {
	w := m.w
	w.set(func() { w.stalled = false })
	w.commit()
	left := func() (n int) {
		w.settle()
		for seq, j := range m.jobs {
			if !j.deleted && !w.released[seq] && (w.cfg.MaxDeliver == 0 || seq > w.state.AckFloor.Stream) {
				n++
			}
		}
		return n + w.state.NumPending() + int(w.state.NumPassedOver())
	}
	for i := 0; i < 5000 && (left() > 0 || i < 5); i++ {
		m.pull(m.worker(), 100)
		w.after(250 * time.Millisecond)
		m.answer("+ACK")
		w.settle()
		m.finishPublishes(1)
	}
	if n := left(); n > 0 || w.state.AckFloor != w.state.Delivered {
		w.t.Errorf("%d messages are left; ack floor %v, delivered %v", n, w.state.AckFloor, w.state.Delivered)
	}
	w.after(time.Second)
	w.run.Wake()
	w.settle()
	if r := w.run; r.workers.known > 0 || r.rate.reserved != 0 || r.keys != nil && len(r.keys.keys)+r.keys.queued+r.keys.lagging > 0 ||
		r.sharing != nil && len(r.sharing.tenants)+len(r.sharing.pending)+len(r.sharing.fresh)+len(r.sharing.again) > 0 {
		w.t.Errorf("the runner keeps state of finished messages")
	}
}

// storedKeys is a consumer.Keys in memory.
type storedKeys map[string]string

func (k storedKeys) Set(key, value []byte) { k[string(key)] = string(value) }
func (k storedKeys) Unset(key []byte)      { delete(k, string(key)) }

func (k storedKeys) ScanKeys(prefix []byte, visit func(key, value []byte) bool) error {
	for _, key := range slices.Sorted(maps.Keys(k)) {
		if strings.HasPrefix(key, string(prefix)) && !visit([]byte(key), []byte(k[key])) {
			break
		}
	}
	return nil
}
