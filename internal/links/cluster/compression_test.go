package cluster

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"

	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
)

// meter counts the bytes that a node writes to the connections that it dials.
type meter struct {
	net.Conn
	bytes *atomic.Int64
}

func (m meter) Write(b []byte) (int, error) {
	m.bytes.Add(int64(len(b)))
	return m.Conn.Write(b)
}

// meteredPair is two nodes, of which b dials and sends.
type meteredPair struct {
	a, b  *node
	bytes atomic.Int64
}

func withMode(mode string) func(*Config) { return func(cfg *Config) { cfg.Compression.Mode = mode } }

func newMeteredPair(t *testing.T, receiver, sender func(*Config)) *meteredPair {
	p := new(meteredPair)
	p.a = startNode(t, 1, onHost(t, 1), receiver, func(cfg *Config) {
		cfg.Dial = func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }
	})
	p.b = startNode(t, 2, onHost(t, 2, "host1"), sender, func(cfg *Config) {
		dial := cfg.Dial
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dial(ctx, address)
			return meter{conn, &p.bytes}, err
		}
	})
	p.a.subscribe("x", "")
	p.b.awaitUp(p.a)
	time.Sleep(3 * heartbeatEvery)
	return p
}

// shrinks sends a payload as a Raft frame or a message, and reports whether it took fewer bytes.
func (p *meteredPair) shrinks(asRaft bool, payload string) bool {
	p.a.change(func() { p.a.raft, p.a.messages = nil, nil })
	before := p.bytes.Load()
	if asRaft {
		p.b.mesh.SendRaft(1, []byte(payload))
	} else {
		p.b.publish("x", payload)
	}
	p.a.await(p.a.t, "the payload", func() bool {
		return strings.HasSuffix(strings.Join(append(p.a.raft, p.a.messages...), ""), " "+payload)
	})
	return p.bytes.Load()-before < int64(len(payload))
}

func (p *meteredPair) level() string { return p.b.mesh.Stats()[0].Compression }

func text(size int) string {
	var b strings.Builder
	for i := 0; b.Len() < size; i++ {
		fmt.Fprintf(&b, `{"item":%d,"state":"shipped"},`, i*7919)
	}
	return b.String()[:size]
}

func noise(size int) []byte {
	b := make([]byte, size)
	rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

func TestModesOfCompression(t *testing.T) {
	for _, c := range []struct {
		sender, receiver, level string
		all, largeText          bool
	}{
		{"", "", "off", false, true},
		{"off", "s2_fast", "off", false, false},
		{"s2_fast", "off", "off", false, false},
		{"s2_fast", "", "s2_fast", true, true},
		{"s2_better", "s2_best", "s2_better", true, true},
		{"accept", "s2_best", "s2_best", true, true},
		{"accept", "s2_auto", "s2_fast", true, true},
		{"s2_auto", "", "s2_uncompressed", false, true},
	} {
		virtualtest.Run(t, func(t *testing.T) {
			p := newMeteredPair(t, withMode(c.receiver), withMode(c.sender))
			if p.level() != c.level || p.shrinks(true, text(largeText)) != c.largeText {
				t.Errorf("%+v: the level is %s, or large text differs", c, p.level())
			}
			if p.shrinks(false, text(500)) != c.all || p.shrinks(false, text(3<<20)) != c.all ||
				p.shrinks(true, strings.Repeat(text(1000)+"\x00", 64)) != c.all {
				t.Errorf("%+v: messages or batches differ", c)
			}
			if p.shrinks(true, string(noise(100<<10))) {
				t.Errorf("%+v: random bytes shrink", c)
			}
		})
	}
}

func TestTextThatDoesNotCompressIsNotTried(t *testing.T) {
	if hasLargeText(base64.StdEncoding.AppendEncode(nil, noise(64<<10))) {
		t.Error("Base64 of random bytes is tried")
	}
}

func TestCompressionChangesOnOpenLinks(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		p := newMeteredPair(t, withMode(""), withMode("s2_auto"))
		virtualtest.Network(t).SetLine("host1", "host2", virtual.Line{Delay: 40 * time.Millisecond})
		time.Sleep(3 * heartbeatEvery)
		if p.level() != "s2_better" || !p.shrinks(false, text(1000)) {
			t.Errorf("the level at 80 ms is %s", p.level())
		}
		for _, mode := range []string{"off", "accept"} {
			p.a.mesh.Update(withMode(mode))
			p.a.fence(p.b)
			if p.shrinks(false, text(1000)) != (mode != "off") {
				t.Errorf("the peer's mode %s has no effect", mode)
			}
		}
		p.b.change(func() {
			if events := strings.Join(p.b.events, ","); strings.Contains(events, "down") {
				t.Error(events)
			}
		})
	})
}

func TestMalformedCompressedFrames(t *testing.T) {
	ping := appendPing(nil, framePing, 1)
	//lint:ignore SA1019 Other programs and releases read this as S2.
	compressed := func(frames []byte) []byte { return appendFrame(nil, frameCompressed, s2.Encode(nil, frames)) }
	for want, frame := range map[string][]byte{
		"larger than":        appendFrame(nil, frameCompressed, binary.AppendUvarint(nil, maxExpanded+1)),
		"nested":             compressed(compressed(ping)),
		"end within a frame": compressed(ping[:len(ping)-1]),
		"corrupt":            appendFrame(nil, frameCompressed, bytes.Repeat([]byte{99}, 9)),
	} {
		virtualtest.Run(t, func(t *testing.T) {
			p := newMeteredPair(t, withMode(""), withMode(""))
			p.b.mesh.link(1, linkData).sendControl(frame)
			p.a.awaitLog(want)
		})
	}
}
