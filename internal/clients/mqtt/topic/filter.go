package topic

import "strings"

// Filter is a topic filter translated to NATS subjects.
type Filter struct {
	Subject string
	// Parent is the subject of the level above, which a filter that ends in "/#" covers, too. It is
	// empty for other filters.
	Parent string
	// Group is the name of a shared subscription's group. It is empty for other subscriptions.
	Group string
}

// sharePrefix begins shared subscriptions: $share/<group>/<filter>.
const sharePrefix = "$share/"

// IsShared reports whether a filter is that of a shared subscription.
func IsShared(filter string) bool { return strings.HasPrefix(filter, sharePrefix) }

// ParseFilter reads a topic filter.
func ParseFilter(filter string) (f Filter, err error) {
	if rest, ok := strings.CutPrefix(filter, sharePrefix); ok {
		group, shared, more := strings.Cut(rest, "/")
		if !more || group == "" || strings.ContainsAny(group, "+#") {
			return f, ErrInvalid
		}
		name, err := appendLevels(nil, group)
		if err != nil {
			return f, err
		}
		f.Group, filter = string(name), shared
	}
	if filter == "" {
		return f, ErrInvalid
	}
	above, all := strings.CutSuffix(filter, "#")
	if all && above == "" {
		f.Subject = ">"
		return f, nil
	}
	if !all {
		f.Subject, err = filterLevels(filter)
		return f, err
	}
	if above, all = strings.CutSuffix(above, "/"); !all {
		return f, ErrInvalid
	}
	subj, err := filterLevels(above)
	f.Subject = subj + ".>"
	if above != "" {
		f.Parent = subj
	}
	return f, err
}

// filterLevels returns the subject of a filter without a "#".
func filterLevels(filter string) (string, error) {
	levels := strings.Split(filter, "/")
	for i, level := range levels {
		if level == "+" {
			levels[i] = "*"
			continue
		}
		if strings.ContainsAny(level, "+#") {
			return "", ErrInvalid
		}
		token, err := appendLevels(nil, level)
		if err != nil {
			return "", err
		}
		levels[i] = string(token)
	}
	return strings.Join(levels, "."), nil
}

// HidesInternal reports whether topics that begin with "$" are kept from a filter because that
// begins with a wildcard (4.7.2).
func (f *Filter) HidesInternal() bool { return f.Subject[0] == '*' || f.Subject[0] == '>' }
