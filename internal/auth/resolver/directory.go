package resolver

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/hostfs"
)

// The endings of the resolver's files. Files with other endings are ignored and left alone.
const (
	tokenEnding   = ".jwt"
	deletedEnding = ".jwt.deleted"
	partEnding    = ".part" // unfinished files of earlier releases
)

var (
	errFull    = errors.New("jwt store is full")
	errOlder   = errors.New("jwt is older than the stored jwt, it must be re-issued")
	errDeleted = errors.New("jwt was deleted, it must be re-issued")
)

// directory keeps each account's JWT in a file <key>.jwt. Tools and people put files there, too,
// and rename them.
//
// A file is never partly written: see hostfs.WriteFile.
type directory struct {
	fs    vfs.FS
	path  string
	clock base.Clock
	log   base.Logger

	mu      sync.Mutex // also held while files change
	cfg     *config.Resolver
	entries map[string]*entry
	// state is the XOR of the SHA-256 of all JWTs. Directories with equal states have equal
	// contents.
	state   state
	deleted tombstones // replaced when it changes
}

type state [sha256.Size]byte

func (s *state) toggle(sum [sha256.Size]byte) {
	for i := range s {
		s[i] ^= sum[i]
	}
}

type entry struct {
	sum             [sha256.Size]byte
	issued, expires int64
	stored, used    time.Time
}

// isNewer reports whether c is newer than the entry's JWT. Of two JWTs that were issued in the same
// second, the one that was stored later is newer.
func (e *entry) isNewer(c *claims) bool {
	return c.issued > e.issued || c.issued == e.issued && c.stored.After(e.stored) && sha256.Sum256([]byte(c.token)) != e.sum
}

func openDirectory(fs vfs.FS, clock base.Clock, log base.Logger, cfg *config.Resolver) (*directory, error) {
	d := &directory{fs: fs, path: cfg.Dir, cfg: cfg, clock: clock, log: log, entries: map[string]*entry{}}
	if err := hostfs.MakeDir(fs, d.path, 0o700); err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	names, err := fs.List(d.path)
	if err != nil {
		return nil, fmt.Errorf("dir needs to point to an accessible directory: %w", err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, partEnding) || strings.HasSuffix(name, tokenEnding+hostfs.NewFile) {
			if err := fs.Remove(fs.PathJoin(d.path, name)); err != nil {
				return nil, err
			}
		}
	}
	d.deleted, err = readTombstones(fs, fs.PathJoin(d.path, tombstoneFile))
	if err != nil {
		return nil, err
	}
	_, _, err = d.scanLocked()
	return d, err
}

func (d *directory) file(key, ending string) string { return d.fs.PathJoin(d.path, key+ending) }

// reload applies a new configuration, and scans the directory.
func (d *directory) reload(cfg *config.Resolver) (found []*claims, gone []string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cfg = cfg
	return d.scanLocked()
}

// scanLocked reads files that were changed by hand. It returns new JWTs, and the accounts whose
// files were deleted.
func (d *directory) scanLocked() (found []*claims, gone []string, err error) {
	names, err := d.fs.List(d.path)
	if err != nil {
		return nil, nil, err
	}
	seen := map[string]bool{}
	for _, name := range names {
		key, ok := strings.CutSuffix(name, tokenEnding)
		if !ok {
			continue
		}
		seen[key] = true
		before := d.entries[key]
		c, err := d.readLocked(key)
		if err != nil {
			d.log.Errorf("Account resolver: %v", err)
			continue
		}
		if e := d.entries[key]; before == nil || before.sum != e.sum {
			found = append(found, c)
		}
	}
	for key := range maps.Clone(d.entries) {
		if !seen[key] {
			d.forgetLocked(key)
			gone = append(gone, key)
		}
	}
	return found, gone, d.reviveLocked(found...)
}

// load reads an account's JWT; ErrNotFound if there is none.
func (d *directory) load(key string) (string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	c, err := d.readLocked(key)
	if err != nil {
		return "", err
	}
	d.entries[key].used = d.clock.Now()
	return c.token, nil
}

// readLocked reads a file and notes what is in it.
func (d *directory) readLocked(key string) (*claims, error) {
	name := d.file(key, tokenEnding)
	f, err := d.fs.Open(name)
	if errors.Is(err, os.ErrNotExist) {
		d.forgetLocked(key)
		return nil, ErrNotFound
	} else if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	text, err := io.ReadAll(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	c, err := decode(strings.TrimSpace(string(text)))
	if err == nil && c.key != key {
		err = fmt.Errorf("the JWT is that of account %s", c.key)
	}
	if err != nil {
		d.forgetLocked(key)
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	c.stored = info.ModTime()
	d.noteLocked(c)
	return c, nil
}

func (d *directory) noteLocked(c *claims) {
	sum := sha256.Sum256([]byte(c.token))
	e := d.entries[c.key]
	if e != nil && e.sum == sum {
		return
	}
	d.forgetLocked(c.key)
	d.state.toggle(sum)
	d.entries[c.key] = &entry{sum: sum, issued: c.issued, expires: c.expires, stored: c.stored, used: d.clock.Now()}
}

func (d *directory) forgetLocked(key string) {
	if e := d.entries[key]; e != nil {
		d.state.toggle(e.sum)
		delete(d.entries, key)
	}
}

// save stores a JWT that an operator pushed. It refuses a JWT that is older than the stored one, or
// than the account's deletion, because that would bring back revoked users and old limits.
func (d *directory) save(c *claims) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch e := d.entries[c.key]; {
	case e != nil && c.issued < e.issued:
		return errOlder
	case e == nil && d.deleted.covers(c.key, c.issued+1): // a JWT from the second of the deletion may be new
		return errDeleted
	}
	c.stored = d.clock.Now()
	if err := d.saveLocked(c); err != nil {
		return err
	}
	return d.reviveLocked(c)
}

// merge stores a JWT unless there is a newer one, or the account was deleted since. It reports
// whether it did.
func (d *directory) merge(c *claims) (stored bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if e := d.entries[c.key]; e != nil && !e.isNewer(c) || d.deleted.covers(c.key, c.issued) {
		return false, nil
	}
	return true, d.saveLocked(c)
}

func (d *directory) saveLocked(c *claims) error {
	if err := d.makeRoomLocked(c.key); err != nil {
		return err
	}
	if err := hostfs.WriteFile(d.fs, d.file(c.key, tokenEnding), []byte(c.token)); err != nil {
		return err
	}
	d.noteLocked(c)
	return nil
}

// makeRoomLocked enforces the limit on the number of accounts before an account is stored. A cache
// evicts its least recently used accounts.
func (d *directory) makeRoomLocked(key string) error {
	for d.entries[key] == nil && d.cfg.Limit > 0 && len(d.entries) >= d.cfg.Limit {
		if d.cfg.Type != config.ResolverCache {
			return errFull
		}
		oldest := slices.MinFunc(slices.Collect(maps.Keys(d.entries)), func(a, b string) int {
			return d.entries[a].used.Compare(d.entries[b].used)
		})
		if err := d.removeLocked(oldest); err != nil {
			return err
		}
	}
	return nil
}

func (d *directory) syncLocked() error { return hostfs.SyncDir(d.fs, d.path) }

// removeLocked removes a file for good.
func (d *directory) removeLocked(key string) error {
	d.forgetLocked(key)
	if err := d.fs.Remove(d.file(key, tokenEnding)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// list returns the keys of all accounts, and the directory's state.
func (d *directory) list() ([]string, state) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Sorted(maps.Keys(d.entries)), d.state
}

// expire removes the accounts whose JWTs have expired, and the accounts of a cache that were not
// used within its TTL.
func (d *directory) expire() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.clock.Now()
	var errs []error
	for key, e := range maps.Clone(d.entries) {
		if e.expires != 0 && e.expires < now.Unix() || d.cfg.TTL > 0 && now.Sub(e.used) >= d.cfg.TTL {
			errs = append(errs, d.removeLocked(key))
		}
	}
	return errors.Join(errs...)
}

// page answers another server that compares directories.
func (d *directory) page(req *syncRequest) (*syncAnswer, error) {
	answer := &syncAnswer{}
	keys, own := d.list()
	if req.State == fmt.Sprintf("%x", own) {
		return answer, nil
	}
	if req.After == "" {
		d.mu.Lock()
		answer.Deleted = d.deleted
		d.mu.Unlock()
	}
	size := 0
	for _, key := range keys {
		if key <= req.After {
			continue
		}
		answer.More = size >= syncPage
		if answer.More {
			break
		}
		d.mu.Lock()
		c, err := d.readLocked(key)
		d.mu.Unlock()
		if errors.Is(err, ErrNotFound) {
			continue
		} else if err != nil {
			return nil, err
		}
		answer.Accounts = append(answer.Accounts, syncAccount{key, c.token, c.stored})
		size += len(c.token)
	}
	return answer, nil
}

func (d *directory) has(key string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.entries[key] != nil
}
