//go:build unix

package server_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/hostfs"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// mountLine returns a line of /proc/self/mountinfo.
func mountLine(source, point, options string) string {
	return fmt.Sprintf("2 1 8:1 %s %s %s,relatime - ext4 /dev/sda1 rw\n", source, point, options)
}

// The tests of packaging run the image with real mounts. These are hosts and other images.
func TestVolumesAndTheStore(t *testing.T) {
	basetest.Long(t)
	t.Setenv("TMPDIR", "/tmp")
	t.Setenv("STATE_DIRECTORY", "/var/tmp/state") // every user may create it
	const (
		withDir = `jetstream { store_dir: /data }`
		done    = "You can delete /data/jetstream."
	)
	host, old := mountLine("/", "/", "rw"), mountLine("/", "/data/jetstream", "rw")
	docker := host + mountLine("/var/lib/docker/containers/"+strings.Repeat("5e", 32)+"/hosts", "/etc/hosts", "rw")
	pod := host + mountLine("/var/lib/kubelet/pods/1/etc-hosts", "/etc/hosts", "rw")
	emptyDir := mountLine("/var/lib/kubelet/pods/1/volumes/kubernetes.io~empty-dir/js", "/data", "rw")
	for name, c := range map[string]struct{ config, mounts, home, made, want string }{
		"a host":                       {withDir, host + old, "/data", "", "To store outside of the volume, create /data/weir"},
		"a service":                    {withDir, host + mountLine("/data", "/data", "rw") + old, "/data", "", "which is not on it"},
		"a disk's own jetstream":       {withDir, host + mountLine("/jetstream", "/data/jetstream", "rw"), "/data", "", "which is not on it"},
		"jetstream on itself":          {withDir, host + mountLine("/data/jetstream", "/data/jetstream", "rw"), "/data", "", done},
		"the directory was created":    {withDir, host + old, "/data", "/data/weir", done},
		"the store was put aside":      {withDir, host + old, "/data", "/data/weir.removed-1", done},
		"a host with two volumes":      {withDir, host + mountLine("/", "/data", "rw") + old, "/data", "", done},
		"a host with its own hosts":    {withDir, host + mountLine("/etc/hosts.lab", "/etc/hosts", "rw"), "/data", "", done},
		"a container":                  {withDir, docker + old, "/data", "", "/data/weir, which is deleted with the container. Mount"},
		"a pod":                        {withDir, pod + emptyDir + old, "/data", "", "/data/weir, which is deleted with the container. Mount"},
		"a read-only volume":           {withDir, docker + mountLine("/", "/data/jetstream", "ro"), "/data", "", "Keep /data/jetstream, because"},
		"a test in a container":        {`jetstream { store_dir: /tmp/t }`, docker, "/tmp/t", "", "You can delete"},
		"a path with a space":          {`jetstream { store_dir: "/my data" }`, docker + mountLine("/", `/my\040data`, "rw"), "/my data", "", "You can delete"},
		"a volume on its default":      {`jetstream: enabled`, host + mountLine("/", "/tmp/nats/jetstream", "rw"), "/tmp/nats", "", "/var/tmp/state/weir, which is not on it. Start with --store_dir /tmp/nats"},
		"or above, in a container":     {`jetstream: enabled`, docker + mountLine("/", "/tmp/nats", "rw"), "/tmp/nats", "", "with the container. Start with --store_dir /tmp/nats"},
		"nats-server in the old place": {`jetstream: enabled`, host, "/tmp/weir", "", "of that directory to /var/tmp/state"},
		"a volume on the old place":    {`jetstream: enabled`, docker + mountLine("/", "/tmp", "rw"), "/other", "", "stores its data in /tmp/weir/weir"},
		"the default of nats-server":   {`jetstream: enabled`, host, "/tmp/nats", "", "start with --store_dir /tmp/nats"},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtest.Run(t, func(t *testing.T) {
				must := func(err error) {
					t.Helper()
					if err != nil {
						t.Fatal(err)
					}
				}
				machine, log := servertest.Machine(t), &servertest.LogLines{}
				machine.Disk = vfs.NewMem()
				must(machine.Disk.MkdirAll("/proc/self", 0o755))
				must(machine.Disk.MkdirAll(c.made, 0o755))
				must(hostfs.WriteFile(machine.Disk, "/proc/self/mountinfo", []byte(c.mounts)))
				_, err := vfs.Clone(vfs.Default, machine.Disk, succeed(t, "killed").dir, c.home)
				must(err)
				cfg, err := config.Parse(`listen: "127.0.0.1:-1", `+c.config, "test")
				must(err)
				s, err := server.New(cfg, log, machine)
				if err != nil {
					if _, missing := machine.Disk.Stat("/data/weir"); !strings.Contains(err.Error(), c.want) || missing == nil {
						t.Fatalf("the start is refused with %v, and the store's directory is: %v", err, missing)
					}
					return
				}
				t.Cleanup(s.Shutdown)
				must(s.Start())
				basetest.Until(t, c.want, func() bool { return log.Has(c.want) })
			})
		})
	}
}
