package logging

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// backupSuffix is the time layout that is appended to the name of a rotated file. Such names sort
// by time.
const backupSuffix = ".2006.01.02.15.04.05.000000000"

// rotate renames a file that has become too large, and starts a new one. If that fails, lines
// continue to go to the old file, and the next attempt is made after another SizeLimit bytes.
func (o *outlet) rotate() {
	opts := o.log.options()
	if o.file == nil || opts.SizeLimit <= 0 || o.size <= opts.SizeLimit {
		return
	}
	o.log.files.Lock()
	defer o.log.files.Unlock()
	if !o.isCurrent() { // the name already belongs to a new file
		return
	}
	backup := opts.File + opts.Clock.Now().Format(backupSuffix)
	err := os.Rename(opts.File, backup)
	var f *os.File
	if err == nil {
		f, _, err = openFile(opts.File)
	}
	if err != nil {
		o.size = 0
		o.say("[ERR] ", "Rotating the log failed: %v", err)
		return
	}
	o.closeFile()
	o.to, o.file, o.size = f, f, 0
	o.say("[INF] ", "Rotated log, backup saved as %q", backup)
	o.prune(&opts)
}

func (o *outlet) isCurrent() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.ended
}

// prune removes the oldest rotated files beyond MaxFiles.
func (o *outlet) prune(opts *Options) {
	if opts.MaxFiles <= 0 {
		return
	}
	backups, err := rotatedFiles(opts.File)
	if err != nil {
		o.say("[ERR] ", "Looking for old logs failed: %v", err)
		return
	}
	for len(backups) > opts.MaxFiles-1 {
		if err := os.Remove(backups[0]); err != nil {
			o.say("[ERR] ", "Removing an old log failed: %v", err)
		}
		backups = backups[1:]
	}
}

var yearSuffix = regexp.MustCompile(`^\.\d{4}\.`)

// rotatedFiles lists the former files of a log, the oldest first.
func rotatedFiles(log string) (paths []string, err error) {
	entries, err := os.ReadDir(filepath.Dir(log))
	for _, e := range entries {
		if suffix, ok := strings.CutPrefix(e.Name(), filepath.Base(log)); ok && yearSuffix.MatchString(suffix) {
			paths = append(paths, log+suffix)
		}
	}
	return paths, err
}
