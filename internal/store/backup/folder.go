package backup

import (
	"bufio"
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/hostfs"
	"weir/internal/protocol/api"
)

// Folder describes a backup in the form that the nats command restores: a directory with the
// archive, and with this description as JSON.
type Folder struct {
	Account string           `json:"account"`
	Config  api.StreamConfig `json:"config"`
	State   api.StreamState  `json:"state"`
}

// Write writes the directory durably, or removes it after an error. The description is written last
// and marks the backup as complete.
func (d *Folder) Write(fs vfs.FS, dir string, archive func(io.Writer) error) (err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, fs.RemoveAll(dir))
		}
	}()
	if err := hostfs.MakeDir(fs, dir, 0o700); err != nil {
		return err
	}
	f, err := fs.Create(fs.PathJoin(dir, "stream.arc.s2"), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(f, 256<<10)
	err = archive(out)
	if err == nil {
		err = errors.Join(out.Flush(), f.Sync())
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return hostfs.WriteFile(fs, fs.PathJoin(dir, "backup.json"), base.JSON(d))
}
