package msgfile

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"weir/internal/base"
)

// Replica holds the payload files of one replica, in order. A file's ID is at least the index of
// its first entry, and greater than the previous file's ID. All valid entries of the previous file
// have lower indexes than that ID.
type Replica struct {
	of     *Payloads
	id     StoreID
	number uint32

	mu    sync.Mutex
	files []*payloadFile
	// end is the length of the last file, or 0 if the next entry begins a new file. newest is the
	// ID of the last file that was begun, and last is the index of the last entry that was put.
	end          int64
	newest, last uint64
	// written is the part of the newest file that this process has put entries into.
	written writtenPart
	// puts counts the calls of Put. It changes only with mu held.
	puts atomic.Uint64
	// begun counts the files that were begun since the last release.
	begun int
	// ahead holds the entries after the index taken, which the store has not applied yet. open
	// means that there is a store that may apply them.
	ahead      map[uint64]Payload
	aheadBytes int
	taken      uint64
	open       bool
	// applied is the index up to which the store has applied the log durably.
	applied uint64
	// foundLast is an upper bound on the valid entries in the files that were found at startup. It
	// is the lowest last index of the log that any call of spare has seen.
	foundLast uint64
	// pins has an entry for each open snapshot: the IDs of the files that it does not read.
	pins map[*[]uint64]bool
}

// Take returns the payload with the data of an entry that is being applied, if there is one.
func (r *Replica) Take(index uint64, data []byte) Payload {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.taken = index
	at, ok := r.ahead[index]
	if !ok {
		return Payload{}
	}
	r.forgetLocked(index)
	if len(at.data) != len(data) || &at.data[0] != &data[0] {
		return Payload{} // another entry has replaced this one
	}
	i, found := findFile(r.files, at.file)
	base.Assert(found && r.files[i].state == fileUsed, "entry %d of %s is applied from payload file %d, which was given up", index, r.id, at.file)
	return at
}

func (r *Replica) forgetLocked(index uint64) {
	r.aheadBytes -= len(r.ahead[index].data)
	delete(r.ahead, index)
}

// Open announces that a store will apply the entries after the index applied.
func (r *Replica) Open(applied uint64) {
	r.mu.Lock()
	r.open, r.taken = true, applied
	r.mu.Unlock()
}

// Close announces that the store no longer applies entries.
func (r *Replica) Close() {
	r.mu.Lock()
	r.open, r.ahead, r.aheadBytes = false, nil, 0
	r.mu.Unlock()
}

// SetApplied notes the index up to which the store has applied the log durably.
func (r *Replica) SetApplied(index uint64) {
	r.mu.Lock()
	r.applied = index
	r.mu.Unlock()
}

// Pin keeps the files for a snapshot until unpin is called, except those that Unused has returned
// for the snapshot's segments.
func (r *Replica) Pin(unused []uint64) (unpin func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	base.Put(&r.pins, &unused, true)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.pins, &unused)
	}
}

func (r *Replica) isPinnedLocked(id uint64) bool {
	for unused := range r.pins {
		if _, ok := slices.BinarySearch(*unused, id); !ok {
			return true
		}
	}
	return false
}

// Unused returns the IDs of the files that no segment of the store uses. used yields the inclusive
// ranges of IDs that the segments use, in ascending order.
func (r *Replica) Unused(used iter.Seq2[uint64, uint64]) (ids []uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	rest := r.files
	add := func(files []*payloadFile) {
		for _, f := range files {
			ids = append(ids, f.id)
		}
	}
	for first, last := range used {
		n, _ := findFile(rest, first)
		add(rest[:n])
		end, _ := findFile(rest[n:], last+1)
		rest = rest[n+end:]
	}
	add(rest)
	return ids
}

// Spare holds free files, by replica. Call Sealed and then Remove to delete them.
type Spare map[*Replica][]*payloadFile

// Spare frees those of the unused files that no log needs. applied is the index up to which each
// store has become durable since its files were found unused. logEnds returns the range of entries
// in a store's log: those after first, up to last.
func (p *Payloads) Spare(applied map[StoreID]uint64, unused map[StoreID][]uint64, logEnds func(StoreID) (first, last uint64)) Spare {
	spare, held := Spare{}, map[StoreID][]heldFile{}
	for id, files := range unused {
		r := p.Replica(id)
		puts := r.puts.Load()
		first, last := logEnds(id)
		free, back := r.spare(files, applied[id], first, last, puts)
		if len(free) > 0 {
			spare[r] = free
		}
		if len(back) > 0 {
			held[id] = back
		}
	}
	if p != nil {
		p.held.Store(&held)
	}
	return spare
}

// Holding returns the replicas whose logs must release their oldest entries, and up to which index,
// so that at most most payload files, and no retired one, are kept only for the logs. It uses the
// result of the last call of Spare.
func (p *Payloads) Holding(most int) map[StoreID]uint64 {
	held := p.held.Load()
	if held == nil {
		return nil
	}
	surplus := -most
	for _, files := range *held {
		surplus += len(files)
	}
	release := map[StoreID]uint64{}
	for _, id := range slices.SortedFunc(maps.Keys(*held), func(a, b StoreID) int { return cmp.Compare(len((*held)[b]), len((*held)[a])) }) {
		if surplus <= 0 {
			break
		}
		files := (*held)[id]
		n := min(surplus, len(files))
		release[id] = files[n-1].last
		surplus -= n
	}
	for id, files := range *held {
		for _, f := range files {
			if f.isRetired {
				release[id] = max(release[id], f.last)
			}
		}
	}
	return release
}

// heldFile is a payload file that only the log needs. last is the index of its last entry.
type heldFile struct {
	last      uint64
	isRetired bool
}

// spare returns the replica's free files. held has the files that are kept only because the log is
// not compacted. puts is r.puts from before the log was asked.
func (r *Replica) spare(unused []uint64, applied, logBase, logLast, puts uint64) (free []*payloadFile, held []heldFile) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// Entries that a new leader has replaced may have indexes that an idle log never reaches. But a
	// log that is applied and compacted to its end needs no entry that was put before.
	isDrained := logLast > 0 && logLast <= min(applied, logBase) && puts == r.puts.Load()
	for index := range r.ahead {
		if index <= applied || isDrained {
			r.forgetLocked(index) // a snapshot or a new leader has replaced the entry
		}
	}
	if logLast == 0 { // it is unknown which files a damaged log needs
		return nil, nil
	}
	r.foundLast = min(r.foundLast, logLast)
	for i, f := range r.files {
		last := max(r.last, logLast) // no file up to this one has a later entry
		if f.isRetired {
			last = r.last // it takes no more entries, so a busy log does not keep it
		}
		if i+1 < len(r.files) {
			last = r.files[i+1].id - 1
		}
		last = max(last, f.last) // later files may have replaced some of this file's entries
		if f.found {
			// A crash may have happened before the log had the entry that began the next file. The
			// entries that it was meant to replace are then still valid, and are in this file.
			last = max(last, r.foundLast)
		}
		if isDrained {
			last = logLast
		}
		if last > applied {
			break
		}
		if _, ok := slices.BinarySearch(unused, f.id); !ok || r.isPinnedLocked(f.id) {
			continue
		}
		if last > logBase {
			held = append(held, heldFile{last, f.isRetired})
			continue
		}
		f.state = fileFree
		free = append(free, f)
		if f.id == r.newest {
			r.end = 0 // the next entry begins a new file
		}
	}
	return free, held
}

// Sealed notes that the log has begun a new epoch since the files became free.
func (s Spare) Sealed() {
	for r, files := range s {
		r.sealed(files)
	}
}

func (r *Replica) sealed(files []*payloadFile) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, f := range files {
		base.Assert(f.state == fileFree, "payload file %d of %s is in state %d, not free", f.id, r.id, f.state)
		f.state = fileSealed
	}
}

// Remove deletes the files, except those that will soon be reused.
func (s Spare) Remove() (err error) {
	for r, files := range s {
		for _, f := range files {
			base.Assert(f.state == fileSealed, "payload file %d of %s is given up in state %d, before the log began a new epoch", f.id, r.id, f.state)
		}
		err = errors.Join(err, r.release())
	}
	return err
}

// release deletes sealed files. It keeps twice as many for reuse as were begun since the last
// release, because the time between releases varies. It holds no lock while it deletes, because the
// log's writer may be about to put an entry.
func (r *Replica) release() error {
	surplus := r.takeSurplus()
	for i, f := range surplus {
		if err := r.of.files.Remove(Key{r.number, f.id}); err != nil {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.files = append(r.files, surplus[i:]...)
			slices.SortFunc(r.files, inOrder)
			return err
		}
	}
	return nil
}

// takeSurplus takes the files to delete out of the list.
func (r *Replica) takeSurplus() (surplus []*payloadFile) {
	r.mu.Lock()
	defer r.mu.Unlock()
	keep := 2 * r.begun
	r.begun = 0
	r.files = slices.DeleteFunc(r.files, func(f *payloadFile) bool {
		if f.state != fileSealed {
			return false
		}
		if keep > 0 && !f.isRetired {
			keep--
			return false
		}
		surplus = append(surplus, f)
		return true
	})
	return surplus
}

// begin opens a file for the entry that begins it. It reuses a sealed file if possible, because a
// write takes about twice as long if the file system first has to allocate space.
func (r *Replica) begin(id uint64) (*File, error) {
	key := Key{r.number, id}
	if old := r.takeSealed(); old != nil {
		f, err := r.of.files.reuse(Key{r.number, old.id}, key, r.of.fileSize)
		if f != nil {
			return f, nil
		}
		if err = errors.Join(err, r.of.files.Remove(Key{r.number, old.id})); err != nil {
			return nil, err
		}
	}
	return r.of.files.create(key)
}

// takeSealed removes a sealed file from the list so that it can be reused. It returns nil if there
// is none.
func (r *Replica) takeSealed() *payloadFile {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.of.noReuse {
		return nil
	}
	r.begun++
	i := slices.IndexFunc(r.files, func(f *payloadFile) bool { return f.state == fileSealed && !f.isRetired })
	if i < 0 {
		return nil
	}
	f := r.files[i]
	r.files = slices.Delete(r.files, i, i+1)
	return f
}

// list finds the replica's existing files.
func (r *Replica) list() error {
	c := r.of.files
	names, err := c.fs.List(c.StorePath(r.number))
	if err != nil {
		return fmt.Errorf("list payloads: %w", err)
	}
	for _, name := range names {
		if id, err := strconv.ParseUint(strings.TrimSuffix(name, segmentSuffix), 10, 64); err == nil {
			r.files = append(r.files, &payloadFile{id: id, found: true})
		}
	}
	slices.SortFunc(r.files, inOrder)
	r.foundLast = math.MaxUint64
	if len(r.files) > 0 {
		r.newest = r.files[len(r.files)-1].id
	}
	return nil
}

// Remove deletes all files of a removed replica. It returns false while a snapshot may still read
// them.
func (r *Replica) Remove() (gone bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.pins) > 0 || r.of == nil {
		return r.of == nil, nil
	}
	r.files, r.end, r.ahead, r.aheadBytes = nil, 0, nil, 0
	r.of.mu.Lock()
	delete(r.of.replicas, r.id)
	r.of.mu.Unlock()
	if err := r.of.files.RemoveStore(r.number); err != nil {
		return false, err
	}
	return true, nil
}
