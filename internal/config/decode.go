package config

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/config/syntax"
	"weir/internal/protocol/subject"
)

// decoder turns fields into a Config. It continues after a fault, so that all are
// reported at once.
type decoder struct {
	faults   Errors
	warnings Errors
	cfg      *Config
	account  string // the account whose block is being read, or empty
	// uncertified holds the warnings about tls blocks without a certificate. They are withdrawn if
	// UseTLS provides one.
	uncertified map[*TLS]syntax.Fault
}

// accounts returns the accounts that functions in a subject stand for.
func (d *decoder) accounts(exporter string) subject.Accounts {
	return subject.Accounts{Own: cmp.Or(d.account, GlobalAccount), Exporter: exporter}
}

// expand replaces the functions in subjects that stand for accounts. It reports whether all
// functions are available in this place.
func (d *decoder) expand(pos Pos, exporter string, subjects ...*string) bool {
	for _, s := range subjects {
		expanded, err := d.accounts(exporter).Expand(*s)
		if err != nil {
			d.faults.Addf(pos, "%q: %v", *s, err)
			return false
		}
		*s = expanded
	}
	return true
}

// schema defines how the keys of one kind of block are read. Keys are canonical; options.csv lists
// their aliases. A key that is in options.csv but not in the schema is reported as not supported
// yet.
type schema[T any] struct {
	block string // as in options.csv
	keys  map[string]handler[T]
}

// unsupported holds the reasons why some keys are not supported, by block and key.
var unsupported = map[string]string{
	blockJetStream + " tpm": ": a key is not read from a TPM; give it with \"key\", as in key: $JS_KEY",
	// These keys are supported for clients, but not for other servers.
	blockAuthorization + " token":               " here; use user and password",
	blockAuthorization + " users":               " here; use one user and password",
	blockAuthorization + " default_permissions": " here; cluster.permissions says what servers exchange",
}

// handler puts the value of a field into t.
type handler[T any] func(d *decoder, f *field, t *T)

func (s schema[T]) decode(d *decoder, b *block, t *T) {
	d.decode(s.block, b, reflect.ValueOf(t).Elem(), func(name string) func(*decoder, *field) {
		handle := s.keys[name]
		if handle == nil {
			return nil
		}
		return func(d *decoder, f *field) { handle(d, f, t) }
	})
}

// decode decodes the fields of a block into a struct. handler returns the function that decodes a
// key, nil if it is not supported.
func (d *decoder) decode(kind string, b *block, into reflect.Value, handler func(name string) func(*decoder, *field)) {
	for _, f := range b.Fields {
		name, known := canonicalNames[kind][strings.ToLower(f.Key)]
		handle := handler(name)
		switch {
		case known && handle != nil:
			d.decodeField(kind+" "+name, f, into, handle)
		case known && f.Value.IsOff():
			// Switching off an unsupported feature is no error.
		case known:
			d.faults.Addf(f.Pos, "key %q is not supported%s", f.Key, cmp.Or(unsupported[kind+" "+name], " yet"))
		case f.Used:
		case f.After != "":
			d.faults.Addf(f.Pos, "%s is an unknown key", f.Name(false))
		case kind == blockTop && d.isSpareSecret(f):
		case kind == blockTop:
			d.faults.Addf(f.Pos, "unknown key %q%s", f.Key, hintFor(kind, f.Key))
		default:
			d.faults.Addf(f.Pos, "unknown key %q in block %s%s", f.Key, kind, hintFor(kind, f.Key))
		}
	}
}

// isSpareSecret reports whether a field is a variable for a secret in an included file. Several
// configurations may share such a file, and each uses only some of its variables.
func (d *decoder) isSpareSecret(f *field) bool {
	isVariable := f.Key == strings.ToUpper(f.Key) && strings.Contains(f.Key, "_")
	return isVariable && syntax.IsSecretName(f.Key) && f.Pos.File != d.cfg.File
}

// decodeField decodes a field that has the name of an option. An upper-case field that is referred
// to as a variable is treated only as a variable if its value does not fit the option.
func (d *decoder) decodeField(option string, f *field, into reflect.Value, handle func(*decoder, *field)) {
	if f.Used && f.Key == strings.ToUpper(f.Key) {
		trial, before := decoder{cfg: d.cfg}, reflect.New(into.Type()).Elem()
		before.Set(into)
		handle(&trial, f)
		into.Set(before)
		if len(trial.faults) > 0 {
			return
		}
	}
	d.cfg.keyPos[option] = f.Pos
	if f.Value.IsSecret() {
		d.cfg.secretKeys[option] = true
	}
	faults := len(d.faults)
	handle(d, f)
	d.explainVariables(f, faults)
}

func (d *decoder) fault(f *field, format string, args ...any) {
	d.faults.Addf(f.Value.Pos, "key %q "+format, messageArgs(f, args)...)
}

// messageArgs returns the arguments of a message about a field: its key, and args with secrets
// hidden.
func messageArgs(f *field, args []any) []any {
	safe := []any{f.Key}
	for _, arg := range args {
		safe = append(safe, syntax.Conceal(f.Value, arg))
	}
	return safe
}

func (d *decoder) warn(f *field, format string, args ...any) {
	var one Errors
	one.Addf(f.Value.Pos, "key %q "+format, messageArgs(f, args)...)
	d.warnings = append(d.warnings, one...)
}

// is reports a fault unless f's value is of kind k.
func (d *decoder) is(f *field, k syntax.Kind) bool {
	if f.Value.Kind != k {
		d.fault(f, "must be %s, not %s%s", k, syntax.Describe(f.Value), quotesAdvice(f.Value, k))
		return false
	}
	return true
}

// quotesAdvice says how a number or a boolean becomes the string that is wanted, or the other way
// round.
func quotesAdvice(v *value, want syntax.Kind) syntax.Description {
	switch {
	case want == syntax.KindInt && v.Kind == syntax.KindString && isDigits(strings.TrimPrefix(v.Text, "-")),
		want == syntax.KindBool && v.Kind == syntax.KindString && slices.Contains([]string{"true", "false"}, strings.ToLower(v.Text)):
		return "; remove the quotes"
	case want != syntax.KindString || v.Kind == syntax.KindList || v.Kind == syntax.KindBlock:
		return ""
	case v.Variable == "":
		return "; put it in quotes"
	}
	return syntax.Description("; put quotes into the variable, as in " + v.Variable + `='"…"'`)
}

// put makes a handler that reads a value of type V and stores it in the field that at returns.
func put[T, V any](read func(*decoder, *field) (V, bool), at func(*T) *V) handler[T] {
	return func(d *decoder, f *field, t *T) {
		if v, ok := read(d, f); ok {
			*at(t) = v
		}
	}
}

// noEffect makes a handler for a key that is checked but has no effect, and warns of that. The
// comment of the block's type gives the reason.
func noEffect[T, V any](read func(*decoder, *field) (V, bool)) handler[T] {
	return func(d *decoder, f *field, _ *T) {
		if _, ok := read(d, f); ok {
			d.warn(f, "has no effect")
		}
	}
}

// onlyShown makes a handler for a key whose value is at most shown in monitoring, and changes
// nothing else. The warning says which behaviour applies instead.
func onlyShown[T any](put handler[T], instead string) handler[T] {
	return func(d *decoder, f *field, t *T) {
		faults := len(d.faults)
		put(d, f, t)
		if len(d.faults) == faults {
			d.warn(f, "has no effect: %s", instead)
		}
	}
}

// checked returns a reader that reports a fault unless the value is valid. fault is a format with
// one verb, for the value.
func checked[V any](read func(*decoder, *field) (V, bool), valid func(V) bool, fault string) func(*decoder, *field) (V, bool) {
	return func(d *decoder, f *field) (v V, ok bool) {
		if v, ok = read(d, f); ok && !valid(v) {
			d.fault(f, fault, v)
			return *new(V), false
		}
		return v, ok
	}
}

func readString(d *decoder, f *field) (string, bool) {
	return f.Value.Text, d.is(f, syntax.KindString)
}

var readName = checked(readString, func(s string) bool { return !strings.ContainsAny(s, " \t\r\n") }, "must not contain spaces, as %q does")

// keyword returns a reader for a value that must be one of the given words, in any case.
func keyword[S ~string](words ...S) func(*decoder, *field) (S, bool) {
	return func(d *decoder, f *field) (S, bool) {
		text, ok := readString(d, f)
		word := S(strings.ToLower(text))
		if ok && !slices.Contains(words, word) {
			last := len(words) - 1
			others := strings.ReplaceAll(strings.Trim(fmt.Sprint(words[:last]), "[]"), " ", ", ")
			d.fault(f, "must be %s or %s, not %q", syntax.Description(others), syntax.Description(words[last]), text)
			return "", false
		}
		return word, ok
	}
}

func readBool(d *decoder, f *field) (bool, bool) {
	return f.Value.Bool, d.is(f, syntax.KindBool)
}

func readInt(d *decoder, f *field) (int, bool) {
	return int(f.Value.Int), d.is(f, syntax.KindInt)
}

var readCount = checked(readInt, func(n int) bool { return n >= 0 }, "must not be negative, as %d is")

// readLimit reads a limit. No limit is -1 in the text, and 0 in the Config.
func readLimit(d *decoder, f *field) (int, bool) {
	n, ok := checked(readInt, func(n int) bool { return n >= -1 }, "must be at least -1, which %d is not")(d, f)
	return max(n, 0), ok
}

// readSize reads bytes: an integer, or a string such as "10GB".
func readSize(d *decoder, f *field) (int64, bool) {
	switch f.Value.Kind {
	case syntax.KindInt:
		return f.Value.Int, true
	case syntax.KindString:
		if n, ok, err := syntax.ParseSize(f.Value.Text); ok && err == nil {
			return n, true
		}
	}
	d.fault(f, "must be a size such as 64MB, not %s", syntax.Describe(f.Value))
	return 0, false
}

// readStoreSize reads a server's limit for streams. For these, nats-server takes "1G" in quotes as
// a power of 1024, and 1G without quotes as a power of 1000.
func readStoreSize(d *decoder, f *field) (int64, bool) {
	if n, ok, _ := syntax.ParseSize(f.Value.Text + "B"); ok && f.Value.Kind == syntax.KindString {
		return n, true
	}
	return readSize(d, f)
}

// readByteCount reads the size of a buffer.
func readByteCount(d *decoder, f *field) (int, bool) {
	n, ok := checked(readSize, func(n int64) bool { return n >= 0 && n < 1<<31 }, "must be from 0 to 2147483647 bytes, which %d is not")(d, f)
	return int(min(max(n, math.MinInt), math.MaxInt)), ok
}

// readPayload reads the maximum size of messages. A larger value than maxPayload is only a warning,
// because nats-server accepts more than its manual allows.
func readPayload(d *decoder, f *field) (int, bool) {
	n, ok := readByteCount(d, f)
	if ok && n > maxPayload {
		d.warn(f, "is too large: messages may have up to 64MB")
	}
	return min(n, maxPayload), ok
}

// upTo returns the reader of an integer from 0 to high.
func upTo(high int) func(*decoder, *field) (int, bool) {
	return checked(readInt, func(n int) bool { return n >= 0 && n <= high }, fmt.Sprintf("must be from 0 to %d, which %%d is not", high))
}

var readPort = checked(readInt, func(n int) bool { return n >= -1 && n <= 65535 }, "must be a port from -1 to 65535, which %d is not")

// readDuration reads a string such as "2m30s". A bare number is seconds, with a
// warning; one with a size suffix is refused, since `2m` without quotes is the
// number 2000000.
func readDuration(d *decoder, f *field) (time.Duration, bool) {
	v, ok := readSeconds(d, f)
	if ok && f.Value.Kind != syntax.KindString {
		d.warn(f, "should have a unit, as in \"%ss\"", f.Value.Text)
	}
	return v, ok
}

// readSeconds is readDuration for keys where a bare number is usual.
func readSeconds(d *decoder, f *field) (time.Duration, bool) {
	switch v := f.Value; {
	case v.Kind == syntax.KindString:
		t, err := base.ParseDuration(v.Text)
		if err == nil {
			return t, true
		}
		if isDigits(v.Text) {
			d.fault(f, "has no unit; for seconds write \"%ss\"", v.Text)
			return 0, false
		}
	case v.Kind == syntax.KindInt && isDigits(v.Text):
		if v.Int <= int64(1<<63-1)/int64(time.Second) {
			return time.Duration(v.Int) * time.Second, true
		}
	case v.Kind == syntax.KindInt:
		d.fault(f, "is the number %d; put it in quotes, as in %q, to mean a duration", v.Int, v.Text)
		return 0, false
	case v.Kind == syntax.KindFloat && v.Float >= 0 && v.Float < 1e9:
		return time.Duration(v.Float * float64(time.Second)), true
	}
	d.fault(f, "must be a duration such as \"2m\", not %s", syntax.Describe(f.Value))
	return 0, false
}

var readInterval = notNegative(readDuration)

func notNegative(read func(*decoder, *field) (time.Duration, bool)) func(*decoder, *field) (time.Duration, bool) {
	return func(d *decoder, f *field) (time.Duration, bool) {
		v, ok := read(d, f)
		if ok && v < 0 {
			d.fault(f, "must not be negative")
			return 0, false
		}
		return v, ok
	}
}

func isDigits(s string) bool {
	return s != "" && strings.Trim(s, "0123456789") == ""
}

// readStrings reads a string or a list of strings.
func readStrings(d *decoder, f *field) ([]string, bool) {
	if f.Value.Kind == syntax.KindString {
		return []string{f.Value.Text}, true
	}
	if f.Value.Kind != syntax.KindList {
		d.fault(f, "must be a string or a list of strings, not %s", syntax.Describe(f.Value))
		return nil, false
	}
	all := make([]string, 0, len(f.Value.List))
	ok := true
	for _, v := range f.Value.List {
		if v.Kind != syntax.KindString {
			d.faults.Addf(v.Pos, "key %q must be a list of strings, not of %s", f.Key, syntax.Describe(v))
			ok = false
			continue
		}
		all = append(all, v.Text)
	}
	return all, ok
}

// readBlocks reads a list of blocks, each through one call of decode.
func readBlocks(d *decoder, f *field, decode func(*value)) {
	if !d.is(f, syntax.KindList) {
		return
	}
	for _, v := range f.Value.List {
		if v.Kind != syntax.KindBlock {
			d.faults.Addf(v.Pos, "key %q must be a list of blocks, not of %s", f.Key, syntax.Describe(v))
			continue
		}
		decode(v)
	}
}
