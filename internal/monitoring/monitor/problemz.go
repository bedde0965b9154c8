package monitor

import (
	"sync"
	"time"

	"weir/internal/monitoring/problems"
)

// ProblemzOptions choose problems.
type ProblemzOptions struct {
	// Accounts leaves out the problems of other accounts. Those of servers stay.
	Accounts []string `json:"accounts,omitempty" query:"acc"`
}

// Problemz is the document of /problemz: the problems that this server knows of.
func (m *Monitor) Problemz(opts ProblemzOptions) problems.Report {
	report := m.watch.report(m, true)
	if len(opts.Accounts) > 0 {
		return report.Of(opts.Accounts, true)
	}
	return report
}

// Statusz is the document of /statusz: the problems of this server's cluster. It waits for the
// other servers.
func (m *Monitor) Statusz(opts ProblemzOptions) problems.Status {
	reports := m.reports()
	if len(opts.Accounts) > 0 {
		for i := range reports {
			reports[i] = reports[i].Of(opts.Accounts, true)
		}
	}
	return problems.Merge(reports, m.now())
}

// AccountStatus is Statusz for the users of an account, who do not see the servers' problems.
func (m *Monitor) AccountStatus(account string) problems.Status {
	return problems.MergeFor(account, m.reports(), func() problems.AccountFacts { return m.source().AccountFacts(account) }, m.now())
}

func (m *Monitor) reports() []problems.Report {
	reports := []problems.Report{m.watch.report(m, true)}
	if m.otherReports != nil {
		reports = append(reports, m.otherReports()...)
	}
	return reports
}

// problemWatch has the last report of this server.
type problemWatch struct {
	mu     sync.Mutex // not held while facts are read, which may wait for a disk
	finder problems.Finder
	last   problems.Report // never modified, only replaced
	until  time.Time       // when last becomes stale
	due    time.Time       // when a report is made although no one asks for it
	logged map[problems.Key]string
}

// report returns the problems of this server. With survey, it surveys the consumers if their last
// survey is old.
func (w *problemWatch) report(m *Monitor, survey bool) problems.Report {
	if m.source().Facts == nil {
		return problems.Report{}
	}
	begin := m.clock.Now()
	w.mu.Lock()
	last, fresh := w.last, begin.Before(w.until) && w.until.Sub(begin) < surveyKept // the clock may be set back
	w.mu.Unlock()
	if fresh {
		return last
	}
	facts := m.source().Facts()
	took := m.clock.Now().Sub(begin)
	if survey && facts.DiskStalled == "" {
		m.consumers.refresh(m)
	}
	if found := m.consumers.problems.Load(); found != nil {
		facts.Consumers = *found
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	now := m.clock.Now()
	w.last = w.finder.Find(facts, now)
	// A small server answers each request anew, so that a script sees the effect of its last step.
	w.until, w.due = now.Add(surveyShare*took), now.Add(min(consumerPause*took, surveyKept))
	w.logLocked(m)
	return w.last
}

// remember makes a report now and then, so that problems have a beginning when no one looks.
func (w *problemWatch) remember(m *Monitor) {
	w.mu.Lock()
	wait := w.due.Sub(m.clock.Now())
	w.mu.Unlock()
	if wait <= 0 || wait > surveyKept {
		w.report(m, false)
	}
}

// maxLogged bounds the problems that the log has named and that have not ended.
const maxLogged = 20

// logLocked logs the beginning and the end of problems that stop messages while all servers work.
// The parts of the server log their own problems.
func (w *problemWatch) logLocked(m *Monitor) {
	lasting := map[problems.Key]string{}
	for _, p := range w.last.Problems {
		if _, known := w.logged[p.Key()]; known {
			lasting[p.Key()] = p.Title
		}
	}
	for key, title := range w.logged {
		if _, lasts := lasting[key]; !lasts {
			m.logger.Noticef("Account %s: resolved: %s", key.Account, title)
		}
	}
	for _, p := range w.last.Problems {
		stops := p.Kind.IsFlow() && p.Severity == problems.Critical || p.Kind == problems.AccountUnusable
		if _, known := lasting[p.Key()]; !known && stops && len(lasting) < maxLogged {
			lasting[p.Key()] = p.Title
			m.logger.Warnf("Account %s: %s. %s %s", p.Account, p.Title, p.Cause, p.Action)
		}
	}
	w.logged = lasting
}

// flowErrors repeats the problems that stop messages as errors of the health check, which is all
// that stock tools read.
func flowErrors(list []problems.Problem) (errors []HealthError) {
	const mostOfAKind = 10
	listed := map[problems.Kind]int{}
	for _, p := range list {
		listed[p.Kind]++
		if !p.Kind.IsFlow() || listed[p.Kind] > mostOfAKind {
			continue
		}
		e := HealthError{Type: HealthStream, Account: p.Account, Stream: p.Stream, Consumer: p.Consumer, Error: p.Title + ". " + p.Cause}
		if p.Consumer != "" {
			e.Type = HealthConsumer
		}
		errors = append(errors, e)
	}
	return errors
}
