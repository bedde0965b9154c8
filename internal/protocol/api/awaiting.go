package api

import "maps"

// Awaiting says which settings of a new stream wait for the consumers that a server's configuration
// declares. It is stored in the stream's metadata, so that any server can finish the creation.
type Awaiting struct {
	// Interest means that the stream has limits retention in place of interest retention.
	Interest bool
	// Messages means that the stream neither listens to its subjects nor copies from its origins.
	Messages bool
}

const (
	awaitingInterest = "_weir.awaiting.interest"
	awaitingMessages = "_weir.awaiting.messages"
	// AwaitingApply marks a stream to which weir apply has yet to give interest retention. Unlike
	// the marks of Awaiting, an update removes it, also on servers that do not know it.
	AwaitingApply = "_weir.awaiting.apply"
)

// Awaiting returns the settings of a stream that wait.
func (c *StreamConfig) Awaiting() Awaiting {
	return Awaiting{Interest: c.Metadata[awaitingInterest] != "", Messages: c.Metadata[awaitingMessages] != ""}
}

// AwaitsInterest reports whether a stream has limits retention only until its readers exist.
func (c *StreamConfig) AwaitsInterest() bool {
	return c.Retention == LimitsRetention && (c.Metadata[awaitingInterest] != "" || c.Metadata[AwaitingApply] != "")
}

// Finished returns the configuration that a stream has once no setting waits.
func (c *StreamConfig) Finished() StreamConfig { return c.WithAwaiting(Awaiting{}) }

// WithAwaiting returns a copy of the configuration in which only the settings of w wait.
func (c *StreamConfig) WithAwaiting(w Awaiting) StreamConfig {
	next := *c
	if c.Awaiting() == w {
		return next
	}
	if c.Awaiting().Interest && c.Retention == LimitsRetention {
		next.Retention = InterestRetention
	}
	next.Metadata = map[string]string{}
	maps.Copy(next.Metadata, c.Metadata)
	delete(next.Metadata, awaitingInterest)
	delete(next.Metadata, awaitingMessages)
	if w.Interest && next.Retention == InterestRetention {
		next.Retention = LimitsRetention
		next.Metadata[awaitingInterest] = "gets interest retention when its configured consumers exist"
	}
	if w.Messages {
		next.Metadata[awaitingMessages] = "takes messages when its configured consumers exist"
	}
	return next
}
