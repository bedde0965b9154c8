package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/hbollon/go-edlib"

	"weir/internal/config/syntax"
)

// foreignKeys maps keys that are common in files, but that no block of nats-server knows, to
// advice.
var foreignKeys = map[string]string{
	"streaming":     "NATS Streaming has ended, and JetStream takes its place",
	"log_level":     "use debug or trace",
	"loglevel":      "use debug or trace",
	"max_pings_out": "use ping_max",
	"sync_always":   "leave it out, as every message is synced before its ack",
}

// hintFor returns advice about an unknown key of a block. It
// starts with a semicolon, or is empty.
func hintFor(block, key string) string {
	key = strings.ToLower(key)
	if advice := foreignKeys[key]; advice != "" {
		return "; " + advice
	}
	if name := Closest(slices.Sorted(maps.Keys(canonicalNames[block])), key); name != "" {
		return "; did you mean " + name + "?"
	}
	var owners []string
	for _, other := range slices.Sorted(maps.Keys(canonicalNames)) {
		if canonicalNames[other][key] != "" {
			owners = append(owners, strings.TrimPrefix(other, "*."))
		}
	}
	slices.SortStableFunc(owners, func(a, b string) int { return len(a) - len(b) })
	switch {
	case len(owners) == 1 && owners[0] == blockTop:
		return "; it belongs outside of all blocks"
	case len(owners) == 1 || len(owners) == 2:
		return "; it belongs to " + strings.Join(owners, " or ")
	}
	return ""
}

// Closest returns the name that a key was probably meant to be, or "". Such a name begins with the
// whole key, or differs from it in at most one letter out of four. A swap of two neighbours counts
// as one.
func Closest(names []string, key string) (best string) {
	least := (len(key)+3)/4 + 1
	for _, name := range names {
		if strings.HasPrefix(name, key+"_") {
			return name
		}
		if n := edlib.OSADamerauLevenshteinDistance(name, key); n < least {
			best, least = name, n
		}
	}
	return best
}

// variableText matches a string that was meant as a variable but is not one, because it is quoted.
// Real names that begin with $, such as $SYS and $MQTT, are too short to match.
var variableText = regexp.MustCompile(`\$\{[A-Za-z_]|^\$[A-Z][A-Z0-9_]{4,}$`)

const notReplaced = "a variable stands for a whole value, without quotes and braces: write $NAME"

// explainVariables adds advice if the value of a field looks like a variable that was not replaced.
// faults is the number of faults before the field was read.
func (d *decoder) explainVariables(f *field, faults int) {
	meant := func(v *value) bool {
		return v.Kind == syntax.KindString && v.Variable == "" && variableText.MatchString(v.Text)
	}
	switch {
	case !meant(f.Value) && !slices.ContainsFunc(f.Value.List, meant):
	case len(d.faults) > faults:
		d.faults[len(d.faults)-1].Text += "; " + notReplaced
	default:
		d.warn(f, "is taken as it stands; %s", syntax.Description(notReplaced))
	}
}
