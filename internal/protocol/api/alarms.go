package api

import (
	"maps"

	"weir/internal/base"
)

// Alarms has the values of weir.max_wait and weir.may_skip that are stored beside the metadata of a
// stream or consumer. It is a field of the stored configuration, so that it is replicated and saved
// with that. Clients neither declare it nor read it there. It is never changed, only replaced.
type Alarms struct {
	// Set has the values of an operator. They override the metadata.
	Set map[string]string `json:"set,omitempty"`
	// Inherited has the values that the metadata had before format 8, when operators and
	// applications both wrote there. Each stays in force until a declaration changes it. A key
	// with an empty value is not in force, but a create may still differ in it.
	Inherited map[string]string `json:"inherited,omitempty"`
	// Updated means that an update has declared the metadata since the keys were inherited.
	Updated bool `json:"updated,omitempty"`
}

// Beside returns the values that are in force in addition to the metadata, or in its place. a may
// be nil.
func (a *Alarms) Beside(metadata map[string]string) (values map[string]string) {
	if a == nil {
		return nil
	}
	values = maps.Clone(a.Set)
	for key, value := range a.Inherited {
		if value != "" && metadata[key] == "" && values[key] == "" {
			base.Put(&values, key, value)
		}
	}
	return values
}

// MoveAlarms takes the alarms out of the configuration, and shows them beside it.
func (info *StreamInfo) MoveAlarms() {
	info.Alarms, info.Config.Alarms = info.Config.Alarms.Beside(info.Config.Metadata), nil
}

// MoveAlarms is StreamInfo.MoveAlarms for a consumer. The info must own its configuration.
func (info *ConsumerInfo) MoveAlarms() {
	info.Alarms, info.Config.Alarms = info.Config.Alarms.Beside(info.Config.Metadata), nil
}
