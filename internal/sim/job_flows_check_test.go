package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
)

// outcomes counts the requests that have said that they have ended a job.
func (job *flowJob) outcomes() int { return job.changed["USE.END"] + job.changed["ADMIN.CANCEL"] }

func (job *flowJob) isOver() bool { return job.outcomes()+job.changed["ADMIN.REMOVE"] > 0 }

// mayBeSpared reports whether a parent may run although this child has no outcome.
func (job *flowJob) mayBeSpared(parent *flowJob, state api.JobState) bool {
	if state == api.JobDead {
		return job.optional && job.sent["+TERM"] > 0
	}
	mayBeGone := job.tenant == doomed || job.sent["ADMIN.REMOVE"] > 0
	return mayBeGone && (job.optional || parent.sent["ADMIN.RETRY"] > 0)
}

// checkDelivery checks that something can have ended each child of a parent, and each earlier job
// with the same key.
func (c *jobFlows) checkDelivery(job *flowJob, seq uint64) {
	for _, child := range job.children {
		mayHaveEnded := child.sent["USE.END"]+child.sent["ADMIN.CANCEL"]+child.sent["ADMIN.REMOVE"] > 0
		if !mayHaveEnded && !child.mayBeSpared(job, api.JobDead) && !child.mayBeSpared(job, api.JobGone) {
			c.world.fail("parent %d is delivered before its child %d has ended", job.number, child.number)
		}
	}
	for _, other := range c.jobs {
		isEarlier := other != job && len(other.seqs) > 0 && slices.Max(other.seqs) < seq
		runs := other.sent["USE.END"]+other.sent["-NAK"]+other.sent["+TERM"] == 0
		if job.key != "" && other.key == job.key && isEarlier && runs {
			c.world.fail("job %d runs beside job %d, which has the same key", job.number, other.number)
		}
	}
}

// checkKeys checks that a key has at most one job that is due, apart from those that are given up.
func (c *jobFlows) checkKeys() {
	c.world.eachReplica("QUEUE_a", func(n *node, s *replica.Stream) {
		for key := range replacedKeys {
			literal := fmt.Sprint("queue.a.jobs.acme.send.", key)
			var stored []uint64
			for m := new(msg.Message); ; stored = append(stored, m.Seq) {
				// A replica that has stopped or is damaged shows fewer.
				if ok, _ := s.Store().Reader().Next(m.Seq+1, subject.NewFilter(literal), m, nil); !ok {
					break
				}
			}
			if len(stored) < 2 {
				continue
			}
			err := s.Inspect(func(m *groupstate.Machine) {
				stored = slices.DeleteFunc(stored, func(seq uint64) bool {
					state := m.StandingOf(api.QueueConsumer, literal, seq).State
					return state == "" || state == api.JobGivenUp
				})
			})
			if err == nil && len(stored) > 1 {
				c.world.fail("%s: %s has the jobs %v", n.name, literal, stored)
			}
		}
	})
}

// flowPlaces is what the streams hold.
type flowPlaces struct {
	// of has the places of each job: a token of its subject in the queue, dead, done or cancelled.
	of map[int][]string
	// notes counts the slots and notes of each queue.
	notes map[string]int
}

func (p *flowPlaces) has(job *flowJob, place string) bool {
	return slices.Contains(p.of[job.number], place)
}

// places reads one replica of each stream. The world compares the others with it.
func (c *jobFlows) places() *flowPlaces {
	p := &flowPlaces{of: map[int][]string{}, notes: map[string]int{}}
	for _, cfg := range c.all {
		var content []msg.Message
		c.world.eachContent(cfg.Name, func(_ *node, _ *replica.Stream, list []msg.Message) { content = list })
		for _, m := range content {
			tokens := strings.Split(m.Subject, ".")
			record := struct {
				State string
				Data  json.RawMessage
			}{tokens[2], m.Data}
			if record.State == "slots" || record.State == "notes" {
				p.notes[tokens[1]]++
				continue
			}
			if record.State == "tracked" && json.Unmarshal(m.Data, &record) != nil {
				c.world.fail("the record %q does not decode", m.Data)
			}
			number, _ := strconv.Atoi(string(record.Data))
			p.of[number] = append(p.of[number], record.State)
		}
	}
	return p
}

func (c *jobFlows) unsettled(n *node) string {
	c.mu.Lock()
	c.isClosing = true
	for _, queue := range flowQueues {
		c.pull(n, queue, 20)
	}
	open := c.repeat(n) + len(c.todo)
	for range len(c.todo) {
		c.work(n)
	}
	c.mu.Unlock()
	if open > 0 {
		return fmt.Sprintf("%d requests have no answer", open)
	}
	if left := c.underWay(c.all); left != "" {
		return left
	}
	stuck, left := c.whatIsLeft(c.places())
	if left != "" {
		return left
	}
	return unreported(n, stuck)
}

// whatIsLeft describes something in the queues that has no reason to stay. stuck has the start of a
// title for each parent that the status has to report.
func (c *jobFlows) whatIsLeft(p *flowPlaces) (stuck map[string]int, left string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	stuck = map[string]int{}
	needed := map[string]int{}
	for _, job := range c.jobs {
		isParked := p.has(job, "parents")
		if isParked || p.has(job, "dead") {
			needed[job.queue] += len(job.children)
		}
		if p.has(job, "jobs") || p.has(job, "later") {
			return nil, fmt.Sprintf("job %d is unfinished", job.number)
		}
		if !isParked {
			continue
		}
		switch why := p.whyParked(job); why {
		case "":
			return nil, fmt.Sprintf("parent %d waits for nothing", job.number)
		case api.JobDead, api.JobGone:
			stuck[job.queue+" "+string(why)]++
		}
	}
	for _, queue := range flowQueues {
		if p.notes[queue] != needed[queue] {
			return nil, fmt.Sprintf("queue %s has %d slots and notes, and needs %d", queue, p.notes[queue], needed[queue])
		}
	}
	return stuck, ""
}

// whyParked returns the worst state among the children for which a parent waits, or "".
func (p *flowPlaces) whyParked(parent *flowJob) (worst api.JobState) {
	for _, child := range parent.children {
		switch {
		case p.has(child, "parents"):
			worst = cmp.Or(worst, api.JobWaitingForChildren)
		case child.isOver() || child.optional:
		case p.has(child, "dead"):
			worst = api.JobDead
		default:
			return api.JobGone
		}
	}
	return worst
}

var stuckTitle = regexp.MustCompile(`Queue (\w) has (\d+) parents? that (can never|waits? for)`)

// unreported compares the parents that need help with those that the status names.
func unreported(n *node, stuck map[string]int) string {
	page := httptest.NewRecorder()
	n.life.server.Monitor().Handler().ServeHTTP(page, httptest.NewRequest("GET", "/statusz", nil))
	reported := map[string]int{}
	for _, m := range stuckTitle.FindAllStringSubmatch(page.Body.String(), -1) {
		state := api.JobDead
		if m[3] == "can never" {
			state = api.JobGone
		}
		reported[m[1]+" "+string(state)], _ = strconv.Atoi(m[2])
	}
	if fmt.Sprint(reported) != fmt.Sprint(stuck) {
		return fmt.Sprintf("the status reports the parents %v, want %v", reported, stuck)
	}
	return ""
}

func (c *jobFlows) check() {
	c.checkKeys()
	p := c.places()
	lastOfKey := map[string]*flowJob{}
	parents, told := 0, 0
	for _, job := range c.jobs {
		returns := job.sent["+TERM"]
		if job.key == "" { // the ref of a key can retry any of its jobs
			returns = min(returns, job.changed["ADMIN.RETRY"])
		}
		if len(job.seqs) > 1+returns || job.outcomes() > 1 {
			c.world.fail("job %d was due more than once: %+v", job.number, *job)
		}
		if job.key == "" {
			c.checkPlace(job, p.of[job.number])
		} else if last := lastOfKey[job.key]; job.ref != "" && (last == nil || job.seq > last.seq) {
			lastOfKey[job.key] = job
		}
		for _, children := range job.seen {
			c.checkChildren(job, children)
		}
		parents += min(len(job.children), len(job.seqs), 1)
		told += len(job.seen)
	}
	for key, job := range lastOfKey {
		if !job.isOver() && job.sent["+TERM"] == 0 {
			c.world.fail("job %d is the last with the key %s, and has not run: %+v", job.number, key, *job)
		}
	}
	for _, queue := range flowQueues {
		c.checkTotals(queue)
	}
	stuck, _ := c.whatIsLeft(p)
	c.world.logf("%d jobs in flows: %d parents have run, %d were told of their children, and %v are stuck", len(c.jobs), parents, told, stuck)
}

// checkPlace checks that each job of a flow that was added is in one place, and no other anywhere.
func (c *jobFlows) checkPlace(job *flowJob, places []string) {
	var allowed []string
	switch {
	case job.ref == "":
		allowed = []string{""}
	case job.changed["ADMIN.REMOVE"] > 0:
		allowed = []string{"", "cancelled"}
	case job.changed["USE.END"] > 0:
		allowed = []string{"done"}
	case job.changed["ADMIN.CANCEL"] > 0:
		allowed = []string{"cancelled"}
	case job.tenant == doomed:
		allowed = []string{"parents", "dead", ""}
	default:
		allowed = []string{"parents", "dead"}
	}
	if !slices.Contains(allowed, strings.Join(places, " ")) || (job.ref == "" && len(job.seqs) > 0) {
		c.world.fail("job %d is in %q, want one of %q: %+v", job.number, places, allowed, *job)
	}
}

// checkChildren compares what a parent was told with what has become of its children.
func (c *jobFlows) checkChildren(parent *flowJob, told []*api.JobChild) {
	if len(told) != len(parent.children) {
		c.world.fail("parent %d has %d children, and is told %s", parent.number, len(parent.children), base.JSON(told))
		return
	}
	for i, child := range parent.children {
		x := told[i]
		var isRight bool
		switch x.State {
		case api.JobDone:
			isRight = child.changed["USE.END"] == 1 && string(x.Output) == string(child.data())
		case api.JobCancelled:
			isRight = child.changed["USE.END"] == 0 && child.isOver()
		case api.JobDead, api.JobGone:
			isRight = child.mayBeSpared(parent, x.State)
		}
		if !isRight || x.Ref != child.ref || x.Queue != child.queue {
			c.world.fail("parent %d is told %s of its child %+v", parent.number, base.JSON(x), *child)
		}
	}
}

// checkTotals compares the totals of each replica with what has happened. A job that is deleted
// while it is given up counts as dead, and gets no letter.
func (c *jobFlows) checkTotals(queue string) {
	var done, terms, deleted uint64
	for _, job := range c.jobs {
		if job.queue != queue {
			continue
		}
		done += uint64(job.changed["USE.END"])
		terms += uint64(job.sent["+TERM"])
		mayBeDeleted := job.tenant == doomed || job.changed["ADMIN.CANCEL"]+job.changed["ADMIN.REMOVE"] > 0
		if job.sent["+TERM"] > 0 && mayBeDeleted {
			deleted++
		}
	}
	var letters uint64
	c.world.eachReplica(api.DeadStreamPrefix+queue, func(_ *node, s *replica.Stream) { letters = s.Store().Reader().State().LastSeq })
	var first *uint64
	c.world.eachReplica(api.QueueStreamPrefix+queue, func(n *node, s *replica.Stream) {
		s.View(func(m *groupstate.Machine) {
			totals := m.Consumer(api.QueueConsumer).Totals
			first = cmp.Or(first, &totals.Dead)
			isDeadRight := totals.Dead == *first && letters <= totals.Dead && totals.Dead <= min(terms, letters+deleted)
			if totals.Done != done || !isDeadRight {
				c.world.fail("%s: queue %s has the totals %+v, with %d ends and %d dead letters", n.name, queue, totals, done, letters)
			}
		})
	})
}
