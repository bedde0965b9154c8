package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/diskwatch"
	"weir/internal/jetstream/export"
	"weir/internal/raft/raftlog"
	"weir/internal/store/storedir"
)

// export writes the streams of the store in dir as backups. only is "nats" or "weir" for backups
// that only this command reads, or empty for both.
func (env *environment) export(dir, to, only string, encryption config.Encryption) error {
	if only != "" && only != "nats" && only != "weir" {
		return errors.New("--for takes nats or weir")
	}
	dir, dirErr := realPath(dir)
	to, toErr := realPath(to)
	if err := errors.Join(dirErr, toErr); err != nil {
		return err
	}
	if within, err := filepath.Rel(dir, to); err == nil && filepath.IsLocal(within) {
		return fmt.Errorf("%s is inside the store: export into another directory", to)
	}
	ctx, cancel := env.interruptible()
	defer cancel()
	shown, report := env.newProgress(), &exportReport{env: env}
	fmt.Fprintf(env.stderr, "Reading %s and its log\n", dir)
	err := export.Run(ctx, export.Config{
		FS: vfs.Default, Store: dir, To: to, Encryption: encryption, Folders: only != "weir", Bucket: only != "nats", Clock: clock,
		Progress: func(done, all uint64) { shown.show("exported", done, all) }, Report: report.show,
	})
	if errors.Is(err, raftlog.ErrInUse) && !errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("a server uses %s: stop it first", dir)
	}
	if err != nil {
		return err
	}
	return report.conclude(dir, to, only)
}

// realPath returns the absolute path without symbolic links. The end of the path need not exist.
func realPath(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	resolved, err := filepath.EvalSymlinks(path)
	if !errors.Is(err, os.ErrNotExist) || filepath.Dir(path) == path {
		return resolved, err
	}
	resolved, err = realPath(filepath.Dir(path))
	return filepath.Join(resolved, filepath.Base(path)), err
}

// exportReport shows and counts the results of an export.
type exportReport struct {
	env              *environment
	exported, absent int
	incomplete       []string
}

func (e *exportReport) show(r *export.Result) {
	out, name := e.env.stdout, streamLabel(r.Account, r.Stream)
	if r.Err != nil || r.Damaged {
		e.incomplete = append(e.incomplete, name)
	}
	if r.Absent != "" {
		e.absent++
		fmt.Fprintf(out, "%s MISSING: %s\n", name, r.Absent)
		return
	}
	if r.Err != nil {
		fmt.Fprintf(out, "%s FAILED: %v\n", name, r.Err)
		if diskwatch.LacksRoom(r.Err) {
			fmt.Fprintln(out, "    Export to a larger disk. With --for weir or --for nats, half the room is enough")
		}
		return
	}
	e.exported++
	fmt.Fprintf(out, "%s: %s, %s", name, base.Counted(r.State.Msgs, "message"), base.Counted(r.State.Consumers, "consumer"))
	if r.State.Msgs > 0 {
		fmt.Fprintf(out, ", up to sequence %d of %s", r.State.LastSeq, localTime(r.State.LastTime))
	}
	if r.Folder != "" {
		fmt.Fprintf(out, ", in %s", filepath.Base(r.Folder))
	}
	fmt.Fprintln(out)
	for _, note := range r.Notes {
		fmt.Fprintf(out, "    %s\n", note)
	}
}

// conclude sums up and says what to do next. Its error names the streams that are damaged or have
// failed.
func (e *exportReport) conclude(dir, to, only string) error {
	out := e.env.stdout
	fmt.Fprintf(out, "%s exported without encryption, %d missing\n", base.Counted(e.exported, "stream"), e.absent)
	if e.exported > 0 && only != "nats" {
		fmt.Fprintf(out, "To restore all, give the new servers backups { to: %q, read_only: true } and run: weir backups restore\n", to)
	}
	if e.exported > 0 && only != "weir" {
		fmt.Fprintf(out, "To restore one: nats backup restore stream %s\n", filepath.Join(to, "FOLDER"))
	}
	if saved, _ := os.ReadDir(filepath.Join(dir, storedir.DivergedDir)); len(saved) > 0 { // most stores have no such directory
		fmt.Fprintf(out, "The store also has %s, which weir scrub --copy-diverged DIR copies\n", base.Counted(len(saved), "saved replica"))
	}
	for _, former := range storedir.Aside(vfs.Default, dir) {
		fmt.Fprintf(out, "A former store may have more. To export it, add --data %s\n", former)
	}
	switch {
	case len(e.incomplete) > 0:
		return fmt.Errorf("not exported whole: %s", strings.Join(e.incomplete, ", "))
	case e.exported == 0:
		return fmt.Errorf("%s has no file streams", dir)
	}
	return nil
}
