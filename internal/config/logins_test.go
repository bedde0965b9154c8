package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A user who is meant to have no password may have an empty one, as generated files write it.
func TestEmptyPasswordsOfCertificateUsers(t *testing.T) {
	mapped := &TLS{VerifyAndMap: true}
	for text, certify := range map[string]Override{
		`authorization { users: [{user: "CN=a", password: ""}] }`:               func(c *Config) { c.TLS = mapped },
		`accounts { A { users: [{user: "CN=a", password: ""}] } }`:              func(c *Config) { c.MQTT.TLS = mapped },
		`cluster { authorization { user: "CN=a", password: "" } }`:              func(c *Config) { c.Cluster.TLS = mapped },
		`leafnodes { authorization { users: [{user: "CN=a", password: ""}] } }`: func(c *Config) { c.LeafNodes.TLS = mapped },
	} {
		if _, err := Parse(text, "w.conf"); err == nil || !strings.Contains(err.Error(), "must not be empty") {
			t.Errorf("%s without certificates: %v", text, err)
		}
		if _, err := Parse(text, "w.conf", certify); err != nil && strings.Contains(err.Error(), "must not be empty") {
			t.Errorf("%s with certificates: %v", text, err)
		}
	}
}

func TestIncludeOfCommentsIsNoLogin(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "users.conf"), []byte("# users: [{user: a, password: b}]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := Parse("authorization { timeout: 3, include users.conf }", filepath.Join(dir, "w.conf"))
	if err == nil || !strings.Contains(err.Error(), "users.conf has no keys") {
		t.Errorf("Parse returns %v", err)
	}
}

func TestDefaultHost(t *testing.T) {
	const system = "accounts { $SYS { users: [{user: s, password: p}] } }"
	for text, want := range map[string]string{
		"":                                       loopbackHost,
		"http_port: 8222":                        loopbackHost,
		`host: ""`:                               loopbackHost,
		system:                                   loopbackHost,
		"mqtt { authorization {token: t} }":      loopbackHost,
		`cluster { listen: "127.0.0.1:6222" }`:   loopbackHost,
		"cluster { port: 6222 }":                 anyHost,
		"gateway { name: g, port: 7222 }":        anyHost,
		"leafnodes { port: 7422 }":               anyHost,
		"websocket { port: 80, no_tls: true }":   anyHost,
		"mqtt { port: 1883 }":                    anyHost,
		`leafnodes { listen: "127.0.0.1:7422" }`: loopbackHost,
		"mqtt { port: 1883, authorization {token: t} }": loopbackHost,
		"port: 4222":                 anyHost,
		"port: -1":                   anyHost,
		"listen: 4222":               anyHost,
		"host: 0.0.0.0":              anyHost,
		"authorization { token: t }": anyHost,
		"accounts { A { users: [{user: a, password: p}] } }": anyHost,
	} {
		if strings.HasPrefix(text, "mqtt") {
			text += ", jetstream: enabled"
		}
		c, err := Parse(text, "w.conf")
		if err != nil {
			t.Fatal(err)
		}
		if c.Host != want || c.HTTPHost != want {
			t.Errorf("%q listens on %s, and for monitoring on %s, want %s", text, c.Host, c.HTTPHost, want)
		}
	}
	t.Setenv("WEIR_IMAGE_STORE_DIR", "/data")
	if c, err := New(); err != nil || c.Host != anyHost {
		t.Errorf("the image has %+v: %v", c, err)
	}
}

func TestIncludedSecretsNeedNoUse(t *testing.T) {
	dir := t.TempDir()
	for line, isValid := range map[string]bool{
		`ROUTE_PASSWORD="a"`: true, `route_password="a"`: false, `PASSWORD="a"`: false, "MAX_PAYLAOD=1": false,
	} {
		if err := os.WriteFile(filepath.Join(dir, "passwords.conf"), []byte(line), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Parse("include passwords.conf", filepath.Join(dir, "w.conf")); (err == nil) != isValid {
			t.Errorf("with %s included, Parse returns %v", line, err)
		}
		if _, err := Parse(line, "w.conf"); err == nil {
			t.Errorf("%s is valid in the file itself", line)
		}
	}
}

func TestWarningOfSeed(t *testing.T) {
	const login = "authorization { token: t }\n"
	for text, warns := range map[string]bool{
		login + "cluster { port: 6222, routes: [seed] }":                        true,
		login + "cluster { port: 6222, routes: [a, b] }":                        false,
		login + "cluster { port: 6222, routes: [127.0.0.1] }":                   false,
		login + "cluster { port: 6222, routes: [seed], trusted_network: true }": false,
		"cluster { port: 6222, routes: [seed] }":                                false,
	} {
		c, err := Parse(text, "w.conf")
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(fmt.Sprint(c.Warnings), "only one entry") != warns {
			t.Errorf("%s has the warnings %v", text, c.Warnings)
		}
	}
}

func TestOriginsTakeNoWildcards(t *testing.T) {
	_, err := Parse(`http_allowed_origins: ["https://*.example.com"]`, "w.conf")
	if err == nil || !strings.Contains(err.Error(), "list each origin") {
		t.Errorf("Parse returns %v", err)
	}
	c, err := Parse(`websocket { port: 80, no_tls: true, allowed_origins: ["https://*.example.com"] }`, "w.conf")
	if err != nil || !strings.Contains(fmt.Sprint(c.Warnings), "list each origin") {
		t.Errorf("for WebSocket, Parse does not warn: %v", err)
	}
}

func TestReloadThatGivesLeafNodesALoginKeepsTheHost(t *testing.T) {
	old, err := Parse("leafnodes { port: 7422 }", "w.conf")
	if err != nil {
		t.Fatal(err)
	}
	next, err := Parse("leafnodes { port: 7422, authorization { user: a, password: b } }", "w.conf")
	if err != nil {
		t.Fatal(err)
	}
	if kept, err := next.KeepHost(old); err != nil || kept.Host != old.Host || kept.HTTPHost != old.HTTPHost {
		t.Errorf("the reload moves a listener, or fails: %v", err)
	}
}
