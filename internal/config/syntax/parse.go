// Package syntax parses the language of configuration files. [Parse] returns blocks of keys and
// values with their positions. The package knows no particular key, except for which names belong
// to secrets.
package syntax

import (
	"fmt"
	"path/filepath"
	"strings"
)

// parser turns text into blocks. It stops at the first syntax error, because the text behind one
// cannot be read reliably.
//
// The language: a file is a list of fields, or one JSON object. A field is a key,
// an optional ':' or '=', and a value, and ends with a new line, ',' or ';'. A
// value is a block `{ … }`, a list `[ … ]`, a string in double quotes with
// escapes, one in single quotes without, lines of text between `(` and a line
// that is only `)`, or a bare word: an integer with or without a size suffix, a
// float, a boolean, a variable `$NAME`, or else a string. Comments start with
// '#' or '//' where a key or a value could start. `include FILE` in place of a
// field puts the fields of that file there.
type parser struct {
	*scanner
	source Source
	// scopes are the open blocks, innermost last; variables are looked up there.
	scopes []*Block
	// bareSecret is the last field whose value is an unquoted secret.
	bareSecret Field
	// environment holds the secret mark of each environment variable that was looked up.
	environment map[string]*bool
	// depth counts open blocks, lists, included files and variables.
	depth int
	// includes counts the files that were included so far.
	includes int
	// numFields counts the fields that were read so far.
	numFields int
}

// Source provides files and environment variables.
type Source struct {
	ReadFile  func(path string) ([]byte, error)
	LookupEnv func(name string) (string, bool)
}

// maxDepth bounds nesting, so that files that include each other cause an error.
const maxDepth = 64

// maxIncludes bounds how often files are included. Thirty files that each include the next one
// twice would otherwise be read a billion times.
const maxIncludes = 100_000

// Parse parses a whole file.
func Parse(src Source, name, text string) (*Block, error) {
	root := &Block{}
	p := &parser{scanner: newScanner(name, text), source: src, scopes: []*Block{root}, environment: map[string]*bool{}}
	return root, p.wholeFile()
}

// syntaxError returns a syntax error at pos.
func syntaxError(pos Pos, format string, args ...any) error {
	return Errors{{pos, fmt.Sprintf(format, args...)}}
}

func (p *parser) enter(pos Pos) error {
	p.depth++
	if p.depth > maxDepth {
		return syntaxError(pos, "nested deeper than %d levels", maxDepth)
	}
	return nil
}

func (p *parser) leave() { p.depth-- }

// wholeFile parses all of the scanner's text into the innermost scope.
func (p *parser) wholeFile() error {
	if err := p.checkEncoding(); err != nil {
		return err
	}
	p.skipVoid("")
	for p.peek() == '{' {
		open := p.pos()
		p.next()
		if err := p.fields(open, true); err != nil {
			return err
		}
		p.skipVoid(",;")
	}
	return p.fields(Pos{}, false)
}

// fields parses fields into the innermost scope, up to the end of the file or,
// if braced, to the closing brace of the block that was opened at open.
func (p *parser) fields(open Pos, braced bool) error {
	for {
		p.skipVoid(",;")
		switch {
		case p.done() && braced:
			return syntaxError(p.pos(), "the block opened on line %d is not closed", open.Line)
		case p.done():
			return nil
		case p.peek() == '}' && braced:
			p.next()
			return nil
		case p.peek() == '}':
			return syntaxError(p.pos(), "'}' without a block to close")
		}
		if err := p.field(); err != nil {
			return err
		}
	}
}

func (p *parser) field() error {
	pos := p.pos()
	quoted := p.peek() == '"' || p.peek() == '\''
	key, err := p.key()
	if err != nil {
		return err
	}
	p.skipBlanks()
	separated := p.peek() == ':' || p.peek() == '='
	if separated {
		p.next()
		p.skipBlanks()
	}
	if strings.EqualFold(key, "include") && !quoted && !separated {
		return p.include(pos)
	}
	if !separated {
		p.skipToBrace()
	}
	f := &Field{Key: key, Pos: pos, Quoted: quoted, After: p.secretBefore(pos)}
	if p.done() || p.peek() == '\n' || p.atComment() {
		return syntaxError(pos, "%s has no value", f.Name(p.secret))
	}
	text := p.scanner
	defer func(was bool) { text.secret = was }(text.secret)
	text.secret = text.secret || IsSecretName(key)
	bare := strings.IndexByte("\"'([{", p.peek()) < 0
	f.Value, err = p.value()
	if err != nil {
		return err
	}
	if IsSecretName(key) || holdsUsers(key) {
		f.Value.markSecret()
	}
	if IsSecretName(key) && bare {
		p.bareSecret = *f
	}
	p.scopes[len(p.scopes)-1].put(f)
	p.numFields++
	return p.fieldEnd(key)
}

// secretBefore returns the key of an unquoted secret that precedes pos on the same line, or "".
func (p *parser) secretBefore(pos Pos) string {
	if before := p.bareSecret.Pos; before.File == pos.File && before.Line == pos.Line {
		return p.bareSecret.Key
	}
	return ""
}

// near is like scanner.near, but hides text that follows the name of a secret on the same line,
// because that text may be part of the secret.
func (p *parser) near() string {
	if !p.done() && p.peek() != '\n' && mentionsSecret(p.src[p.lineStart:p.off]) {
		return "more text"
	}
	return p.scanner.near()
}

// Name returns the key for error messages. It hides a key that follows an unquoted secret, which
// may be the rest of that secret.
func (f *Field) Name(secret bool) string {
	switch {
	case f.After != "":
		return fmt.Sprintf("what follows the value of %q, which needs quotes if that belongs to it,", f.After)
	case secret:
		return "a key"
	}
	return fmt.Sprintf("key %q", f.Key)
}

func (p *parser) key() (string, error) {
	pos := p.pos()
	switch p.peek() {
	case '"':
		return p.quoted()
	case '\'':
		return p.raw()
	}
	key := p.until(endsKey)
	if key == "" {
		return "", syntaxError(pos, "expected a key, found %s", p.near())
	}
	return key, checkBare(pos, key)
}

// skipToBrace passes line ends if a block starts after them.
func (p *parser) skipToBrace() {
	mark := *p.scanner
	p.skipVoid("")
	if p.peek() != '{' {
		*p.scanner = mark
	}
}

func (p *parser) fieldEnd(key string) error {
	number := p.off > 0 && p.src[p.off-1] >= '0' && p.src[p.off-1] <= '9'
	p.skipBlanks()
	switch c := p.peek(); {
	case p.done(), c == '\n', c == ',', c == ';', c == '}', p.atComment():
		return nil
	}
	advice := ""
	switch {
	case p.secret:
		advice = ": put the value in quotes"
	case number && strings.IndexByte("kKmMgGtTpPeE", p.peek()) >= 0:
		advice = ". Write sizes without a space, such as 10MB"
	}
	return syntaxError(p.pos(), "expected the end of the line, ',' or ';' after the value of %q, found %s%s", key, p.near(), advice)
}

// include parses another file into the innermost scope. Its path is relative to
// the file that includes it.
func (p *parser) include(pos Pos) error {
	p.skipBlanks()
	var name string
	var err error
	switch p.peek() {
	case '"':
		name, err = p.quoted()
	case '\'':
		name, err = p.raw()
	default:
		name = p.until(endsWord)
	}
	if err != nil {
		return err
	}
	if name == "" {
		return syntaxError(pos, "include without a file name")
	}
	if err := p.fieldEnd("include"); err != nil {
		return err
	}
	path := name
	if !filepath.IsAbs(path) {
		path = filepath.Join(filepath.Dir(p.scanner.file), path)
	}
	if err := p.enter(pos); err != nil {
		return err
	}
	defer p.leave()
	p.includes++
	if p.includes > maxIncludes {
		return syntaxError(pos, "files are included more than %d times", maxIncludes)
	}
	text, err := p.source.ReadFile(path)
	if err != nil {
		return syntaxError(pos, "include %q: %v", name, err)
	}
	if strings.Trim(string(text), " \t\r\n\ufeff") == "" {
		p.scopes[len(p.scopes)-1].EmptyFile = path
	}
	outer := p.scanner
	p.scanner = newScanner(path, string(text))
	defer func() { p.scanner = outer }()
	before := p.numFields
	if err := p.wholeFile(); err != nil {
		return err
	}
	if p.numFields == before {
		p.scopes[len(p.scopes)-1].KeylessFile = path
	}
	return nil
}

func (p *parser) value() (*Value, error) {
	pos := p.pos()
	if err := p.enter(pos); err != nil {
		return nil, err
	}
	defer p.leave()
	var text string
	var err error
	switch p.peek() {
	case '{':
		return p.block()
	case '[':
		return p.list()
	case '"':
		text, err = p.quoted()
	case '\'':
		text, err = p.raw()
	case '(':
		text, err = p.lines()
	default:
		return p.word()
	}
	return &Value{Pos: pos, Kind: KindString, Text: text}, err
}

func (p *parser) block() (*Value, error) {
	v := &Value{Pos: p.pos(), Kind: KindBlock, Fields: &Block{}}
	p.next()
	if p.peek() == '{' {
		return nil, syntaxError(v.Pos, "a value with {{…}} needs quotes")
	}
	p.scopes = append(p.scopes, v.Fields)
	defer func() { p.scopes = p.scopes[:len(p.scopes)-1] }()
	return v, p.fields(v.Pos, true)
}

func (p *parser) list() (*Value, error) {
	v := &Value{Pos: p.pos(), Kind: KindList}
	p.next()
	for {
		p.skipVoid(",")
		if p.done() {
			return nil, syntaxError(p.pos(), "the list opened on line %d is not closed", v.Pos.Line)
		}
		if p.accept(']') {
			return v, nil
		}
		e, err := p.value()
		if err != nil {
			return nil, err
		}
		v.List = append(v.List, e)
		p.skipBlanks()
		switch c := p.peek(); {
		case p.done(), c == '\n', c == ',', c == ']', p.atComment():
		default:
			return nil, syntaxError(p.pos(), "expected ',' or ']' in a list, found %s", p.near())
		}
	}
}
