package peers

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/internal/base"
)

// Routes detects servers that other servers have a route to but this server has not, for example
// because of a firewall. The clients of one such server cannot publish to streams that the other
// leads, so leadership moves to servers that reach all others.
type Routes struct {
	// Unreached returns the names of the servers without a route. If it is nil, Look does nothing.
	Unreached func() []string
	Log       base.Logger
	// Changed is called when the result of Problem has changed.
	Changed func()

	mu      sync.Mutex
	missing []string // the unreached servers at the last call of Look
	lasting []string // those that were also unreached at the call before
}

// LookEvery is how often Look should be called. It is longer than all servers need to learn that a
// server has started or stopped.
const LookEvery = 5 * time.Second

// Look checks the routes and logs any change.
func (r *Routes) Look() {
	if r.Unreached != nil && r.look(r.Unreached()) {
		r.report()
	}
}

// Broken notes a server whose route is known to be broken, so that it needs no second Look.
func (r *Routes) Broken(name string) {
	r.mu.Lock()
	known := slices.Contains(r.lasting, name)
	if !known {
		r.missing, r.lasting = append(r.missing, name), append(r.lasting, name)
		slices.Sort(r.lasting)
	}
	r.mu.Unlock()
	if !known {
		r.report()
	}
}

func (r *Routes) report() {
	if err := r.Problem(); err != nil {
		r.Log.Errorf("JetStream: %v", err)
	} else {
		r.Log.Noticef("JetStream: this server has routes to all others again")
	}
	r.Changed()
}

func (r *Routes) look(missing []string) (changed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.lasting
	r.lasting = slices.DeleteFunc(slices.Clone(missing), func(name string) bool { return !slices.Contains(r.missing, name) })
	r.missing = missing
	return !slices.Equal(before, r.lasting)
}

// Problem returns an error that names the servers that have been unreached for a while, or nil.
func (r *Routes) Problem() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.lasting) == 0 {
		return nil
	}
	return fmt.Errorf("this server has no route to %s, and others have. Until it has one, messages between its clients and theirs are lost, and others lead its streams",
		strings.Join(r.lasting, ", "))
}
