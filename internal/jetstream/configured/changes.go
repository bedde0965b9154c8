package configured

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"weir/internal/config"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
)

// Account is what a client can learn of the account to which it applies a file.
type Account interface {
	Clustered() bool
	// Stream and Consumer return nil if there is none of that name.
	Stream(name string) (*api.StreamConfig, error)
	Consumer(stream, name string) (*api.ConsumerConfig, error)
	// Consumers lists those of a stream, as far as the client may ask that.
	Consumers(stream string) []*api.ConsumerInfo
	// Taking names the streams whose subjects overlap with one, if the client may ask that.
	Taking(subject string) (streams []string, known bool)
	// Held returns why a missing stream must not be created empty, or nil.
	Held(stream string) error
}

// Change is a stream, bucket or consumer that is not as the file says.
type Change struct {
	Title   string // such as "stream ORDERS"
	Creates bool
	// Differences has the named settings if the change creates.
	Differences []Difference
	// Refused says why the change cannot be made.
	Refused error
}

// Step is a request for the change with the same title.
type Step struct {
	Title string
	Request
	phase phase
}

// phase orders the steps. No step needs a later one, and none deletes messages that a later one
// would have kept. So the work may end after any step, and the next plan continues it.
type phase int

const (
	freeSubjects phase = iota // updates of streams whose subjects go to others
	updateStreams
	createStreams
	freeFilters // updates of consumers on work queues, whose filters must not overlap
	createConsumers
	keepInterest // updates of consumers that delete nothing
	dropInterest
	addSources    // streams that would drop unwanted messages get new ones once their readers exist
	finishStreams // the same for subjects, and consumer_limits that the consumers had to meet first
	beginInterest // streams get interest retention once their consumers and copies exist
)

type planner struct {
	Account
	entries []*streamEntry
	// have and next are the streams of the file, now and after all steps. have lacks missing ones.
	have, next map[string]*api.StreamConfig
	changes    []Change
	steps      []Step
}

// Changes compares the streams that a file has for one account with those that exist. It returns
// the changes in the order of the file, and the requests that make them. None of these deletes a
// stream or consumer.
func Changes(streams []config.Stream, acc Account) ([]Change, []Step, error) {
	if err := check(streams, acc.Clustered()); err != nil {
		return nil, nil, err
	}
	p := &planner{Account: acc, entries: entriesOf(streams), have: map[string]*api.StreamConfig{}, next: map[string]*api.StreamConfig{}}
	for _, e := range p.entries {
		if err := p.read(e); err != nil {
			return nil, nil, fmt.Errorf("%s: %w", e.title(), err)
		}
	}
	for _, e := range p.entries {
		all := p.consumersAfter(e)
		p.planStream(e, all)
		for _, c := range e.consumers {
			p.planConsumer(c, all)
		}
	}
	slices.SortStableFunc(p.steps, func(a, b Step) int { return cmp.Compare(a.phase, b.phase) })
	return p.changes, p.steps, nil
}

func (e *entry) title() string {
	switch {
	case e.name.Consumer != "":
		return "consumer " + e.name.Stream + " > " + e.name.Consumer
	case e.wording.Bucket != "":
		return "bucket " + e.wording.Bucket
	}
	return "stream " + e.name.Stream
}

// read compares a stream and its consumers.
func (p *planner) read(e *streamEntry) error {
	name := e.name.Stream
	have, err := p.Stream(name)
	p.next[name] = new(e.want)
	if err != nil || have == nil {
		return err
	}
	e.seen, p.have[name] = true, have
	e.finding, *p.next[name] = e.compare(have, e.wording.Names)
	for _, c := range e.consumers {
		c.have, err = p.Consumer(name, c.name.Consumer)
		if err != nil {
			return err
		}
		if c.have != nil {
			c.seen, c.finding = true, c.compare(c.have, p.next[name], c.wording.Names)
		}
	}
	return nil
}

// describe begins the change of an entry that is missing or differs.
func describe(e *entry, file any) Change {
	if e.seen {
		return Change{Title: e.title(), Differences: e.finding.Differences, Refused: e.finding.Err}
	}
	c, settings := Change{Title: e.title(), Creates: true}, settingsOf(file)
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if e.wording.Names(key) {
			c.Differences = append(c.Differences, Difference{Key: e.wording.Key(key), Want: asWritten(e.wording, key, settings[key])})
		}
	}
	return c
}

// consumersAfter returns the consumers of a stream after all steps. It asks for those that the file
// lacks only if they can be in the way.
func (p *planner) consumersAfter(e *streamEntry) []*consumerEntry {
	all, have := slices.Clone(e.consumers), p.have[e.name.Stream]
	if have == nil || have.Retention != api.WorkQueueRetention && have.ConsumerLimits == p.next[e.name.Stream].ConsumerLimits {
		return all
	}
	for _, info := range p.Consumers(e.name.Stream) {
		if info.Config != nil && !slices.ContainsFunc(e.consumers, func(c *consumerEntry) bool { return c.name.Consumer == info.Name }) {
			all = append(all, &consumerEntry{entry: entry{name: Name{Consumer: info.Name}}, next: *info.Config})
		}
	}
	return all
}

func (p *planner) planStream(e *streamEntry, consumers []*consumerEntry) {
	if e.seen && e.finding == nil {
		return
	}
	c := describe(&e.entry, e.file)
	drains, err := p.drainsOrigin(e)
	c.Refused = cmp.Or(c.Refused, err, p.checkStream(e))
	for i, d := range c.Differences {
		if drains && (d.Key == "sources" || d.Key == "mirror") {
			c.Differences[i].Deletes = true
		}
	}
	for _, x := range consumers {
		if c.Refused == nil && e.changes() && !consumer.Within(&x.next, &p.next[e.name.Stream].ConsumerLimits) {
			c.Refused = fmt.Errorf("consumer %s exceeds its consumer_limits", x.name.Consumer)
		}
	}
	switch cfg := e.file; {
	case !e.seen:
		if cfg.Retention == api.InterestRetention {
			p.steps = append(p.steps, Step{c.Title, streamRequest("UPDATE", cfg), beginInterest})
			cfg.Retention = api.LimitsRetention
		}
		p.steps = append(p.steps, Step{c.Title, streamRequest("CREATE", cfg), createStreams})
	case e.changes():
		c.Refused = cmp.Or(c.Refused, p.planUpdates(e))
	}
	p.changes = append(p.changes, c)
}

var errSharedQueue = errors.New("it would take messages of a work queue before the queue's other new readers exist. Reload the servers first, which create them safely")

// checkStream returns why a stream does not fit to the others, or must not be created now.
func (p *planner) checkStream(e *streamEntry) error {
	for _, s := range p.next[e.name.Stream].Subjects {
		taking, _ := p.taking(s)
		if i := slices.IndexFunc(taking, func(name string) bool { return name != e.name.Stream }); i >= 0 {
			return fmt.Errorf("its subjects overlap with those of stream %s", taking[i])
		}
	}
	for _, o := range e.origins {
		isLate := func(other *streamEntry) bool {
			return other != e && p.isNewCopy(other, o) && o.shares(e, o.consumersOf(&other.file)...)
		}
		if !p.isNewCopy(e, o) || !(o.lacksWorker(e) || slices.ContainsFunc(o.copies, isLate)) {
			continue
		}
		origin, err := p.Stream(o.name.Stream)
		origin = cmp.Or(p.next[o.name.Stream], origin)
		if err != nil || (origin != nil && origin.Retention == api.WorkQueueRetention) {
			return cmp.Or(err, errSharedQueue)
		}
	}
	switch {
	case e.seen:
		return nil
	case e.file.Sealed:
		return errSealed
	}
	return p.Held(e.name.Stream)
}

// drainsOrigin reports whether a stream begins to copy one that deletes what was read.
func (p *planner) drainsOrigin(e *streamEntry) (bool, error) {
	for _, o := range e.origins {
		if !p.isNewCopy(e, o) {
			continue
		}
		if origin, err := p.Stream(o.name.Stream); err != nil || origin != nil && origin.Retention != api.LimitsRetention {
			return err == nil, err
		}
	}
	return false, nil
}

// isNewCopy reports whether a stream is to copy an origin in a way in which it does not yet.
func (p *planner) isNewCopy(e *streamEntry, o *origin) bool {
	have := p.have[e.name.Stream]
	return have == nil || !slices.EqualFunc(o.consumersOf(have), o.consumersOf(&e.file), func(a, b *consumerEntry) bool {
		return slices.Equal(a.file.Filters(), b.file.Filters())
	})
}

// taking is Account.Taking for the time after all steps.
func (p *planner) taking(s string) (streams []string, known bool) {
	streams, known = p.Taking(s)
	streams = slices.DeleteFunc(streams, func(name string) bool { return p.next[name] != nil })
	for _, e := range p.entries {
		if overlap(p.next[e.name.Stream].Subjects, []string{s}) {
			streams = append(streams, e.name.Stream)
		}
	}
	return streams, known
}

// checkFit returns why a new or changed consumer does not fit to its stream or the other consumers.
func (e *consumerEntry) checkFit(of *api.StreamConfig, all []*consumerEntry) error {
	if _, refused := checkConsumer(e.file, of); refused != nil && !e.seen {
		return refused
	}
	if of.Retention != api.WorkQueueRetention || !e.changes() {
		return nil
	}
	isWorker := func(c *consumerEntry) bool { return !c.next.Direct && !c.next.Sourcing }
	for _, other := range all {
		if other != e && isWorker(e) && isWorker(other) && filtersOverlap(&e.next, &other.next) {
			return fmt.Errorf("on a work queue it needs a filter that does not overlap with consumer %s", other.name.Consumer)
		}
	}
	return nil
}

// checkLettersOf checks the subject of a consumer's dead letters, if the steps change that subject,
// the consumer's filters, or the streams that take it.
func (p *planner) checkLettersOf(e *consumerEntry) error {
	to := e.next.Metadata[consumer.DeadLetterOption]
	if to == "" {
		return nil
	}
	takes := func(cfg *api.StreamConfig) bool { return cfg != nil && overlap(cfg.Subjects, []string{to}) }
	affected := !e.seen || e.have.Metadata[consumer.DeadLetterOption] != to || !slices.Equal(e.have.Filters(), e.next.Filters())
	for _, s := range p.entries {
		before, after := takes(p.have[s.name.Stream]), takes(p.next[s.name.Stream])
		if after && !before && e.changes() && p.awaitsReaders(s) {
			return fmt.Errorf("%s takes its dead letters only at the end of this run. Apply the file without this change first", s.title())
		}
		affected = affected || before != after
	}
	if !affected {
		return nil
	}
	if taking, known := p.taking(to); known || len(taking) > 0 {
		return e.checkLetters(to, taking)
	}
	return nil
}

func (p *planner) planConsumer(e *consumerEntry, all []*consumerEntry) {
	refused := cmp.Or(e.checkFit(p.next[e.name.Stream], all), p.checkLettersOf(e))
	if e.seen && e.finding == nil {
		if refused != nil {
			p.changes = append(p.changes, Change{Title: e.title(), Refused: refused})
		}
		return
	}
	c := describe(&e.entry, e.file)
	c.Refused = cmp.Or(c.Refused, refused)
	p.changes = append(p.changes, c)
	switch {
	case !e.seen:
		p.steps = append(p.steps, Step{c.Title, consumerRequest(e.name.Stream, api.ActionCreate, withLimitsOf(p.next[e.name.Stream], e.file)), createConsumers})
	case e.finding.Remedy == Request{}:
	case p.next[e.name.Stream].Retention == api.WorkQueueRetention:
		p.steps = append(p.steps, Step{c.Title, e.finding.Remedy, freeFilters})
	case slices.ContainsFunc(c.Differences, func(d Difference) bool { return d.Deletes }):
		p.steps = append(p.steps, Step{c.Title, e.finding.Remedy, dropInterest})
	default:
		p.steps = append(p.steps, Step{c.Title, e.finding.Remedy, keepInterest})
	}
}

// checkLetters returns why the API would refuse the subject of a consumer's dead letters, given the
// streams that take it.
func (e *consumerEntry) checkLetters(to string, taking []string) error {
	switch {
	case len(taking) == 0:
		return fmt.Errorf("no stream takes its dead letters on %s", to)
	case slices.Contains(taking, e.name.Stream) && subject.NewFilter(e.next.Filters()...).Match(to):
		return fmt.Errorf("it would get its own dead letters from %s", to)
	}
	return nil
}
