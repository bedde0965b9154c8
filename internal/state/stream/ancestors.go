package stream

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// A stream that is restored from a backup has a new identity, but begins with the messages of the
// stream that was backed up, its ancestor. A backup lists that stream among the former origins, as
// if the restored stream had copied it up to a sequence. So the restored stream knows all its
// ancestors, and a source that was copying one of them does not copy any message twice.

// ancestorKey is the prefix of an ancestor's key among the origins. No OriginKey has this prefix.
const ancestorKey = "* "

// maxAncestors limits how many ancestors a stream reports.
const maxAncestors = 16

// WithAncestor adds the stream that is being backed up to the former origins in its backup.
func WithAncestor(former map[string]uint64, identity string, last uint64) map[string]uint64 {
	if last > 0 {
		former[ancestorKey+identity] = last
	}
	return former
}

// FormerOfMirror returns what a restored mirror needs of the former origins in a backup: its
// ancestors, and the arrival of its undated messages.
func FormerOfMirror(former map[string]uint64) map[string]uint64 {
	former = maps.Clone(former)
	maps.DeleteFunc(former, func(key string, _ uint64) bool {
		return !strings.HasPrefix(key, ancestorKey) && !strings.HasPrefix(key, undatedKey)
	})
	return former
}

// ExtendAncestors records that a restored stream skips the sequences after last, up to skipped.
// They count as shared with the ancestors, because the restored stream assigns none of them to a
// different message.
func ExtendAncestors(former map[string]uint64, last, skipped uint64) {
	for key, seq := range former {
		if strings.HasPrefix(key, ancestorKey) && seq == last {
			former[key] = skipped
		}
	}
}

// Ancestors returns the ancestors in the form that SharedWith reads. Each comes with the last
// sequence up to which this stream has only messages that the ancestor had too.
func (o *origins) Ancestors() string {
	var list []string
	for _, key := range o.ancestorKeys() {
		if identity := key[len(ancestorKey):]; len(list) < maxAncestors && isToken(identity) {
			list = append(list, IdentityAfter(identity, o.known[key].last))
		}
	}
	return strings.Join(list, " ")
}

// ancestorKeys returns the keys of the ancestors. The ancestor that shares most comes first.
func (o *origins) ancestorKeys() []string {
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(o.known)), func(key string) bool { return !strings.HasPrefix(key, ancestorKey) })
	slices.SortStableFunc(keys, func(a, b string) int { return cmp.Compare(o.known[b].last, o.known[a].last) })
	return keys
}

// keepAncestors forgets all but the n ancestors that share most with the stream.
func (o *origins) keepAncestors(n int) {
	keys := o.ancestorKeys()
	for _, key := range keys[min(n, len(keys)):] {
		delete(o.known, key)
		o.dirty[key] = struct{}{}
	}
}

// isToken reports whether an identity from a backup is safe in a header.
func isToken(identity string) bool {
	return len(identity) <= 64 && !strings.ContainsFunc(identity, func(r rune) bool { return r <= ' ' || r > '~' || r == '@' })
}

// SharedWith finds an identity in the result of Ancestors.
func SharedWith(ancestors, identity string) (seq uint64, isAncestor bool) {
	for ancestor := range strings.FieldsSeq(ancestors) {
		if known, seq := SplitIdentity(ancestor); known == identity {
			return seq, true
		}
	}
	return 0, false
}

// IdentityAfter returns an identity for SetOriginIdentity that includes the sequence after which a
// source continues. Replicas of all releases store the string unchanged, so no new command is
// needed.
func IdentityAfter(identity string, seq uint64) string {
	return identity + "@" + strconv.FormatUint(seq, 10)
}

// SplitIdentity undoes IdentityAfter. seq is 0 for other identities.
func SplitIdentity(recorded string) (identity string, seq uint64) {
	identity, after, _ := strings.Cut(recorded, "@")
	seq, _ = strconv.ParseUint(after, 10, 64) // 0 if there is no sequence
	return identity, seq
}

// Position returns how far an origin was copied, and its identity. origin is an OriginKey.
func (o *origins) Position(origin string) (seq uint64, identity string) {
	known := o.known[origin]
	identity, after := SplitIdentity(known.identity)
	return max(known.last, after), identity
}
