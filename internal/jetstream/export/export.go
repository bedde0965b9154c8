// Package export writes the file streams of a stopped server as backups, and changes nothing in its
// store. It needs no other server, so it also works on the last disk of a cluster.
//
// The store is opened as a server opens it, but through an overlay that takes all writes
// (store.go). Each replica then applies its whole log: an entry that this server never saw
// committed may have been acknowledged by another. The meta state is used only to say which
// replicas are current, and which streams are missing (choose.go).
package export

import (
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/hostfs"
	"weir/internal/host/overlayfs"
	"weir/internal/protocol/api"
)

// Config describes an export.
type Config struct {
	FS vfs.FS
	// Store is the directory of the store, and To is an empty or new directory outside of it. Both
	// paths are absolute and clean.
	Store, To  string
	Encryption config.Encryption
	// Folders asks for a folder for each stream, as the nats command restores it. Bucket asks for
	// the objects that make To a bucket of backups.
	Folders, Bucket bool
	Clock           base.Clock
	// Progress is called often, with the messages that are written so far.
	Progress func(done, all uint64)
	// Report is called once for each stream, and for each further copy of a stream.
	Report func(*Result)
}

// Result says what has become of a stream.
type Result struct {
	Account, Stream string
	// Absent says why the store does not have the stream. If it is set, no later field is.
	Absent string
	// Err says why the stream could not be written.
	Err error
	// State describes the exported messages, without the sequences that are skipped.
	State api.StreamState
	// Folder is the stream's directory for the nats command, if it has one.
	Folder string
	// Damaged means that a part of the replica could not be read.
	Damaged bool
	// Notes are sentences about what may be missing.
	Notes []string
}

// scratchDir is the directory below Config.To that takes the writes to the store.
const scratchDir = ".scratch"

// Run exports a store. It continues after a stream that fails, which only Config.Report is told of.
func Run(ctx context.Context, cfg Config) (err error) {
	if err := hostfs.MakeDir(cfg.FS, cfg.To, 0o700); err != nil {
		return err
	}
	names, err := cfg.FS.List(cfg.To)
	if err != nil {
		return err
	}
	if len(names) > 1 || len(names) == 1 && names[0] != "lost+found" {
		return fmt.Errorf("%s is not empty: export into a new directory", cfg.To)
	}
	scratch := cfg.FS.PathJoin(cfg.To, scratchDir)
	if err := cfg.FS.MkdirAll(scratch, 0o700); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cfg.FS.RemoveAll(scratch)) }()
	s, err := openStore(overlayfs.New(cfg.FS, cfg.Store, scratch), &cfg)
	if err != nil {
		return err
	}
	defer s.Close() // its errors concern only the scratch files
	state, metaErr := s.metaState()
	copies, absent := choose(s.loadAll(ctx, state), state)
	w, err := newWriter(ctx, &cfg, copies)
	if err != nil {
		return err
	}
	for _, c := range copies {
		if c.Err == nil {
			c.Err = w.write(c)
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		cfg.Report(&c.Result)
	}
	for _, r := range absent {
		cfg.Report(r)
	}
	if metaErr != nil {
		return fmt.Errorf("the list of streams is damaged, so more streams may be missing than are named: %w", metaErr)
	}
	return context.Cause(ctx)
}
