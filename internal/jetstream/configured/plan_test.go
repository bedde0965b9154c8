package configured

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/protocol/api"
	"weir/internal/state/stream"
)

// TestPlans reads the files in testdata. The input of a command is the block streams.
//
//	exists                   sets the state, in which each stream has 20 messages
//	plan [bodies]            prints the plan of weir apply, with the requests
//	phases                   prints its steps with their phases, for the examples of DESIGN.md
//	stuck                    prints the steps that can run if the first is refused, and LowerEarly
//	server [refused=STREAM]  prints what a server creates, and what the streams wait for
//	       [deleted=STREAM]
func TestPlans(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		var have State
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			file, err := config.Parse("jetstream { streams {\n"+d.Input+"\n} }", "w.conf")
			if err != nil {
				t.Fatal(err)
			}
			if d.Cmd == "exists" {
				have = stateOf(t, file.JetStream.Streams)
				return ""
			}
			if d.Cmd == "stuck" {
				return describeStuck(MakePlan(file.JetStream.Streams, have).Steps)
			}
			if d.Cmd == "phases" {
				return describePhases(t, MakePlan(file.JetStream.Streams, have))
			}
			state, name := have, ""
			state.ofServer = d.Cmd == "server"
			for arg, why := range map[string]Reason{"refused": Refused, "deleted": Deleted} {
				if d.MaybeScanArgs(t, arg, &name) {
					base.Put(&state.Obstacles, Name{Account: config.GlobalAccount, Stream: name}, Obstacle{Missing: why})
				}
			}
			return describePlan(MakePlan(file.JetStream.Streams, state), file.JetStream.Streams, state.ofServer, d.HasArg("bodies"))
		})
	})
}

func stateOf(t *testing.T, streams []config.Stream) State {
	have := State{Streams: map[string]*Existing{}, Complete: true}
	for _, s := range streams {
		cfg, refused := stream.Check(s.Config, stream.Limits{}, false)
		x := &Existing{Config: &cfg, Size: &Size{20, 2048}, Consumers: map[string]*api.ConsumerConfig{}}
		for i := 0; i < len(s.Consumers) && refused == nil; i++ {
			c := &s.Consumers[i].Config
			*c, refused = checkConsumer(*c, &cfg)
			x.Consumers[c.Name] = c
		}
		if refused != nil {
			t.Fatal(refused)
		}
		have.Streams[cfg.Name] = x
	}
	return have
}

func describePlan(p *Plan, streams []config.Stream, ofServer, bodies bool) string {
	var out strings.Builder
	for _, c := range p.Changes {
		if c.Refused != "" {
			fmt.Fprintf(&out, "refused %s: %s\n", c.Title, c.Refused)
		}
		for _, d := range c.Differences {
			if d.Note != "" {
				fmt.Fprintf(&out, "note on %s of %s: %s\n", d.Key, c.Title, d.Note)
			}
		}
	}
	for _, s := range p.Steps {
		if len(p.Refused()) == 0 && (!ofServer || len(s.Settings) == 0) {
			fmt.Fprintln(&out, &s)
		}
		if bodies {
			fmt.Fprintln(&out, "  ", s.Body)
		}
	}
	for _, advice := range p.TwoRuns {
		fmt.Fprintln(&out, advice)
	}
	for _, s := range streams {
		if w := p.waits[s.Config.Name]; ofServer && w != (api.Awaiting{}) {
			fmt.Fprintf(&out, "%s waits with %+v\n", s.Config.Name, w)
		}
	}
	return out.String()
}

func describeStuck(steps []Step) string {
	out := fmt.Sprintln("refused:", &steps[0])
	for _, s := range steps[1:] {
		if !s.Needs(&steps[0]) {
			out += fmt.Sprintln("runs:", &s)
		}
	}
	for title := LowerEarly(steps); title != ""; title = LowerEarly(steps) {
		out += fmt.Sprintln("lowers early:", title)
	}
	return out
}

var phaseNames = map[phase]string{
	widenStreams: "widenStreams", widenMirrors: "widenMirrors", createStreams: "createStreams",
	freeFilters: "freeFilters", readStreams: "readStreams", freeForTargets: "freeForTargets",
	openTargets: "openTargets", createCopies: "createCopies", createMirrors: "createMirrors",
	readCopies: "readCopies", openSources: "openSources", freeSubjects: "freeSubjects",
	openSubjects: "openSubjects", narrowConsumers: "narrowConsumers", crowdStreams: "crowdStreams",
	narrowStreams: "narrowStreams",
}

func describePhases(t *testing.T, p *Plan) (out string) {
	if len(p.Refused()) > 0 || len(p.TwoRuns) > 0 {
		t.Fatalf("weir apply would not run this example: %v %v", p.Refused(), p.TwoRuns)
	}
	for _, s := range p.Steps {
		out += fmt.Sprintf("%-16s %s\n", phaseNames[s.phase], &s)
	}
	return out
}
