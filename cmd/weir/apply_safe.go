package main

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"weir/internal/base"
	"weir/internal/jetstream/configured"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/stream"
)

// checkSafe returns an error unless all changes of a plan are known to be harmless.
func (c *applyCommand) checkSafe(plan *configured.Plan) error {
	risk, err := plan.FirstRisk(c.listSubjects, c.readFormat)
	if err != nil {
		return fmt.Errorf("--safe changes nothing, because it cannot see what a stream holds: %w", err)
	}
	if risk == nil {
		return nil
	}
	what := plan.Steps[risk.Step].String()
	if risk.Why != "" {
		what += ": " + risk.Why
	}
	return fmt.Errorf("--safe changes nothing because of step %d: %s. Check it, and run the command without --safe", risk.Step+1, visibleWord(what))
}

// readFormat is the configured.FormatReader of a session. compat(0.10.0)
func (s *session) readFormat(stream string) (int, error) {
	var info api.StreamInfoResponse
	err := s.ask("STREAM.INFO."+stream, api.StreamInfoRequest{Count: true}, &info)
	return info.Format, err
}

// listSubjects is the configured.Lister of a session.
func (s *session) listSubjects(stream, pattern string, except []string, visit func(subject, target string) error) error {
	isExcepted := func(literal string) bool {
		return slices.ContainsFunc(except, func(filter string) bool { return subject.Match(literal, filter) })
	}
	return s.eachPageOfSubjects(stream, pattern, func(cfg *api.StreamConfig, subjects []string) error {
		for some := range slices.Chunk(slices.DeleteFunc(subjects, isExcepted), requestsAtOnce) {
			targets, errs := make([]string, len(some)), make([]error, len(some))
			if cfg.AllowMsgSchedules {
				base.Parallel(len(some), len(some), func(i int) { targets[i], errs[i] = s.scheduleTarget(stream, some[i]) })
			}
			if err := cmp.Or(errs...); err != nil {
				return err
			}
			for i, stored := range some {
				if err := visit(stored, targets[i]); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// scheduleTarget returns the target of the schedule on a subject, or "" if there is none.
func (s *session) scheduleTarget(name, literal string) (string, error) {
	m, err := s.message(name, api.StreamMsgGetRequest{LastFor: literal})
	if m == nil || !stream.IsSchedule(m.Header) {
		return "", err
	}
	return stream.ScheduleTarget(m.Header), nil
}

// eachPageOfSubjects visits the subjects of a stream that have messages and match a pattern, in
// alphabetical order.
func (s *session) eachPageOfSubjects(stream, pattern string, visit func(*api.StreamConfig, []string) error) error {
	for offset, total := 0, math.MaxInt; offset < total; {
		var page api.StreamInfoResponse
		req := api.StreamInfoRequest{PagedRequest: api.PagedRequest{Offset: offset}, SubjectsFilter: pattern}
		if err := s.ask("STREAM.INFO."+stream, req, &page); err != nil || len(page.State.Subjects) == 0 {
			return err
		}
		offset, total = offset+len(page.State.Subjects), page.Total
		if err := visit(&page.Config, slices.Sorted(maps.Keys(page.State.Subjects))); err != nil {
			return err
		}
	}
	return nil
}
