package source

import (
	"path/filepath"

	"weir/internal/jetstream/configured"
	"weir/internal/monitoring/problems"
)

// configuredFacts lists the streams and consumers that are not as the configuration says.
func (s *server) configuredFacts(f *problems.Facts) {
	for _, x := range s.Configured.Unfinished() {
		f.Configured = append(f.Configured, problems.Configured{Subject: problems.Subject{Account: x.Account, Stream: x.Stream}, Unfinished: true})
	}
	file := s.Config().File
	if path, err := filepath.Abs(file); err == nil && file != "" {
		file = path
	}
	for _, x := range s.Configured.Findings() {
		c := problems.Configured{
			Subject: problems.Subject{Account: x.Account, Stream: x.Stream, Consumer: x.Consumer},
			Missing: string(x.Missing), Deleted: x.Missing == configured.Deleted, Refused: x.Missing == configured.Refused,
			Differences: x.Texts(), File: file, Meanwhile: x.Meanwhile, Request: x.Remedy.Subject, Body: x.Remedy.Body,
		}
		for _, d := range x.Differences {
			c.Unnamed, c.Deletes = c.Unnamed || d.Unnamed, c.Deletes || d.Deletes
		}
		if x.Err != nil {
			c.Error = x.Err.Error()
		}
		f.Configured = append(f.Configured, c)
	}
}
