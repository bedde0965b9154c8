package config

import (
	"strconv"
	"strings"

	"weir/internal/protocol/subject"
)

// imports reports imports that no export allows, duplicate imports, and cycles of imports.
func (v *validator) imports() {
	before := len(v.faults)
	accounts := make(map[string]*Account, len(v.cfg.Accounts))
	for i := range v.cfg.Accounts {
		accounts[v.cfg.Accounts[i].Name] = &v.cfg.Accounts[i]
	}
	exports := ExportFinder{}
	for i := range v.cfg.Accounts {
		a := &v.cfg.Accounts[i]
		for _, e := range a.Exports {
			v.exportedTo(accounts, &e)
		}
		seen := map[importKey]bool{}
		for n := range a.Imports {
			in := &a.Imports[n]
			v.imported(a, in, accounts[in.Account], exports, seen)
		}
	}
	if len(v.faults) > before {
		return
	}
	w := &walker{accounts: accounts, state: map[*Import]walkState{}, imports: map[*Account]subject.Index[int]{}}
	for i := range v.cfg.Accounts {
		a := &v.cfg.Accounts[i]
		for n := range a.Imports {
			if in := &a.Imports[n]; w.cyclic(in) {
				v.faults.Addf(in.pos, "import of %q from account %q: it forms a cycle with other imports", in.Subject, in.Account)
			}
		}
	}
}

func (v *validator) exportedTo(accounts map[string]*Account, e *Export) {
	for _, name := range e.Accounts {
		if accounts[name] == nil {
			v.faults.Addf(e.pos, "export %q is for account %q, which is not in accounts", e.Subject, name)
		}
	}
}

func kindOf(service bool) string {
	if service {
		return "service"
	}
	return "stream"
}

// importKey is equal for two imports of an account that repeat each other.
type importKey struct {
	service       bool
	account, here string
	there         string // empty for a service
}

// imported checks an import of a from another account. seen has the earlier imports of a.
func (v *validator) imported(a *Account, in *Import, from *Account, exports ExportFinder, seen map[importKey]bool) {
	if from == nil {
		v.faults.Addf(in.pos, "import of %q from account %q, which is not in accounts", in.Subject, in.Account)
		return
	}
	m, err := in.Mapping()
	if err != nil {
		v.faults.Addf(in.pos, "import of %q from account %q: %v", in.Subject, in.Account, err)
		return
	}
	kind := kindOf(in.Service)
	if exports.Export(from, in.Service, a.Name, m.From()) == nil {
		v.faults.Addf(in.pos, "account %q does not export the %s %q to account %q", in.Account, kind, in.Subject, a.Name)
	}
	key := importKey{service: in.Service, account: in.Account, here: here(in)}
	if !in.Service {
		key.there = m.From()
	}
	if seen[key] {
		v.faults.Addf(in.pos, "account %q imports the %s %q of account %q twice", a.Name, kind, m.To(), in.Account)
	}
	seen[key] = true
}

// here returns the normalized subject of an import in the importing account. References to
// wildcards in their original order count as wildcards. References in another order make a
// different subject, which may be imported as well.
func here(in *Import) string {
	tokens := strings.Split(in.To, ".")
	wildcards := 0
	for i, token := range tokens {
		if token == "*" || token == "$"+strconv.Itoa(wildcards+1) {
			wildcards++
			tokens[i] = "*"
		}
	}
	return strings.Join(tokens, ".")
}

// walker follows imports from account to account.
type walker struct {
	accounts map[string]*Account
	state    map[*Import]walkState
	imports  map[*Account]subject.Index[int] // see importsOf
}

type walkState byte

const (
	walking walkState = iota + 1 // on the path that is being followed
	walked
)

// cyclic reports whether the path from an import leads back to an import on that path. Each cycle
// is reported once.
func (w *walker) cyclic(in *Import) bool {
	switch w.state[in] {
	case walking:
		return true
	case walked:
		return false
	}
	w.state[in] = walking
	defer func() { w.state[in] = walked }()
	m, err := in.Mapping()
	from := w.accounts[in.Account]
	if err != nil || from == nil {
		return false
	}
	for _, i := range overlapping(w.importsOf(from), m.From()) {
		if next := &from.Imports[i]; next.Service == in.Service && w.cyclic(next) {
			return true
		}
	}
	return false
}

// importsOf returns the positions of an account's imports, by their subjects in that account.
func (w *walker) importsOf(a *Account) subject.Index[int] {
	if w.imports[a] == nil {
		w.imports[a] = subject.NewIndex[int]()
		for i := range a.Imports {
			if m, err := a.Imports[i].Mapping(); err == nil {
				w.imports[a].Insert(m.To(), "", i)
			}
		}
	}
	return w.imports[a]
}
