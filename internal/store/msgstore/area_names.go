package msgstore

import (
	"slices"
	"sort"
	"strings"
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

// sortCost is how many subjects can be compared with a prefix in the time that it takes to sort
// one.
const sortCost = 16

// sortIfDue sorts the rest, for this search and later ones, if earlier searches have paid for that.
func (n *areaNames) sortIfDue() {
	price := sortCost*len(n.rest) + len(n.sorted)/2
	if len(n.rest) == 0 || n.area.searched.Load() < int64(price) {
		return
	}
	n.area.searched.Store(0)
	n.sorted = mergeNames(n.sorted, namesOf(n.rest, "", ""))
	n.rest = nil
	n.area.sorted.Store(&sortedNames{n.sorted, n.end})
}

// withPrefix returns the subjects from from on that have a prefix, in order. The caller must not
// change the list.
func (n areaNames) withPrefix(prefix, from string) []string {
	n.sortIfDue()
	unsorted := namesOf(n.rest, prefix, from)
	n.area.searched.Add(int64(len(n.rest) + sortCost*len(unsorted)))
	first, _ := slices.BinarySearch(n.sorted, max(prefix, from))
	later := n.sorted[first:]
	count := sort.Search(len(later), func(i int) bool { return !strings.HasPrefix(later[i], prefix) })
	return mergeNames(later[:count], unsorted)
}

// namesOf returns the subjects of entries from from on that have a prefix, in order.
func namesOf(entries []*entry, prefix, from string) (names []string) {
	for _, e := range entries {
		if strings.HasPrefix(e.subject, prefix) && e.subject >= from {
			names = append(names, e.subject)
		}
	}
	slices.Sort(names)
	return names
}

// mergeNames merges two sorted lists. A name that is in both is taken once.
func mergeNames(many, few []string) []string {
	if len(few) == 0 {
		return many
	}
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
