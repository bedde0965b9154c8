package msgstore

import (
	"slices"
	"sort"
	"strings"

	"weir/internal/protocol/subject"
	"weir/internal/store/selection"
)

// Wildcards need the subjects of the open area in order. Keeping them so would cost each publish,
// also in the many streams that no wildcard searches. So searches go through the area's queue, and
// one of them sorts it when that has cost about as much as sorting does.

// sortedNames has the subjects of the entries that were in an area's queue when it ended at the
// place upTo. Some may have been evicted since. It is never changed.
type sortedNames struct {
	names []string
	upTo  uint64
}

// areaNames has at least the subjects that an area had at one moment. It needs no lock.
type areaNames struct {
	area   *openArea
	sorted []string
	rest   []*entry // the part of the queue that sorted may lack
	end    uint64   // the place after rest
}

// names returns the present subjects. The caller holds the store's lock or is the apply side.
func (a *openArea) names() areaNames {
	n := areaNames{area: a, rest: a.queue, end: a.passed + uint64(len(a.queue))}
	if s := a.sorted.Load(); s != nil && s.upTo >= a.passed {
		n.sorted = s.names
		n.rest = a.queue[s.upTo-a.passed:]
	}
	return n
}

// dropOutdatedNames frees the sorted subjects if most of them are no longer of use.
func (a *openArea) dropOutdatedNames() {
	if s := a.sorted.Load(); s != nil && (s.upTo <= a.passed || len(s.names) > 2*len(a.queue)) {
		a.sorted.Store(nil)
	}
}

// The costs of a subject in the queue. Their unit is the time to compare it with a prefix, and
// namesPerCost of those make the unit of a search.
const (
	matchCost    = 3
	sortCost     = 16
	namesPerCost = 8
)

// find returns the subjects from from on that begin with the literal prefix of a pattern. With
// mayFilter it may leave out those that the pattern does not match. search bears the cost.
func (n *areaNames) find(pattern, from string, mayFilter bool, search *selection.Search) (nameCursor, error) {
	if err := search.Spend(uint64(len(n.rest) / namesPerCost)); err != nil {
		return nameCursor{}, err
	}
	prefix := literalPrefix(pattern)
	var few []string
	matching := 0 // the cost of that
	for _, e := range n.rest {
		if !strings.HasPrefix(e.subject, prefix) || e.subject < from {
			continue
		}
		matching += matchCost
		if !mayFilter || subject.Match(e.subject, pattern) {
			few = append(few, e.subject)
		}
	}
	if err := search.Spend(uint64(matching / namesPerCost)); err != nil {
		return nameCursor{}, err
	}
	price := sortCost*len(n.rest) + len(n.sorted)/2
	paid := n.area.searched.Add(int64(len(n.rest) + matching + sortCost*len(few)))
	if len(n.rest) > 0 && paid >= int64(price) {
		n.sort()
		few = nil
	}
	slices.Sort(few)
	first, _ := slices.BinarySearch(n.sorted, max(prefix, from))
	later := n.sorted[first:]
	count := sort.Search(len(later), func(i int) bool { return !strings.HasPrefix(later[i], prefix) })
	return nameCursor{later[:count], few}, nil
}

// sort sorts the rest, also for later searches.
func (n *areaNames) sort() {
	names := make([]string, len(n.rest))
	for i, e := range n.rest {
		names[i] = e.subject
	}
	slices.Sort(names)
	n.sorted = mergeNames(n.sorted, names)
	n.rest = nil
	n.area.searched.Store(0)
	n.area.sorted.Store(&sortedNames{n.sorted, n.end})
}

// nameCursor goes through two sorted lists of subjects as through one.
type nameCursor [2][]string

// first returns the lowest subject, or "" if there is none.
func (c *nameCursor) first() (name string) {
	for _, list := range c {
		if len(list) > 0 && (name == "" || list[0] < name) {
			name = list[0]
		}
	}
	return name
}

// drop drops a subject if it is the first.
func (c *nameCursor) drop(name string) {
	for i, list := range c {
		if len(list) > 0 && list[0] == name {
			c[i] = list[1:]
		}
	}
}

// seek drops the subjects below to.
func (c *nameCursor) seek(to string) {
	for i, list := range c {
		if len(list) > 0 && list[0] < to {
			n, _ := slices.BinarySearch(list, to)
			c[i] = list[n:]
		}
	}
}

// mergeNames merges two sorted lists. A name that is in both is taken once.
func mergeNames(many, few []string) []string {
	all := make([]string, 0, len(many)+len(few))
	for _, name := range few {
		i, found := slices.BinarySearch(many, name)
		all = append(all, many[:i]...)
		many = many[i:]
		if !found {
			all = append(all, name)
		}
	}
	return append(all, many...)
}
