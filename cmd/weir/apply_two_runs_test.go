package main

import (
	"strings"
	"testing"
	"time"

	"weir/internal/host/virtual/virtualtest"
)

// Each file loses messages in one run. The command refuses that, and accepts the two runs that it
// names.
func TestApplyNamesTwoRuns(t *testing.T) {
	const renamed = "R { republish { src: R, dest: p } }"
	for name, c := range map[string]struct{ before, first, file, advice string }{
		"a renamed destination": {
			before: "R { republish { src: R, dest: t } }, T { subjects: [t] }",
			first:  renamed + ", T { subjects: [t, p] }",
			file:   renamed + ", T { subjects: [p] }",
			advice: "First apply the file with the old subjects of stream T beside the new ones",
		},
		"a renamed destination after its target": {
			before: "R { republish { src: R, dest: t } }, T { subjects: [t] }",
			first:  renamed + ", T { subjects: [t, p] }",
			file:   "T { subjects: [p] }, " + renamed,
			advice: "with the old subjects of stream T",
		},
		"an old destination that moves": {
			before: "R { republish { src: R, dest: t } }, T { subjects: [t] }",
			first:  renamed + ", T { subjects: [t, p] }",
			file:   renamed + ", T { subjects: [p] }, U { subjects: [t] }",
			advice: "beside the new ones, and in no other stream",
		},
		"a target that waits for its archive": {
			before: "Q { retention: workqueue }",
			first:  "Q { subjects: [Q, p] }, OLD { mirror { name: Q } }",
			file:   "Q { subjects: [Q, p] }, OLD { mirror { name: Q } }, " + renamed,
			advice: "First apply the file without stream R.",
		},
		"a subject that moves beside an archive": {
			before: "A { subjects: [A, p] }, Q { retention: workqueue }",
			first:  "OLD { mirror { name: Q } }",
			file:   "A { subjects: [A] }, Q { subjects: [Q, p] }, OLD { mirror { name: Q } }",
			advice: "from stream A to stream Q until OLD has started. First apply the file with the present subjects",
		},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			s := startConfigured(t, t.TempDir(), "", c.before)
			file := s.declaring(c.file)
			plan := s.apply(nil, file+"--dry-run", 0, c.advice)
			s.apply(nil, file+"--dry-run --json", 0, `"two_runs"`)
			s.apply(nil, file+"--dry-run --safe", 1)
			s.apply(strings.NewReader("y\n"), file, 1, plan, "one run could lose messages, so nothing was changed")
			s.apply(strings.NewReader("y\n"), s.declaring(c.first), 0)
			s.apply(strings.NewReader("y\n"), file, 0, "Applied")
		})
		virtualtest.Case(t, name+" by force", func(t *testing.T) {
			startConfigured(t, t.TempDir(), "", c.before).applies(c.file, c.advice)
		})
	}
}

// The account refuses the stream's first update, so its lower limit would come before the filter
// that makes room for the wanted messages.
func TestEarlyLimitsDoNotOvertakeANarrowerFilter(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", "O { subjects: [rare, hot], retention: interest, consumers { c { filter_subjects: [rare, hot] } } }")
		time.Sleep(5 * time.Second)
		s.publish("rare", 1, "rare")
		s.publish("hot", 50, "hot")
		s.limitAccount("max_bytes_required: true")
		const narrower = "consumers { c { filter_subjects: [rare] } }"
		file := alone(t, "streams { O { description: a, max_bytes: 1KB, "+narrower+" } }")
		s.apply(strings.NewReader("y\n"), file, 1, "First apply the file with only the changes of that consumer")
		s.has("O", words{"rare": 1, "hot": 50})
		s.apply(strings.NewReader("y\n"), alone(t, "streams { O { "+narrower+" } }"), 0)
		s.apply(strings.NewReader("y\n"), file, 0)
		s.has("O", words{"rare": 1})
	})
}
