package problems

import (
	"fmt"
	"time"

	"weir/internal/base"
)

// Copy is a replica that receives from its leader what it lacks.
type Copy struct {
	Account, Stream string
	Left            uint64        // bytes
	TimeLeft        time.Duration // 0 if it is not known
	Stalled         bool
	Broken          string // the error that ended its last round
}

// copies sums up the copies to this server in a note, and reports those that gain no ground.
func (s *search) copies(list []Copy) {
	var left uint64
	var longest time.Duration
	isKnown := true
	for _, c := range list {
		left, longest, isKnown = left+c.Left, max(longest, c.TimeLeft), isKnown && c.TimeLeft > 0
		if c.Stalled {
			s.stalledCopy(c)
		}
	}
	if len(list) == 0 {
		return
	}
	text := fmt.Sprintf("%s is receiving %s: %s left", serverName(s.Server), counted(len(list), "stream", "streams"), base.Size(left))
	if isKnown {
		text += ", about " + Duration(max(longest, time.Second))
	}
	s.note("%s.", text)
}

func (s *search) stalledCopy(c Copy) {
	p := Problem{
		Kind: CopyStalled, Severity: Warning, Subject: Subject{Server: s.Server, Account: c.Account, Stream: c.Stream},
		Title:  fmt.Sprintf("Stream %s does not catch up on %s", c.Stream, serverName(s.Server)),
		Cause:  fmt.Sprintf("The stream changes faster than it is copied. The replica still lacks %s.", base.Size(c.Left)),
		Action: "Give that server a faster network or disk, or slow the publishers down for a while.",
	}
	if c.Broken != "" {
		p.Cause, p.Detail = fmt.Sprintf("Copying breaks off again and again. The replica still lacks %s.", base.Size(c.Left)), c.Broken
		p.Action = "Check the route to the stream's leader, and that server's log. The replica tries again by itself."
	}
	s.add(p)
}
