package source

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"weir/internal/jetstream/replica"
	"weir/internal/jetstream/runner"
	"weir/internal/monitoring/monitor"
	"weir/internal/monitoring/problems"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

// visitConsumers describes the consumers that this server runs, by account, stream and name.
func (s *server) visitConsumers(visit func([]problems.Consumer)) {
	if s.Node == nil {
		return
	}
	var found []problems.Consumer // reused for each stream
	for _, st := range s.Node.Streams() {
		work := slices.DeleteFunc(st.ConsumersAtWork(), func(w replica.ConsumerWork) bool { return api.IsDeadConsumer(st.Name(), w.Name) })
		slices.SortFunc(work, func(a, b replica.ConsumerWork) int { return strings.Compare(a.Name, b.Name) })
		found = found[:0]
		leaderless := len(work) > 0 && st.LeaderNode() == 0
		cfg, now := st.Assignment().Config, s.Clock.Now()
		alarms, _ := streamAlarms(cfg)
		for i := range work {
			c := consumerStatus(st, &work[i])
			c.Leaderless, c.StreamConfig, c.Lost = leaderless, cfg, consumerLosses(&work[i], now)
			addAlarms(&c, work[i].Config, alarms)
			if work[i].Config.Direct || work[i].Config.Sourcing {
				addMirror(&c, st, work[i].Config)
			}
			if c.DeadLetter != "" && c.Totals.GivenUp > 0 {
				c.LettersLeft = s.lettersLeft(st, c.Name, c.Totals.GivenUp)
			}
			c.OldestSeq, c.OldestTime = s.oldest.of(st, &work[i])
			found = append(found, c)
		}
		visit(found)
	}
	s.oldest.endSurvey()
}

func (s *server) lettersLeft(st *replica.Stream, consumer string, givenUp uint64) func() *problems.LettersLeft {
	return func() *problems.LettersLeft { return (*problems.LettersLeft)(s.API.LettersLeft(st, consumer, givenUp)) }
}

func consumerStatus(st *replica.Stream, w *replica.ConsumerWork) problems.Consumer {
	c := problems.Consumer{
		Account: st.Account(), Stream: st.Name(), Name: w.Name, NumPending: w.NumPending,
		NumAckPending: w.AckPending, MaxAckPending: w.Config.MaxAckPending, NumRedelivered: w.Redelivered, NumDue: w.Runner.Due,
		NumWaiting: w.Runner.Waiting, PushBound: w.Runner.PushBound, LastUsed: w.Runner.LastUsed.UTC(), PauseUntil: w.Config.PauseUntil,
		NumHeld: w.Held, DeadLetters: w.DeadLetters, Order: w.Order, Jobs: w.Jobs, DeadLetter: w.Config.Metadata[consumer.DeadLetterOption],
		AckWait: w.Config.AckWait, Began: w.Runner.Began, Totals: problems.Totals(w.Runner.Totals),
		LastAcked: timeOf(w.LastAcked), LastProgress: timeOf(w.Runner.LastProgress), Refused: w.Runner.Refused,
		Created: w.Created, Ephemeral: w.Config.Durable == "", Reason: w.Runner.Reason, Keyless: w.Runner.Keyless,
	}
	if w.Options.HasKeys() {
		filters := w.Config.Filters()
		if cfg := st.Assignment().Config; len(filters) == 0 && cfg.SubjectTransform == nil && len(cfg.Sources) == 0 {
			filters = cfg.Subjects
		}
		c.OrderBy, c.MissingToken = w.Config.Metadata[consumer.OrderByOption], w.Options.MissingToken(filters)
	}
	if strings.HasPrefix(w.Config.DeliverSubject, "$MQTT.") && w.Config.DeliverGroup == "" {
		c.Session = cmp.Or(w.Config.Description, "MQTT session "+w.Name)
	}
	if w.Jobs != nil {
		c.Plan = jobPlan(w.Config)
		last := w.PutOff.Last
		_, reason, _ := strings.Cut(last.Ended, ": ")
		c.PutOff = problems.PutOff{Count: w.PutOff.Count, Seq: w.PutOff.Seq, Time: timeOf(last.Time), Reason: api.ReasonGroup(reason)}
	}
	if w.Jobs != nil && w.Jobs.Retries != nil && w.Jobs.Retries.Waiting > 0 {
		c.Failure = oldestFailure(st, w.Name)
	}
	if !w.Awaited.Resting {
		c.AwaitedActive = timeOf(w.Awaited.Time)
	}
	if m := &w.MostDelivered; m.Seq > 0 {
		c.MostDelivered = &problems.DeliveredMessage{Seq: m.Seq, Deliveries: uint64(m.Deliveries)}
	}
	return c
}

// oldestFailure returns why the oldest of a consumer's first pending messages has last failed.
func oldestFailure(st *replica.Stream, name string) (reason string) {
	left := 100
	st.View(func(m *groupstate.Machine) {
		if c := m.Consumer(name); c != nil {
			c.AscendPending(0, func(p consumer.Pending) bool {
				if attempts := c.AttemptsOf(p.Seq); len(attempts) > 0 && !p.Uncounted {
					reason = api.ReasonGroup(api.WorkersReason(attempts[len(attempts)-1].Ended))
				}
				left--
				return reason == "" && left > 0
			})
		}
	})
	return reason
}

// jobPlan returns the settings of a consumer with options for jobs.
func jobPlan(cfg *api.ConsumerConfig) *problems.JobPlan {
	plan := &problems.JobPlan{Options: cfg.Metadata, MaxDeliver: cfg.MaxDeliver}
	if o, _ := consumer.ParseOptions(cfg); o != nil { // the options of a running consumer are valid
		plan.RetryAfter = o.RetryAfter
	}
	return plan
}

// consumerSince reports whether this server runs a consumer, and since when. The time is zero for
// the first server that runs the consumer.
func (s *server) consumerSince(account, stream, consumer string) (since time.Time, runs bool) {
	run := s.runner(account, stream, consumer)
	if run != nil && run.Epoch() > 1 {
		since = run.Status().Began
	}
	return since, run != nil
}

// runner returns a consumer's runner, or nil if the consumer does not run on this server.
func (s *server) runner(account, stream, consumer string) *runner.Runner {
	if s.Node == nil {
		return nil
	}
	if st := s.Node.Stream(account, stream); st != nil {
		return st.Runner(consumer)
	}
	return nil
}

// visitStreams visits the streams that this server leads.
func (s *server) visitStreams(visit func(account, stream string, lastSeq uint64)) {
	if s.Node == nil {
		return
	}
	for _, st := range s.Node.AllStreams() {
		if st.Leads() {
			visit(st.Account(), st.Name(), st.Store().Reader().State().LastSeq)
		}
	}
}

// holdersTime is how long a consumer may take to list the clients that have its messages.
const holdersTime = time.Second

// holders lists the clients with unacknowledged messages of a consumer that this server runs.
func (s *server) holders(account, stream, consumer string) (list []monitor.Holder) {
	run := s.runner(account, stream, consumer)
	if run == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), holdersTime)
	defer cancel()
	for _, h := range run.Loads(ctx) {
		holder := monitor.Holder{Messages: h.Messages, Oldest: h.Oldest, Sent: time.Unix(0, h.Sent).UTC()}
		if h.ID != 0 {
			holder.Server, holder.CID = s.Node.NodeName(h.Node), h.ID
		}
		list = append(list, holder)
	}
	return list
}
