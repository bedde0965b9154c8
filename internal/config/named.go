package config

import (
	"cmp"
	"strings"

	"weir/internal/config/syntax"
)

// Wording says which settings the block of a stream, bucket or consumer names, and in which words.
// Its methods take the names of the API. An entry of the metadata is "metadata KEY".
type Wording struct {
	// Bucket is the name of the bucket, if the block declares one.
	Bucket  string
	written map[string]*field
}

// bucketKeys has the API's names for the keys of buckets.
var bucketKeys = map[string]string{
	"ttl": "max_age", "max_bucket_size": "max_bytes", "compress": "compression", "history": "max_msgs_per_subject",
	"marker_ttl": "subject_delete_marker_ttl", "max_value_size": "max_msg_size",
}

// otherKeys has the API's names for further keys that only files have.
var otherKeys = map[string]string{"replicas": "num_replicas", "tags": "placement tags", "cluster": "placement cluster"}

func wordingOf(block *field, bucket string) Wording {
	w := Wording{Bucket: bucket, written: map[string]*field{}}
	for _, f := range settingsIn(block) {
		key := strings.ToLower(f.Key)
		if f.Used && f.Key != key { // a variable
			continue
		}
		key = cmp.Or(bucketKeys[key], otherKeys[key], key)
		if !HasParts(key) || f.Value.Kind != syntax.KindBlock {
			w.written[key] = f
			continue
		}
		for _, part := range f.Value.Fields.Fields {
			if key == "metadata" {
				w.written[key+" "+part.Key] = part
			} else {
				w.written[key+" "+strings.ToLower(part.Key)] = part
			}
		}
	}
	return w
}

// HasParts reports whether each key within a setting is a setting of its own, named "KEY PART".
func HasParts(key string) bool {
	return key == "metadata" || key == "placement" || key == "consumer_limits"
}

// settingsIn returns the keys of a block, after those of the info that it includes. That info's
// block cluster is no setting.
func settingsIn(block *field) []*field {
	var included, own []*field
	for _, f := range block.Value.Fields.Fields {
		if f.Key == "config" && f.Value.Kind == syntax.KindBlock {
			included = append(included, f.Value.Fields.Fields...)
		} else if f.Key != "cluster" || f.Value.Kind != syntax.KindBlock {
			own = append(own, f)
		}
	}
	return append(included, own...)
}

// Names reports whether the block has a setting, if only as null.
func (w Wording) Names(setting string) bool {
	whole, _, _ := strings.Cut(setting, " ")
	return w.written[setting] != nil || w.written[whole] != nil
}

// Key returns the file's word for a setting.
func (w Wording) Key(setting string) string {
	if f := w.written[setting]; f != nil && (w.Bucket != "" || !strings.Contains(setting, " ")) && !strings.HasPrefix(setting, "metadata") {
		return strings.ToLower(f.Key)
	}
	for key, ofAPI := range bucketKeys {
		if ofAPI == setting && w.Bucket != "" {
			return key
		}
	}
	return strings.TrimPrefix(setting, "num_")
}

// WithUnit returns a size or a time as the file has it, or "" if the file has it without a unit.
func (w Wording) WithUnit(setting string) string {
	if f := w.written[setting]; f != nil && !f.Value.Null && strings.Trim(f.Value.Text, "-.0123456789") != "" {
		return f.Value.Text
	}
	return ""
}
