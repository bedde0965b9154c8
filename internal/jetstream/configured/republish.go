package configured

import (
	"regexp"
	"slices"

	"weir/internal/protocol/api"
)

// These match the functions in a destination. Some give one token, and others any number.
var (
	oneToken  = regexp.MustCompile(`(?i)\$\d+|\{\{\s*(wildcard|partition)[^}]*}}`)
	anyTokens = regexp.MustCompile(`\{\{.*`)
)

// destination returns a filter for the subjects to which a stream republishes, or nothing.
func destination(cfg *api.StreamConfig) []string {
	if cfg == nil || cfg.RePublish == nil {
		return nil
	}
	return []string{anyTokens.ReplaceAllString(oneToken.ReplaceAllString(cfg.RePublish.Destination, "*"), ">")}
}

// republishing relates a step to those of other streams through republished messages.
type republishing struct {
	sent, sends []string // the destination before and after a step that can change what goes there
	gains       []string // the new subjects of its stream, unless the step only narrows
}

func (e *streamEntry) republishingOf(c *Change, when phase) (r republishing) {
	if c.Consumer == "" && (c.Creates || when >= openSources && when < narrowStreams) {
		r.sent, r.sends = destination(e.have), destination(&e.next)
	}
	if when <= openSubjects {
		r.gains = slices.DeleteFunc(slices.Clone(e.next.Subjects), e.took)
	}
	return r
}

// putTargetsFirst moves the steps of a stream that gains a destination before the step that
// republishes there. Steps that touch each other keep their order.
func putTargetsFirst(steps []Step) {
	done := map[Request]bool{}
	for i := 0; i < len(steps); {
		from := steps[i]
		if len(from.sends) == 0 || done[from.Request] {
			i++
			continue
		}
		done[from.Request] = true
		var ahead, behind []Step // in reverse order
		var touched []string
		for _, s := range slices.Backward(steps[i:]) {
			if overlap(s.gains, from.sends) || overlap(s.touches, touched) {
				ahead, touched = append(ahead, s), append(touched, s.touches...)
			} else {
				behind = append(behind, s)
			}
		}
		if !overlap(from.touches, touched) {
			copy(steps[i:], append(behind, ahead...))
			slices.Reverse(steps[i:])
		}
	}
}
