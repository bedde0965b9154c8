package configured

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"weir/internal/config"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
)

// Check plans the streams of a file for empty accounts, so it knows neither limits nor the streams
// that exist. faults is a config.Errors with what the API would refuse on any server. The warnings
// name settings that are at odds with schedules, and consumers whose dead letters need a stream
// outside the file.
func Check(streams []config.Stream, standalone bool) (warnings []string, faults error) {
	var list config.Errors
	for _, s := range streams {
		if advice := adviceOnSchedules(&s.Config); advice != "" {
			warnings = append(warnings, fmt.Sprintf("%s: stream %q: %s", s.Pos(), s.Config.Name, advice))
		}
	}
	for _, account := range byAccount(streams) {
		for _, c := range MakePlan(account, State{Complete: true, Standalone: standalone}).Refused() {
			switch {
			case c.Refused == errSealed.Error(), c.Refused == errSharedQueue.Error():
			case c.forLetters:
				warnings = append(warnings, fmt.Sprintf("%s: consumer %q cannot be created with the streams of this file: %s", c.pos, c.Consumer, c.Refused))
			case c.Consumer != "":
				list.Addf(c.pos, "consumer %q: %s", c.Consumer, c.Refused)
			default:
				list.Addf(c.pos, "stream %q: %s", c.Stream, c.Refused)
			}
		}
	}
	return warnings, list.Err()
}

// adviceOnSchedules says which setting of a stream does not go with its schedules, or returns "".
func adviceOnSchedules(c *api.StreamConfig) string {
	isQueue := c.Retention == api.WorkQueueRetention
	switch {
	case !c.AllowMsgSchedules:
	case c.DenyPurge:
		return "deny_purge has no effect with allow_msg_schedules. Deny the subject $JS.API.STREAM.PURGE." + c.Name + " to users instead"
	case isQueue && c.MaxAge > 0:
		return "max_age also deletes schedules. Limit the queue with max_bytes and discard: new instead"
	case isQueue && hasLimit(c) && c.Discard != api.DiscardNew:
		return "at its limit, the queue deletes its oldest jobs and schedules. Add discard: new"
	}
	return ""
}

func byAccount(streams []config.Stream) (accounts [][]config.Stream) {
	for _, s := range streams {
		i := slices.IndexFunc(accounts, func(a []config.Stream) bool { return a[0].Account == s.Account })
		if i < 0 {
			i, accounts = len(accounts), append(accounts, nil)
		}
		accounts[i] = append(accounts[i], s)
	}
	return accounts
}

var (
	errSealed      = errors.New(`it is sealed. Restore it, or add "sealed: false" to its block to create it empty`)
	errTwoRuns     = errors.New("its subjects cannot change in one run with the rest. Apply a file that only adds or only removes subjects first")
	errSharedQueue = errors.New("it would take messages of a work queue before the queue's other new readers exist. Reload the servers first, which create them safely")
)

// conflictOfStream returns why a new or changed stream does not fit to the others.
func (p *planner) conflictOfStream(e *streamEntry) error {
	for _, name := range p.taking(e.next.Subjects) {
		if name != e.Stream {
			return fmt.Errorf("its subjects overlap with those of stream %s", name)
		}
	}
	for _, name := range origins(&e.file) { // a client cannot start two copies at once
		isEarly := e.Creates && (!p.isCreatedLate(e) || p.isCreatedLate(p.byName[name])) // before the queue's consumers
		if e.changesCopyOf(name) && p.robs(e, name, isEarly) {
			return errSharedQueue
		}
	}
	all := p.consumersAfter(e)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if !e.Creates && e.next.ConsumerLimits != e.have.ConsumerLimits && !consumer.Within(all[name], &e.next.ConsumerLimits) {
			return fmt.Errorf("consumer %s exceeds its consumer_limits", name)
		}
	}
	if e.Missing != "" && e.Missing != Refused && e.Missing != Deleted {
		return errors.New(string(e.Missing))
	}
	return nil
}

// taking names the streams that take any of the subjects after all steps.
func (p *planner) taking(subjects []string) (names []string) {
	for _, e := range p.entries {
		if overlap(e.next.Subjects, subjects) {
			names = append(names, e.Stream)
		}
	}
	for name, s := range p.Streams {
		if p.byName[name] == nil && overlap(s.Config.Subjects, subjects) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// consumersAfter returns the consumers of a stream after all steps, by their names.
func (p *planner) consumersAfter(e *streamEntry) map[string]*api.ConsumerConfig {
	all := map[string]*api.ConsumerConfig{}
	if !e.Creates {
		maps.Copy(all, p.Streams[e.Stream].Consumers)
	}
	for _, c := range e.consumers {
		all[c.Consumer] = &c.next
	}
	return all
}

// checkConsumer refuses a consumer that does not fit to the other consumers or to the streams.
func (p *planner) checkConsumer(e *consumerEntry, of *streamEntry) {
	if _, refused := checkConsumer(e.file, &of.next); refused != nil && e.Creates {
		e.refuse(refused)
	}
	if of.next.Retention == api.WorkQueueRetention && e.changes() && !e.next.Direct && !e.next.Sourcing {
		all := p.consumersAfter(of)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if other := all[name]; name != e.Consumer && !other.Direct && !other.Sourcing && filtersOverlap(&e.next, other) {
				e.refuse(fmt.Errorf("on a work queue it needs a filter that does not overlap with consumer %s", name))
			}
		}
	}
	if to := e.next.Metadata[consumer.DeadLetterOption]; to != "" && e.Refused == "" {
		e.refuse(p.conflictOfLetters(e, to))
		e.forLetters = true
	}
}

// conflictOfLetters checks the subject of a consumer's dead letters, if the steps change the
// consumer or the streams that take that subject.
func (p *planner) conflictOfLetters(e *consumerEntry, to string) error {
	affected := e.Creates || e.have.Metadata[consumer.DeadLetterOption] != to || !slices.Equal(e.have.Filters(), e.next.Filters())
	for _, s := range p.entries {
		before, after := s.took(to), overlap(s.next.Subjects, []string{to})
		if after && !before && e.changes() && s.wouldDrop() {
			return fmt.Errorf("%s would drop its dead letters until its own consumers are changed. Apply the file without this change first", s.Title)
		}
		affected = affected || before != after
	}
	switch taking := p.taking([]string{to}); {
	case affected && len(taking) == 0 && p.Complete:
		return fmt.Errorf("no stream takes its dead letters on %s", to)
	case affected && slices.Contains(taking, e.Stream) && subject.NewFilter(e.next.Filters()...).Match(to):
		return fmt.Errorf("it would get its own dead letters from %s", to)
	}
	return nil
}

// took reports whether the stream exists, and takes all messages of a subject.
func (e *streamEntry) took(s string) bool {
	return e.have != nil && covers(e.have.Subjects, []string{s})
}
