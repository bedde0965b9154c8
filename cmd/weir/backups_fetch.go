package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/store/offsite"
)

// These are the names that the nats command uses for the files of a backup.
const (
	archiveFile  = "stream.arc.s2"
	documentFile = "backup.json"
)

// fetchBackups writes backups as a directory that `nats backup restore` takes.
func (env *environment) fetchBackups(args []string) error {
	s, err := env.readBackups("weir backups fetch", args)
	if s == nil || err != nil {
		return err
	}
	if len(s.args) == 0 {
		return errors.New("fetch needs a directory; see weir backups -h")
	}
	dir, names := s.args[0], s.args[1:]
	ctx, cancel := env.interruptible()
	defer cancel()
	contents, err := s.store.Contents(ctx, s.query)
	if err != nil {
		return err
	}
	found, deleted, err := chooseBackups(ctx, contents, names)
	if err != nil {
		return err
	}
	var failed []string
	var chosen []*offsite.Choice
	shown := env.newProgress()
	for _, w := range found {
		name, skipped := offsite.Visible(w.saved.Stream), uint64(0)
		var how offsite.Fetching
		if s.skipDamaged {
			how.Skipped = func(d *offsite.Damage) {
				skipped += d.Present
				fmt.Fprintf(env.stdout, "%s: messages %d to %d are left out: %v\n", name, d.First, d.Last, d.Cause)
			}
		}
		b, err := s.fetch(ctx, w, dir, how, shown)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			fmt.Fprintf(env.stdout, "%s FAILED: %v\n", name, withAdvice(err))
		default:
			fmt.Fprintf(env.stdout, "%s: %s (%s), as of %s\n", name, base.Counted(b.State.Msgs-skipped, "message"), base.Size(b.State.Bytes), localTime(b.Time))
			if w.note != "" {
				fmt.Fprintf(env.stdout, "    %s\n", inLocalTime(w.note))
			}
			chosen = append(chosen, w.from)
		}
		if err != nil || skipped > 0 {
			failed = append(failed, name)
		}
	}
	if deleted > 0 {
		fmt.Fprintf(env.stdout, "%s deleted. To fetch one, name it behind the directory\n", base.Counted(deleted, "more was", "more were"))
	}
	switch {
	case len(found) == 0:
		return errors.New("there are no backups of streams that exist")
	case len(failed) > 0:
		return fmt.Errorf("not fetched whole: %s", strings.Join(failed, ", "))
	case len(names) == 0:
		return contents.CheckShared(ctx, chosen)
	}
	return nil
}

// wantedBackup is the backup to fetch of a stream, or the reason why there is none.
type wantedBackup struct {
	saved *offsite.Saved
	from  *offsite.Choice
	note  string
	err   error
}

// chooseBackups returns the streams with the given names, and the backup of each. Without names it
// returns all streams except the deleted streams, which it only counts.
func chooseBackups(ctx context.Context, contents *offsite.Contents, names []string) (list []wantedBackup, deleted int, err error) {
	var found []*offsite.Saved
	for _, saved := range contents.Streams {
		if !isWanted(saved, names) {
			continue
		}
		w := wantedBackup{saved: saved}
		w.from, err = contents.Choose(ctx, saved, false)
		if err != nil {
			return nil, 0, err
		}
		isAbsent := w.from == nil || w.from.Deleted && len(names) == 0
		if isAbsent {
			w.err = contents.CheckAbsent(ctx, saved, w.from)
		} else {
			w.from, w.note, w.err = contents.ChooseHistory(ctx, w.from, len(names) > 0)
		}
		if !isAbsent || w.err != nil {
			found, list = append(found, saved), append(list, w)
		} else if w.from != nil {
			deleted++
		}
	}
	return list, deleted, cmp.Or(checkFound(names, found), oneAccount(found))
}

// oneAccount refuses streams of several accounts: the nats command restores into one.
func oneAccount(found []*offsite.Saved) error {
	var accounts []string
	for _, saved := range found {
		if saved.Err == nil {
			accounts = append(accounts, saved.Account)
		}
	}
	slices.Sort(accounts)
	if accounts = slices.Compact(accounts); len(accounts) > 1 {
		return fmt.Errorf("these streams are of several accounts: choose one with --account, of %s", strings.Join(accounts, ", "))
	}
	return nil
}

// fetch writes the backup of a stream into a folder of dir. Neither a stream name nor a symbolic
// link can make it write outside of dir.
func (s *savedStreams) fetch(ctx context.Context, w wantedBackup, dir string, how offsite.Fetching, shown *progress) (*offsite.Backup, error) {
	if err := cmp.Or(w.saved.Err, w.err); err != nil {
		return nil, err
	}
	b, err := s.store.Read(ctx, w.from.Entry)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	done := uint64(0)
	how.Fetched = func(p *offsite.Part) {
		done += p.Present
		shown.show(offsite.Visible(w.saved.Stream), done, b.State.Msgs)
	}
	return b, errors.Join(s.write(ctx, b, root, how), root.Close())
}

// write writes the files of a backup. It writes documentFile last, so that an incomplete folder
// does not count as a backup.
func (s *savedStreams) write(ctx context.Context, b *offsite.Backup, root *os.Root, how offsite.Fetching) error {
	document, messages := filepath.Join(b.Stream, documentFile), filepath.Join(b.Stream, archiveFile)
	if _, err := root.Lstat(document); err == nil {
		return fmt.Errorf("%s has a backup already", offsite.Visible(filepath.Join(root.Name(), b.Stream)))
	}
	if err := root.MkdirAll(b.Stream, 0o700); err != nil {
		return err
	}
	if err := root.Remove(messages); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	archive, err := root.OpenFile(messages, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(s.store.FetchWith(ctx, b, archive, how), archive.Close()); err != nil {
		return errors.Join(err, root.Remove(messages))
	}
	text, err := json.MarshalIndent(struct {
		Config api.StreamConfig `json:"config"`
		State  api.StreamState  `json:"state"`
	}{b.Config, b.State}, "", "  ")
	if err != nil {
		return err
	}
	return root.WriteFile(document, text, 0o600)
}
