package main

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"
)

// patience is how long a container may take for anything.
const patience = 2 * time.Minute

// image is the layer and the settings of the image.
type image struct {
	layer    []byte
	settings document
}

// builtImage returns the image with the program of WEIR_BIN, or else with that of a release.
func builtImage(t *testing.T) *image {
	t.Helper()
	if text, err := exec.Command("unshare", "--mount", "--pid", "--fork", "chroot", "--userspec=65532:65532", "/", "true").CombinedOutput(); err != nil {
		t.Skipf("containers need root and mount namespaces: %v %s", err, text)
	}
	r, bin := &release{}, os.Getenv("WEIR_BIN")
	if bin == "" {
		r = built(t)
		bin = r.program(target{runtime.GOOS, runtime.GOARCH})
	}
	program, err := os.ReadFile(bin)
	must(t, err)
	layer, err := r.imageLayer([]file{{archive: "weir", mode: 0o755, content: program}})
	must(t, err)
	return &image{layer, r.container()}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// engine does what Docker does, in the directory with the unpacked image. Its arguments are the
// user, the mounts as SOURCE:TARGET, and the command. An empty volume takes the content, owner and
// mode of the directory that it covers. The libraries are for a WEIR_BIN that is not static.
const engine = `set -e
user=$1 mounts=$2; shift 2
for lib in $(ldd root/usr/local/bin/weir 2>/dev/null | grep -o '/[^ ]*'); do install -D "$lib" "root$lib"; done
mount --bind root root
mkdir root/proc; mount -t proc proc root/proc
for m in $mounts; do
  from=${m%:*} to=root${m#*:}
  mkdir -p "$to"
  if [ "$from" = tmpfs ]; then mount -t tmpfs none "$to"; continue; fi
  if [ "$from" != "${from#ro=}" ]; then mount --bind -o ro "${from#ro=}" "$to"; continue; fi
  [ -n "$(ls -A "$from")" ] || cp -a "$to/." "$from"
  mount --bind "$from" "$to"
done
exec env -i $ENVIRONMENT "$(command -v chroot)" --userspec="$user" root "$@"`

type volumes = map[string]string

// readOnly is a prefix for the directories in volumes.
const readOnly = "ro="

// service is an entry of a Compose file.
type service struct {
	user    string  // empty for that of the image
	volumes volumes // directories of the host by their paths in the container, or "tmpfs"
	command string
}

// container is a running service. Nothing of it remains but its volumes.
type container struct {
	t    *testing.T
	cmd  *exec.Cmd
	log  string // the file with its output
	done chan struct{}
}

func (im *image) run(t *testing.T, s service) *container {
	t.Helper()
	dir := t.TempDir()
	unpack := exec.Command("tar", "--extract", "--preserve-permissions", "--same-owner", "--one-top-level="+filepath.Join(dir, "root"))
	unpack.Stdin = bytes.NewReader(im.layer)
	if text, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("%v %s", err, text)
	}
	var mounts []string
	for path := range im.settings["Volumes"].(document) {
		if s.volumes[path] == "" {
			mounts = append(mounts, unnamedVolume(t)+":"+path)
		}
	}
	for _, path := range slices.Sorted(maps.Keys(s.volumes)) {
		mounts = append(mounts, s.volumes[path]+":"+path)
	}
	command := strings.Fields(s.command)
	if len(command) == 0 {
		command = im.settings["Cmd"].([]string)
	}
	c := &container{t: t, log: filepath.Join(dir, "log"), done: make(chan struct{})}
	c.cmd = exec.Command("bash", slices.Concat(
		[]string{"-c", engine, "engine", cmp.Or(s.user, im.settings["User"].(string)), strings.Join(mounts, " ")},
		im.settings["Entrypoint"].([]string), command, strings.Fields("-a 127.0.0.1 -p -1 -m -1"))...)
	log, err := os.Create(c.log)
	must(t, err)
	defer log.Close()
	c.cmd.Dir, c.cmd.Stdout, c.cmd.Stderr = dir, log, log
	c.cmd.Env = append(os.Environ(), "ENVIRONMENT="+strings.Join(im.settings["Env"].([]string), " "))
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS, Cloneflags: syscall.CLONE_NEWPID}
	must(t, c.cmd.Start())
	go func() {
		_ = c.cmd.Wait() // the log says more than the exit status
		close(c.done)
	}()
	t.Cleanup(c.remove)
	return c
}

// remove kills the container.
func (c *container) remove() {
	_ = c.cmd.Process.Kill() // it may have ended
	<-c.done
}

// until waits for a line of the log, and returns the pattern's last group.
func (c *container) until(pattern string) string {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	for tick, ended := time.Tick(10*time.Millisecond), false; ; {
		text, err := os.ReadFile(c.log)
		must(c.t, err)
		if m := regexp.MustCompile(pattern).FindStringSubmatch(string(text)); m != nil {
			return m[len(m)-1]
		}
		if ended {
			c.t.Fatalf("the log lacks %s:\n%s", pattern, text)
		}
		select {
		case <-tick:
		case <-c.done:
			ended = true
		case <-ctx.Done():
			ended = true
		}
	}
}

// want sends a request, and checks that the answer contains a text.
func (c *container) want(subject, body, text string) {
	c.t.Helper()
	c.until("Server is ready")
	conn, err := net.Dial("tcp", c.until(`client connections on (\S+)`))
	must(c.t, err)
	defer conn.Close()
	must(c.t, conn.SetDeadline(time.Now().Add(patience)))
	_, err = fmt.Fprintf(conn, "CONNECT {\"verbose\":false}\r\nSUB answer 1\r\nPUB %s answer %d\r\n%s\r\n", subject, len(body), body)
	must(c.t, err)
	lines := bufio.NewScanner(conn)
	for lines.Scan() && !strings.HasPrefix(lines.Text(), "MSG ") {
	}
	if !lines.Scan() || !strings.Contains(lines.Text(), text) {
		log, _ := os.ReadFile(c.log)
		c.t.Fatalf("%s is answered with %s (%v), want %s\n%s", subject, lines.Text(), lines.Err(), text, log)
	}
}

// unnamedVolume returns a directory like those that Docker creates for volumes without a name.
func unnamedVolume(t *testing.T) string {
	dir := filepath.Join(t.TempDir(), "volumes", strings.Repeat("5e", 32), "_data")
	must(t, os.MkdirAll(dir, 0o755))
	return dir
}

// volumeOfNATS returns a volume with a recorded store of nats-server, in which the stream PURGED
// has the last sequence 24. Its directory jetstream is at the path below.
func volumeOfNATS(t *testing.T, below string, owner int) string {
	t.Helper()
	volume := t.TempDir()
	packed, err := os.ReadFile("../internal/store/natsstore/testdata/2.15.4/killed.tar.s2")
	must(t, err)
	plain, err := s2.Decode(nil, packed)
	must(t, err)
	for r := tar.NewReader(bytes.NewReader(plain)); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		must(t, err)
		if h.Typeflag == tar.TypeReg {
			path := filepath.Join(volume, below, strings.TrimPrefix(filepath.Clean(h.Name), "jetstream"))
			data, err := io.ReadAll(r)
			must(t, errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o750), os.WriteFile(path, data, 0o600)))
		}
	}
	must(t, filepath.WalkDir(volume, func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, os.Chown(path, owner, owner))
	}))
	return volume
}
