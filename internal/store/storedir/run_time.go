package storedir

import (
	"encoding/json"
	"errors"
	"os"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/hostfs"
)

// runTimeFile says how long a release has run on the store during an unfinished upgrade. The count
// must begin again after the server has gone back. So each release deletes the file of another one
// when it starts (ClearSpool).
const runTimeFile = "upgrade.json"

type runTime struct {
	Release string        `json:"release"`
	Ran     time.Duration `json:"ran"`
}

// ReadRunTime returns how long this release has run on the store since another release last did.
// A file that cannot be read counts as 0, which only delays the end of the upgrade.
func ReadRunTime(fs vfs.FS, dir string) time.Duration {
	var t runTime
	raw, err := hostfs.ReadFile(fs, fs.PathJoin(dir, SpoolDir, runTimeFile))
	if err != nil || json.Unmarshal(raw, &t) != nil || t.Release != base.Version {
		return 0
	}
	return t.Ran
}

// WriteRunTime saves the time for ReadRunTime.
func WriteRunTime(fs vfs.FS, dir string, ran time.Duration) error {
	if err := hostfs.MakeDir(fs, fs.PathJoin(dir, SpoolDir), dirMode); err != nil {
		return err
	}
	return hostfs.WriteFile(fs, fs.PathJoin(dir, SpoolDir, runTimeFile), base.JSON(runTime{base.Version, ran}))
}

// ClearSpool deletes what an earlier process has left in SpoolDir, except this release's run time.
func ClearSpool(fs vfs.FS, dir string) error {
	names, err := fs.List(fs.PathJoin(dir, SpoolDir))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	for _, name := range names {
		if name != runTimeFile || ReadRunTime(fs, dir) == 0 {
			err = errors.Join(err, fs.RemoveAll(fs.PathJoin(dir, SpoolDir, name)))
		}
	}
	return err
}
