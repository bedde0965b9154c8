package problems

import (
	"slices"
	"strings"

	"weir/internal/protocol/api"
)

// Queue returns the name of the declared queue whose workers use the consumer, or "".
func (c *Consumer) Queue() string { return Subject{Stream: c.Stream, Consumer: c.Name}.queue() }

func (s Subject) queue() string {
	if s.Consumer != api.QueueConsumer {
		return ""
	}
	return api.QueueName(s.Stream)
}

var wordsOfQueues = strings.NewReplacer("%d consumers", "%d queues", "no clients", "no workers")

// inUsersWords changes the title of several consumers if all of them are those of declared queues.
func (g *Group) inUsersWords(title string) string {
	hasOthers := slices.ContainsFunc(g.Problems, func(p Problem) bool { return p.queue() == "" })
	if hasOthers || g.Count > len(g.Problems) {
		return title
	}
	return wordsOfQueues.Replace(title)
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
