package config

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"weir/internal/config/syntax"
	"weir/internal/protocol/api"
)

// The blocks of streams and consumers are documents of the JetStream API. Their keys are the JSON
// names of the API's types, and are not in options.csv, so a new field of the API is a key at once.

// readDocument is readFields for a block that may include the JSON of an info request. Of that JSON
// only the key config counts, and the block's own keys replace those in it.
func readDocument(d *decoder, f *field, into any, others map[string]func(*field)) {
	own := f.Value.Fields.Fields
	if i := slices.IndexFunc(own, func(f *field) bool { return f.Key == "config" }); i >= 0 {
		if d.is(own[i], syntax.KindBlock) {
			readFields(d, &field{Key: f.Key, Value: own[i].Value}, into, others)
		}
		included, ofConfig := own[i], jsonFields(reflect.TypeOf(into).Elem())
		delete(ofConfig, "mirror") // beside config, these two keys describe the progress
		delete(ofConfig, "sources")
		own = slices.DeleteFunc(slices.Clone(own), func(f *field) bool {
			isSetting := (ofConfig[f.Key] != nil || others[f.Key] != nil) && !isStateOfGroups(f)
			return f == included || f.Quoted && f.Pos.File == included.Pos.File && !isSetting
		})
	}
	readFields(d, &field{Key: f.Key, Value: &value{Kind: syntax.KindBlock, Fields: &block{Fields: own}}}, into, others)
}

// isStateOfGroups tells the state of a consumer's priority groups from the setting of the same
// name, which is a list of strings.
func isStateOfGroups(f *field) bool {
	return f.Key == "priority_groups" && len(f.Value.List) > 0 && f.Value.List[0].Kind == syntax.KindBlock
}

// emptyInclude returns an error if a document has no settings but those of an empty file. A failed
// command whose output was redirected leaves such a file, and its author did not ask for the
// defaults. Beside other settings, the file is a place for additions, and only gets a warning.
func emptyInclude(d *decoder, f *field) error {
	file, hasSettings := f.Value.Fields.EmptyFile, false
	for _, k := range f.Value.Fields.Fields {
		if k.Key == "config" && k.Value.Kind == syntax.KindBlock {
			file, hasSettings = cmp.Or(file, k.Value.Fields.EmptyFile), hasSettings || len(k.Value.Fields.Fields) > 0
		} else if !strings.EqualFold(k.Key, "consumers") {
			hasSettings = true
		}
	}
	if file != "" && !hasSettings {
		return fmt.Errorf("the included file %s is empty", file)
	} else if file != "" {
		d.warn(f, "includes the file %s, which is empty", file)
	}
	return nil
}

// readFields reads a block into the struct that into points to. others reads further keys.
func readFields(d *decoder, f *field, into any, others map[string]func(*field)) {
	to := reflect.ValueOf(into).Elem()
	fields := jsonFields(to.Type())
	for _, k := range f.Value.Fields.Fields {
		switch key := strings.ToLower(k.Key); {
		case k.Used && k.Key != key: // a variable, such as REPLICAS
		case k.Value.Null && (others[key] != nil || fields[key] != nil): // not set
		case others[key] != nil:
			others[key](k)
		case fields[key] != nil:
			faults := len(d.faults)
			readValue(d, k, to.FieldByIndex(fields[key]))
			d.explainVariables(k, faults)
		case !k.Used:
			hint := Closest(slices.Concat(slices.Sorted(maps.Keys(fields)), slices.Sorted(maps.Keys(others))), key)
			if meant := keysOfFlags[strings.ReplaceAll(key, "-", "_")]; fields[meant] != nil {
				hint = meant
			}
			if hint != "" {
				hint = "; did you mean " + hint + "?"
			}
			d.faults.Addf(k.Pos, "unknown key %q in block %s%s", k.Key, f.Key, hint)
		}
	}
}

// jsonFields returns the indexes of a struct's fields by their names in JSON.
func jsonFields(t reflect.Type) map[string][]int {
	fields := map[string][]int{}
	for _, f := range reflect.VisibleFields(t) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" && name != "-" {
			fields[name] = f.Index
		}
	}
	return fields
}

// apiReaders read the types for which the kind of a value does not say enough.
var apiReaders = map[reflect.Type]reader{
	reflect.TypeFor[time.Duration]():      into(readAPIDuration),
	reflect.TypeFor[time.Time]():          into(readTime),
	reflect.TypeFor[map[string]string]():  into(readAPIMetadata),
	reflect.TypeFor[api.Retention]():      into(keyword(api.LimitsRetention, api.InterestRetention, api.WorkQueueRetention)),
	reflect.TypeFor[api.Discard]():        into(keyword(api.DiscardOld, api.DiscardNew)),
	reflect.TypeFor[api.Storage]():        into(keyword(api.FileStorage, api.MemoryStorage)),
	reflect.TypeFor[api.Compression]():    into(keyword(api.NoCompression, api.S2Compression)),
	reflect.TypeFor[api.AckPolicy]():      into(keyword(api.AckExplicit, api.AckAll, api.AckNone, api.AckFlowControl)),
	reflect.TypeFor[api.ReplayPolicy]():   into(keyword(api.ReplayInstant, api.ReplayOriginal)),
	reflect.TypeFor[api.PriorityPolicy](): into(keyword(api.PriorityNone, api.PriorityOverflow, api.PriorityPinned, api.PriorityPrioritized)),
	reflect.TypeFor[api.DeliverPolicy](): into(keyword(api.DeliverAll, api.DeliverLast, api.DeliverNew,
		api.DeliverByStartSequence, api.DeliverByStartTime, api.DeliverLastPerSubject)),
}

func readValue(d *decoder, f *field, to reflect.Value) {
	switch kind := to.Kind(); {
	case f.Quoted && f.Value.Text == "null" && (kind == reflect.Pointer || kind == reflect.Slice || kind == reflect.Map):
	case spelling(f, to.Type()) != "":
		d.fault(f, "cannot be %s; write %s", f.Value.Text, spelling(f, to.Type()))
	case apiReaders[to.Type()] != nil:
		apiReaders[to.Type()](d, f, to)
	case kind == reflect.Pointer:
		to.Set(reflect.New(to.Type().Elem()))
		readValue(d, f, to.Elem())
	case kind == reflect.Struct:
		if d.is(f, syntax.KindBlock) {
			readFields(d, f, to.Addr().Interface(), nil)
		}
	case kind == reflect.Slice:
		items := f.Value.List
		if f.Value.Kind != syntax.KindList {
			items = []*value{f.Value}
		}
		items = slices.DeleteFunc(slices.Clone(items), func(v *value) bool { return v.Null })
		to.Set(reflect.MakeSlice(to.Type(), len(items), len(items)))
		for i, item := range items {
			readValue(d, &field{Key: f.Key, Pos: item.Pos, Value: item, Quoted: f.Quoted}, to.Index(i))
		}
	case kind == reflect.Bool:
		to.SetBool(d.is(f, syntax.KindBool) && f.Value.Bool)
	case kind == reflect.String:
		text, _ := readString(d, f)
		warnOfCommas(d, f)
		to.SetString(text)
	default:
		readNumber(d, f, to)
	}
}

func readNumber(d *decoder, f *field, to reflect.Value) {
	key := strings.ToLower(f.Key)
	n, ok := f.Value.Int, false
	if strings.HasSuffix(key, "_bytes") || strings.HasSuffix(key, "_size") {
		n, ok = readSize(d, f)
	} else {
		ok = d.is(f, syntax.KindInt)
	}
	switch {
	case !ok:
	case to.CanInt() && !to.OverflowInt(n):
		to.SetInt(n)
	case to.CanUint() && n >= 0:
		to.SetUint(uint64(n))
	default:
		d.fault(f, "is out of range: %d", n)
	}
}

// readAPIDuration reads a duration. A number counts in nanoseconds only in JSON, which has its keys
// in quotes. Otherwise a max_age that was meant in seconds would delete messages at once.
func readAPIDuration(d *decoder, f *field) (time.Duration, bool) {
	const century = 100 * 365 * 24 * time.Hour
	v := f.Value
	if f.Quoted && v.Kind == syntax.KindString && isDigits(v.Text) && v.Text != "0" {
		d.fault(f, "has no unit; add one, or remove the quotes around a number of nanoseconds")
		return 0, false
	}
	if v.Kind == syntax.KindInt && isDigits(v.Text) && (f.Quoted || v.Int == 0) {
		t := time.Duration(v.Int)
		if t > 0 && (t < time.Millisecond || t < time.Minute && t%time.Second != 0 && strings.EqualFold(f.Key, "max_age")) {
			d.warn(f, "is %d nanoseconds, because the key is in quotes; otherwise write \"%sms\" or \"%ss\"", v.Int, v.Text, v.Text)
		}
		return t, true
	}
	t, ok := readInterval(d, f)
	if ok && t > century && v.Kind == syntax.KindInt {
		d.warn(f, "is %d years; for nanoseconds write \"%sns\"", t/(century/100), v.Text)
	}
	return t, ok
}

func readTime(d *decoder, f *field) (time.Time, bool) {
	t, err := time.Parse(time.RFC3339, f.Value.Text)
	if err != nil {
		d.fault(f, "must be a time such as \"2030-01-31T12:00:00Z\", not %s", syntax.Describe(f.Value))
	}
	return t.UTC(), err == nil
}

// readAPIMetadata takes numbers and booleans as they are written, because the API has only strings.
// It leaves out the keys that servers add to their answers.
func readAPIMetadata(d *decoder, f *field) (map[string]string, bool) {
	if !d.is(f, syntax.KindBlock) {
		return nil, false
	}
	metadata := map[string]string{}
	for _, m := range f.Value.Fields.Fields {
		if m.Value.Kind == syntax.KindList || m.Value.Kind == syntax.KindBlock {
			d.fault(m, "must be a string, not %s", syntax.Describe(m.Value))
		}
		if !m.Value.Null && !strings.HasPrefix(m.Key, "weir.status.") {
			metadata[m.Key] = m.Value.Text
		}
	}
	return api.ClientMetadata(metadata), true
}
