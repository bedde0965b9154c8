package msgfile

import "slices"

// A payload file may have a copy of an erased message that no segment refers to, such as a small
// message in a large entry. Such files are retired: their segments are rewritten, the log releases
// their entries, and they are deleted instead of being reused.

// Retire retires the files with the IDs from first to last. It also retires the newest file, which
// may still end in the bytes of its former use.
func (r *Replica) Retire(first, last uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	from, _ := findFile(r.files, first)
	for _, f := range r.files[from:] {
		if f.id > last {
			break
		}
		f.isRetired = true
	}
	if i, ok := findFile(r.files, r.newest); ok {
		r.files[i].isRetired = true
		r.end = 0
	}
}

// HasRetired reports whether a retired file with an ID from first to last still exists.
func (r *Replica) HasRetired(first, last uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	from, _ := findFile(r.files, first)
	end, isFound := findFile(r.files, last)
	if isFound {
		end++
	}
	return slices.ContainsFunc(r.files[from:end], func(f *payloadFile) bool { return f.isRetired })
}

// clearRest overwrites what the former use of the newest file has left behind its last entry. No
// erasure would find those bytes. Only the goroutine that puts entries calls it, before it begins
// another file, or else Close.
func (r *Replica) clearRest() error {
	r.mu.Lock()
	id := r.written.file
	from := r.written.end
	var size int64
	if i, ok := findFile(r.files, id); ok && r.files[i].state == fileUsed && !r.files[i].isRetired {
		size = r.files[i].size
	}
	r.written = writtenPart{}
	r.mu.Unlock()
	if from >= size {
		return nil
	}
	return r.at(id, func(f *File) error { return f.write(make([]byte, size-from), from) })
}

// writtenPart is the part of a file that has entries.
type writtenPart struct {
	file uint64
	end  int64
}
