package hostfs

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FuzzMounts reads an arbitrary list of mounts. Outside a container no mount is temporary.
func FuzzMounts(f *testing.F) {
	f.Add("1 0 8:1 / / rw - ext4 /dev/a rw\n2 1 8:1 /data /data rw - ext4 /dev/a rw\n3 1 0:5 / /a\\040b ro - tmpfs tmpfs rw\n")
	f.Add("1 0 0:9 / / rw - overlay overlay rw\n2 1 8:1 /p/etc-hosts /etc/hosts rw - ext4 /dev/a rw\n")
	f.Fuzz(func(t *testing.T, text string) {
		fs := vfs.NewMem()
		if err := errors.Join(fs.MkdirAll("/proc/self", 0o755), WriteFile(fs, "/proc/self/mountinfo", []byte(text))); err != nil {
			t.Fatal(err)
		}
		mounts := ReadMounts(fs, false)
		if got := mounts.Of("/data/a"); got.Temporary && !mounts.InContainer || !strings.HasPrefix("/data/a/", got.Point) {
			t.Fatalf("/data/a is on %+v", got)
		}
	})
}
