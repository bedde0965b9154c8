package configured

import (
	"cmp"
	"maps"
	"slices"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/stream"
)

// These say what a step can delete.
const (
	deletesMessages = "can delete messages"
	deletesConsumer = "deletes the consumer when it is idle"
	deletesReplicas = "deletes replicas"
	deletesForGood  = "ends all changes of messages for good"
	strandsMessages = "can leave stored messages undelivered"
)

// applyMark is api.AwaitingApply as a setting.
const applyMark = "metadata " + api.AwaitingApply

func (p *planner) planStream(e *streamEntry) {
	for i := range e.Differences {
		p.judge(e, &e.Differences[i])
	}
	if !p.ofServer && e.changes() {
		e.refuse(p.conflictOfStream(e))
	}
	if e.isListed() {
		p.Changes = append(p.Changes, &e.Change)
	}
	if e.changes() && e.Creates {
		p.planCreation(e)
	} else if e.changes() && !p.ofServer {
		p.planUpdates(e)
	}
}

// planCreation creates a stream without the settings that have to wait. Only a server can end the
// wait of api.Awaiting, so a client adds interest retention with an update.
func (p *planner) planCreation(e *streamEntry) {
	first, w := e.file, p.waits[e.Stream]
	if p.ofServer && e.Missing != Deleted { // a server finishes only the first stream that it sees
		first = first.WithAwaiting(w)
	} else if !p.ofServer && w.Interest {
		first.Retention, first.Metadata = api.LimitsRetention, maps.Clone(first.Metadata)
		base.Put(&first.Metadata, api.AwaitingApply, "gets interest retention from weir apply")
		p.add(&e.Change, openSubjects, streamRequest("UPDATE", e.file), []Difference{{Key: "retention"}}).result = &e.next
	}
	when, _ := p.phasesOf(e)
	e.Remedy = streamRequest("CREATE", first)
	p.add(&e.Change, when, e.Remedy, e.differencesOf(openSources)).result = &e.next
}

// phasesOf says when a missing stream is created, and when a stream gets its consumers.
func (p *planner) phasesOf(e *streamEntry) (create, read phase) {
	switch {
	case !p.isCreatedLate(e):
		return createStreams, readStreams
	case e.next.Mirror != nil && len(origins(&e.file)) > 0:
		return createMirrors, readCopies
	}
	return createCopies, readCopies
}

// isCreatedLate reports whether a stream is created after the consumers of others, as it copies or
// republishes. No consumer can be created before the stream for its dead letters.
func (p *planner) isCreatedLate(e *streamEntry) bool {
	return e != nil && e.Creates && (len(origins(&e.file)) > 0 || e.next.RePublish != nil) && !overlap(e.next.Subjects, p.letters)
}

// judge gives a difference its phase, and says what it can delete.
func (p *planner) judge(e *streamEntry, d *Difference) {
	have, next := e.have, &e.next
	if d.setting == "sources" || d.setting == "mirror" && e.Creates {
		p.judgeOrigins(e, d)
		return
	}
	if e.Creates || d.Unnamed {
		return
	}
	deletes := map[string]bool{
		"max_age":                 lowers(have.MaxAge, next.MaxAge),
		"max_bytes":               lowers(have.MaxBytes, next.MaxBytes),
		"max_msgs":                lowers(have.MaxMsgs, next.MaxMsgs),
		"max_msgs_per_subject":    lowers(have.MaxMsgsPer, next.MaxMsgsPer),
		"retention":               next.Retention == api.InterestRetention,
		"discard":                 next.Discard == api.DiscardOld && hasLimit(next),
		"discard_new_per_subject": !next.DiscardNewPer && next.MaxMsgsPer > 0,
	}
	isLowerLimit := deletes[d.setting] && (d.setting == "max_bytes" || d.setting == "max_msgs")
	switch s := d.setting; {
	case isLowerLimit && next.Discard == api.DiscardNew && len(stream.Origins(next)) == 0: // a full archive misses messages
		d.Note = "the stream refuses new messages at this limit"
	case deletes[s]:
		d.Deletes = deletesMessages
	case s == "sealed":
		d.Deletes = deletesForGood
	case s == "num_replicas" && next.Replicas < have.Replicas:
		d.Deletes = deletesReplicas
		return // it deletes no message, and others may need the room
	case s == "num_replicas":
		d.Note = "the new replicas copy the stream afterwards; see weir status"
	case slices.Contains([]string{"subjects", "subject_transform", "republish", "mirror", "mirror_direct"}, s):
		d.phase = openSubjects
		if p.targets[e] {
			d.phase = openTargets
		}
	case s == "discard_new_per_subject", // it needs max_msgs_per_subject
		s == applyMark, // it goes with the change of retention
		s == "consumer_limits max_ack_pending" && lowers(have.ConsumerLimits.MaxAckPending, next.ConsumerLimits.MaxAckPending),
		s == "consumer_limits inactive_threshold" && lowers(have.ConsumerLimits.InactiveThreshold, next.ConsumerLimits.InactiveThreshold):
		d.phase = narrowStreams
	}
	// Others may need the room that a lower max_bytes frees. But a copy may be refused.
	makesRoom := d.setting == "max_bytes" && len(e.copies) == 0 && e.Size != nil && !reaches(e.Size.Bytes, next.MaxBytes)
	narrows := (d.Deletes != "" || isLowerLimit) && !makesRoom
	if narrows || (next.Sealed && !have.Sealed) { // the seal changes other settings, too
		d.phase = narrowStreams
	}
}

func lowers[T ~int | ~int64](from, to T) bool { return to > 0 && (from <= 0 || to < from) }

// judgeOrigins is judge for a mirror or the sources.
func (p *planner) judgeOrigins(e *streamEntry, d *Difference) {
	d.phase = openSources
	have := cmp.Or(e.have, new(api.StreamConfig))
	for _, from := range e.next.Sources {
		isSame := func(old *api.StreamSource) bool { return stream.OriginKey(old) == stream.OriginKey(from) }
		if e.Creates || from == nil || slices.ContainsFunc(have.Sources, isSame) {
			continue
		}
		if slices.ContainsFunc(have.Sources, func(old *api.StreamSource) bool { return old.Name == from.Name }) {
			d.Note = "messages that were already copied can come again"
		}
		if next := &e.next; next.Discard == api.DiscardOld && hasLimit(next) || next.MaxMsgsPer > 0 && !next.DiscardNewPer {
			d.phase, d.Deletes = crowdStreams, deletesMessages
		}
	}
	for _, name := range origins(have, &e.next) { // some origins delete what their readers have read
		if o := p.Streams[name]; o != nil && e.changesCopyOf(name) && o.Config.Retention != api.LimitsRetention {
			d.phase, d.Deletes, d.Note = openSources, deletesMessages, cmp.Or(d.Note, name+" deletes what all its readers have read")
		}
	}
}

// planUpdates gives an existing stream each setting in the phase of that setting.
func (p *planner) planUpdates(e *streamEntry) {
	phases := map[string]phase{}
	for _, d := range e.Differences {
		phases[d.setting] = d.phase
	}
	var due []Difference
	subjects, last := e.have.Subjects, Request{}
	for when := range narrowStreams + 1 {
		due = append(due, e.differencesOf(when)...)
		cfg, _ := overlay(*e.have, e.asked, func(setting string) bool { return phases[setting] <= when })
		if when < phases["subjects"] {
			cfg.Subjects = p.subjectsBefore(e, when)
			if len(cfg.Subjects)+len(stream.Origins(&cfg)) == 0 { // it would take the messages on its name
				cfg.Subjects = e.next.Subjects
				if e.wouldDrop() || slices.ContainsFunc(p.entries, func(o *streamEntry) bool { return o != e && o.have != nil && overlap(o.have.Subjects, cfg.Subjects) }) {
					e.refuse(errTwoRuns)
				}
			}
			if !slices.Equal(cfg.Subjects, subjects) {
				due, subjects = append(due, Difference{Key: "subjects"}), cfg.Subjects
			}
		}
		// A setting that is valid only with a later one waits for it.
		result, refused := stream.CheckUpdate(e.have, cfg, stream.Limits{}, false)
		if len(due) == 0 || refused != nil {
			continue
		}
		if r := e.update(cfg); r != last {
			s := p.add(&e.Change, when, r, due)
			s.result = &result
			s.After, last = p.awaitedCopies(e, when, s.Deletes), r
			if when == widenStreams && cfg.Mirror != nil {
				s.phase = widenMirrors
			}
			if when < narrowStreams && phases["max_bytes"] == narrowStreams {
				s.lowered = p.withLimits(e, *s, cfg)
			}
			for _, c := range e.copies {
				if when == openSubjects && c.Creates && !slices.Contains(s.After, c.Stream) {
					s.ignores = append(s.ignores, c.Stream)
				}
			}
		}
		due = nil
	}
}

// withLimits returns an update with all limits of the file. One alone could delete what the others
// make room for.
func (p *planner) withLimits(e *streamEntry, s Step, cfg api.StreamConfig) *Step {
	limits := []string{"max_age", "max_bytes", "max_msgs", "max_msgs_per_subject", "discard", "discard_new_per_subject"}
	cfg, _ = overlay(cfg, e.next, func(setting string) bool { return slices.Contains(limits, setting) })
	s.Request = e.update(cfg)
	s.Deletes, s.After = deletesMessages, p.awaitedCopies(e, s.phase, deletesMessages)
	for _, c := range e.copies {
		if c.changesCopyOf(e.Stream) {
			s.newCopies = append(s.newCopies, c.Stream)
		}
	}
	return &s
}

// wouldDrop reports whether a stream would drop new messages that a changed consumer is to read.
func (e *streamEntry) wouldDrop() bool {
	return e.have != nil && (e.have.Retention == api.InterestRetention || e.have.Retention == api.WorkQueueRetention && len(e.copies) > 0) &&
		slices.ContainsFunc(e.consumers, (*consumerEntry).changes)
}

// subjectsBefore returns the subjects of a stream before it gets its new ones. It gives up those
// that another stream needs, and takes new dead letters.
func (p *planner) subjectsBefore(e *streamEntry, when phase) (list []string) {
	for _, s := range e.next.Subjects {
		if when >= createStreams && overlap([]string{s}, p.letters) && !e.took(s) {
			list = append(list, s)
		}
	}
	early := len(list)
	for _, old := range e.have.Subjects {
		needs := func(other *streamEntry) bool {
			return other != e && overlap(other.next.Subjects, []string{old}) && when >= p.freedFor(other)
		}
		if !slices.ContainsFunc(p.entries, needs) && !overlap(list[:early], []string{old}) {
			list = append(list, old)
			continue
		}
		for _, s := range e.next.Subjects {
			if subject.Subset(s, old) {
				list = append(list, s)
			}
		}
	}
	return list
}

// freedFor says when other streams give up the subjects that a stream gets: as late as possible.
func (p *planner) freedFor(e *streamEntry) phase {
	switch create, _ := p.phasesOf(e); {
	case e.Creates && create == createStreams, overlap(e.next.Subjects, p.letters):
		return widenStreams
	case e.Creates, p.targets[e]:
		return freeForTargets
	}
	return freeSubjects
}

// awaitedCopies returns the copies in the file that an update waits for: all before a deletion,
// and new ones before new messages come to a stream that drops what was read.
func (p *planner) awaitedCopies(e *streamEntry, when phase, deletes string) (names []string) {
	drops := e.next.Retention == api.WorkQueueRetention || e.have.Retention == api.InterestRetention
	for _, c := range e.copies {
		if deletes == deletesMessages || drops && (when == openSources || when == openSubjects) && c.changesCopyOf(e.Stream) {
			names = append(names, c.Stream)
		}
	}
	return names
}
