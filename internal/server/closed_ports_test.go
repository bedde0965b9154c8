package server_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual/virtualtest"
)

func TestCertificatesOfClientsCloseOtherPorts(t *testing.T) {
	const ports = `jetstream: enabled, leafnodes { port: 7422, %s }, mqtt { port: 1883 }, websocket { port: 80, no_tls: true }`
	for name, c := range map[string]struct {
		verify         bool
		logins, leaves string
	}{
		"no certificates":        {},
		"certificates":           {verify: true},
		"an account for leaves":  {verify: true, logins: "accounts { A {} }", leaves: "authorization { account: A }"},
		"a system user":          {verify: true, logins: "accounts { $SYS { users: [{user: s, password: pw}] } }"},
		"a user for all clients": {verify: true, logins: "authorization { users: [{user: u}] }, no_auth_user: u"},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			ms, ca := newMachines(t), tlstest.NewCA(t, "clients")
			ms.logins = fmt.Sprintf("tls { %s, verify: %v }\n%s", tlsFiles(ca, ca.Server(t)), c.verify, c.logins)
			hub := ms.start("hub", fmt.Sprintf(ports, c.leaves))
			cfg, err := config.Load(hub.file)
			if err != nil || strings.Contains(fmt.Sprint(cfg.Warnings), "Set verify in mqtt.tls") != c.verify {
				t.Errorf("the warnings do not fit: %v", err)
			}

			ms.logins = ""
			ms.start("edge", `leafnodes { remotes: [{url: "nats://hub:7422"}] }`)
			joined := func() bool { return hub.log.Has("Leafnode connection created") }
			refused := func() bool { return hub.log.Has("this port asks for none") }
			basetest.Until(t, "the hub decides", func() bool { return joined() || refused() })
			if refused() != c.verify {
				t.Errorf("the hub's log has:\n%s", hub.log.All())
			}

			for _, url := range []string{"ws://hub:80", "ws://u:@hub:80"} {
				nc, err := virtualtest.Connect(t, url, nats.NoReconnect())
				if (err != nil) != c.verify {
					t.Errorf("a client of %s gets %v", url, err)
				}
				nc.Close()
			}
			if code := mqttAnswer(t, "hub:1883"); (code != 0) != c.verify {
				t.Errorf("an MQTT client gets the code %d", code)
			}
		})
	}
}

// mqttAnswer returns the return code for a CONNECT without credentials.
func mqttAnswer(t *testing.T, address string) byte {
	conn, err := virtualtest.Dialer(t).Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := io.WriteString(conn, "\x10\x0d\x00\x04MQTT\x04\x02\x00\x00\x00\x01c"); err != nil {
		t.Fatal(err)
	}
	var ack [4]byte
	if _, err := io.ReadFull(conn, ack[:]); err != nil {
		t.Fatal(err)
	}
	return ack[3]
}

func TestEmptiedListOfUsersAdmitsNobody(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const accounts = "accounts { A { users: [%s] }, B { users: [{user: b, password: pw}] } }"
		ms := newMachines(t)
		ms.logins = ""
		m := ms.start("a", fmt.Sprintf(accounts, "{user: app, password: pw}"))
		before := m.client()
		m.reload(fmt.Sprintf(accounts, ""))
		basetest.Until(t, "the user is disconnected", before.IsClosed)
		for user, isAdmitted := range map[string]bool{"": false, "app": false, "b": true} {
			nc, err := virtualtest.Connect(t, "a:4222", nats.UserInfo(user, "pw"), nats.NoReconnect())
			if (err == nil) != isAdmitted {
				t.Errorf("user %q gets %v", user, err)
			}
			nc.Close()
		}
	})
}
