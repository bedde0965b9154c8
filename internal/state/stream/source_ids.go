package stream

import (
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/msg"
)

// Each origin has dropped its own duplicates, and an equal id in another origin belongs to another
// message. So with Stream.SafeChanges a stream drops no copied message for its id. Comparing ids
// within one origin would not do, because that origin may have gathered the messages of others.

// SharedIDsOption is a key in a stream's metadata. "true" says that equal ids mean the same message
// in all its origins, and on its own subjects.
const SharedIDsOption = "weir.shared_ids"

func checkSharedIDsOption(c *api.StreamConfig) *apierr.Error {
	if value := c.Metadata[SharedIDsOption]; value != "" && value != "true" && value != "false" {
		return invalid("%s: %q: want true or false", SharedIDsOption, value)
	}
	return nil
}

// hasIDOfOrigin reports whether the id of a message counts only in the stream that it comes from.
func (s *Stream) hasIDOfOrigin(d *directives) bool {
	return d.copied && s.SafeChanges && !s.sharesIDs()
}

func (s *Stream) sharesIDs() bool { return s.cfg.Metadata[SharedIDsOption] == "true" }

// scopedID returns the id of a message, with the stream that has first republished it. Publishers
// can send the same headers, so such ids are still compared within their origin. applies is
// Stream.SafeChanges. The two line breaks keep the result apart from the names that idOf makes.
func (s *Stream) scopedID(d *directives, applies bool) string {
	isOfAnother := d.isRepublished && d.republisher != s.cfg.Name
	if d.msgID == "" || !isOfAnother || !applies || s.sharesIDs() {
		return d.msgID
	}
	return d.msgID + "\r\n" + d.republisher + "\r\n"
}

// noteID records the id of a message that is being stored at now (Unix nanoseconds). The id of an
// origin must not stop the stream's own publishers. A stream without any keeps it, because it may
// take the origin's place, as a promoted mirror does. applies is Stream.SafeChanges.
func (s *Stream) noteID(now int64, d *directives, m *msg.Message, isCopied, applies bool) {
	if isCopied && applies && len(s.cfg.Subjects) > 0 && !s.sharesIDs() {
		s.ids.setLast(d.msgID)
		return
	}
	s.ids.note(now, d.msgID, s.idOf(s.scopedID(d, applies), m.Subject), m)
}
