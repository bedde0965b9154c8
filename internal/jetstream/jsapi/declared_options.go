package jsapi

import (
	"regexp"
	"strconv"
	"strings"

	"weir/internal/base"
	"weir/internal/state/consumer"
)

// Applications declare their streams and consumers at each start, and operators set the keys of
// consumer.Alarms beside them. A request is rewritten before it is proposed, so the log has only
// what earlier releases understand, too.

// declaredMetadata returns the metadata that a request stands for, given that of the existing
// stream or consumer. A key of Alarms stays unless the request names it, and an empty value removes
// it. A request that only creates also accepts the existing value.
func declaredMetadata(asked, existing map[string]string, onlyCreates bool) map[string]string {
	for _, key := range []string{consumer.MaxWaitOption, consumer.MaySkipOption} {
		value, named := asked[key]
		if kept, has := existing[key]; has && (!named || onlyCreates) {
			base.Put(&asked, key, kept)
		} else if value == "" {
			delete(asked, key)
		}
	}
	return asked
}

// days matches the days at the start of a time in a list of times.
var days = regexp.MustCompile(`(^|,)\s*\d{1,5}d`)

// daysToHours rewrites some options that take times, so that 1d becomes 24h.
func daysToHours(metadata map[string]string, keys ...string) {
	for _, key := range keys {
		if value, ok := metadata[key]; ok {
			metadata[key] = days.ReplaceAllStringFunc(value, func(match string) string {
				at := strings.IndexAny(match, "0123456789")
				n, _ := strconv.Atoi(match[at : len(match)-1]) // the pattern has checked it
				return match[:at] + strconv.Itoa(24*n) + "h"
			})
		}
	}
}

// bareOption matches an option whose value in a request is no string.
var bareOption = regexp.MustCompile(`"(weir\.[a-z_]{1,40})"\s*:\s*[-\dtf\[{]`)
