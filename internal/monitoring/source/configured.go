package source

import (
	"path/filepath"
	"time"

	"weir/internal/jetstream/configured"
	"weir/internal/monitoring/problems"
	"weir/internal/protocol/api"
	"weir/internal/state/meta"
)

// configuredFacts lists the streams and consumers that are not as the configuration says.
func (s *server) configuredFacts(f *problems.Facts) {
	file := s.Config().File
	if path, err := filepath.Abs(file); err == nil && file != "" {
		file = path
	}
	waiting := s.waitingStreams()
	findings := s.Configured.Findings()
	blocked := map[string]string{} // by account, the first change that weir apply is known to refuse
	for _, x := range findings {
		if x.Refused != "" && blocked[x.Account] == "" {
			blocked[x.Account] = x.Title + ": " + x.Refused
		}
	}
	for _, x := range findings {
		c := problems.Configured{
			Subject: problems.Subject{Account: x.Account, Stream: x.Stream, Consumer: x.Consumer},
			Missing: string(x.Missing), Deleted: x.Missing == configured.Deleted, Refused: x.Missing == configured.Refused,
			Error: x.Refused, File: file, Request: x.Remedy.Subject, Body: x.Remedy.Body, Blocked: blocked[x.Account],
			Awaiting: waiting[configured.Name{Account: x.Account, Stream: x.Stream}],
		}
		for _, d := range x.Differences {
			if !x.Creates {
				c.Differences = append(c.Differences, d.String())
			}
			c.Unnamed, c.Deletes = c.Unnamed || d.Unnamed, c.Deletes || d.Deletes != ""
		}
		if x.Err != nil {
			c.Error = x.Err.Error()
		}
		f.Configured = append(f.Configured, c)
	}
	for name, w := range waiting { // after the findings, because a stream has one problem of a kind
		f.Configured = append(f.Configured, problems.Configured{Subject: problems.Subject{Account: name.Account, Stream: name.Stream}, Awaiting: w, Unfinished: true})
	}
}

// waitingStreams returns the streams that have waited for their readers for some seconds. A wait
// outlasts the stream's block in the file, because its end could empty a work queue.
func (s *server) waitingStreams() map[configured.Name]api.Awaiting {
	found, before := map[configured.Name]api.Awaiting{}, s.Clock.Now().Add(-5*time.Second).UnixNano()
	s.Node.View(func(m *meta.State) {
		m.All(func(a *meta.Assignment) bool {
			if c := a.Config; c != nil && (c.AwaitsInterest() || c.Awaiting().Messages) && a.Created < before {
				found[configured.Name{Account: a.Account, Stream: a.Name}] = api.Awaiting{Interest: c.AwaitsInterest(), Messages: c.Awaiting().Messages}
			}
			return true
		})
	})
	return found
}
