package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/jetstream/configured"
	"weir/internal/protocol/api"
)

// undeclared names the streams that the file lacks, and such durable consumers of its streams.
func undeclared(streams []config.Stream, have configured.State) []string {
	names := []string{}
	for _, name := range slices.Sorted(maps.Keys(have.Streams)) {
		i := slices.IndexFunc(streams, func(s config.Stream) bool { return s.Config.Name == name })
		if i < 0 {
			names = append(names, name)
			continue
		}
		all := have.Streams[name].Consumers
		for _, c := range slices.Sorted(maps.Keys(all)) {
			isUsers := all[c].Durable != "" && !all[c].Sourcing && !api.IsDeadConsumer(name, c)
			if isUsers && !slices.ContainsFunc(streams[i].Consumers, func(d config.Consumer) bool { return d.Config.Name == c }) {
				names = append(names, name+" > "+c)
			}
		}
	}
	return names
}

// printPlan returns an error if a change is refused.
func (c *applyCommand) printPlan(plan *configured.Plan, others []string) (err error) {
	if n := len(plan.Refused()); n > 0 {
		plan.Steps, err = plan.Steps[:0], fmt.Errorf("%s cannot be made, so nothing was changed", base.Counted(n, "change"))
	}
	if c.json {
		doc := map[string]any{"changes": plan.Changes, "steps": plan.Steps, "not_in_file": others}
		if len(plan.TwoRuns) > 0 {
			doc["two_runs"] = plan.TwoRuns
		}
		return cmp.Or(printJSON(c.stdout, doc), err)
	}
	verbs := map[string]int{}
	for _, x := range plan.Changes {
		verbs[c.printChange(x)]++
	}
	const mostNamed = 20
	if len(others) > mostNamed {
		others = append(others[:mostNamed], fmt.Sprint("and ", len(others)-mostNamed, " more"))
	}
	if len(others) > 0 {
		fmt.Fprintf(c.stdout, "These stay, although the file lacks them: %s.\n", visibleWord(strings.Join(others, ", ")))
	}
	for i, s := range plan.Steps {
		fmt.Fprintf(c.stdout, "%d. %s\n", i+1, visibleWord(s.String()))
	}
	if len(plan.Steps) > 0 {
		fmt.Fprintf(c.stdout, "%d to create, %d to change.\n", verbs["+ create"], verbs["~ change"])
	} else if err == nil {
		fmt.Fprintln(c.stdout, "Nothing to change.")
	}
	for _, advice := range plan.TwoRuns {
		fmt.Fprintln(c.stdout, visibleWord(advice))
	}
	return err
}

func (c *applyCommand) printChange(x *configured.Change) (verb string) {
	switch {
	case x.Refused != "":
		verb = "! cannot apply"
	case x.Creates:
		verb = "+ create"
	case slices.ContainsFunc(x.Differences, func(d configured.Difference) bool { return !d.Unnamed }):
		verb = "~ change"
	default:
		verb = "  keep"
	}
	fmt.Fprintln(c.stdout, verb, visibleWord(x.Title))
	for _, d := range x.Differences {
		text := d.Is + " -> " + d.Want
		switch {
		case d.Is == "":
			text = d.Want
		case d.Unnamed:
			text = d.Is + " (stays, because the file does not name it)"
		}
		if d.Deletes != "" {
			text += " (" + d.Deletes + ")" + x.Size.Now()
		}
		if d.Note != "" {
			text += " (" + d.Note + ")"
		}
		fmt.Fprintf(c.stdout, "    %s: %s\n", visibleWord(d.Key), visibleWord(text))
	}
	if x.Refused != "" {
		fmt.Fprintf(c.stdout, "    Refused: %s\n", visibleWord(x.Refused))
	}
	fmt.Fprintln(c.stdout)
	return verb
}
