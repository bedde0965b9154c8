package rafthost

import (
	"runtime"
	"testing"
)

// processors is read before TestMain lowers it.
var processors = runtime.GOMAXPROCS(0)

// The program lowers GOMAXPROCS while its load is low, and a host may start at such a time. The
// pools must still have a worker for each processor.
func TestPoolsHaveAllProcessorsWhateverGOMAXPROCSIsNow(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	o := Options{Node: 1, Transport: port{}}
	if err := o.setDefaults(); err != nil {
		t.Fatal(err)
	}
	if o.Workers != processors || o.ApplyWorkers != processors {
		t.Errorf("%d workers and %d apply workers on %d processors", o.Workers, o.ApplyWorkers, processors)
	}
}
