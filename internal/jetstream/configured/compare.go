package configured

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
	"weir/internal/state/stream"
)

// keysOf returns the fields of a configuration that are set, by their names in JSON.
func keysOf(cfg any) map[string]any {
	keys := map[string]any{}
	for f, v := range reflect.ValueOf(cfg).Fields() {
		if isList := v.Kind() == reflect.Slice || v.Kind() == reflect.Map; !v.IsZero() && (!isList || v.Len() > 0) {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			keys[name] = v.Interface()
		}
	}
	return keys
}

// encode returns JSON that people can read, with > as it is.
func encode(doc any) string {
	var text strings.Builder
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	err := e.Encode(doc)
	base.Assert(err == nil, "a configuration cannot be encoded: %v", err)
	return strings.TrimSpace(text.String())
}

// Difference is a setting that is not as the file says, in the file's words and units.
type Difference struct {
	Key  string `json:"key"`
	Is   string `json:"is,omitempty"`
	Want string `json:"want"`
	// Unnamed means that the file leaves the setting out, so that Want is only its default. No
	// update changes it.
	Unnamed bool `json:"unnamed,omitempty"`
	// Deletes is as in Step. Note names another effect of the change, or is empty.
	Deletes string `json:"deletes,omitempty"`
	Note    string `json:"note,omitempty"`

	setting string // Key in the words of the API
	phase   phase
}

func (d Difference) String() string {
	if d.Unnamed {
		return fmt.Sprintf("%s is %s, which the file does not name", d.Key, d.Is)
	}
	return fmt.Sprintf("%s is %s, and %s in the file", d.Key, d.Is, d.Want)
}

// differences lists the settings in which an existing configuration differs from next, the result
// of the update, and those in which it only differs from alone, the file with its defaults.
func differences[T any](w config.Wording, have, next, alone T) (list []Difference) {
	if reflect.DeepEqual(have, next) && reflect.DeepEqual(have, alone) { // as in most rounds of a server
		return nil
	}
	is, will, byDefault := settingsOf(have), settingsOf(next), settingsOf(alone)
	all := maps.Clone(is)
	maps.Copy(all, will)
	maps.Copy(all, byDefault)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		word := w.Key(key)
		d := Difference{Key: word, Is: show(word, is[key]), Want: asWritten(w, key, will[key]), setting: key}
		switch {
		case isSame(key, is[key], will[key]) && (w.Names(key) || isSame(key, is[key], byDefault[key])):
			continue
		case isSame(key, is[key], will[key]):
			d.Want, d.Unnamed = show(word, byDefault[key]), true
		}
		list = append(list, d)
	}
	return list
}

// asWritten shows the value that the file gives a setting, with the file's unit.
func asWritten(w config.Wording, key string, value any) string {
	_, isTime := value.(time.Duration)
	isReplaced := key == "ack_wait" && w.Names("backoff")
	if (isTime || isSize(key)) && !isReplaced {
		return cmp.Or(w.WithUnit(key), show(key, value))
	}
	return show(w.Key(key), value)
}

// isSame compares two values of a setting. Until an upgrade is finished, servers store options in
// their plain form.
func isSame(key string, a, b any) bool {
	option, isMetadata := strings.CutPrefix(key, "metadata ")
	isOfQueue := option == api.QueueKey || option == api.TrackKey
	if isMetadata && (consumer.IsAlarm(option) || isOfQueue) { // an empty one is not set
		a, b = cmp.Or[any](a, ""), cmp.Or[any](b, "")
	}
	if isMetadata && a != nil && b != nil {
		return maps.Equal(consumer.Plain(map[string]string{option: a.(string)}), consumer.Plain(map[string]string{option: b.(string)}))
	}
	return reflect.DeepEqual(a, b) || show(key, a) == show(key, b)
}

// settingsOf is keysOf with a key for each part of a setting, except for those that servers set.
func settingsOf(cfg any) map[string]any {
	settings := map[string]any{}
	for key, value := range keysOf(cfg) {
		switch metadata, isMetadata := value.(map[string]string); {
		case key == "weir_alarms": // the server derives these, and operators set them
		case isMetadata:
			for part, text := range metadata {
				if !strings.HasPrefix(part, "_nats.") && !strings.HasPrefix(part, consumer.OptionPrefix+"status.") {
					settings[key+" "+part] = text
				}
			}
		case config.HasParts(key):
			for part, v := range keysOf(reflect.Indirect(reflect.ValueOf(value)).Interface()) {
				settings[key+" "+part] = v
			}
		default:
			settings[key] = value
		}
	}
	return settings
}

// overlay returns the configuration have with those settings of the file that it names.
func overlay[T any](have, file T, names func(setting string) bool) (joined T, refused *apierr.Error) {
	doc := map[string]any{}
	for i, from := range []T{have, file} {
		for setting, value := range settingsOf(from) {
			switch key, part, isPart := strings.Cut(setting, " "); {
			case names(setting) != (i == 1):
			case isPart:
				parts, _ := doc[key].(map[string]any)
				base.Put(&parts, part, value)
				doc[key] = parts
			default:
				doc[key] = value
			}
		}
	}
	if err := json.Unmarshal(base.JSON(doc), &joined); err != nil {
		return file, apierr.JSInvalidJSONErr(err.Error())
	}
	return joined, nil
}

// withTimesOf returns an origin with the start time of an existing one, if the two times differ
// only in their zones.
func withTimesOf(have *api.StreamConfig, from *api.StreamSource) *api.StreamSource {
	if from == nil || from.OptStartTime == nil {
		return from
	}
	same := *from
	for _, other := range stream.Origins(have) {
		if other.Name == from.Name && other.OptStartTime != nil && other.OptStartTime.Equal(*from.OptStartTime) {
			same.OptStartTime = other.OptStartTime
		}
	}
	return &same
}

func isSize(key string) bool {
	return strings.HasSuffix(key, "_bytes") || strings.HasSuffix(key, "_size")
}

// show writes the value of a key as a file would have it. It does not round.
func show(key string, value any) string {
	switch v := value.(type) {
	case nil:
		return "not set"
	case time.Duration:
		return showDuration(v)
	case []time.Duration:
		var times []string
		for _, d := range v {
			times = append(times, showDuration(d))
		}
		return "[" + strings.Join(times, ", ") + "]"
	case *time.Time:
		return v.UTC().Format(time.RFC3339Nano)
	case api.Compression:
		if key == "compress" {
			return fmt.Sprint(v == api.S2Compression)
		}
	case int, int32, int64:
		if n := reflect.ValueOf(v).Int(); n == -1 {
			return "unlimited"
		} else if isSize(key) {
			return showSize(n)
		}
	}
	return encode(value)
}

func showDuration(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d > day && d%day == 0:
		return fmt.Sprint(int64(d/day), "d")
	case d > 0 && d%time.Hour == 0:
		return strings.TrimSuffix(d.String(), "0m0s")
	case d > 0 && d%time.Minute == 0:
		return strings.TrimSuffix(d.String(), "0s")
	}
	return d.String()
}

func showSize(n int64) string {
	for _, unit := range []struct {
		name  string
		bytes int64
	}{{"TB", 1 << 40}, {"T", 1e12}, {"GB", 1 << 30}, {"G", 1e9}, {"MB", 1 << 20}, {"M", 1e6}, {"KB", 1 << 10}, {"K", 1e3}} {
		if n%unit.bytes == 0 {
			return fmt.Sprint(n/unit.bytes, unit.name)
		}
	}
	return fmt.Sprint(n)
}
