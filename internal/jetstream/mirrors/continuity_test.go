package mirrors

import "testing"

func TestContinuity(t *testing.T) {
	type facts = originFacts
	for name, test := range map[string]struct {
		facts
		source, mirror continuity // a source never has the mark of a mirror
	}{
		"first connection":            {facts{identity: "A"}, continues, continues},
		"same origin":                 {facts{recorded: "A", position: 9, identity: "A"}, continues, continues},
		"nats-server":                 {facts{position: 9}, continues, unproven},
		"moved to Weir":               {facts{position: 9, identity: "A"}, continues, unproven},
		"moved to nats-server":        {facts{recorded: "A", position: 9}, continues, unproven},
		"recreated":                   {facts{recorded: "A", position: 9, identity: "B"}, startsOver, unproven},
		"recreated before any copy":   {facts{recorded: "A", identity: "B"}, startsOver, continues},
		"restored whole":              {facts{recorded: "A", position: 9, identity: "B", ancestors: "A@9"}, startsOver, continues},
		"restored without the last":   {facts{recorded: "A", position: 9, identity: "B", ancestors: "A@8"}, startsOver, lacksMessages},
		"restored from another":       {facts{recorded: "A", position: 9, identity: "B", ancestors: "C@9"}, startsOver, unproven},
		"reverted":                    {facts{recorded: "A", position: 9, identity: "A", wentBack: true}, rewinds, lacksMessages},
		"reverted, none recorded":     {facts{position: 9, identity: "A", wentBack: true}, rewinds, lacksMessages},
		"reverted and restored":       {facts{recorded: "A", position: 9, identity: "B", ancestors: "A@9", wentBack: true}, startsOver, lacksMessages},
		"marked":                      {facts{recorded: "-A", position: 9, identity: "A"}, "", lacksMessages},
		"marked, nats-server":         {facts{recorded: "-", position: 9}, "", lacksMessages},
		"marked, then restored":       {facts{recorded: "-A", position: 9, identity: "B", ancestors: "A@9"}, "", lacksMessages},
		"marked, then another origin": {facts{recorded: "-A", position: 9, identity: "B"}, "", unproven},
	} {
		if got := test.continuity(); test.source != "" && got != test.source {
			t.Errorf("%s: a source %s, want %q", name, got, test.source)
		}
		test.isMirror = true
		if got := test.continuity(); got != test.mirror {
			t.Errorf("%s: a mirror %s, want %q", name, got, test.mirror)
		}
	}
}
