package msgfile

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
)

// StoreID names a store: one replica of a group.
type StoreID struct {
	Group   base.GroupID
	Replica base.ReplicaID
}

func (id StoreID) String() string { return fmt.Sprintf("%s/%s", id.Group, id.Replica) }

// Payloads stores the data of large Raft entries. The data is written only once: both the Raft log
// and the segment that gets the entry's messages refer to it (see linked.go). It is safe for
// concurrent use.
type Payloads struct {
	files    *Dir
	fileSize int64
	noReuse  bool
	held     atomic.Pointer[map[StoreID][]heldFile] // see Holding

	mu       sync.Mutex
	replicas map[StoreID]*Replica
	byNumber []StoreID // indexed by Key.Store; includes removed replicas
	// rewritten are the files that Rewrite has written to.
	rewritten map[Key]bool
}

// Payload is the data of an entry in memory, together with its location in a file.
type Payload struct {
	data []byte
	file uint64
	off  uint32
}

// NoReuse makes p delete free files instead of overwriting them, which is slower but saves room: a
// file keeps its length if it is reused for less data. Call it before any other method.
func (p *Payloads) NoReuse() { p.noReuse = true }

// OpenPayloads opens the payloads in dir, which it creates if needed. A file holds up to fileSize
// bytes (8 MiB if fileSize is 0), and stays for as long as any of its messages is needed.
func OpenPayloads(fs vfs.FS, dir string, fileSize int64) (*Payloads, error) {
	if err := fs.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("create payload directory: %w", err)
	}
	p := &Payloads{fileSize: cmp.Or(fileSize, 8<<20), replicas: map[StoreID]*Replica{}, rewritten: map[Key]bool{}}
	var err error
	p.files, err = Open(fs, dir, Options{MaxOpen: payloadsOpen, ManyDirty: payloadsOpen / 2, plain: true})
	if err != nil {
		return nil, err
	}
	p.files.dirName = p.dirName
	names, err := fs.List(dir)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("list payloads: %w", err), p.files.Close())
	}
	for _, name := range names {
		if id, ok := parseStoreDir(name); ok {
			if err := p.Replica(id).list(); err != nil {
				return nil, errors.Join(err, p.files.Close())
			}
		}
	}
	return p, nil
}

// payloadsOpen is how many files of payloads are kept open.
const payloadsOpen = 512

// storeDirName returns the name of a replica's directory, and parseStoreDir parses it.
func storeDirName(id StoreID) string {
	return strconv.FormatUint(uint64(id.Group), 16) + "-" + strconv.FormatUint(uint64(id.Replica), 16)
}

func parseStoreDir(name string) (id StoreID, ok bool) {
	group, replica, ok := strings.Cut(name, "-")
	g, err1 := strconv.ParseUint(group, 16, 64)
	r, err2 := strconv.ParseUint(replica, 16, 64)
	id = StoreID{base.GroupID(g), base.ReplicaID(r)}
	return id, ok && err1 == nil && err2 == nil && storeDirName(id) == name
}

// Replica returns the payloads of a store. If p is nil, the result has no payloads.
func (p *Payloads) Replica(id StoreID) *Replica {
	if p == nil {
		return &Replica{id: id}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.replicas[id]
	if r == nil {
		r = &Replica{of: p, id: id, number: uint32(len(p.byNumber))}
		p.replicas[id], p.byNumber = r, append(p.byNumber, id)
	}
	return r
}

// dirName returns the name of the directory for a Key.Store number.
func (p *Payloads) dirName(number uint32) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return storeDirName(p.byNumber[number])
}

// Keep removes the payloads of all replicas but the known ones.
func (p *Payloads) Keep(known func(StoreID) bool) error {
	for _, r := range p.all() {
		if known(r.id) {
			continue
		}
		if _, err := r.Remove(); err != nil {
			return err
		}
	}
	return p.files.fs.RemoveAll(p.files.fs.PathJoin(p.files.path, erasedName))
}

// erasedName is the directory in which releases up to 0.2.0 kept files that they were about to
// overwrite.
const erasedName = "erased"

// Close closes the files. They must not be used any more.
func (p *Payloads) Close() (err error) {
	for _, r := range p.all() {
		err = errors.Join(err, r.clearRest())
	}
	return errors.Join(err, p.files.Close())
}

func (p *Payloads) all() []*Replica {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Values(p.replicas))
}

// Put writes the data of an entry and returns a reference to it. The data is durable after Sync.
// Unless part is 0, at most 1.5 times part bytes are left for that Sync. If the data cannot be
// written, for lack of space or file descriptors, ref is nil, and the log stores the data in its
// own preallocated files. Only the log calls Put, from a single goroutine.
func (p *Payloads) Put(group base.GroupID, replica base.ReplicaID, index uint64, data []byte, part int) (ref []byte) {
	r := p.Replica(StoreID{group, replica})
	at, fresh := r.place(index, data)
	size, err := r.write(at, fresh, cmp.Or(part, len(data)))
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case err != nil:
		r.end = 0
		return nil
	case fresh:
		r.files, r.end = append(r.files, &payloadFile{id: at.file, last: index, size: size}), int64(len(data))
	default:
		if r.end > 0 { // the file is still open for more entries
			r.end += int64(len(data))
		}
		if i, ok := findFile(r.files, at.file); ok {
			r.files[i].last, r.files[i].size = max(r.files[i].last, index), size
		}
	}
	r.written = writtenPart{at.file, int64(at.off) + int64(len(data))}
	r.expectLocked(index, at)
	ref = binary.AppendUvarint(binary.AppendUvarint(nil, at.file), uint64(at.off))
	ref = binary.AppendUvarint(ref, uint64(len(data)))
	return binary.LittleEndian.AppendUint32(ref, base.Checksum(data))
}

// place chooses where the data of an entry goes. fresh means that it begins a new file. From this
// call on, the last file counts as needed.
func (r *Replica) place(index uint64, data []byte) (at Payload, fresh bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last = max(r.last, index)
	r.puts.Add(1)
	if r.end > 0 && r.end+int64(len(data)) <= r.of.fileSize {
		return Payload{data, r.newest, uint32(r.end)}, false
	}
	r.newest = max(index, r.newest+1)
	return Payload{data, r.newest, 0}, true
}

// write puts the data into its file, and returns the length of that file.
func (r *Replica) write(at Payload, fresh bool, part int) (size int64, err error) {
	var f *File
	if fresh {
		if err := r.clearRest(); err != nil {
			return 0, err
		}
		f, err = r.begin(at.file)
	} else {
		f, err = r.of.files.Open(Key{r.number, at.file})
	}
	if err != nil {
		return 0, err
	}
	size, err = f.reserve(int64(at.off), int64(len(at.data)))
	if err == nil {
		err = r.writeParts(f, at, part)
	}
	f.Release()
	if err != nil && fresh {
		return 0, errors.Join(err, r.of.files.Remove(Key{r.number, at.file}))
	}
	return size, err
}

// writeParts writes the data in parts, and syncs after each part but the last. The last part may be
// up to half a part longer, because an entry is often slightly longer than its messages, and
// syncing a few bytes takes as long as syncing many.
func (r *Replica) writeParts(f *File, at Payload, part int) error {
	b, off := at.data, int64(at.off)
	for ; len(b) > part+part/2; b, off = b[part:], off+int64(part) {
		if err := errors.Join(f.write(b[:part], off), r.of.Sync()); err != nil {
			return err
		}
	}
	return f.write(b, off)
}

// Sync makes all earlier Puts durable.
func (p *Payloads) Sync() error {
	if p == nil {
		return nil
	}
	return p.files.Sync()
}

// Get reads the data of an entry. It returns nil if the data was deleted or erased after the entry
// was durably applied. That is not damage, because only lagging replicas could still need the
// entry.
func (p *Payloads) Get(group base.GroupID, replica base.ReplicaID, index uint64, ref []byte) ([]byte, error) {
	r := p.Replica(StoreID{group, replica})
	at, err := r.get(index, ref)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case index > r.taken && err == nil:
		r.expectLocked(index, at)
	case base.IsCorrupt(err) && index <= r.applied:
		return nil, nil
	}
	return at.data, err
}

// Rewrite writes the data of an entry again, or returns false if the data is incomplete. Sync makes
// it durable. It must only be called at startup, before anything else uses the payloads.
func (p *Payloads) Rewrite(group base.GroupID, replica base.ReplicaID, index uint64, ref []byte) (whole bool, err error) {
	r := p.Replica(StoreID{group, replica})
	at, err := r.get(index, ref)
	if err == nil {
		err = r.at(at.file, func(f *File) error {
			if !p.rewritten[f.key] {
				_ = f.f.SyncData() // discards write errors from before this process
				p.rewritten[f.key] = true
			}
			return f.Overwrite(at.data, int64(at.off))
		})
	}
	if base.IsCorrupt(err) {
		return false, nil
	}
	p.files.markStoreDir(r.number)
	p.files.MarkDir(p.files.path)
	return err == nil, err
}

func (r *Replica) get(index uint64, ref []byte) (Payload, error) {
	d := base.Decoder{Rest: ref}
	at := Payload{file: d.Uvarint(), off: uint32(d.Uvarint())}
	n, sum := d.Uvarint(), d.Bytes(4)
	if !d.Done() || n > maxPayload {
		return at, base.Corruptf("reference of entry %d does not decode", index)
	}
	at.data = make([]byte, n)
	if err := r.at(at.file, func(f *File) error { return f.Read(at.data, int64(at.off)) }); err != nil {
		return at, err
	}
	if base.Checksum(at.data) != binary.LittleEndian.Uint32(sum) {
		return at, base.Corruptf("payload of entry %d: checksum differs", index)
	}
	return at, nil
}

// maxPayload is the maximum size of an entry in bytes.
const maxPayload = 1 << 30

// maxAhead limits the bytes of unapplied entries that are kept in memory for linking. The messages
// of further entries are copied into the segment instead.
const maxAhead = 32 << 20

func (r *Replica) expectLocked(index uint64, at Payload) {
	if !r.open || r.aheadBytes+len(at.data) > maxAhead {
		return
	}
	r.aheadBytes += len(at.data) - len(r.ahead[index].data)
	if r.ahead == nil {
		r.ahead = map[uint64]Payload{}
	}
	r.ahead[index] = at
}

func (r *Replica) at(file uint64, do func(*File) error) error {
	f, err := r.of.files.Open(Key{r.number, file})
	if err != nil {
		return err
	}
	defer f.Release()
	return do(f)
}

// Link returns a link to a message's body within the payload. Its Size is 0 if the body is smaller
// than least bytes or is not part of the payload.
func (p Payload) Link(header, data []byte, least int) Link {
	n := len(header) + len(data)
	if len(p.data) == 0 || n < least {
		return Link{}
	}
	first := data
	if len(header) > 0 {
		first = header
	}
	off, ok := base.Within(p.data, first)
	if !ok || off+n > len(p.data) {
		return Link{}
	}
	if at, ok := base.Within(p.data, data); len(data) > 0 && (!ok || at != off+len(header)) {
		return Link{} // the header was changed
	}
	return Link{Size: n, File: p.file, off: int(p.off) + off}
}
