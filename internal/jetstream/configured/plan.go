package configured

import (
	"cmp"
	"slices"

	"weir/internal/config"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
)

// State is what exists in an account, as far as the caller can see it.
type State struct {
	// Streams has at least the existing streams of the file, and those in Plan.Origins.
	Streams map[string]*Existing
	// Complete means that Streams has all streams of the account.
	Complete   bool
	Standalone bool
	// Obstacles says why streams and consumers are missing.
	Obstacles map[Name]Obstacle
	// ofServer means that a server runs the plan. It only creates, leaves conflicts to the API, and
	// can end the wait of a stream.
	ofServer bool
}

// Existing is a stream that exists.
type Existing struct {
	Config    *api.StreamConfig
	Size      *Size // nil if it is not known
	Consumers map[string]*api.ConsumerConfig
	// Reached has the external origins that have answered the stream, so that it has its consumers
	// there. A server fills it only while another copy waits for that.
	Reached []externalOrigin
}

// Plan is the way from a State to a file. No step deletes a stream or consumer.
type Plan struct {
	Changes []*Change `json:"changes"` // in the order of the file
	Steps   []Step    `json:"steps"`
	// TwoRuns describes each way in which the steps would lose messages that two runs keep.
	TwoRuns []string `json:"-"`
	// Origins lists the streams that the file begins to copy, or copies in another way.
	Origins []string `json:"-"`
	// waits has the settings that each stream has to wait for.
	waits   map[string]api.Awaiting
	planner *planner // the one that has made the plan
}

// Refused returns the changes that cannot be made.
func (p *Plan) Refused() []*Change {
	return slices.DeleteFunc(slices.Clone(p.Changes), func(c *Change) bool { return c.Refused == "" })
}

// Step is one request of a plan.
type Step struct {
	Name
	Title string `json:"title"` // that of its change
	// Settings lists what an update changes. It is empty for a creation.
	Settings []string `json:"settings,omitempty"`
	// Deletes says what the step can delete, as in "can delete messages", or is empty.
	Deletes string `json:"deletes,omitempty"`
	Size    *Size  `json:"-"`
	// After lists the copies that must have reached the stream before the step. If it can delete
	// messages, they must have caught up.
	After []string `json:"after,omitempty"`
	Request
	phase   phase
	result  *api.StreamConfig // of a stream after the step; nil for a consumer
	touches []string          // the names and subjects through which its stream deals with others
	ignores []string          // the new copies of its stream, which can still read its messages later
	sent    []string          // where its stream republishes to so far
	sends   []string          // the same afterwards and awaitedByTargets, if the step can change it
	// lowered is the same update with the limits of the stream's last one; see LowerEarly.
	lowered   *Step
	newCopies []string // those in After that the file adds or changes
}

// DeletesMessages reports whether a step can delete messages.
func (s *Step) DeletesMessages() bool { return s.Deletes == deletesMessages }

// Needs reports whether a step may rely on an earlier one.
func (s *Step) Needs(earlier *Step) bool {
	isHarmless := s.phase <= widenMirrors && s.Deletes == ""
	isRelated := overlap(s.touches, earlier.touches) || overlap(s.sends, earlier.touches) ||
		(s.phase == openTargets || s.phase == openSubjects) && overlap(s.touches, earlier.sent)
	return !isHarmless && isRelated && !slices.Contains(s.ignores, earlier.Stream)
}

// LowerEarly is for steps that are all refused or held back: an account may refuse every update
// with a stream's old max_bytes. It gives the updates of one stream their final limits, and returns
// its title, or "". No step changes its place, and none deletes before a copy exists.
func LowerEarly(steps []Step) (title string) {
	for i, s := range steps {
		isNewCopy := func(c Step) bool { return c.phase < narrowStreams && slices.Contains(s.lowered.newCopies, c.Stream) }
		if s.lowered != nil && cmp.Or(title, s.Title) == s.Title && !slices.ContainsFunc(steps, isNewCopy) {
			steps[i], title = *s.lowered, s.Title
		}
	}
	return title
}

// phase orders the steps: readers exist before messages can come, and deletions come last. A copy
// is a reader of its origin. No step needs a later one, so the work may end after any step, and the
// next plan continues it.
type phase int

const (
	widenStreams   phase = iota // settings that neither bring nor delete messages now
	widenMirrors                // they may need the room of their origins, or rely on their limits
	createStreams               // and subjects for new dead letters, without which consumers are refused
	freeFilters                 // on a work queue, filters that go to another consumer
	readStreams                 // consumers are created, or get wider filters
	freeForTargets              // freeSubjects for the targets of a republish, and for the new streams below
	openTargets                 // openSubjects for those targets
	createCopies                // new streams with sources or a republish
	createMirrors               // they take a setting from their origins
	readCopies
	openSources
	freeSubjects // subjects that go to another stream
	openSubjects
	narrowConsumers
	crowdStreams // sources whose messages can push others out
	narrowStreams
)

type planner struct {
	State
	Plan
	entries []*streamEntry
	byName  map[string]*streamEntry
	letters []string              // the subjects of dead letters that consumers get
	targets map[*streamEntry]bool // see findTargets
}

// MakePlan compares the streams that a file has for one account with those that exist. It is pure.
func MakePlan(streams []config.Stream, have State) *Plan {
	p := &planner{State: have, byName: map[string]*streamEntry{}}
	p.Plan = Plan{Changes: []*Change{}, Steps: []Step{}, waits: map[string]api.Awaiting{}, planner: p}
	for i := range streams {
		e := p.read(&streams[i])
		p.entries, p.byName[e.Stream] = append(p.entries, e), e
	}
	for _, e := range p.entries {
		for _, name := range origins(&e.file) {
			if e.changesCopyOf(name) {
				p.Origins = append(p.Origins, name)
			}
			if origin := p.byName[name]; origin != nil {
				origin.copies = append(origin.copies, e)
			}
		}
	}
	p.findTargets()
	for _, e := range p.entries {
		p.waits[e.Stream] = api.Awaiting{Interest: true, Messages: true} // an invalid block ends no wait
		if e.invalid == nil {
			p.waits[e.Stream] = p.mustAwait(e)
		}
		p.planStream(e)
		for _, c := range e.consumers {
			p.planConsumer(c, e)
		}
	}
	slices.SortStableFunc(p.Steps, func(a, b Step) int { return cmp.Compare(a.phase, b.phase) })
	if !p.ofServer && len(p.Refused()) == 0 {
		p.TwoRuns = p.findTwoRuns()
	}
	return &p.Plan
}

// add adds the step that makes some differences of a change.
func (p *planner) add(c *Change, when phase, r Request, makes []Difference) *Step {
	s := Step{Name: c.Name, Title: c.Title, Size: c.Size, Request: r, phase: when, touches: p.byName[c.Stream].touches()}
	e := p.byName[c.Stream]
	s.sent = destination(e.have)
	if c.Consumer == "" && (c.Creates || when >= openTargets && when < narrowStreams) {
		s.sends = append(destination(&e.next), p.awaitedByTargets(e)...)
	}
	for _, d := range makes {
		if !c.Creates || when >= openSources {
			s.Settings = append(s.Settings, d.Key)
		}
		if s.Deletes != deletesMessages {
			s.Deletes = cmp.Or(d.Deletes, s.Deletes)
		}
	}
	p.Steps = append(p.Steps, s)
	return &p.Steps[len(p.Steps)-1]
}

func (e *streamEntry) touches() []string {
	have := cmp.Or(e.have, &e.next)
	list := slices.Concat([]string{e.Stream}, origins(have, &e.next), have.Subjects, e.next.Subjects)
	for _, c := range e.consumers {
		if to := cmp.Or(c.have, &c.next).Metadata[consumer.DeadLetterOption]; to != "" {
			list = append(list, to)
		}
	}
	return list
}
