package limits

import (
	"cmp"
	"math"
	"sync"
)

// Pool is a number of goroutines, and how many of them the work of one account may occupy.
type Pool struct{ Size, OfAccount int }

// Sizing has the pools and caches of JetStream that grow with the machine.
// docs/developers/shared-workers.md says what each pool runs.
type Sizing struct {
	Executors, Searchers, Readers, Scanners Pool
	// Fetchers only wait for the disk. Consumers and gets have one such pool each.
	Fetchers Pool
	// RaftWorkers run Raft. ApplyWorkers is one account's share of the workers that apply entries.
	RaftWorkers, ApplyWorkers, FlushWorkers int

	ReadAheadSlots int
	// OpenMessages is how many of the newest messages the subject index may have only in memory.
	OpenMessages int
	// These are bytes. ReadAhead is for all slots together, and MemTable is a part of IndexCache.
	ReadAhead, IndexCache, MemTable, Tables int64
}

// Sizes returns the sizing for this machine.
func Sizes() Sizing { return sizesFor(Processors(), memoryAtStart()) }

var memoryAtStart = sync.OnceValue(Size)

// memoryOfProcessor is the memory that the workers of one processor call for. Their buffers take a
// third of it if messages have 1 MiB.
const memoryOfProcessor = 32 << 20

// sizesFor takes a memory of 0 for one that is not known.
func sizesFor(processors int, memory int64) Sizing {
	// A small container without a limit on processors sees all those of its host.
	limit := cmp.Or(memory, math.MaxInt64)
	processors = int(min(int64(processors), max(limit/memoryOfProcessor, 2)))
	index := min(max(memory/128, 256<<20), max(limit/4, 8<<20))
	// A pool has further workers for the other accounts.
	pool := func(ofAccount, further int) Pool { return Pool{ofAccount + max(further, ofAccount/4), ofAccount} }
	most, half := processors-processors/8, max(processors/2, 1)
	return Sizing{
		Executors: pool(max(most, 2), 1),
		Searchers: pool(half, 2),
		Readers:   pool(max(most, 4), 2),
		Scanners:  pool(max(half, 3), 1),
		Fetchers:  pool(max(2*processors, 16), 4),

		RaftWorkers:  processors,
		ApplyWorkers: processors,
		FlushWorkers: max(processors/4, 2),

		ReadAheadSlots: max(4*processors, 8),
		OpenMessages:   int(min(limit/4096, 256<<10)),
		ReadAhead:      limit / 32,
		IndexCache:     index,
		MemTable:       min(index/8, 32<<20),
		Tables:         min(max(memory/512, 64<<20), max(limit/16, 2<<20)),
	}
}
