package websocket

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/flate"
)

// raw is a connection of which one end is a script.
type raw struct {
	net.Conn
	in      io.Reader
	out     bytes.Buffer
	writeBy time.Time
}

func (r *raw) Read(p []byte) (int, error)         { return r.in.Read(p) }
func (r *raw) Write(p []byte) (int, error)        { return r.out.Write(p) }
func (r *raw) SetWriteDeadline(t time.Time) error { r.writeBy = t; return nil }

// key masks the frames of scripts.
var key = [4]byte{1, 2, 3, 4}

func frame(op byte, flags byte, payload string) string {
	h := header{op: op, masked: true, key: key, length: int64(len(payload))}
	b := append(h.append(nil), payload...)
	b[0] |= flags
	mask(b[len(b)-len(payload):], key, 0)
	return string(b)
}

func compressed(text string) string {
	p, err := deflate([]byte(text))
	if err != nil {
		panic(err)
	}
	return p.String()
}

// TestAnyCut sends the same bytes in many random ways: in frames of any length, with pings between
// them, and in reads of any length.
func TestAnyCut(t *testing.T) {
	const text = "SUB a 1\r\nPUB a 5\r\nhello\r\nPING\r\n"
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range 500 {
		var script strings.Builder
		for rest := text; rest != ""; {
			message := rest[:1+rng.IntN(len(rest))]
			rest = rest[len(message):]
			op, flags, payload := byte(opBinary), byte(0), message
			if rng.IntN(2) == 0 {
				flags, payload = bitCompressed, compressed(message)
			}
			for first := true; first || payload != ""; first = false {
				part := payload[:rng.IntN(len(payload)+1)]
				if payload = payload[len(part):]; payload == "" {
					flags |= bitFinal
				}
				script.WriteString(frame(op, flags, part))
				op, flags = opContinuation, 0
				if rng.IntN(4) == 0 {
					script.WriteString(frame(opPing, bitFinal, "here?"))
				}
			}
		}
		script.WriteString(frame(opClose, bitFinal, "\x03\xe8bye"))
		nc := &raw{in: &bites{strings.NewReader(script.String()), rng}}
		c := newConn(nc, newReader(nc), role{masksIn: true, compressed: true})
		got, err := io.ReadAll(c)
		if err != nil || string(got) != text {
			t.Fatalf("%d: %q, %v", i, got, err)
		}
		if err := c.CloseWrite(CloseError{CloseNormal, "Client Closed"}); err != nil || !strings.HasSuffix(nc.out.String(), "\x88\x05\x03\xe8bye") {
			t.Fatalf("%d: the close frame is not answered: %q", i, nc.out.String())
		}
	}
}

// bites is a reader that returns a random number of bytes for each read.
type bites struct {
	io.Reader
	rng *rand.Rand
}

func (b *bites) Read(p []byte) (int, error) { return b.Reader.Read(p[:1+b.rng.IntN(len(p))]) }

func TestBrokenFrames(t *testing.T) {
	long := header{op: opBinary, final: true, masked: true, length: 1 << 62}
	for name, c := range map[string]struct {
		in   string
		want CloseError
	}{
		"not masked":           {"\x82\x01x", CloseError{1002, "mask bit missing"}},
		"reserved bit":         {frame(opBinary, 0xa0, "x"), CloseError{1002, "RSV2 and RSV3 must be clear"}},
		"compressed":           {frame(opBinary, 0xc0, "x"), CloseError{1002, "compressed frame received without negotiated permessage-deflate"}},
		"unknown":              {frame(3, bitFinal, "x"), CloseError{1002, "unknown opcode 3"}},
		"long ping":            {frame(opPing, bitFinal, strings.Repeat("x", 126)), CloseError{1002, "control frame length bigger than maximum allowed of 125 bytes"}},
		"ping in pieces":       {frame(opPing, 0, "x"), CloseError{1002, "control frame does not have final bit set"}},
		"compressed ping":      {frame(opPing, 0xc0, "x"), CloseError{1002, "control frame must not be compressed"}},
		"lonely continuation":  {frame(opContinuation, bitFinal, "x"), CloseError{1002, "invalid continuation frame"}},
		"message in a message": {frame(opText, 0, "x") + frame(opText, bitFinal, "x"), CloseError{1002, "new message started before final frame for previous message was received"}},
		"impossible length":    {"\x82\xff\x80\x00\x00\x00\x00\x00\x00\x00\x01\x02\x03\x04", CloseError{1002, "invalid 64-bit payload length"}},
		"short close":          {frame(opClose, bitFinal, "x"), CloseError{1002, "close frame payload cannot be 1 byte"}},
		"bad code":             {frame(opClose, bitFinal, "\x03\xed"), CloseError{1002, "invalid close status code 1005"}},
		"bad text":             {frame(opClose, bitFinal, "\x03\xe8\xff"), CloseError{1007, "invalid utf8 body in close frame"}},
		"huge, and no more":    {string(long.append(nil)), CloseError{}},
	} {
		nc := &raw{in: strings.NewReader(c.in)}
		_, err := io.ReadAll(newConn(nc, newReader(nc), role{masksIn: true}))
		var got *CloseError
		if c.want.Code == 0 {
			if !errors.Is(err, io.ErrUnexpectedEOF) || nc.out.Len() > 0 {
				t.Errorf("%s: %v, %q", name, err, nc.out.String())
			}
			continue
		}
		if !errors.As(err, &got) || *got != c.want {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
		if want := string(header{op: opClose, final: true, length: int64(len(c.want.Text) + 2)}.append(nil)) + string(c.want.payload()); nc.out.String() != want {
			t.Errorf("%s: it sends %q, want %q", name, nc.out.String(), want)
		}
	}
}

// A message that decompresses to a thousand times its size is read in pieces, like any other
// message.
func TestCompressedMessageOfAnyLength(t *testing.T) {
	const long = 16 << 20
	var b bytes.Buffer
	w, _ := flate.NewWriter(&b, flate.BestSpeed)
	io.CopyN(w, zeros{}, long)
	w.Flush()
	nc := &raw{in: strings.NewReader(frame(opBinary, 0xc0, strings.TrimSuffix(b.String(), string(flushed))))}
	c := newConn(nc, newReader(nc), role{masksIn: true, compressed: true})
	if n, err := io.Copy(io.Discard, c); n != long || err != io.EOF && err != nil {
		t.Errorf("%d bytes, %v", n, err)
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

func TestDamagedCompressedMessage(t *testing.T) {
	nc := &raw{in: strings.NewReader(frame(opBinary, 0xc0, "\xff\xff\xff"))}
	var got *CloseError
	if _, err := io.ReadAll(newConn(nc, newReader(nc), role{masksIn: true, compressed: true})); !errors.As(err, &got) || got.Code != CloseProtocolError {
		t.Errorf("%v", err)
	}
}

// Browsers get short frames, and Safari compressed messages whole.
func TestFramesForBrowsers(t *testing.T) {
	random := make([]byte, 10_000)
	for i, rng := 0, rand.New(rand.NewPCG(3, 4)); i < len(random); i++ {
		random[i] = byte(rng.Uint32())
	}
	packed := len(compressed(string(random)))
	for agent, want := range map[string]struct{ plain, compressed []int }{
		"nats.js/3":                              {[]int{10000}, []int{packed}},
		"Mozilla/5.0 Firefox/140.0":              {[]int{4096, 4096, 1808}, []int{4096, 4096, packed - 8192}},
		"Mozilla/5.0 Version/18.0 Safari/605.1.": {[]int{4096, 4096, 1808}, []int{packed}},
	} {
		for _, compression := range []bool{false, true} {
			c, out, err := accept(request("GET / HTTP/1.1", "User-Agent: "+agent, "Sec-WebSocket-Extensions: permessage-deflate"), &Policy{Compression: compression})
			if err != nil {
				t.Fatal(err)
			}
			out.Reset()
			c.Write(random)
			lengths := want.plain
			if compression {
				lengths = want.compressed
			}
			if got := frameLengths(t, out.Bytes(), compression); fmt.Sprint(got) != fmt.Sprint(lengths) {
				t.Errorf("%s, compression %v: frames of %v, want %v", agent, compression, got, lengths)
			}
		}
	}
}

// frameLengths takes a message apart. Only its first frame says that it is compressed, and only
// the last one that it ends.
func frameLengths(t *testing.T, b []byte, compressed bool) (lengths []int) {
	for first := true; len(b) > 0; first = false {
		h, err := parseHeader(b)
		if err != nil {
			t.Fatal(err)
		}
		rest := b[size([2]byte(b)):][h.length:]
		if h.compressed != (compressed && first) || h.final != (len(rest) == 0) || (h.op == opBinary) != first || h.masked {
			t.Errorf("frame %d: %+v", len(lengths), h)
		}
		lengths, b = append(lengths, int(h.length)), rest
	}
	return lengths
}

// A client and a server exchange data with every combination of compression and masking.
func TestClientAndServer(t *testing.T) {
	text := bytes.Repeat([]byte("a message of some length, "), 10_000)
	for i := range 8 {
		server, client := net.Pipe()
		policy := &Policy{Compression: i&1 != 0}
		wishes := Wishes{Compression: i&2 != 0, NoMasking: i&4 != 0}
		done := make(chan error, 1)
		go func() {
			c, _, err := Accept(server, policy)
			if err == nil {
				_, err = io.Copy(c, c) // until the client says goodbye
			}
			server.Close()
			done <- err
		}()
		to, _ := url.Parse("ws://localhost/prefix" + LeafPath)
		c, err := Client(client, to, wishes)
		if err != nil {
			t.Fatalf("%d: %v", i, err)
		}
		if want := (role{masksOut: !wishes.NoMasking, compressed: policy.Compression && wishes.Compression}); c.role != want {
			t.Errorf("%d: they agreed on %+v, want %+v", i, c.role, want)
		}
		go c.Write(text)
		got := make([]byte, len(text))
		if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, text) {
			t.Errorf("%d: another text comes back, %v", i, err)
		}
		go c.CloseWrite(CloseError{CloseNormal, "Client Closed"})
		if _, err := c.Read(got); err != io.EOF {
			t.Errorf("%d: after the end: %v", i, err)
		}
		if err := <-done; err != nil {
			t.Errorf("%d: server: %v", i, err)
		}
	}
}

// Answers to pings are written between messages, and do not change the write deadline of messages.
func TestPingsWhileMessagesAreWritten(t *testing.T) {
	begun := time.Now()
	nc := &raw{in: strings.NewReader(frame(opPing, bitFinal, "here?"))}
	c := newConn(nc, newReader(nc), role{masksIn: true})
	c.SetWriteDeadline(begun)
	c.Read(make([]byte, 1))
	if !strings.HasSuffix(nc.out.String(), "here?") || !nc.writeBy.Equal(begun) {
		t.Errorf("it answers %q, and the deadline is %v later", nc.out.String(), nc.writeBy.Sub(begun))
	}

	ours, theirs := net.Pipe()
	server := newConn(ours, newReader(ours), role{masksIn: true, compressed: true, maxFrame: browserFrame})
	client := newConn(theirs, newReader(theirs), role{masksOut: true, compressed: true})
	go io.Copy(io.Discard, server)
	text := bytes.Repeat([]byte("a message of some length, "), 10_000)
	const messages, pings = 20, 200
	go func() {
		for range messages {
			server.Write(text)
		}
		server.CloseWrite(CloseError{CloseNormal, ""})
	}()
	go func() {
		for range pings {
			client.answer(opPing, []byte("here?"))
		}
	}()
	if got, err := io.ReadAll(client); err != nil || !bytes.Equal(got, bytes.Repeat(text, messages)) {
		t.Errorf("%d bytes come, %v", len(got), err)
	}
	ours.Close()
	theirs.Close()
}

// Thousands of idle clients take no memory for compression.
func TestIdleConnectionKeepsNoCompressor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		defer theirs.Close()
		server := newConn(ours, newReader(ours), role{masksIn: true, compressed: true})
		client := newConn(theirs, newReader(theirs), role{masksOut: true, compressed: true})
		go io.Copy(io.Discard, server)
		if _, err := client.Write(make([]byte, 10_000)); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if server.inflater != nil {
			t.Error("it waits for the next message with one")
		}
	})
}

func BenchmarkWrite(b *testing.B) {
	for _, size := range []int{100, 64 << 10} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			c, payload := newConn(sink{}, nil, role{}), make([]byte, size)
			b.SetBytes(int64(size))
			b.ReportAllocs()
			for b.Loop() {
				c.Write(payload)
			}
		})
	}
}

type sink struct{ net.Conn }

func (sink) Write(p []byte) (int, error) { return len(p), nil }

func FuzzRead(f *testing.F) {
	f.Add([]byte(frame(opBinary, bitFinal, "PING\r\n")+frame(opPing, bitFinal, "x")), true)
	f.Add([]byte(frame(opText, bitCompressed, compressed("PING\r\n"))+frame(opContinuation, bitFinal, "")), true)
	f.Add(binary.BigEndian.AppendUint64([]byte("\x82\xff"), 1<<62), false)
	f.Fuzz(func(t *testing.T, in []byte, compression bool) {
		nc := &raw{in: bytes.NewReader(in)}
		io.CopyN(io.Discard, newConn(nc, newReader(nc), role{masksIn: true, compressed: compression}), 1<<20)
	})
}
