//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A server's disk is a file on a slowfs; see run.sh. So each flush of the disk can be delayed.
func (n *node) setDelay(d time.Duration) {
	must(os.WriteFile(n.disk()+".slow.delay", []byte(d.String()), 0o644))
}

// slowDisk makes the disk of a server slow. The faults slow-power end with a loss of power, of that
// server or of all.
func (m *nemesis) slowDisk(f fault) (string, func() string) {
	n, delay := m.c.nodes[f.who[0]-1], time.Duration(50+f.pick/2)*time.Millisecond
	n.setDelay(delay)
	return fmt.Sprint(n.name, " ", delay), func() string {
		defer n.setDelay(0)
		switch {
		case !strings.HasPrefix(f.kind, "slow-power"):
			return ""
		case f.pick%2 == 0:
			return m.losePower(f.who)
		}
		return m.losePower(f.who[:1])
	}
}

// losePower ends servers at one moment, discards what they have not synced, and starts them again.
func (m *nemesis) losePower(who []int) string {
	took := m.take(who)
	for _, n := range took {
		m.c.signal(n, syscall.SIGKILL)
	}
	for _, n := range took {
		must(n.cutDisk())
		n.setDelay(0)
	}
	for _, n := range took {
		<-n.done
		must(n.remount())
		m.c.start(n)
		n.use.Unlock()
	}
	return "power lost: " + names(took)
}

// cutDisk shuts the file system down, so that neither data nor the journal reach the disk any more.
func (n *node) cutDisk() error {
	const shutdown, withoutLog = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
	var disk, above unix.Stat_t
	if err := errors.Join(unix.Stat(n.disk(), &disk), unix.Stat(*disks, &above)); err != nil {
		return err
	}
	if disk.Dev == above.Dev {
		return fmt.Errorf("%s is not a file system of its own", n.disk())
	}
	root, err := os.Open(n.disk())
	if err != nil {
		return err
	}
	return errors.Join(unix.IoctlSetPointerInt(int(root.Fd()), shutdown, withoutLog), root.Close())
}

// remount mounts the disk again. ip gives this process and each server a copy of the mounts, so it
// changes the originals, which are those of the parent process.
func (n *node) remount() error {
	const script = `umount "$0" && mount -o loop "$0.slow/image" "$0"`
	out, err := exec.Command("nsenter", "--mount", "--target", fmt.Sprint(os.Getppid()), "sh", "-c", script, n.disk()).CombinedOutput()
	if err != nil {
		return fmt.Errorf("mount %s again: %w: %s", n.disk(), err, out)
	}
	return nil
}
