package sim

import (
	"testing"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/protocol/api"
)

// TestCatchUp plays stories in which a replica lacks more than the log has, and its line is slow.
func TestCatchUp(t *testing.T) {
	basetest.Slow(t)
	playStories(t, map[string]func(*healing){
		"returns": (*healing).returnsToLargeStream, "busy": (*healing).busyStreamIsCopied, "interrupted": (*healing).copyIsInterrupted,
	})
}

const (
	// slowLine is the rate of a slow line in bytes a second.
	slowLine = 250_000
	// bulkSize is the size of a large stream's messages.
	bulkSize = 25_000
)

// largeStream returns the bytes of a stream whose copy takes several rounds on a slow line.
func largeStream() int { return size(36, 60) * slowLine }

// foundWithStreamOf starts three servers with so many bytes in the stream S0.
func (h *healing) foundWithStreamOf(bytes int) {
	for _, n := range h.nodes[3:] {
		n.spare = true
	}
	h.start(h.nodes[:3]...)
	h.leader()
	sleep(5 * time.Second)
	h.create("S0", 3, api.FileStorage)
	h.grow(bytes)
	h.pass(time.Second)
}

// grow adds so many bytes to the stream S0.
func (h *healing) grow(bytes int) {
	for range bytes / bulkSize {
		h.publish("S0", bulkSize)
	}
}

// slowDown makes all lines to a server slow.
func (h *healing) slowDown(to *node) {
	for _, from := range h.nodes {
		h.network.SetRate(from.name, to.name, slowLine)
	}
}

func (h *healing) beginLongRepair() (dead, spare *node) { return h.beginRepairOf(largeStream()) }

// beginRepairOf kills the first server of a stream, and adds a fourth behind slow lines.
func (h *healing) beginRepairOf(bytes int) (dead, spare *node) {
	h.foundWithStreamOf(bytes)
	dead, spare = h.nodes[0], h.nodes[3]
	h.add(spare)
	h.slowDown(spare)
	h.pass(time.Second)
	h.die(dead)
	return dead, spare
}

// snapshotBytes returns the bytes of snapshots that a server has received since it started.
func snapshotBytes(n *node) int {
	return int(n.life.js().Services().Host.Measures().Received.Bytes.Load())
}

func (h *healing) returnsToLargeStream() {
	h.options.ShortLogs = true
	h.foundWithStreamOf(largeStream())
	n := h.victim()
	h.die(n)
	h.pass(3 * replaceAfter)
	h.start(n)
	h.pass(5 * time.Second)
	if got := snapshotBytes(n); got == 0 || got > largeStream()/100 {
		h.fail("a server that has missed a few small messages gets %d bytes of snapshots", got)
	}
	if n.wholeCopies.Load() > 0 {
		h.fail("a server that has missed a few small messages logs a whole copy")
	}
}

// busyStreamIsCopied writes 40 % of what the line carries.
func (h *healing) busyStreamIsCopied() {
	_, spare := h.beginLongRepair()
	bytes := largeStream()
	for end := now().Add(3 * time.Minute); h.unhealed() != ""; sleep(250 * time.Millisecond) {
		if now().After(end) {
			h.t.Fatalf("the copy has not ended after %d bytes", snapshotBytes(spare))
		}
		h.publish("S0", bulkSize)
		bytes += bulkSize
		for _, n := range h.upNodes() {
			if files := n.life.js().Services().Stores.FileLog.Stats().Segments; files > 8 {
				h.t.Fatalf("the log of %s has %d files", n.name, files)
			}
		}
	}
	if snapshotBytes(spare) > bytes {
		h.fail("a stream of %d bytes took %d", bytes, snapshotBytes(spare))
	}
	if got := spare.wholeCopies.Load(); got != 1 {
		h.fail("a copy in many rounds is logged %d times", got)
	}
}

// copyIsInterrupted breaks the links, and kills the sender and the receiver, in any order.
func (h *healing) copyIsInterrupted() {
	_, spare := h.beginLongRepair()
	h.awaitCopy(spare)
	total := 0
	for _, fault := range h.rand.Perm(3) {
		h.pass(h.between(5*time.Second, size(8*time.Second, 14*time.Second)))
		switch sender := h.byID[spare.life.js().Stream("A", "S0").LeaderNode()]; fault {
		case 0:
			h.cut(spare)
			sleep(8 * time.Second)
			h.cut()
		case 1:
			h.die(sender)
			h.start(sender)
		case 2:
			total += snapshotBytes(spare)
			h.die(spare)
			h.start(spare)
		}
	}
	h.await(h.unhealed)
	total += snapshotBytes(spare)
	if total > largeStream()*12/10 {
		h.fail("a stream of %d bytes took %d", largeStream(), total)
	}
}

// awaitCopy waits until a server receives a large stream.
func (h *healing) awaitCopy(to *node) {
	h.await(func() string {
		if snapshotBytes(to) < slowLine {
			return "no copy has begun"
		}
		return ""
	})
}
