package config

import (
	"fmt"
	"slices"
	"testing"
)

// The expected results are the same as nats-server's. In the cases marked with *, nats-server gives
// either result at random.
func TestTheNarrowestExportDecidesWhoMayImport(t *testing.T) {
	b := []string{"B"}
	wide, narrow := Export{Subject: "o.>"}, Export{Subject: "o.s.*", Accounts: b}
	for _, c := range []struct {
		name    string
		exports []Export
		subject string
		c, b    bool // whether accounts C and B may import it
	}{
		{"the very subject is private", []Export{wide, {Subject: "o.s", Accounts: b}}, "o.s", false, true},
		{"the pattern itself is private", []Export{wide, narrow}, "o.s.*", false, true},
		{"* a private pattern covers it", []Export{wide, narrow}, "o.s.x", false, true},
		{"* a public pattern in a private one", []Export{{Subject: "o.s.*"}, {Subject: "o.>", Accounts: b}}, "o.s.x", true, true},
		{"one subject, private and public", []Export{{Subject: "o.s", Accounts: b}, {Subject: "o.s"}}, "o.s", false, true},
		{"one subject, for two accounts", []Export{{Subject: "o.s", Accounts: []string{"C"}}, {Subject: "o.s", Accounts: b}}, "o.s", true, true},
		{"a private part of what is imported", []Export{wide, {Subject: "o.s", Accounts: b}}, "o.*", true, true},
		{"* two patterns of which neither is narrower", []Export{{Subject: "o.*.x"}, narrow}, "o.s.x", false, true},
		{"another kind", []Export{{Service: true, Subject: "o.s"}}, "o.s", false, false},
		{"a token is needed", []Export{wide, {Subject: "o.s", TokenRequired: true}}, "o.s", true, true},
	} {
		for range 2 {
			a := &Account{Exports: c.exports}
			for account, want := range map[string]bool{"C": c.c, "B": c.b} {
				e := ExportFinder{}.Export(a, false, account, c.subject)
				if (e != nil) != want || e != nil && c.name == "a token is needed" && !e.TokenRequired {
					t.Errorf("%s, %s: got %+v", c.name, account, e)
				}
			}
			slices.Reverse(c.exports)
		}
	}
}

// Checking imports costs in proportion to their number, also if the exporter has imports itself.
func TestCostOfManyImports(t *testing.T) {
	cost := func(n int) float64 {
		accounts := []Account{{Name: "A"}, {Name: "B"}, {Name: "C"}}
		for i := range 2 * n {
			to, from, s := &accounts[i%2], &accounts[i%2+1], fmt.Sprint("service.", i/2)
			from.Exports = append(from.Exports, Export{Service: true, Subject: s})
			to.Imports = append(to.Imports, Import{Service: true, Account: from.Name, Subject: s, To: s})
		}
		v := validator{cfg: &Config{Accounts: accounts}}
		allocs := testing.AllocsPerRun(1, v.imports)
		if len(v.faults) > 0 {
			t.Fatal(v.faults)
		}
		return allocs
	}
	if few, many := cost(50), cost(500); many > 15*few {
		t.Errorf("%v allocations for 50 imports, and %v for 500", few, many)
	}
}
