package problems

import (
	"strings"
	"testing"
	"time"
)

// A server that runs with an empty store is not called offline, whichever server is asked.
func TestEmptyStoresAreNamed(t *testing.T) {
	empty := &EmptyStores{Servers: []string{"n2", "n3"}, Cause: "n2 and n3 came back", Advice: "Do this."}
	for _, f := range []Facts{
		{Server: "n1", Voters: 3, Offline: []Peer{{Name: "n2"}, {Name: "n3"}}},
		{Server: "n2", Unjoined: true},
	} {
		f.NoLeader, f.EmptyStores = "no leader", empty
		at := time.Unix(1, 0)
		groups := Merge([]Report{new(Finder).Find(&f, at)}, at).Groups
		if len(groups) != 1 || groups[0].Kind != NoMetaLeader || !strings.Contains(groups[0].Cause, empty.Cause) || groups[0].Action != empty.Advice {
			t.Errorf("%s: %+v", f.Server, groups)
		}
	}
}
