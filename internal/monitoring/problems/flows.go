package problems

import (
	"fmt"
	"strings"

	"weir/internal/protocol/api"
)

// StuckParents describes the parents of a queue that wait for a dead or gone child; see
// jobs.StuckParents.
type StuckParents struct {
	State                            api.JobState
	Parents                          int
	Queue, Parent, ChildQueue, Child string
}

// flows finds the parents that will not run without an operator.
func (s *search) flows(st *Stream) {
	for _, x := range st.Parents {
		p := Problem{
			Kind: ChildrenGone, Severity: Critical, Subject: Subject{Account: st.Account, Stream: st.Name},
			Title:  fmt.Sprintf("%s has %s that can never run", titled("Queue", st.Name), counted(x.Parents, "parent", "parents")),
			Cause:  "A child has left without an outcome, as after a clear, or when its dead letter has expired.",
			Action: "Cancel the parent with weir jobs cancel. Or run it without that child with weir jobs retry, once its other children have ended.",
		}
		if x.State == api.JobDead {
			p.Kind = ChildrenDead
			p.Severity = Warning
			p.Title = fmt.Sprintf("%s has %s for a dead child", titled("Queue", st.Name), counted(x.Parents, "parent that waits", "parents that wait"))
			p.Cause = "A parent runs only when its children have ended."
			p.Action = "Correct the cause, and retry the child with weir jobs retry. Or remove the child with weir jobs remove, so that the parent runs without it."
		}
		p.Cause += fmt.Sprintf(" The first parent is %q.", x.Parent)
		if x.Child != "" { // a client may have deleted the message that names it
			p.Cause += fmt.Sprintf(" It waits for %q in the queue %q.", x.Child, x.ChildQueue)
		}
		p.Command = showJob(x.Queue, x.Parent)
		s.add(p)
	}
}

// showJob returns the command that shows a job of a declared queue. It is empty for a name that a
// terminal would not show as it is.
func showJob(queue, ref string) string {
	names := ShellWord(queue) + " " + ShellWord(ref)
	switch {
	case !isPrintable(names):
		return ""
	case strings.HasPrefix(queue, "-"), strings.HasPrefix(ref, "-"):
		return "weir jobs show -- " + names
	}
	return "weir jobs show " + names
}
