package main

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path"
	"regexp"
	"strings"
	"testing"
	"time"
)

// TestImageKeepsMessages runs the image in the place of nats-server's, with the commands and mounts
// of public Compose files. With -short it tries the first three.
func TestImageKeepsMessages(t *testing.T) {
	im := builtImage(t)
	// below is the path of nats-server's directory on the volume.
	setups := []struct{ command, mount, below string }{
		{"-js", "/data", "jetstream"},
		{"-js", "/tmp/nats/jetstream", ""},
		{"-js -sd /data", "/data/jetstream", ""},
		{"", "/data", "jetstream"},
		{"", "/data/jetstream", ""},
		{"-js", "/data/jetstream", ""},
		{"-js", "/tmp/nats", "jetstream"},
		{"-js", "/tmp", "nats/jetstream"},
		{"-js -sd /data/jetstream", "/data/jetstream", "jetstream"},
	}
	if testing.Short() {
		setups = setups[:3]
	}
	for _, setup := range setups {
		name := fmt.Sprintf("weir %s with a volume on %s", setup.command, setup.mount)
		// A volume on the directory of nats-server is refused, and the test follows the advice.
		serviceOf := func(t *testing.T, user, volume string) service {
			s := service{user, volumes{setup.mount: volume}, setup.command}
			if setup.below == "" {
				above := path.Dir(setup.mount)
				im.run(t, s).until(`weir: .*mounted on ` + setup.mount + `, .* store in ` + above + `/weir, .*Mount a second volume on ` + above + `\.`)
				s.volumes[above] = t.TempDir()
			}
			return s
		}
		takeOver := func(t *testing.T, user string, owner int) {
			s := serviceOf(t, user, volumeOfNATS(t, setup.below, owner))
			c := im.run(t, s)
			c.until("You can delete " + path.Join(setup.mount, setup.below) + `\.`)
			c.want("purged", "", `"seq":25`)
			c.remove()
			if setup.below == "" {
				delete(s.volumes, setup.mount)
			}
			c = im.run(t, s)
			c.want("$JS.API.STREAM.NAMES", "", `["BLOCKS","EMPTY","KEYS","PURGED","RING","WORKS"]`)
			c.want("$JS.API.STREAM.MSG.GET.PURGED", `{"seq":25}`, `"subject":"purged"`)
		}
		t.Run(name+" takes over", func(t *testing.T) { takeOver(t, "", imageUser) })
		if testing.Short() {
			continue
		}
		t.Run(name+" takes over as root", func(t *testing.T) { takeOver(t, "0:0", 0) })
		for _, user := range []string{"", "1000:1000"} {
			t.Run(name+" that is new, as user "+user, func(t *testing.T) {
				s := serviceOf(t, user, t.TempDir())
				im.wantKept(t, s, s)
			})
		}
	}
}

// wantKept stores a message in one container, and reads it in the next.
func (im *image) wantKept(t *testing.T, first, next service) {
	t.Helper()
	c := im.run(t, first)
	c.want("$JS.API.STREAM.CREATE.S", `{"name":"S"}`, `"created"`)
	c.want("S", "", `"seq":1`)
	c.remove()
	im.run(t, next).want("$JS.API.STREAM.MSG.GET.S", `{"seq":1}`, `"subject":"S"`)
}

func TestImageFindsItsStore(t *testing.T) {
	im := builtImage(t)
	t.Run("when a volume on /data is added", func(t *testing.T) {
		for _, home := range []string{"/tmp/weir", "/tmp/nats"} {
			tmp := t.TempDir()
			im.wantKept(t, service{"", volumes{"/tmp": tmp}, "-js -sd " + home}, service{"", volumes{"/tmp": tmp, "/data": t.TempDir()}, "-js"})
		}
	})
	t.Run("as a user who cannot enter /data", func(t *testing.T) {
		tmp, closed := t.TempDir(), volumeOfNATS(t, "jetstream", imageUser)
		must(t, os.Chmod(closed, 0o750))
		im.wantKept(t, service{"1000:1000", volumes{"/tmp": tmp}, "-js -sd /tmp/weir"}, service{"1000:1000", volumes{"/tmp": tmp, "/data": closed}, "-js"})
	})
	t.Run("beside a volume", func(t *testing.T) {
		unnamed := unnamedVolume(t)
		im.wantKept(t, service{volumes: volumes{"/data": unnamed}}, service{volumes: volumes{"/data": unnamed, "/data/jetstream": t.TempDir()}})
	})
}

func TestImageStartsNoSecondStore(t *testing.T) {
	im, data, tmp := builtImage(t), t.TempDir(), t.TempDir()
	start := func(s service) {
		c := im.run(t, s)
		c.until("Server is ready")
		c.remove()
	}
	start(service{"0:0", volumes{"/data": data}, "-js"})
	both := service{"", volumes{"/data": data, "/tmp": tmp}, "-js"}
	must(t, os.Chown(data, 0, 0))
	must(t, os.Chmod(data, 0o750))
	c := im.run(t, service{"", volumes{"/data": data, "/tmp": t.TempDir()}, "-js"})
	c.until(`/data may hold streams.*in place of those in /tmp/weir/weir, make it writable for user 65532`)
	c.remove()
	must(t, os.Chmod(data, 0o755))
	im.run(t, both).until(`weir: JetStream store /data/weir: .*permission denied.*chown -R 65532`)
	start(service{"", both.volumes, "-js -sd /tmp/nats"})
	both.user = "0:0"
	im.run(t, both).until(`weir: .*there are stores in /data/weir and in /tmp/nats/weir`)
}

// Up to 0.6.0, a server without a store_dir always stored in the temporary directory.
func TestImageKeepsToTheTemporaryDirectory(t *testing.T) {
	im := builtImage(t)
	emptyDir := func(t *testing.T) string {
		dir := path.Join(t.TempDir(), "kubernetes.io~empty-dir", "tmp")
		must(t, os.MkdirAll(dir, 0o755))
		return dir
	}
	t.Run("on an emptyDir", func(t *testing.T) {
		s := service{"", volumes{"/tmp": emptyDir(t)}, "-js"}
		im.wantKept(t, s, s)
	})
	t.Run("when /data cannot be written", func(t *testing.T) {
		for mode, tmp := range map[os.FileMode]string{0o755: t.TempDir(), 0o555: emptyDir(t), 0o700: t.TempDir()} {
			data := t.TempDir()
			must(t, os.WriteFile(path.Join(data, "notes"), nil, 0o644))
			must(t, os.Chmod(data, mode))
			s := service{"", volumes{"/tmp": tmp, "/data": data}, "-js"}
			im.wantKept(t, s, s)
		}
	})
	t.Run("when /data is mounted read-only", func(t *testing.T) {
		im.run(t, service{"0:0", volumes{"/data": readOnly + t.TempDir()}, "-js"}).want("$JS.API.STREAM.CREATE.S", `{"name":"S"}`, `"created"`)
	})
	t.Run("beside a leftover in /data", func(t *testing.T) {
		both := volumes{"/tmp": t.TempDir(), "/data": unnamedVolume(t)}
		c := im.run(t, service{"", both, "-js -sd /data"})
		c.until("Server is ready")
		c.remove()
		im.wantKept(t, service{"", both, "-js -sd /tmp/weir"}, service{"", both, "-js"})
	})
	t.Run("that is /data", func(t *testing.T) {
		im.settings["Env"] = append(im.settings["Env"].([]string), "TMPDIR=/data")
		data := volumes{"/data": t.TempDir()}
		im.wantKept(t, service{"", data, "-js -sd /data/weir"}, service{"", data, "-js"})
	})
}

func TestImageWarnsWithoutAVolume(t *testing.T) {
	im := builtImage(t)
	for _, c := range []struct {
		service
		want bool
	}{
		{service{"", nil, "-js"}, true},
		{service{"", volumes{"/data": "tmpfs"}, "-js"}, true},
		{service{"", volumes{"/data": t.TempDir()}, "-js -sd /tmp/store"}, true},
		{service{"", volumes{"/data": t.TempDir(), "/tmp": "tmpfs"}, "-js"}, false},
	} {
		box := im.run(t, c.service)
		box.want("$JS.API.STREAM.CREATE.S", `{"name":"S"}`, `"created"`) // JetStream has a leader
		program := fmt.Sprintf("/proc/%d/root/usr/local/bin/weir", box.cmd.Process.Pid)
		text, err := exec.Command(program, "status", "http://"+box.until(`http monitor on (\S+)`)).CombinedOutput()
		if strings.Contains(string(text), "is deleted with its container") != c.want || err != nil {
			t.Errorf("%+v: %v\n%s", c, err, text)
		}
		box.remove()
	}
}

// British Columbia has kept its summer time since 2026, which older data of time zones lacks.
func TestImageHasCurrentTimeZones(t *testing.T) {
	c := builtImage(t).run(t, service{command: "-js"})
	c.want("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["later","job"],"allow_msg_schedules":true}`, `"created"`)
	conn, err := net.Dial("tcp", c.until(`client connections on (\S+)`))
	must(t, err)
	defer conn.Close()
	must(t, conn.SetDeadline(time.Now().Add(patience)))
	const header = "NATS/1.0\r\nNats-Schedule: 0 0 9 15 1 *\r\nNats-Schedule-Target: job\r\nNats-Schedule-Time-Zone: America/Vancouver\r\n\r\n"
	_, err = fmt.Fprintf(conn, "CONNECT {\"verbose\":false,\"headers\":true}\r\nSUB answer 1\r\nHPUB later %d %[1]d\r\n%s\r\n", len(header), header)
	must(t, err)
	lines, planned := bufio.NewScanner(conn), regexp.MustCompile(`"next_run":"\d+-([^"]*)"`)
	for !planned.MatchString(lines.Text()) {
		_, err = fmt.Fprint(conn, "PUB $JS.API.STREAM.MSG.GET.S answer 9\r\n{\"seq\":1}\r\n")
		must(t, err)
		for lines.Scan() && !strings.HasPrefix(lines.Text(), "{") {
		}
		must(t, lines.Err())
	}
	if got := planned.FindStringSubmatch(lines.Text())[1]; got != "01-15T16:00:00Z" {
		t.Errorf("09:00 in Vancouver is planned for %s", got)
	}
}
