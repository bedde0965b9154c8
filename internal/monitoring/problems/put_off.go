package problems

import (
	"fmt"
	"time"
)

// PutOff describes the jobs that workers have handed back without using an attempt. No limit ends
// that, so no dead letter would tell of a job that no worker can read.
type PutOff struct {
	Count int // those that wait for their next delivery
	// Seq is the oldest job that was last put off for a short time, or 0. Time and Reason are those
	// of its last nak. Reason may be empty.
	Seq    uint64
	Time   time.Time
	Reason string
}

// putOffTime is how long workers may keep putting a job off, as old ones do during a deploy.
const putOffTime = 3 * time.Minute

const putOffAdvice = "Read the workers' errors. If they do not know a job's kind or data, deploy a worker that does."

// notePutOff returns since when workers have kept putting a job off, if that is a problem. It
// measures from nak to nak, so a job that now waits for a busy worker does not count.
func (h *history) notePutOff(c *Consumer) time.Time {
	if c.PutOff.Seq != h.putOffSeq {
		h.putOffSeq, h.putOffSince = c.PutOff.Seq, c.PutOff.Time
	}
	isRunning := c.State == Active || c.State == FallingBehind
	if !isRunning || c.MaxWait > 0 || c.PutOff.Time.Sub(h.putOffSince) < putOffTime {
		return time.Time{}
	}
	return h.putOffSince
}

func (c *Consumer) putOffProblem() Problem {
	cause := fmt.Sprintf("Workers have put off job %s again and again for %s", number(c.PutOff.Seq), Duration(c.PutOff.Time.Sub(c.putOffSince)))
	if c.PutOff.Reason != "" {
		cause += fmt.Sprintf(", last with %q", c.PutOff.Reason)
	}
	if c.PutOff.Count > 1 {
		cause += ". In all, " + number(c.PutOff.Count) + " jobs are put off"
	}
	return c.problem(MessagesFail, Warning, c.putOffSince, "keeps putting off jobs", cause+".",
		putOffAdvice+" If the jobs are meant to wait, say how long with weir.max_wait.").withJobs("retrying")
}
