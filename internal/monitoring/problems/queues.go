package problems

import "weir/internal/protocol/api"

// Queue returns the name of the declared queue whose workers use the consumer, or "".
func (c *Consumer) Queue() string {
	if c.Name != api.QueueConsumer {
		return ""
	}
	return api.QueueName(c.Stream)
}

// titled names a stream at the start of a title: as a declared queue, or else with a noun. A name
// that a terminal would not show as it is stays that of the stream.
func titled(noun, stream string) string {
	if name := api.QueueName(stream); name != "" && isPrintable(name) {
		return "Queue " + name
	}
	return noun + " " + stream
}

// titledConsumer is titled for a consumer.
func titledConsumer(stream, name string) string {
	noun := "Consumer " + name + " on"
	if name != api.QueueConsumer {
		return noun + " " + stream
	}
	return titled(noun, stream)
}
