package syntax

import (
	"regexp"
	"strings"
)

// variable looks name up in the open blocks, innermost first, and then in the
// environment.
func (p *parser) variable(pos Pos, name string) (*Value, error) {
	for i := len(p.scopes) - 1; i >= 0; i-- {
		if f := p.scopes[i].find(name); f != nil {
			f.Used = true
			if f.Value.secret == nil {
				f.Value.secret = new(bool)
			}
			v := *f.Value
			v.Pos = pos
			return &v, nil
		}
	}
	text, ok := p.source.LookupEnv(name)
	if !ok && name != "" && name[0] >= '0' && name[0] <= '9' {
		return nil, syntaxError(pos, "a value that starts with $ and a number needs quotes")
	}
	if !ok && strings.HasPrefix(name, "{") {
		return nil, syntaxError(pos, "a variable has no braces: write $NAME in place of ${NAME}")
	}
	if !ok {
		return nil, syntaxError(pos, "%s is neither set in the configuration before this line nor in the environment",
			p.variableName(name))
	}
	v, err := p.environmentValue(pos, name, text)
	if err != nil {
		return nil, err
	}
	if p.environment[name] == nil {
		p.environment[name] = new(bool)
	}
	v.Pos, v.Variable, v.secret = pos, name, p.environment[name]
	if IsSecretName(name) {
		v.markSecret()
	}
	return v, nil
}

// environmentValue parses text, the value of the named environment variable, like a value in a
// file.
func (p *parser) environmentValue(pos Pos, name, text string) (*Value, error) {
	if err := p.enter(pos); err != nil {
		return nil, err
	}
	defer p.leave()
	outer := p.scanner
	p.scanner = newScanner("$"+name, text)
	p.secret = outer.secret || IsSecretName(name)
	defer func() { p.scanner = outer }()
	p.skipBlanks()
	if p.done() {
		return &Value{Kind: KindString}, nil
	}
	v, err := p.value()
	if err != nil {
		return nil, syntaxError(pos, "the environment's %s: %v", name, err)
	}
	p.skipVoid("")
	if !p.done() {
		return nil, syntaxError(pos, `the environment's %s has text after its value: put quotes into it, as in %s='"…"', or the brackets of a list`, name, name)
	}
	return v, nil
}

// usualVariable matches the usual form of variable names. Other words that start with a '$' may be
// passwords.
var usualVariable = regexp.MustCompile(`^[A-Z][A-Z0-9]*(_[A-Z0-9]+)+$`)

// variableName names a variable for messages, unless it may be a secret without quotes.
func (p *parser) variableName(name string) string {
	usual := IsSecretName(name) || usualVariable.MatchString(name)
	if inVariable := strings.HasPrefix(p.file, "$"); p.secret && (inVariable || !usual) {
		return "a value that starts with '$' is a variable, or needs quotes; this one"
	}
	return "variable $" + name
}
