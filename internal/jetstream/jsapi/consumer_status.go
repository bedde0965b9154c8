package jsapi

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
)

// statusPrefix is the prefix of metadata keys that appear only in a consumer's info. Stock clients
// print metadata, but not Weir's additional fields.
const statusPrefix = consumer.OptionPrefix + "status."

// addStatus copies Weir's additional fields of info into its metadata, where stock clients show
// them. Message keys are quoted, because they may be printed on a terminal.
func addStatus(info *api.ConsumerInfo) {
	m := info.Config.Metadata // a copy that belongs to this answer
	if n := info.NumHeld; n > 0 {
		m[statusPrefix+"held_by_publishes"] = strconv.Itoa(n)
	}
	if n := info.NumLost; n > 0 && consumer.HasDeliveryOptions(m) {
		m[statusPrefix+"lost"] = strconv.FormatUint(n, 10)
	}
	if l := info.DeadLetters; l != nil {
		m[statusPrefix+"dead_letters_waiting"] = strconv.Itoa(l.Waiting)
		if l.Error != "" {
			m[statusPrefix+"dead_letters_error"] = l.Error
		}
	}
	if info.Jobs != nil {
		addJobStatus(m, info.Jobs)
	}
	o := info.Order
	if o == nil {
		return
	}
	m[statusPrefix+"keys_in_flight"] = strconv.Itoa(o.KeysInFlight)
	m[statusPrefix+"keys_waiting"] = strconv.Itoa(o.KeysWaiting)
	if w := o.Longest; w != nil && w.WaitsFor != 0 {
		m[statusPrefix+"longest_waiting"] = fmt.Sprintf("%q waits for message %d (deliveries: %d)", w.Key, w.WaitsFor, w.Deliveries)
	}
}

func addJobStatus(m map[string]string, j *api.ConsumerJobs) {
	if j.HeldBack != "" {
		m[statusPrefix+"held_back"] = string(j.HeldBack)
	}
	if r := j.Retries; r != nil {
		m[statusPrefix+"retries_waiting"] = strconv.Itoa(r.Waiting)
		if r.Next != nil {
			m[statusPrefix+"next_retry"] = r.Next.Format(time.RFC3339)
		}
		if r.OverLimit > 0 {
			m[statusPrefix+"retries_over_limit"] = strconv.Itoa(r.OverLimit)
		}
	}
	if len(j.Priorities) > 0 {
		m[statusPrefix+"priorities"] = listBacklogs(j.Priorities)
	}
	if j.TenantsWaiting > 0 {
		m[statusPrefix+"tenants_waiting"] = strconv.Itoa(j.TenantsWaiting)
		m[statusPrefix+"largest_tenants"] = listBacklogs(j.Tenants)
	}
}

func listBacklogs(list []api.Backlog) string {
	parts := make([]string, len(list))
	for i, b := range list {
		parts[i] = fmt.Sprintf("%q %d", b.Name, b.Messages)
	}
	return strings.Join(parts, ", ")
}

// dropStatus removes the keys that addStatus added, because clients send back the configuration
// that they have read.
func dropStatus(metadata map[string]string) {
	maps.DeleteFunc(metadata, func(key, _ string) bool { return strings.HasPrefix(key, statusPrefix) })
}
