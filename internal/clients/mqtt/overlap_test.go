package mqtt

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"weir/internal/clients/mqtt/topic"
	"weir/internal/protocol/subject"
)

// subscribeTo adds a subscription to a client that has no connection.
func subscribeTo(t *testing.T, c *client, text string) {
	t.Helper()
	filter, err := topic.ParseFilter(text)
	if err != nil {
		t.Fatal(err)
	}
	if c.subs[text] == nil {
		s := &subscription{Filter: filter}
		c.addRivals(s)
		c.subs[text] = s
	}
}

// The index finds the same rivals as a comparison of all subscriptions.
func TestRivalsOfManyFilters(t *testing.T) {
	c, random := &client{subs: map[string]*subscription{}}, rand.New(rand.NewPCG(1, 2))
	for range 400 {
		var levels []string
		for range 1 + random.IntN(3) {
			levels = append(levels, []string{"a", "b", "c", "+"}[random.IntN(4)])
		}
		text := strings.Join(levels, "/") + []string{"", "/#"}[random.IntN(2)]
		if s := c.subs[text]; s != nil && random.IntN(2) == 0 {
			c.dropRivals(s)
			delete(c.subs, text)
		} else {
			subscribeTo(t, c, text)
		}
	}
	if c.filters == nil {
		t.Fatalf("%d subscriptions have no index", len(c.subs))
	}
	for text, s := range c.subs {
		want := 0
		for _, other := range c.subs {
			if other != s && s.overlaps(other) {
				want++
				if !slices.Contains(s.rivalList(), other) {
					t.Errorf("%s lacks the rival %s", text, other.Subject)
				}
			}
		}
		if got := len(s.rivalList()); got != want {
			t.Errorf("%s has %d rivals, want %d", text, got, want)
		}
	}
}

// countedIndex counts the subscriptions that searches visit.
type countedIndex struct {
	subject.Index[*subscription]
	searches, visited int
}

func (x *countedIndex) Overlapping(pattern string, visit func(pattern, queue string, s *subscription) bool) {
	x.searches++
	x.Index.Overlapping(pattern, func(pattern, queue string, s *subscription) bool { x.visited++; return visit(pattern, queue, s) })
}

// A new filter with wildcards is not compared with the filters that it cannot overlap.
func TestWildcardFiltersAreNotCompared(t *testing.T) {
	const filters = 1000
	index := &countedIndex{Index: subject.NewIndex[*subscription]()}
	c := &client{subs: map[string]*subscription{}, filters: index}
	for i := range filters {
		subscribeTo(t, c, fmt.Sprintf("site/%d/+/temp", i))
	}
	if index.searches != filters || index.visited != 0 {
		t.Errorf("%d searches have visited %d subscriptions", index.searches, index.visited)
	}
}
