package syntax

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"
)

// Pos is a place in a configuration file. Line and Col count from 1; a zero Pos
// stands for values from elsewhere, such as a flag.
type Pos struct {
	File      string
	Line, Col int
}

func (p Pos) String() string {
	if p.Line == 0 {
		return p.File
	}
	return p.File + ":" + strconv.Itoa(p.Line)
}

// Kind is the type of a value.
type Kind uint8

const (
	KindString Kind = iota
	KindInt
	KindFloat
	KindBool
	KindList
	KindBlock
)

func (k Kind) String() string {
	return [...]string{"a string", "an integer", "a float", "a boolean", "a list", "a block"}[k]
}

// Value is one node of the parsed text.
type Value struct {
	Pos  Pos
	Kind Kind
	// Text is the string for KindString, and the source text for numbers and booleans.
	Text   string
	Int    int64
	Float  float64
	Bool   bool
	List   []*Value
	Fields *Block
	// Null says that the string is the word null without quotes.
	Null bool

	// Variable is the name of the environment variable that the value came from, if any.
	Variable string
	// secret is shared by all uses of one variable; see IsSecret.
	secret *bool
}

// IsOff says whether the value switches a feature off.
func (v *Value) IsOff() bool {
	return v.Kind == KindBool && !v.Bool || v.Kind == KindInt && v.Int == 0
}

// Field is one `key value` of a block.
type Field struct {
	Key   string
	Pos   Pos
	Value *Value
	// After is the key of an unquoted secret earlier on the same line. This field's key may be a
	// part of that secret.
	After string
	// Quoted says that the key is in quotes, as in JSON.
	Quoted bool
	// Used says that a variable referred to this field. Such a field may have any
	// name.
	Used bool
	// Replaced is the earlier field of the block with the same key, or nil.
	Replaced *Field
}

// Block holds the fields of a `{ … }` or of a whole file. A key that is given
// again replaces the earlier one.
type Block struct {
	Fields []*Field
	// EmptyFile is the path of an included file that has only white space, or "".
	EmptyFile string
	// KeylessFile is the path of an included file that has no keys, or "". It may have comments.
	KeylessFile string
	keys        map[string]bool // the keys of Fields, if there are many
}

// manyFields is the number of fields from which a block keeps a set of their keys.
const manyFields = 32

func (b *Block) find(key string) *Field {
	for _, f := range b.Fields {
		if f.Key == key {
			return f
		}
	}
	return nil
}

// put appends a field, and removes an earlier field with the same key.
func (b *Block) put(f *Field) {
	if len(b.Fields) < manyFields || b.keys[f.Key] {
		f.Replaced = b.find(f.Key)
		b.Fields = slices.DeleteFunc(b.Fields, func(old *Field) bool { return old.Key == f.Key })
	}
	b.Fields = append(b.Fields, f)
	switch {
	case b.keys != nil:
		b.keys[f.Key] = true
	case len(b.Fields) == manyFields:
		b.keys = make(map[string]bool, 2*manyFields)
		for _, f := range b.Fields {
			b.keys[f.Key] = true
		}
	}
}

// Digest returns a hash of the block's meaning. Comments, the order of keys and the spelling of
// values do not change it.
func (b *Block) Digest() string {
	var sb strings.Builder
	b.canonical(&sb)
	return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(sb.String())))
}

func (b *Block) canonical(sb *strings.Builder) {
	sorted := append([]*Field(nil), b.Fields...)
	sort.Slice(sorted, func(i, j int) bool { return sorted[i].Key < sorted[j].Key })
	sb.WriteByte('{')
	for _, f := range sorted {
		sb.WriteString(strconv.Quote(f.Key))
		sb.WriteByte(':')
		f.Value.canonical(sb)
		sb.WriteByte(',')
	}
	sb.WriteByte('}')
}

func (v *Value) canonical(sb *strings.Builder) {
	switch v.Kind {
	case KindString:
		sb.WriteString(strconv.Quote(v.Text))
	case KindInt:
		sb.WriteString(strconv.FormatInt(v.Int, 10))
	case KindFloat:
		sb.WriteString(strconv.FormatFloat(v.Float, 'g', -1, 64))
	case KindBool:
		sb.WriteString(strconv.FormatBool(v.Bool))
	case KindList:
		sb.WriteByte('[')
		for _, e := range v.List {
			e.canonical(sb)
			sb.WriteByte(',')
		}
		sb.WriteByte(']')
	case KindBlock:
		v.Fields.canonical(sb)
	}
}
