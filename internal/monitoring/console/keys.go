package console

import (
	"cmp"
	"context"
	"encoding/base64"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"
)

// keysWanted asks for some keys of a bucket, or for the objects of a store, by name.
type keysWanted struct {
	Login  string `json:"login"`
	Stream string `json:"stream"` // KV_<bucket> or OBJ_<store>
	Find   string `json:"find"`   // a part of the name, in upper or lower case
	Offset int    `json:"offset"`
	Limit  int    `json:"limit"`
}

// foundKeys is a page of keys or objects. Total counts all whose names contain the text, also the
// deleted ones, unless the bucket has too many to list: then More is set. A page that would begin
// past the end is the last one, and Offset says where it begins.
type foundKeys struct {
	Total  int         `json:"total"`
	More   bool        `json:"more,omitempty"`
	Offset int         `json:"offset"`
	Keys   []*keyEntry `json:"keys"`
}

// keyEntry is a key with its newest value, or an object with its description.
type keyEntry struct {
	Name      string `json:"name"`
	Subject   string `json:"subject"`
	Entries   uint64 `json:"entries"` // the number of revisions in the history
	Revision  uint64 `json:"revision"`
	Time      string `json:"time"`
	Operation string `json:"operation,omitempty"` // DEL or PURGE: the key was deleted
	Data      []byte `json:"data"`                // the beginning of a long value
	Size      int    `json:"size"`
}

func (c *Console) serveKeys(_ http.ResponseWriter, r *http.Request, q *keysWanted) (any, error) {
	prefix, ok := keyPrefix(q.Stream)
	if !ok || q.Limit <= 0 || q.Limit > maxMessages || q.Offset < 0 {
		return nil, failure{http.StatusBadRequest, "This is not a bucket, or the page is too long."}
	}
	s, err := c.streamReader(r, q.Login, q.Stream)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), 2*patience)
	defer cancel()
	entries, all, err := s.subjects(ctx, q.Stream, prefix+">")
	if err != nil {
		return nil, err
	}
	names, part := map[string]string{}, strings.ToLower(q.Find)
	for to := range entries {
		if name := keyName(prefix, to); strings.Contains(strings.ToLower(name), part) {
			names[to] = name
		}
	}
	list := slices.SortedFunc(maps.Keys(names), func(a, b string) int { return cmp.Compare(names[a], names[b]) })
	doc := &foundKeys{Total: len(list), More: all > len(entries), Offset: q.Offset, Keys: []*keyEntry{}}
	if q.Offset >= len(list) {
		doc.Offset = max(len(list)-1, 0) / q.Limit * q.Limit
	}
	list = list[doc.Offset:min(doc.Offset+q.Limit, len(list))]
	if len(list) == 0 {
		return doc, nil
	}
	newest, err := s.newest(ctx, list)
	if err != nil {
		return nil, err
	}
	for _, to := range list {
		if k := newest[to]; k != nil { // nil if the key was deleted meanwhile
			k.Name, k.Entries = names[to], entries[to]
			doc.Keys = append(doc.Keys, k)
		}
	}
	return doc, nil
}

// keyPrefix returns the prefix of the subjects of a bucket's keys, or of the descriptions of a
// store's objects.
func keyPrefix(stream string) (string, bool) {
	if bucket, ok := strings.CutPrefix(stream, "KV_"); ok {
		return "$KV." + bucket + ".", true
	}
	store, ok := strings.CutPrefix(stream, "OBJ_")
	return "$O." + store + ".M.", ok
}

// keyName returns the name that a subject stands for. The names of objects are base64-encoded.
func keyName(prefix, to string) string {
	name := strings.TrimPrefix(to, prefix)
	if strings.HasPrefix(prefix, "$O.") {
		if text, err := base64.URLEncoding.DecodeString(name); err == nil {
			return string(text)
		}
	}
	return name
}

// subjects returns the first 100,000 subjects of a stream that a filter matches, each with its
// number of messages, and how many it matches in all.
func (s *streamReader) subjects(ctx context.Context, stream, filter string) (map[string]uint64, int, error) {
	var doc struct {
		Total int `json:"total"`
		State struct {
			Subjects map[string]uint64 `json:"subjects"`
		} `json:"state"`
	}
	err := s.login.api(ctx, s.login.inDomain(apiPrefix+"STREAM.INFO."+stream), map[string]any{"subjects_filter": filter}, &doc)
	return doc.State.Subjects, doc.Total, err
}

// newest reads the newest message of each subject, with one request.
func (s *streamReader) newest(ctx context.Context, subjects []string) (map[string]*keyEntry, error) {
	found := map[string]*keyEntry{}
	err := s.getMany(ctx, map[string]any{"multi_last": subjects}, func(revision uint64, m *nats.Msg) bool {
		to := added(m, nats.JSSubject)
		found[to] = &keyEntry{
			Subject: to, Revision: revision, Time: added(m, nats.JSTimeStamp), Operation: m.Header.Get("KV-Operation"),
			Data: m.Data[:min(len(m.Data), maxShown)], Size: len(m.Data),
		}
		return true
	})
	return found, err
}
