package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

const megabyte = 1 << 20

// memory notes the largest resident memory of a node, now and at its peak.
func (t *storeTrial) memory(what string) error {
	now, peak, err := t.resident()
	if err == nil {
		t.note(what+": resident memory, peak", "%d MiB, %d MiB", now/megabyte, peak/megabyte)
	}
	return err
}

func (t *storeTrial) resident() (now, peak int64, err error) {
	for _, n := range t.c.Nodes {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
		if err != nil {
			return 0, 0, err
		}
		now, peak = max(now, statusField(status, "VmRSS:")), max(peak, statusField(status, "VmHWM:"))
	}
	return now, peak, nil
}

// statusField is a field of /proc/PID/status, in bytes.
func statusField(status []byte, name string) int64 {
	for line := range strings.Lines(string(status)) {
		if rest, ok := strings.CutPrefix(line, name); ok {
			kib, _ := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
			return kib << 10
		}
	}
	return 0
}

// ticksPerSecond is the unit of the times in /proc/PID/stat.
const ticksPerSecond = 100

// cpu is the processor time that all nodes have used.
func (t *storeTrial) cpu() (total time.Duration, err error) {
	for _, n := range t.c.Nodes {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.PID()))
		if err != nil {
			return 0, err
		}
		fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
		for _, field := range fields[11:13] { // user and system
			ticks, err := strconv.ParseInt(field, 10, 64)
			if err != nil {
				return 0, err
			}
			total += time.Duration(ticks) * time.Second / ticksPerSecond
		}
	}
	return total, nil
}

// disk returns the average disk usage of the nodes' stores, in bytes.
func (t *storeTrial) disk() (total int64, err error) {
	for _, n := range t.c.Nodes {
		bytes, err := allocatedBelow(n.StoreDir())
		if err != nil {
			return 0, err
		}
		total += bytes
	}
	return total / int64(len(t.c.Nodes)), nil
}

// allocatedBelow returns the bytes that the files at or below a path occupy on the disk.
func allocatedBelow(path string) (total int64, err error) {
	err = filepath.WalkDir(path, func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return ignoreMissing(err)
		}
		info, err := os.Lstat(name)
		if err != nil {
			return ignoreMissing(err)
		}
		total += allocated(info)
		return nil
	})
	return total, err
}

// ignoreMissing ignores the error for a file that was deleted during a walk.
func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// diskSettles limits the wait for the disk usage to settle. diskQuiet is how long the usage must
// not change by more than a hundredth.
const (
	diskSettles = 3 * time.Minute
	diskQuiet   = 45 * time.Second
)

// settled waits until the disk usage stops changing. It notes the usage, and its ratios to two
// sizes of the stream: that of subjects and payloads, at perMessage bytes each, and the size that
// the server reports.
func (t *storeTrial) settled(ctx context.Context, what string, perMessage int) error {
	deadline := time.Now().Add(diskSettles)
	last, err := t.disk()
	if err != nil {
		return err
	}
	for since := time.Now(); time.Since(since) < diskQuiet && time.Now().Before(deadline); {
		if err := pause(ctx, time.Second); err != nil {
			return err
		}
		now, err := t.disk()
		if err != nil {
			return err
		}
		if now < last-last/100 || now > last+last/100 {
			last, since = now, time.Now()
		}
	}
	state, err := t.state(ctx)
	if err != nil {
		return err
	}
	t.note(what+": disk, of subjects and payloads, of the bytes in stream info", "%d MiB, %.2f, %.2f",
		last/megabyte, float64(last)/float64(state.Msgs*uint64(perMessage)), float64(last)/float64(state.Bytes))
	return nil
}

func (t *storeTrial) state(ctx context.Context) (jetstream.StreamState, error) {
	nc, js, err := t.connect()
	if err != nil {
		return jetstream.StreamState{}, err
	}
	defer nc.Close()
	s, err := js.Stream(ctx, streamName)
	if err != nil {
		return jetstream.StreamState{}, err
	}
	return s.CachedInfo().State, nil
}

// idleTime is how long the nodes are watched while nothing happens.
const idleTime = 10 * time.Second

// idle waits for the time after, and then notes the CPU that the idle nodes use.
func (t *storeTrial) idle(ctx context.Context, row string, after time.Duration) error {
	if err := pause(ctx, after); err != nil {
		return err
	}
	before, err := t.cpu()
	if err != nil {
		return err
	}
	if err := pause(ctx, idleTime); err != nil {
		return err
	}
	now, err := t.cpu()
	if err != nil {
		return err
	}
	t.note(row, "%.1f %%", 100*(now-before).Seconds()/idleTime.Seconds())
	return nil
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
