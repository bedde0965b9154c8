package jsapi

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

// An update replaces all metadata of a consumer. Programs rely on that to remove an option, but an
// operator who only wants to add a label may remove options by accident.

// removal lists the options that an update removes from a consumer.
type removal struct {
	options []string
	letters int // waiting dead letters, if the dead letter option is removed
}

// removalBy returns the options that a request would remove from the existing consumer of the same
// name.
func removalBy(st *replica.Stream, asked *api.ConsumerConfig) (r removal) {
	st.View(func(m *groupstate.Machine) {
		old := m.Consumer(asked.Name)
		if old == nil || old.Options == nil {
			return
		}
		for _, key := range slices.Sorted(maps.Keys(old.Config.Metadata)) {
			if _, stays := asked.Metadata[key]; !stays && !consumer.IsAlarm(key) && strings.HasPrefix(key, consumer.OptionPrefix) {
				r.options = append(r.options, key)
			}
		}
		if slices.Contains(r.options, consumer.DeadLetterOption) {
			r.letters = old.NumDead()
		}
	})
	return r
}

// reportRemoval names the options that an update has removed, in the log and in an advisory.
func (c *consumerCreation) reportRemoval(r *removal) {
	if len(r.options) == 0 {
		return
	}
	name, waiting := c.req.Config.Name, ""
	if r.letters > 0 {
		waiting = fmt.Sprintf(" Dead letters that still wait (%d) will be stored.", r.letters)
	}
	c.svc.cfg.Logger.Warnf("Consumer %s > %s > %s: an update has removed %s from its metadata.%s If that was not intended, update it again with all its options",
		c.Account, c.st.Name(), name, strings.Join(r.options, " and "), waiting)
	c.svc.advise(c.acc, "CONSUMER.OPTIONS_REMOVED."+c.st.Name()+"."+name, &api.OptionsRemoved{
		JSAdvisory: c.svc.newAdvisory("io.weir.jetstream.advisory.v1.options_removed", c.st.Name(), name),
		Options:    r.options, WaitingLetters: r.letters, Client: c.ClientInfo(),
	})
}
