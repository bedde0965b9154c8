// Package mirrors copies messages into a stream from the stream that it mirrors, or from its
// sources. The stream that is copied from is called the origin.
//
// # Reading
//
// The leader of the copying stream reads each origin as a client would, through a push consumer
// that it creates over the JetStream API. So the origin's leader may be on any node, and the origin
// may belong to another account or domain. The goroutine that reads one origin is a fetcher.
//
// # Each message once
//
// The fetcher proposes the messages to the copying stream's own Raft group, together with their
// sequences in the origin. Applying the entry stores the messages and the new position in the
// origin atomically, and skips messages at or before the old position. So a fetcher may start over
// at any time, and it does after every gap or error: it asks for a new consumer that starts after
// the position. A new leader does the same. After a silence, the fetcher first makes sure that
// nothing is still on its way (probe.go).
//
// # Flow control
//
// The origin sends flow control requests, and sends only a limited amount of data until they are
// answered. The fetcher answers a request once all messages before it are stored. That bounds the
// data waiting in memory. It also keeps messages in the origin while the copying stream is full.
//
// # Origins that delete delivered messages
//
// If the origin has limits retention, the consumer is ephemeral. An origin with work queue or
// interest retention makes the consumer durable instead (ADR-60), and treats the answers to flow
// control requests as acks: a message stays in the origin until the copying stream has stored it. A
// durable consumer outlives its fetcher, which has these consequences:
//   - The consumer's name depends only on the copying stream and the source, so that the next
//     leader finds it again.
//   - In a work queue, the consumer resumes after its own ack floor, wherever the fetcher asks it
//     to start. Otherwise messages that were copied but not yet confirmed would stay in the origin
//     forever.
//   - A fetcher deletes the consumer only if the source or the whole copying stream was removed. If
//     the copying stream has no leader at that time, the origin learns of the removal from the meta
//     state (IsOrphan). An origin in another domain does not share the meta state and may be
//     unreachable, so the fetcher retries until it gets an answer. Two clusters may both lack a
//     domain, so such a consumer also names its meta group (IsOfOtherCluster).
//   - When an origin's retention changes, the same log entry replaces the consumers of all mirrors
//     and sources (groupstate.Keep). Mirrors and sources that are offline are found in the meta
//     state (WithOwnConsumer). The new consumers start where the old ones started, because the
//     origin does not know how many of the delivered messages were stored. The fetchers learn that
//     their consumers were deleted and start over.
//
// # Replaced origins
//
// A stream may be deleted and created again under the same name. So an origin sends its identity
// with each answer, and the copying stream stores the identity next to the position. If the
// identity changes, a source starts with the first message of the new stream. A mirror continues at
// its position, because it uses the origin's sequences. A source's fetcher also sends the identity
// that it knows, so that a different stream refuses the request instead of creating a consumer that
// starts at the wrong place.
//
// An origin that was restored from the bucket also sends its ancestors: the streams whose messages
// it begins with, each with the last shared sequence. A source that was copying one of the
// ancestors continues at that sequence, or at its own position if that is earlier. A mirror that is
// past that sequence reports that it lacks messages.
//
// A mirror also records the sequence at which its origin begins, even if there is no message yet.
// Otherwise it might reuse a sequence after it is promoted to a normal stream.
//
// # Origins that lose messages
//
// An origin that restarts empty, or continues after a survey, gives sequences again. Its leader
// first begins a new life (groupstate.BeginLife), which has a new identity and the former life as
// an ancestor. That entry also interrupts the consumers of mirrors and sources, so that they ask
// again.
//
// An origin whose server was set back does not know of its loss. So each request has a
// stream.Bookmark, and the origin answers with the sequence at which the two part, if they do. The
// same helps a restored copy, which has no identity to compare, and a copy of a mirror.
//
// A fetcher never confirms a message that its bookmark shows to be new although its sequence was
// copied. A source goes back to that message. A mirror cannot, and stops.
package mirrors
