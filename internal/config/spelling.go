package config

import (
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"

	"weir/internal/config/syntax"
	"weir/internal/protocol/api"
)

// People copy settings from scripts with nats stream add and nats consumer add. A file has one
// spelling for each, that of the API, and its faults name that spelling.

// keysOfFlags has the keys for those flags of the nats command that have other names.
var keysOfFlags = map[string]string{
	"dupe_window": "duplicate_window", "allow_rollup": "allow_rollup_hdrs", "allow_schedules": "allow_msg_schedules", "allow_counter": "allow_msg_counter",
	"allow_batch": "allow_atomic", "discard_per_subject": "discard_new_per_subject", "wait": "ack_wait", "max_pending": "max_ack_pending",
	"target": "deliver_subject", "heartbeat": "idle_heartbeat", "deliver": "deliver_policy",
}

var (
	longTime   = regexp.MustCompile(`^(\d{1,3})([wMy])$`)
	daysOf     = map[string]int{"w": 7, "M": 30, "y": 365}
	brokenSize = regexp.MustCompile(`^(\d{1,6}\.\d+)([KMGT])(I?B)?$`)
	unitBelow  = map[string]string{"K": "", "M": "K", "G": "M", "T": "G"}
)

// spelling returns how a file writes a value that only the nats command takes, or "".
func spelling(f *field, t reflect.Type) string {
	text := f.Value.Text
	switch t {
	case reflect.TypeFor[api.Retention]():
		return map[string]string{"work": "workqueue", "workq": "workqueue"}[text]
	case reflect.TypeFor[api.Compression]():
		if f.Value.Kind == syntax.KindBool {
			return map[bool]string{true: "s2", false: "none"}[f.Value.Bool]
		}
	case reflect.TypeFor[time.Duration]():
		if m := longTime.FindStringSubmatch(text); m != nil {
			n, _ := strconv.Atoi(m[1]) // the pattern has checked it
			return fmt.Sprintf(`"%dd"`, n*daysOf[m[2]])
		} else if text == "-1" {
			return "0"
		}
	case reflect.TypeFor[int](), reflect.TypeFor[int32](), reflect.TypeFor[int64]():
		if m := brokenSize.FindStringSubmatch(strings.ToUpper(text)); m != nil && f.Value.Kind == syntax.KindString {
			n, _ := strconv.ParseFloat(m[1], 64) // likewise
			if m[3] == "" {
				return fmt.Sprintf("%.0f%s", n*1000, unitBelow[m[2]])
			}
			return fmt.Sprintf("%.0f%s", n*1024, strings.TrimPrefix(unitBelow[m[2]]+"B", "B"))
		}
	}
	return ""
}

// warnOfCommas finds a list of subjects that is written as for the nats command.
func warnOfCommas(d *decoder, f *field) {
	key := strings.ToLower(f.Key)
	if (key == "subjects" || strings.HasPrefix(key, "filter_subject")) && strings.Contains(f.Value.Text, ",") {
		d.warn(f, `has one subject with a comma, %q; for several, write a list such as [ "a", "b" ]`, f.Value.Text)
	}
}
