package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/jetstream"
	"weir/internal/raft/raftlog"
	"weir/internal/store/msgfile"
	"weir/internal/store/msgstore"
	"weir/internal/store/storedir"
)

// scrub checks or exports what a stopped server has stored.
func (env *environment) scrub(args []string) error {
	set := flag.NewFlagSet("weir scrub", flag.ContinueOnError)
	file, data := set.String("c", "", ""), set.String("data", "", "")
	diverged := set.String("copy-diverged", "", "")
	export, only := set.String("export", "", ""), set.String("for", "", "")
	if ok, err := env.parse(set, args, scrubUsage); !ok {
		return err
	}
	switch {
	case *file == "" && *data == "" || set.NArg() > 0:
		return errors.New("scrub takes -c FILE or --data DIR")
	case *export != "" && *diverged != "":
		return errors.New("scrub takes either --export or --copy-diverged")
	case *export == "" && *only != "":
		return errors.New("--for needs --export DIR")
	}
	var encryption config.Encryption
	if *file != "" {
		cfg, err := config.Load(*file)
		if err != nil {
			return err
		}
		cfg.JetStream.StoreDir = cmp.Or(*data, cfg.JetStream.StoreDir)
		found, err := storedir.Find(vfs.Default, &cfg.JetStream)
		if err != nil {
			return err
		}
		*data, encryption = filepath.Dir(found), cfg.JetStream.Encryption
	}
	dir := filepath.Join(*data, "weir")
	if exists(vfs.Default, filepath.Join(*data, storedir.IdentityFile)) { // the store itself, such as a former one
		dir = filepath.Clean(*data)
	}
	if _, err := os.Stat(dir); err != nil {
		return fmt.Errorf("nothing is stored in %s: %w", *data, err)
	}
	if *export != "" {
		return env.export(dir, *export, *only, encryption)
	}
	files, err := storedir.Decrypted(vfs.Default, dir, encryption, base.NopLogger{})
	if err != nil {
		return fmt.Errorf("%s: %w", dir, err)
	}
	if *diverged != "" {
		return env.copyDiverged(files, dir, *diverged)
	}
	return env.scrubDir(files, dir)
}

func exists(fs vfs.FS, path string) bool {
	_, err := fs.Stat(path)
	return err == nil
}

// scrubDir checks the store in a directory, and changes nothing in it.
func (env *environment) scrubDir(fs vfs.FS, dir string) error {
	damages := 0
	found := func(err error) {
		damages++
		fmt.Fprintf(env.stdout, "damaged: %v\n", err)
	}
	groups, err := raftlog.Inspect(raftlog.Options{FS: fs, Dir: filepath.Join(dir, "raft"), Logger: base.NopLogger{}})
	if base.IsCorrupt(err) {
		found(err)
	} else if errors.Is(err, raftlog.ErrInUse) {
		return fmt.Errorf("a server uses %s: stop it first", dir)
	} else if err != nil {
		return fmt.Errorf("open raft log: %w", err)
	}
	var payloads *msgfile.Payloads
	if path := filepath.Join(dir, storedir.PayloadsDir); exists(fs, path) {
		if payloads, err = msgfile.OpenPayloads(fs, path, 0); err != nil {
			return fmt.Errorf("open payloads: %w", err)
		}
		defer payloads.Close()
	}
	db, err := msgstore.Open(msgstore.Options{FS: fs, Dir: filepath.Join(dir, "streams"), ReadOnly: true, Payloads: payloads})
	if err != nil {
		return fmt.Errorf("open message store: %w", err)
	}
	defer db.Close()
	faults, err := jetstream.DamagedLogs(groups, db)
	if base.IsCorrupt(err) {
		found(err)
	} else if err != nil {
		return err
	}
	for _, fault := range faults {
		found(fault)
	}
	shown := env.newProgress()
	stores, msgs, err := db.Scrub(found, func(done, all uint64) { shown.show("checked", done, all) })
	if err != nil {
		return err
	}
	fmt.Fprintf(env.stdout, "%s in %s whole\n", base.Counted(msgs, "message"), base.Counted(stores, "replica of a group is", "replicas of groups are"))
	if damages > 0 {
		return errors.New(base.Counted(damages, "damage"))
	}
	return nil
}
