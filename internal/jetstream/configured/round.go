package configured

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/jetstream/takeover"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/router"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
)

// round is one look at all streams and consumers of a file.
type round struct {
	*Service
	*work

	// These are asked for at most once in a round, when a stream is missing.
	leftovers *takeover.Leftovers
	bucketErr error
	// unanswered has the streams that cannot say which consumers they have. They have a report of
	// their own.
	unanswered map[Name]bool
	// silent is set when a request got no answer. The round then creates no more streams.
	silent bool
	// pending is set if the next rounds may create or finish something.
	pending bool
	// filling lists the streams whose wait may end when they are half full.
	filling []*meta.Assignment
}

func (r *round) run() {
	// The meta state of a server that starts may still list a stream that was deleted.
	if slices.ContainsFunc(r.streams, func(s config.Stream) bool { return !r.seen[Name{Account: s.Account, Stream: s.Config.Name}] }) {
		ctx, cancel := context.WithTimeout(r.ctx, requestTime)
		defer cancel()
		if r.cfg.Node.Meta().Confirm(ctx) != nil {
			r.pending = true
			return // the problems of the meta group have a report of their own
		}
	}
	var all []Change
	logged := map[Name]string{}
	for _, streams := range byAccount(r.streams) {
		have := r.read(streams)
		plan := MakePlan(streams, have)
		if r.createAll(plan, have) {
			plan = MakePlan(streams, have)
		}
		if base.IsClosed(r.replaced) {
			return
		}
		for _, s := range streams {
			r.finish(&s, plan.waits[s.Config.Name])
		}
		all = append(all, r.report(plan, have, logged)...)
	}
	r.logged = logged
	r.findings.Store(&all)
}

// read returns what exists of the streams of one account.
func (r *round) read(streams []config.Stream) State {
	have := State{Streams: map[string]*Existing{}, Standalone: r.standalone, Obstacles: r.obstacles, ofServer: true}
	isSettled := true // no copy may have to wait for another one
	for _, s := range streams {
		name := Name{Account: s.Account, Stream: s.Config.Name}
		x := r.readStream(name, have)
		isSettled = isSettled && (len(origins(&s.Config)) == 0 || x != nil && !x.Config.Awaiting().Messages)
		for i := 0; x != nil && i < len(s.Consumers); i++ {
			r.readConsumer(Name{s.Account, name.Stream, s.Consumers[i].Config.Name}, x)
		}
	}
	for _, s := range streams {
		for _, origin := range origins(&s.Config) {
			name := Name{Account: s.Account, Stream: origin}
			if x, own := r.readStream(name, have), have.Streams[s.Config.Name]; !isSettled && x != nil && own != nil && x.Config.Retention == api.WorkQueueRetention {
				for _, c := range name.readers(own.Config, origin) {
					r.readConsumer(Name{s.Account, origin, c.Name}, x)
				}
			}
		}
	}
	r.readReached(streams, have)
	return have
}

// readStream adds a stream to a state, and returns it or nil.
func (r *round) readStream(name Name, have State) *Existing {
	switch a := r.cfg.Node.AssignmentOf(name.Account, name.Stream); {
	case have.Streams[name.Stream] != nil:
	case a == nil:
		r.saw(name, false)
	case a.Restoring || a.Config == nil: // a restore may yet fail, and begin again
		r.unanswered[name] = true
		delete(r.obstacles, name)
	default:
		r.saw(name, true)
		x := &Existing{Config: a.Config, Size: r.sizeOf(name), Consumers: map[string]*api.ConsumerConfig{}}
		have.Streams[name.Stream] = x
		if a.Config.Awaiting().Interest && hasLimit(a.Config) && !x.Size.fillsHalf(a.Config) {
			r.filling = append(r.filling, a)
		}
		if r.first[name] == 0 {
			r.first[name] = a.Created
		}
	}
	return have.Streams[name.Stream]
}

// sizeOf returns nil if the stream has no replica here.
func (r *round) sizeOf(name Name) *Size {
	st := r.cfg.Node.Stream(name.Account, name.Stream)
	if st == nil {
		return nil
	}
	state := st.Info().State
	return &Size{state.Msgs, state.Bytes}
}

// fillPause is the pause between two looks at the streams in round.filling.
const fillPause = 20 * time.Millisecond

// pause waits for the next round, which comes early if a waiting stream gets half full. It returns
// false after a reload.
func (r *round) pause(d time.Duration) bool {
	isHalfFull := func(a *meta.Assignment) bool {
		return r.sizeOf(Name{Account: a.Account, Stream: a.Name}).fillsHalf(a.Config)
	}
	for ; len(r.filling) > 0 && d > fillPause && base.Sleep(r.cfg.Clock, fillPause, r.replaced); d -= fillPause {
		if slices.ContainsFunc(r.filling, isHalfFull) {
			return true
		}
	}
	return base.Sleep(r.cfg.Clock, d, r.replaced)
}

// saw notes whether a stream or consumer exists.
func (r *round) saw(name Name, exists bool) {
	if exists {
		r.seen[name] = true
		delete(r.obstacles, name)
	} else if r.seen[name] {
		r.obstacles[name] = Obstacle{Missing: Deleted}
	}
}

// readConsumer adds a consumer to its stream, if it exists. Requests wake streams and appear in
// advisories, so it sends none about a consumer that was as it should be. The servers with a
// replica notice when that changes.
func (r *round) readConsumer(name Name, of *Existing) {
	var have *api.ConsumerConfig
	st, stream := r.cfg.Node.Stream(name.Account, name.Stream), Name{Account: name.Account, Stream: name.Stream}
	if st != nil {
		st.View(func(m *groupstate.Machine) {
			if c := m.Consumer(name.Consumer); c != nil {
				have = new(*c.Config)
			}
		})
	} else if r.logged[name] == "" {
		have = r.consumers[name]
	}
	if !(st != nil && st.Ready() || have != nil && r.seen[name]) {
		var info api.ConsumerInfo
		if !r.unanswered[stream] {
			err := r.request(name.Account, api.Prefix+"CONSUMER.INFO."+name.Stream+"."+name.Consumer, nil, &info)
			r.unanswered[stream] = err != nil && !errors.Is(err, apierr.JSConsumerNotFoundErr)
		}
		have = info.Config
		if r.unanswered[stream] {
			have = r.consumers[name]
		}
	}
	if have != nil || !r.unanswered[stream] {
		r.saw(name, have != nil)
	}
	r.consumers[name] = have
	if have != nil {
		of.Consumers[name.Consumer] = have
	}
}

// createAll runs the creations of a plan, and adds the results to the state. It reports whether it
// has tried any.
func (r *round) createAll(plan *Plan, have State) (tried bool) {
	for _, s := range plan.Steps {
		stream := Name{Account: s.Account, Stream: s.Stream}
		switch {
		case len(s.Settings) > 0, r.seen[s.Name], r.unanswered[stream], base.IsClosed(r.replaced):
		case s.Consumer == "" && !r.silent:
			tried = true
			if why, err := r.hold(s.Name, s.result.Subjects); why != "" {
				r.obstacles[s.Name] = Obstacle{why, err}
			} else if r.create(&s, &struct{}{}) {
				r.readStream(s.Name, have)
			}
		case s.Consumer != "" && have.Streams[s.Stream] != nil:
			tried = true
			if info := new(api.ConsumerInfo); r.create(&s, info) && info.Config != nil {
				have.Streams[s.Stream].Consumers[s.Consumer] = info.Config
			}
		}
	}
	return tried
}

// create runs a step, and reports whether the stream or consumer exists now.
func (r *round) create(s *Step, answer any) bool {
	switch err := r.request(s.Account, s.Subject, []byte(s.Body), answer); {
	case err == nil:
		r.created.Add(1)
		r.cfg.Logger.Noticef("%s of the configuration exists now", s.Name)
		r.saw(s.Name, s.Consumer != "" || r.cfg.Node.AssignmentOf(s.Account, s.Stream) != nil)
	case errors.Is(err, apierr.JSStreamNameExistErr), errors.Is(err, apierr.JSConsumerAlreadyExists):
		// Another server or a client was faster, and the next round compares.
	case r.ctx.Err() == nil:
		r.obstacles[s.Name] = Obstacle{Refused, err}
		return false
	}
	delete(r.obstacles, s.Name)
	return true
}

// finish gives a stream the settings that no longer have to wait. It leaves a stream alone that was
// created again, because the consumers that this server has seen were those of its predecessor.
func (r *round) finish(s *config.Stream, must api.Awaiting) {
	name := Name{Account: s.Account, Stream: s.Config.Name}
	a := r.cfg.Node.AssignmentOf(name.Account, name.Stream)
	if a == nil || a.Restoring || a.Config == nil || a.Created != r.first[name] {
		return
	}
	is := a.Config.Awaiting()
	left := api.Awaiting{Interest: is.Interest && must.Interest, Messages: is.Messages && must.Messages}
	next := a.Config.WithAwaiting(left)
	if s.Config.Finished().Retention != api.InterestRetention { // the file may have been corrected
		next.Retention = a.Config.Retention
	}
	done := left == is
	if !done && !r.silent {
		var err error
		if done, err = r.update(a, &next); done {
			r.created.Add(1)
		} else if err != nil && r.ctx.Err() == nil {
			r.cfg.Logger.Warnf("%s of the configuration cannot be finished: %v. The server keeps trying", name, err)
		}
	}
	r.pending = r.pending || !done || left.Messages
}

// report returns the changes that the server does not make, and adds their texts to logged. It logs
// those that the last round did not have.
func (r *round) report(plan *Plan, have State, logged map[Name]string) (list []Change) {
	for _, c := range plan.Changes {
		if c.Consumer != "" && have.Streams[c.Stream] == nil {
			continue
		}
		r.pending = r.pending || c.Creates && c.changes() && (c.Missing == "" || c.Missing == Refused)
		if c.Creates && c.Missing == "" {
			continue
		}
		logged[c.Name] = c.String()
		if logged[c.Name] != r.logged[c.Name] {
			r.cfg.Logger.Warnf("%s. See weir status", c)
		}
		list = append(list, *c)
	}
	return list
}

// requestTime is how long the API or the meta group may take to answer.
const requestTime = 10 * time.Second

var errNoAnswer = errors.New("the request got no answer")

// Advisories show the service as a client of this name and kind.
const clientName, clientKind = "configuration", "JetStream"

// requester describes the service to the API. Like a client, it gets its streams placed in the
// cluster of its own server.
func requester(account string) router.Source {
	return router.RequestingAs(&router.ClientInfo{Account: account, Name: clientName, Kind: clientKind})
}

// request sends a request to the API, and decodes the answer into doc.
func (r *round) request(account, subject string, body []byte, doc any) error {
	acc := r.cfg.Accounts.Account(account)
	if acc == nil { // a reload is removing it
		return fmt.Errorf("account %s does not exist", account)
	}
	q, err := r.cfg.Router.NewRequester(acc, "")
	if err != nil {
		return err
	}
	defer q.Close()
	ctx, cancel := context.WithTimeout(r.ctx, requestTime)
	defer cancel()
	answer, err := q.Request(ctx, requester(account), &router.Msg{Subject: []byte(subject), Payload: body})
	if err != nil {
		r.silent = true
		return errNoAnswer
	}
	var failed api.Response
	if err := errors.Join(json.Unmarshal(answer.Payload, &failed), json.Unmarshal(answer.Payload, doc)); err != nil || failed.Error == nil {
		return err
	}
	return failed.Error
}

// update changes a stream unless it has changed since the assignment a, and waits until its leader
// has applied the change. The API has no such condition, so a request could undo a user's update.
func (r *round) update(a *meta.Assignment, next *api.StreamConfig) (done bool, err error) {
	acc := r.cfg.Accounts.Account(a.Account)
	if acc == nil { // a reload is removing it
		return false, nil
	}
	origin := &meta.Origin{
		Node: r.cfg.Node.ID(), Subject: api.Prefix + "STREAM.UPDATE." + a.Name, Reply: "_INBOX." + router.NewID(),
		Client: base.JSON(api.ClientInfo{Account: a.Account, Name: clientName, Kind: clientKind}),
	}
	answered := make(chan struct{}, 1)
	sub, err := r.cfg.Router.Subscribe(acc, origin.Reply, "", func(*router.Sub, router.Source, *router.Msg) { base.Wake(answered) }, router.SubOptions{})
	if err != nil {
		return false, err
	}
	defer r.cfg.Router.Unsubscribe(sub)
	ctx, cancel := context.WithTimeout(r.ctx, requestTime)
	defer cancel()
	result, err := r.cfg.Node.Meta().Propose(ctx, &meta.StreamUpdate{
		Account: a.Account, Name: a.Name, Config: base.JSON(next), IfRevision: a.Revision, Preferred: a.Preferred, Request: origin,
	})
	if err != nil || result.Err != nil || result.Stale {
		r.silent = err != nil
		return false, cmp.Or(err, asError(result.Err))
	}
	select {
	case <-answered:
	case <-ctx.Done(): // the stream's next leader applies the change
	}
	return true, nil
}
