package jetstream

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/hostfs"
	"weir/internal/jetstream/replica"
	"weir/internal/jetstream/stores"
	"weir/internal/store/backup"
	"weir/internal/store/msgstore"
	"weir/internal/store/storedir"
)

// keeper removes replicas that may hold acknowledged messages which their streams have lost. It
// first saves each replica as a backup that the nats command can restore. The backups stay in the
// store directory until an operator deletes them. A replica whose backup does not fit on the disk
// stays as it is.
type keeper struct {
	*salvager
	FS     vfs.FS
	Clock  base.Clock
	Disk   *stores.Disk
	Stores *stores.Stores
	// Recheck is told when a replica was saved and removed.
	Recheck *replica.ChangedGroups

	waiting *heldReplicas // the replicas to save

	mu    sync.Mutex
	kept  []string          // names of the backups
	sizes map[string]uint64 // see Directories
}

// Keep schedules a replica to be saved and removed. The replica must not be open, and is never
// opened again. cause says why its stream may lack messages.
func (k *keeper) Keep(h heldReplica, cause string) {
	if !h.memory { // files name their owner, which may not be the one that the meta state knows
		h.account = k.accountOf(h.id)
	}
	h.stream, h.cause, h.claim, h.problem = fmt.Sprint(h.account, " > ", h.id.Group), cause, k.Disk.NewClaim(), nil
	// The backup gets its room before a fresh replica does. The stream is then on the disk twice at
	// most, and not three times. The attempt to save the replica reports any error.
	if store, err := k.Stores.DB(h.memory).Store(h.id.Group, h.id.Replica); err == nil {
		_ = h.claim.Set(store.Reader().State().Bytes, k.Disk.Margin())
	}
	k.waiting.add(h)
}

// keepAgain is the pause before another attempt, and between two checks for deleted backups.
const keepAgain = 10 * time.Second

// Run saves replicas until the node stops.
func (k *keeper) Run() {
	k.list()
	k.waiting.follow(k.Context, k.Clock, keepAgain, func(list []heldReplica) {
		for _, h := range list {
			k.attempt(h)
		}
		if len(k.Directories()) > 0 {
			k.list()
		}
	})
}

func (k *keeper) attempt(h heldReplica) {
	defer h.claim.Release()
	var err error
	if k.isDiscarded(h.id) {
		k.Logger.Noticef("JetStream stream %s: its former replica on this server is deleted", h.stream)
	} else {
		err = k.save(&h)
	}
	if err == nil {
		k.list()
		err = k.erase(h)
	}
	if err == nil {
		k.waiting.remove(h.id)
		k.Recheck.Add()
		return
	}
	place := "the store: read it with weir scrub --export"
	if h.memory {
		place = "memory until the server stops: make room on the disk"
	}
	h.problem = fmt.Errorf("JetStream stream %s may lack acknowledged messages, because %s. The replica of this server stays in %s, "+
		"or create the file %s to delete it. It cannot be saved here: %w", h.stream, h.cause, place, k.discardFile(h.id), err)
	if !h.failed && k.Context.Err() == nil {
		k.Logger.Errorf("%v", h.problem)
	}
	h.failed = true
	k.waiting.update(h)
}

// discardFile returns the file with which an operator gives up a replica that stays in the store.
func (k *keeper) discardFile(id msgstore.StoreID) string {
	return k.FS.PathJoin(k.Dir, fmt.Sprintf("discard-%d-%d", uint64(id.Group), uint64(id.Replica)))
}

func (k *keeper) isDiscarded(id msgstore.StoreID) bool {
	_, err := k.FS.Stat(k.discardFile(id))
	return err == nil
}

func (k *keeper) open(h heldReplica) (*replica.Stored, error) {
	return replica.OpenStored(k.Context, k.Stores.Log(h.memory), k.Stores.DB(h.memory), h.id)
}

// erase deletes the log and the store of a replica that is not open.
func (k *keeper) erase(h heldReplica) error {
	err := k.Stores.Remove(h.memory, h.id)
	if err == nil && k.isDiscarded(h.id) {
		err = hostfs.RemoveFile(k.FS, k.discardFile(h.id))
	}
	k.Stores.CheckpointSoon() // another copy may wait for the room
	return err
}

func (k *keeper) dir() string { return k.FS.PathJoin(k.Dir, storedir.DivergedDir) }

// list finds the backups, and the former stores that lie beside this store.
func (k *keeper) list() {
	names, err := k.FS.List(k.dir())
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		k.Logger.Warnf("JetStream cannot list %s: %v", k.dir(), err)
		return
	}
	slices.Sort(names)
	dirs := storedir.Aside(k.FS, k.Dir)
	for _, name := range names {
		dirs = append(dirs, k.FS.PathJoin(k.dir(), name))
	}
	known, sizes := k.Directories(), map[string]uint64{}
	for _, dir := range dirs {
		sizes[dir] = known[dir]
		if sizes[dir] == 0 {
			sizes[dir] = storedir.Size(k.Disk.FS, dir) // not through k.FS, as a former store has other keys
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.kept, k.sizes = names, sizes
}

// Directories returns the sizes in bytes of the backups and of the former stores, by their paths.
func (k *keeper) Directories() map[string]uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return maps.Collect(maps.All(k.sizes))
}

// HasBackups reports whether the store directory has saved replicas.
func (k *keeper) HasBackups() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.kept) > 0
}

// Problems returns an error if there are backups that an operator should look at, and errors for
// the replicas that are not saved yet.
func (k *keeper) Problems() (list []error) {
	waiting := k.waiting.problems() // first, so that a replica that is saved meanwhile is not missed
	k.mu.Lock()
	defer k.mu.Unlock()
	if n := len(k.kept); n > 0 {
		list = append(list, fmt.Errorf("JetStream: acknowledged messages may be missing, because servers were set back to older disks, or lost replicas were removed. "+
			"%s has %s of this server, such as %s. Restore what you need, then delete the directory",
			k.dir(), base.Counted(n, "saved replica"), strings.Join(k.kept[:min(n, maxListed)], ", ")))
	}
	return append(list, waiting...)
}

// save writes a replica into a backup, unless it has neither messages nor an outbox. It adds to h
// what it learns of the replica.
func (k *keeper) save(h *heldReplica) error {
	stored, err := k.open(*h)
	if err == nil {
		err = stored.ApplyAll(k.Context)
	}
	if err != nil || !stored.Machine.Exists() {
		return err
	}
	b, err := stored.Backup(k.Clock.Now())
	if err != nil {
		return err
	}
	defer b.Close()
	folder := backup.Folder{Account: h.account, Config: b.Config, State: b.State}
	h.stream, h.bytes = folder.Account+" > "+b.Config.Name, b.State.Bytes
	if b.State.Msgs == 0 && len(b.Outbox) == 0 {
		k.Logger.Warnf("JetStream stream %s: the replica here has a history that the other servers lack. It has no messages, and is deleted", h.stream)
		return nil
	}
	if !h.failed {
		h.problem = fmt.Errorf("JetStream stream %s may lack acknowledged messages, because %s. The replica of this server is being saved", h.stream, h.cause)
		k.waiting.update(*h)
	}
	name := url.QueryEscape(folder.Account + "." + b.Config.Name)
	dir := k.FS.PathJoin(k.dir(), fmt.Sprintf("%.150s.%d-%d-%d", name, uint64(h.id.Group), uint64(h.id.Replica), b.State.LastTime.Unix()))
	if err := k.FS.RemoveAll(dir); err != nil { // an attempt before a crash may have left it
		return err
	}
	if err := k.claimArchive(h, b); err != nil {
		return err
	}
	err = folder.Write(k.FS, dir, func(w io.Writer) error { return b.WriteTo(&whileRoom{Writer: w, k: k, claim: h.claim}, true) })
	if err != nil {
		return err
	}
	k.Logger.Errorf("JetStream stream %s may lack acknowledged messages, because %s. "+
		"The replica of this server, with %s up to sequence %d, is saved in %s", h.stream, h.cause, base.Counted(b.State.Msgs, "message"), b.State.LastSeq, dir)
	return nil
}

// claimArchive sets room aside for the archive of b. An archive is compressed, so it may fit
// although its messages do not. Its size is then measured, once.
func (k *keeper) claimArchive(h *heldReplica, b *replica.Backup) error {
	err := h.claim.Set(h.bytes, k.Disk.Margin())
	if err == nil || k.Disk.IsFull() {
		return err
	}
	if h.archive == 0 {
		counter := &whileRoom{Writer: io.Discard, k: k}
		if err := b.WriteTo(counter, true); err != nil {
			return err
		}
		h.archive = counter.written
	}
	return h.claim.Set(h.archive, k.Disk.Margin())
}

// whileRoom writes until the disk is nearly full or the node stops.
type whileRoom struct {
	io.Writer
	k       *keeper
	claim   *stores.Claim
	written uint64
}

func (w *whileRoom) Write(p []byte) (int, error) {
	if err := w.k.Context.Err(); err != nil {
		return 0, err
	}
	if w.k.Disk.IsFull() {
		return 0, errors.New("the disk is nearly full")
	}
	w.written += uint64(len(p))
	n, err := w.Writer.Write(p)
	w.claim.Wrote(n)
	return n, err
}
