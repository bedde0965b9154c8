package auth

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"
	"github.com/nats-io/nkeys"
)

// visitor holds the credentials of one login attempt.
type visitor struct {
	certificate           *tls.Certificate
	user, password, token string
	key                   nkeys.KeyPair // nil if the visitor has no nkey
	jwt                   string        // with the key, it forms a credentials file
	// accountOf returns the account of a connected MQTT client.
	accountOf func(id string) (string, error)
}

// entrance is one way to connect to a server: a protocol and its transport.
type entrance struct {
	name      string
	listener  string // the name of the listener that is dialled
	path      string // the HTTP path for WebSocket; empty for TCP
	greets    bool   // INFO comes in clear, and TLS begins after it
	waits     bool   // the visitor speaks first
	introduce func(rw io.ReadWriter, v *visitor, nonce string) (account string, err error)
}

var userEntrances = []*entrance{
	{"client", "client", "", true, false, introduceClient},
	{"client/ws", "websocket", "/", false, false, introduceClient},
	{"mqtt", "mqtt", "", false, true, introduceDevice},
	{"mqtt/ws", "websocket", "/mqtt", false, true, introduceDevice},
	{"leaf", "leafnodes", "", true, false, introduceLeaf},
	{"leaf/ws", "websocket", "/leafnode", false, false, introduceLeaf},
}

var (
	gatewayEntrances = []*entrance{{"gateway", "gateway", "", false, false, introduceGateway}}
	// Weir and nats-server have different route protocols, so each has its own entrance.
	otherRoutes = []*entrance{{"route", "cluster", "", false, false, introduceOtherRoute}}
	routes      = []*entrance{{"route", "cluster", "", false, true, introduceRoute}}
)

// entranceTime bounds an attempt.
const entranceTime = 30 * time.Second

// errRefused reports that the server refused the login.
var errRefused = errors.New("refused")

// enter logs in, and returns the visitor's account, or "-" if the visitor is refused. secure is nil
// if the listener has no TLS.
func (e *entrance) enter(address string, secure *tls.Config, v *visitor) string {
	nc, err := net.Dial("tcp", address)
	if err != nil {
		return err.Error()
	}
	defer nc.Close()
	nc.SetDeadline(time.Now().Add(entranceTime))
	account, err := e.connect(nc, secure, v)
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() {
		return "no answer"
	}
	if err != nil {
		return "-"
	}
	return account
}

func (e *entrance) connect(nc net.Conn, secure *tls.Config, v *visitor) (account string, err error) {
	nonce := ""
	if e.greets {
		if nonce, err = readNonce(nc); err != nil {
			return "", err
		}
	}
	if secure != nil {
		config := secure.Clone()
		if v.certificate != nil {
			config.Certificates = []tls.Certificate{*v.certificate}
		}
		encrypted := tls.Client(nc, config)
		if err := encrypted.Handshake(); err != nil {
			return "", err
		}
		nc = encrypted
	}
	var stream io.ReadWriter = nc
	if e.path != "" {
		dialer := websocket.Dialer{NetDial: func(string, string) (net.Conn, error) { return nc, nil }, HandshakeTimeout: entranceTime}
		upgraded, _, err := dialer.Dial("ws://localhost"+e.path, nil)
		if err != nil {
			return "", err
		}
		stream = &messages{Conn: upgraded}
	}
	if !e.greets && !e.waits {
		if nonce, err = readNonce(stream); err != nil {
			return "", err
		}
	}
	return e.introduce(stream, v, nonce)
}

// messages is a stream over WebSocket.
type messages struct {
	*websocket.Conn
	rest []byte
}

func (m *messages) Write(b []byte) (int, error) {
	return len(b), m.WriteMessage(websocket.BinaryMessage, b)
}

func (m *messages) Read(b []byte) (n int, err error) {
	for len(m.rest) == 0 {
		_, m.rest, err = m.ReadMessage()
		if err != nil {
			return 0, err
		}
	}
	n = copy(b, m.rest)
	m.rest = m.rest[n:]
	return n, nil
}

// readNonce reads INFO and no byte more.
func readNonce(r io.Reader) (string, error) {
	var line []byte
	for one := make([]byte, 1); !bytes.HasSuffix(line, []byte("\r\n")); line = append(line, one...) {
		if _, err := io.ReadFull(r, one); err != nil {
			return "", err
		}
	}
	text, ok := bytes.CutPrefix(line, []byte("INFO "))
	if !ok {
		return "", fmt.Errorf("%w: %s", errRefused, line)
	}
	var info struct{ Nonce string }
	err := json.Unmarshal(text, &info)
	return info.Nonce, err
}

// introduce sends CONNECT with the visitor's credentials, followed by the text more.
func (v *visitor) introduce(w io.Writer, nonce string, connect map[string]any, more string) error {
	set := func(key, value string) {
		if value != "" {
			connect[key] = value
		}
	}
	set("user", v.user)
	set("pass", v.password)
	set("auth_token", v.token)
	if v.key != nil {
		signature, err := v.key.Sign([]byte(nonce))
		if err != nil {
			return err
		}
		set("sig", base64.RawURLEncoding.EncodeToString(signature))
		set("jwt", v.jwt)
		if v.jwt == "" {
			public, err := v.key.PublicKey()
			if err != nil {
				return err
			}
			set("nkey", public)
		}
	}
	text, err := json.Marshal(connect)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "CONNECT %s\r\n%s", text, more)
	return err
}

// answer reads lines until one begins with prefix and accept returns true for its rest. It returns
// errRefused if the server sends -ERR.
func answer(r io.Reader, prefix string, accept func(rest string) bool) error {
	for in := bufio.NewReader(r); ; {
		line, err := in.ReadString('\n')
		if err != nil {
			return err
		}
		if strings.HasPrefix(line, "-ERR") {
			return errRefused
		}
		if rest, ok := strings.CutPrefix(line, prefix); ok && accept(rest) {
			return nil
		}
	}
}

// introduceClient logs in as a NATS client, and asks the server for its account.
func introduceClient(rw io.ReadWriter, v *visitor, nonce string) (string, error) {
	connect := map[string]any{"verbose": false, "lang": "go", "version": "1", "protocol": 1, "headers": true}
	if err := v.introduce(rw, nonce, connect, "SUB i 1\r\nPUB $SYS.REQ.USER.INFO i 0\r\n\r\n"); err != nil {
		return "", err
	}
	var is struct{ Data struct{ Account string } }
	err := answer(rw, `{"`, func(rest string) bool { return json.Unmarshal([]byte(`{"`+rest), &is) == nil })
	return is.Data.Account, err
}

// introduceLeaf logs in as a leaf node. The hub's INFO names the account.
func introduceLeaf(rw io.ReadWriter, v *visitor, nonce string) (string, error) {
	connect := map[string]any{"version": "2.15.2", "name": "visitor", "server_id": "VISITOR", "protocol": 1, "headers": true, "cluster": "visitors"}
	if err := v.introduce(rw, nonce, connect, ""); err != nil {
		return "", err
	}
	var is struct {
		Account string `json:"remote_account"`
	}
	err := answer(rw, "INFO ", func(rest string) bool { return json.Unmarshal([]byte(rest), &is) == nil && is.Account != "" })
	return is.Account, err
}

// introduceGateway logs in as a server of another cluster.
func introduceGateway(rw io.ReadWriter, v *visitor, nonce string) (string, error) {
	const info = `INFO {"server_id":"VISITOR","server_name":"visitor","gateway":"visitors","gateway_url":"127.0.0.1:1","gateway_urls":["127.0.0.1:1"],` +
		`"gateway_nrp":true,"gateway_iom":true}` + "\r\nPING\r\n"
	if err := v.introduce(rw, nonce, map[string]any{"name": "VISITOR", "gateway": "visitors"}, info); err != nil {
		return "", err
	}
	return "in", answer(rw, "PONG", func(string) bool { return true })
}

// introduceOtherRoute logs in with the route protocol of nats-server.
func introduceOtherRoute(rw io.ReadWriter, v *visitor, nonce string) (string, error) {
	if err := v.introduce(rw, nonce, map[string]any{"name": "VISITOR", "cluster": "here"}, "PING\r\n"); err != nil {
		return "", err
	}
	return "in", answer(rw, "PONG", func(string) bool { return true })
}

// introduceRoute logs in with the route protocol of Weir.
func introduceRoute(rw io.ReadWriter, v *visitor, _ string) (string, error) {
	const preamble, lengthSize, hello = "WEIR\x01", 4, 1
	const protocol = 1000 // so that no release finds the visitor too old
	text, err := json.Marshal(map[string]any{
		"info": map[string]any{"node": 1, "id": "VISITOR", "name": "visitor", "cluster": "here", "addr": "127.0.0.1:1", "log_level": protocol},
		"boot": 1, "link": 1, "user": v.user, "password": v.password,
	})
	if err != nil {
		return "", err
	}
	frame := append(binary.LittleEndian.AppendUint32([]byte(preamble), uint32(len(text)+1)), hello)
	if _, err := rw.Write(append(frame, text...)); err != nil {
		return "", err
	}
	head := make([]byte, len(preamble)+lengthSize+1)
	if _, err := io.ReadFull(rw, head); err != nil {
		return "", err
	}
	if head[len(head)-1] != hello {
		return "", errRefused
	}
	return "in", nil
}

// devices numbers the MQTT clients of all tests. Each needs its own id, because the server may
// still know one client when the next connects.
var devices atomic.Int64

// introduceDevice logs in as a client of MQTT 3.1.1.
func introduceDevice(rw io.ReadWriter, v *visitor, _ string) (string, error) {
	body := []byte{0, 4, 'M', 'Q', 'T', 'T', 4, 2, 0, 0}
	str := func(s string) { body = append(binary.BigEndian.AppendUint16(body, uint16(len(s))), s...) }
	id := fmt.Sprint("visitor", devices.Add(1))
	str(id)
	password := v.password + v.token
	if v.user != "" || password != "" {
		body[7] |= 0x80
		str(cmp.Or(v.user, "any"))
	}
	if password != "" {
		body[7] |= 0x40
		str(password)
	}
	if _, err := rw.Write(append([]byte{0x10, byte(len(body))}, body...)); err != nil {
		return "", err
	}
	connack := make([]byte, 4)
	if _, err := io.ReadFull(rw, connack); err != nil {
		return "", err
	}
	if connack[3] != 0 {
		return "", errRefused
	}
	return v.accountOf(id)
}
