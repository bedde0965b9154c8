package weir_test

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir"
	"weir/internal/host/virtual/virtualtest"
)

// Programs may compare options and use them as keys, so no field is a slice, a map or a function.
var _ map[weir.Options]bool

func TestFieldsOutliveReload(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		ofFile, ofField := t.TempDir(), filepath.Join(t.TempDir(), `a "quoted" $dir\n`)
		const text = `server_name: %s, listen: "0.0.0.0:%d", max_payload: %d, jetstream { store_dir: %q }, cluster { name: file, port: 6000 }`
		file := newConfigFile(t, fmt.Sprintf(text, "file", 4000, 1000, ofFile))
		cluster := &weir.Cluster{Name: "field", Host: "127.0.0.1", Port: 6001, Routes: []string{"127.0.0.1:6001"}}
		e := start(t, weir.Options{ConfigFile: string(file), ServerName: "field", Host: "127.0.0.1", Port: 4001, StoreDir: ofField, Cluster: cluster})
		cluster.Port, cluster.Routes[0] = 6002, "" // the server has a copy
		file.write(t, fmt.Sprintf(text, "other", 4002, 2000, ofFile))
		if err := e.Reload(); err != nil {
			t.Fatal(err)
		}
		nc, err := e.dial()
		if err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprint(e.Name(), " ", nc.ConnectedClusterName(), " ", e.ClientURL(), " ", *e.listened, " ", nc.MaxPayload())
		if want := "field field nats://127.0.0.1:4001 [127.0.0.1:6001 127.0.0.1:4001] 2000"; got != want {
			t.Errorf("the server is %s, not %s", got, want)
		}
		wantEntries(t, ofFile, 0)
		wantEntries(t, ofField, 1)

		file.write(t, fmt.Sprintf(text+", http: 8222", "file", 4000, 3000, ofFile))
		wantError(t, e.Reload(), "config reload not supported for http_port")
		if limit := e.inProcess().MaxPayload(); limit != 2000 {
			t.Errorf("a refused reload has set max_payload to %d", limit)
		}
	})
}

func wantEntries(t *testing.T, dir string, want int) {
	t.Helper()
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != want {
		t.Errorf("%s has %v, %v", dir, entries, err)
	}
}

func TestDontListen(t *testing.T) {
	for text, want := range map[string]string{
		``: "[]",
		`listen: "0.0.0.0:4222", cluster { name: c }, leafnodes { remotes: [] }`: "[]",
		`http: "127.0.0.1:8222"`: "[127.0.0.1:8222]",
	} {
		virtualtest.Run(t, func(t *testing.T) {
			e := start(t, weir.Options{Config: text, Port: 4000, DontListen: true, JetStream: true, InMemory: true}).ready()
			if err := e.Reload(); err != nil {
				t.Fatal(err)
			}
			js, _ := jetstream.New(e.inProcess())
			if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"}); err != nil {
				t.Error(err)
			}
			if got := fmt.Sprint(*e.listened); got != want || e.ClientURL() != "" || e.Addrs().Client != nil {
				t.Errorf("with %s the server listens on %s, and its URL is %q", text, got, e.ClientURL())
			}
		})
	}
}

// Servers without a port for clients form a cluster.
func TestClusterFromFields(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var all []*embedded
		routes := []string{"nats://127.0.0.1:6000", "nats://127.0.0.1:6001", "nats://127.0.0.1:6002"}
		for i := range routes {
			all = append(all, start(t, weir.Options{
				ServerName: fmt.Sprint("n", i), DontListen: true, JetStream: true, InMemory: true,
				Cluster: &weir.Cluster{Name: "c", Port: 6000 + i, Routes: routes},
			}))
		}
		for _, e := range all {
			e.ready()
		}
		js, _ := jetstream.New(all[0].inProcess())
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Replicas: 3}); err != nil {
			t.Error(err)
		}
	})
}

func TestInMemoryUsesNoDirectory(t *testing.T) {
	dir := emptyHome(t)
	t.Setenv("TMPDIR", dir)
	t.Chdir(dir)
	for _, text := range []string{"", fmt.Sprintf("jetstream { store_dir: %q }", dir)} {
		virtualtest.Run(t, func(t *testing.T) {
			e := start(t, weir.Options{Config: text, JetStream: true, InMemory: true}).ready()
			js, _ := jetstream.New(e.inProcess())
			if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Storage: jetstream.FileStorage}); err != nil {
				t.Error(err)
			}
			if warnings := e.log.with("WRN "); len(warnings) > 0 {
				t.Error(warnings)
			}
			wantEntries(t, dir, 0)
		})
	}
}

func TestWrongFields(t *testing.T) {
	for want, opts := range map[string]weir.Options{
		"Options.Port must be from -1 to 65535, not 65536":      {Port: 65536},
		"Options.Cluster.Port must be from -1 to 65535, not -2": {Cluster: &weir.Cluster{Port: -2}},
		"exclude each other":                                 {InMemory: true, StoreDir: "data"},
		`server_name "a b" must not contain spaces`:          {ServerName: "a b"},
		`Options.Cluster.Name "a b" must not contain spaces`: {Cluster: &weir.Cluster{Name: "a b"}},
		"Options.Cluster.Routes has the":                     {Cluster: &weir.Cluster{Port: -1, Routes: []string{"nats://u:secret@h:x"}}},
		"routes need a cluster listener":                     {Cluster: &weir.Cluster{Routes: []string{"h"}}},
		"requires `server_name`":                             {JetStream: true, Cluster: &weir.Cluster{Name: "c", Port: -1}},
		"Options.TLSConfig has no certificate":               {TLSConfig: &tls.Config{}},
	} {
		_, err := weir.New(opts)
		wantError(t, err, want)
		if err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("a password is in %q", err)
		}
	}
}
