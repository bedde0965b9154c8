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

// addStatus copies Weir's additional fields of info into its metadata, where stock clients show
// them. Message keys are quoted, because they may be printed on a terminal.
func addStatus(info *api.ConsumerInfo) {
	m := info.Config.Metadata // a copy that belongs to this answer
	if n := info.NumHeld; n > 0 {
		m[consumer.StatusPrefix+"held_by_publishes"] = strconv.Itoa(n)
	}
	if n := info.NumLost; n > 0 && consumer.HasDeliveryOptions(m) {
		m[consumer.StatusPrefix+"lost"] = strconv.FormatUint(n, 10)
	}
	if l := info.DeadLetters; l != nil {
		m[consumer.StatusPrefix+"dead_letters_waiting"] = strconv.Itoa(l.Waiting)
		if l.Error != "" {
			m[consumer.StatusPrefix+"dead_letters_error"] = l.Error
		}
	}
	if info.Jobs != nil {
		addJobStatus(m, info.Jobs)
	}
	o := info.Order
	if o == nil {
		return
	}
	m[consumer.StatusPrefix+"keys_in_flight"] = strconv.Itoa(o.KeysInFlight)
	m[consumer.StatusPrefix+"keys_waiting"] = strconv.Itoa(o.KeysWaiting)
	if w := o.Longest; w != nil && w.WaitsFor != 0 {
		m[consumer.StatusPrefix+"longest_waiting"] = fmt.Sprintf("%q waits for message %d (deliveries: %d)", w.Key, w.WaitsFor, w.Deliveries)
	}
}

func addJobStatus(m map[string]string, j *api.ConsumerJobs) {
	if j.HeldBack != "" {
		m[consumer.StatusPrefix+"held_back"] = string(j.HeldBack)
	}
	if r := j.Retries; r != nil {
		m[consumer.StatusPrefix+"retries_waiting"] = strconv.Itoa(r.Waiting)
		if r.Next != nil {
			m[consumer.StatusPrefix+"next_retry"] = r.Next.Format(time.RFC3339)
		}
		if r.OverLimit > 0 {
			m[consumer.StatusPrefix+"retries_over_limit"] = strconv.Itoa(r.OverLimit)
		}
	}
	if len(j.Priorities) > 0 {
		m[consumer.StatusPrefix+"priorities"] = listBacklogs(j.Priorities)
	}
	if j.TenantsWaiting > 0 {
		m[consumer.StatusPrefix+"tenants_waiting"] = strconv.Itoa(j.TenantsWaiting)
		m[consumer.StatusPrefix+"largest_tenants"] = listBacklogs(j.Tenants)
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
	maps.DeleteFunc(metadata, func(key, _ string) bool { return strings.HasPrefix(key, consumer.StatusPrefix) })
}
