package stream

import (
	"strconv"
	"strings"
)

// Bookmark says how far a mirror or source has copied its origin.
//
// A server that is set back to an older disk cannot know it, so its streams keep their identities
// and give sequences again. A bookmark shows that: the origin ends before Seq, or has a message up
// to Seq that is newer than Time.
type Bookmark struct {
	Seq uint64
	// Time is the latest time that the origin gave to a copied message, in Unix nanoseconds, or 0
	// if that is unknown.
	Time int64
}

// Misses reports whether the origin's message with this sequence and time cannot have been copied,
// although the bookmark is past it.
func (b Bookmark) Misses(seq uint64, time int64) bool {
	return seq <= b.Seq && b.Time > 0 && time > b.Time
}

func (b Bookmark) String() string {
	return strconv.FormatUint(b.Seq, 10) + " " + strconv.FormatInt(b.Time, 10)
}

// ParseBookmark undoes Bookmark.String. It returns the zero Bookmark for any other text.
func ParseBookmark(text string) Bookmark {
	first, second, _ := strings.Cut(text, " ")
	seq, errSeq := strconv.ParseUint(first, 10, 64)
	time, errTime := strconv.ParseInt(second, 10, 64)
	if errSeq != nil || errTime != nil {
		return Bookmark{}
	}
	return Bookmark{seq, time}
}

// A bookmark's two numbers are stored among the origins, under these prefixes and the OriginKey. So
// they are in backups, like ancestors. No OriginKey has these prefixes.
const (
	bookmarkSeqKey  = "*seq "
	bookmarkTimeKey = "*time "
)

// Bookmark returns how far an origin was copied. origin is an OriginKey. A stored time counts only
// while the position is the one that it was stored with.
func (o *origins) Bookmark(origin string) Bookmark {
	b := Bookmark{Seq: o.CopiedUpTo(origin)}
	if o.known[bookmarkSeqKey+origin].last == b.Seq {
		b.Time = int64(o.known[bookmarkTimeKey+origin].last)
	}
	return b
}

// SetBookmark stores the time of the bookmark for the present position in an origin.
func (o *origins) SetBookmark(origin string, time int64) {
	o.reach(bookmarkSeqKey+origin, o.CopiedUpTo(origin))
	o.reach(bookmarkTimeKey+origin, uint64(time))
}
