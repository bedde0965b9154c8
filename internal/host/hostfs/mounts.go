package hostfs

import (
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Mount is a filesystem, or a directory of one, that the process sees at a path.
type Mount struct {
	Point    string
	ReadOnly bool
	// Temporary means that the mount is deleted with the container or its pod: the container's own
	// layer, a volume without a name, a tmpfs, or an emptyDir of Kubernetes.
	Temporary bool
}

// Keeps reports whether files can be written to the mount and outlive the container.
func (m Mount) Keeps() bool { return !m.ReadOnly && !m.Temporary }

// Mounts are the mounts of this process.
type Mounts struct {
	InContainer bool

	fs   vfs.FS
	list []Mount
}

var (
	// temporarySource matches the directories in which Docker, Podman, containerd and CRI-O keep
	// volumes without a name, and Kubernetes keeps an emptyDir.
	temporarySource = regexp.MustCompile(`/[0-9a-f]{64}/_data$|/volumes/[0-9a-f]{64}$|/[0-9a-f]{64}/userdata/|/kubernetes\.io~empty-dir/`)
	// engineMount matches the files that these engines mount into every container. Hosts may have a
	// mount on /etc/hosts too, so its source matters.
	engineMount = regexp.MustCompile(`(/[0-9a-f]{64}/hosts|/etc-hosts) /etc/hosts | /run/\.containerenv `)

	unescapeMount = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
)

// ReadMounts returns the mounts that Linux lists. It finds none on other systems, or without /proc.
// inImage says that the caller knows that it runs in a container.
func ReadMounts(fs vfs.FS, inImage bool) Mounts {
	text, _ := ReadFile(fs, "/proc/self/mountinfo")
	mounts := Mounts{fs: fs, InContainer: inImage || engineMount.Match(text)}
	sources := map[[2]string]string{} // by device and mount point
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 4 {
			sources[[2]string{fields[2], fields[4]}] = fields[3]
		}
	}
	for line := range strings.Lines(string(text)) {
		before, after, _ := strings.Cut(line, " - ")
		fields := strings.Fields(before)
		if len(fields) < 6 {
			continue
		}
		source, point, options := fields[3], unescapeMount.Replace(fields[4]), strings.Split(fields[5], ",")
		if !mounts.InContainer && isOnItself(sources, fields[2], source, fields[4]) {
			continue // systemd mounts the writable directories of a service on themselves
		}
		// A directory of a tmpfs belongs to the host, and outlives the container.
		isOwnMemory := source == "/" && strings.HasPrefix(after, "tmpfs ")
		mounts.list = append(mounts.list, Mount{
			Point: point, ReadOnly: slices.Contains(options, "ro"),
			Temporary: mounts.InContainer && (point == "/" || isOwnMemory || temporarySource.MatchString(source)),
		})
	}
	return mounts
}

// isOnItself reports whether a mount above point shows the same directory of the device there.
func isOnItself(sources map[[2]string]string, device, source, point string) bool {
	for above := point; above != path.Dir(above); {
		above = path.Dir(above)
		if root, ok := sources[[2]string{device, above}]; ok && path.Join(root, strings.TrimPrefix(point, above)) == source {
			return true
		}
	}
	return false
}

// Of returns the mount that holds a path, which need not exist. It is empty if none is known.
func (m Mounts) Of(path string) (found Mount) {
	path = m.resolve(path) + "/"
	for _, mount := range m.list {
		if len(mount.Point) >= len(found.Point) && strings.HasPrefix(path, strings.TrimSuffix(mount.Point, "/")+"/") {
			found = mount
		}
	}
	return found
}

// IsPoint reports whether something is mounted on a path. A link to a mount does not count.
func (m Mounts) IsPoint(path string) bool {
	return m.Of(path).Point == filepath.Join(m.resolve(filepath.Dir(path)), filepath.Base(path))
}

// resolve makes a path absolute, and follows the links in the part of it that exists.
func (m Mounts) resolve(path string) string {
	if len(m.list) == 0 || vfs.Root(m.fs) != vfs.Default {
		return path
	}
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	if above := filepath.Dir(path); above != path {
		return filepath.Join(m.resolve(above), filepath.Base(path))
	}
	return path
}
