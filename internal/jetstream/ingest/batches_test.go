package ingest

import (
	"sync"
	"sync/atomic"
	"testing"
)

// Streams that open batches concurrently do not exceed the server's limit on open batches.
func TestOpenBatchesOfManyStreams(t *testing.T) {
	const total = 1000
	var batches openBatches
	var opened atomic.Int64
	var streams sync.WaitGroup
	for range 20 {
		streams.Go(func() {
			for range total {
				if batches.of("A").atomic.open(total) {
					opened.Add(1)
				}
			}
		})
	}
	streams.Wait()
	if opened.Load() != total || batches.atomic.total() != total {
		t.Errorf("%d batches opened, %d counted, want %d", opened.Load(), batches.atomic.total(), total)
	}
}

// When one account has used up the server's limit on open batches, other accounts can still open a
// reserved share.
func TestBatchesOfOtherAccounts(t *testing.T) {
	const total = 1000
	var batches openBatches
	for _, test := range []struct {
		account string
		want    int
	}{{"careless", total}, {"other", total / reserveDivisor}, {"careless", 0}} {
		opened := 0
		for c := batches.of(test.account).atomic; c.hasRoom(total) && c.open(total); {
			opened++
		}
		if opened != test.want {
			t.Errorf("%s opens %d batches, want %d", test.account, opened, test.want)
		}
	}
}
