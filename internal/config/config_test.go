package config

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"sort"
	"strings"
	"testing"

	"weir/internal/config/syntax"

	"github.com/cockroachdb/datadriven"
)

// TestTranscripts runs the files of testdata. Commands:
//
//	file name=NAME    stores the input as a file for include
//	env               sets variables, one NAME=VALUE a line
//	parse             parses the input as w.conf and prints what differs from
//	                  the defaults, or every fault
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata/transcripts", func(t *testing.T, path string) {
		files := map[string]string{}
		env := map[string]string{}
		src := syntax.Source{
			ReadFile: func(path string) ([]byte, error) {
				if text, ok := files[filepath.ToSlash(path)]; ok {
					return []byte(text), nil
				}
				return nil, os.ErrNotExist
			},
			LookupEnv: func(name string) (string, bool) { v, ok := env[name]; return v, ok },
		}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "file":
				var name string
				d.ScanArgs(t, "name", &name)
				files[name] = d.Input
				return ""
			case "env":
				for _, line := range strings.Split(d.Input, "\n") {
					name, value, _ := strings.Cut(line, "=")
					env[name] = value
				}
				return ""
			case "parse":
				return transcript(parseConfig(src, d.Input, "w.conf", nil))
			}
			t.Fatalf("unknown command %q", d.Cmd)
			return ""
		})
	})
}

func transcript(c *Config, err error) string {
	if err != nil {
		return posixText(err) + "\n"
	}
	var sb strings.Builder
	for _, w := range c.Warnings {
		fmt.Fprintf(&sb, "warning: %s\n", w.String())
	}
	for i, r := range c.Cluster.Routes {
		fmt.Fprintf(&sb, "route %d: %s\n", i, r)
	}
	c.File, c.Digest, c.Warnings, c.Cluster.Routes = "", "", nil, nil
	defaults := Default()
	if c.StaysOnLoopback() { // so for most transcripts; TestDefaultHost has the rule
		defaults.Host = c.Host
		if !c.httpHostChosen {
			defaults.HTTPHost = c.Host
		}
	}
	got, base := flat(c), flat(defaults)
	var keys []string
	for k := range got {
		if got[k] != base[k] {
			keys = append(keys, k)
		}
	}
	sort.Strings(keys)
	for _, k := range keys {
		fmt.Fprintf(&sb, "%s = %s\n", k, got[k])
	}
	if sb.Len() == 0 {
		return "as default\n"
	}
	return sb.String()
}

// flat returns the leaf values of a configuration as JSON, keyed by their paths.
func flat(c *Config) map[string]string {
	leaves := map[string]string{}
	var walk func(path string, v reflect.Value)
	walk = func(path string, v reflect.Value) {
		switch kind := v.Kind(); {
		case kind == reflect.Pointer && !v.IsNil():
			walk(path, v.Elem())
		case kind == reflect.Slice && !v.IsNil():
			for i := range v.Len() {
				walk(fmt.Sprintf("%s[%d]", path, i), v.Index(i))
			}
		case kind == reflect.Map && !v.IsNil():
			for _, k := range v.MapKeys() {
				walk(fmt.Sprintf("%s.%v", path, k), v.MapIndex(k))
			}
		case kind == reflect.Struct:
			for i := range v.NumField() {
				if f := v.Type().Field(i); f.Anonymous {
					walk(path, v.Field(i))
				} else if f.IsExported() {
					walk(path+"."+f.Name, v.Field(i))
				}
			}
		default:
			text, _ := json.Marshal(v.Interface())
			leaves[strings.TrimPrefix(path, ".")] = string(text)
		}
	}
	walk("", reflect.ValueOf(c))
	return leaves
}

// TestKeysAreKnown compares the keys that Weir handles with nats-server's table. A handler for a
// name that is not in the table would never be called.
func TestKeysAreKnown(t *testing.T) {
	check := func(block string, keys []string) {
		for _, k := range keys {
			if canonicalNames[block][k] != k {
				t.Errorf("block %s: %q is no canonical key of options.csv", block, k)
			}
		}
	}
	check(blockTop, keysOf(topSchema()))
	check(blockAuthorization, keysOf(authorizationSchema()))
	check(blockPermissions, keysOf(permissionsSchema()))
	check(blockAccount, keysOf(accountSchema()))
	check(blockAccountJetStream, keysOf(accountJetStreamSchema()))
	check(blockExports, keysOf(exportSchema()))
	check(blockImports, keysOf(importSchema()))
	check(blockCluster, keysOf(clusterSchema()))
	check(blockJetStream, keysOf(jetStreamSchema()))
}

func keysOf[T any](s schema[T]) []string {
	var keys []string
	for k := range s.keys {
		keys = append(keys, k)
	}
	return keys
}

func TestDigestIsOfMeaning(t *testing.T) {
	digest := func(text string) string {
		c, err := Parse(text, "w.conf")
		if err != nil {
			t.Fatal(err)
		}
		return c.Digest
	}
	a := digest("port: 4000\nserver_name: a # note\nmax_payload: 1KB")
	b := digest(`{"server_name": "a", "max_payload": 1024, "port": 4000}`)
	if a != b {
		t.Errorf("equal meaning, unequal digests: %s %s", a, b)
	}
	if c := digest("port: 4001\nserver_name: a"); c == a {
		t.Error("unequal meaning, equal digests")
	}
}

// TestLastOfRepeatedKeysCounts repeats a key in blocks of up to a hundred keys.
func TestLastOfRepeatedKeysCounts(t *testing.T) {
	for _, size := range []int{1, 31, 32, 33, 100} {
		var text strings.Builder
		text.WriteString("accounts {\n")
		for i := range size {
			fmt.Fprintf(&text, "A%d: { users: [ { user: u%[1]d, password: a } ] }\n", i)
		}
		text.WriteString("A0: { users: [ { user: last, password: a } ] }\n}")
		cfg, err := Parse(text.String(), "test")
		if err != nil {
			t.Fatal(err)
		}
		if a := cfg.Accounts; len(a) != size || a[size-1].Name != "A0" || a[size-1].Users[0].Username != "last" {
			t.Errorf("%d keys: %d accounts, the last is %+v", size, len(a), a[len(a)-1])
		}
	}
}

func TestLoad(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	write("users.conf", "users: [{user: a, password: b}]")
	path := write("main.conf", "authorization { include ./users.conf }\nserver_name: x")
	c, err := Load(path, func(c *Config) { c.Port = 99 })
	if err != nil {
		t.Fatal(err)
	}
	if c.File != path || c.Port != 99 || len(c.Authorization.Users) != 1 {
		t.Errorf("got %+v", c)
	}
	if _, err := Load(filepath.Join(dir, "absent")); err == nil {
		t.Error("an absent file gave no error")
	}
	if _, err := Load(write("wide.conf", "\xff\xfep\x00:\x001\x00"), nil); err == nil || !strings.Contains(err.Error(), "UTF-16") {
		t.Errorf("a file in UTF-16: %v", err)
	}
	if _, err := Load(path, func(c *Config) { c.ServerName = "a b" }); err == nil {
		t.Error("an override is not validated")
	}
}

func FuzzParse(f *testing.F) {
	src := syntax.Source{
		ReadFile:  func(string) ([]byte, error) { return []byte("include x\na: $a"), nil },
		LookupEnv: func(name string) (string, bool) { return "[" + name + "]", name != "none" },
	}
	for _, seed := range []string{
		"port: 4222\nhost = 'x' // c\ncluster { routes: [ nats://a:1, \"b\" ] }",
		"{\"a\": {\"b\": [1, 2.5, true]}}", "a (\n x\n)\n", "a $b; c: 12MB", "include x", "a: \"\\x41\\t\"",
		"A: 5\nport: $A\naccounts { A { users: [{user: u, password: $2a$11$x}] } }",
		"mappings { a: b, \"c.*\": [ {dest: \"d.$1\", weight: 50%}, {dest: e, weight: 20, cluster: c} ] }",
		"accounts { A { exports: [{service: a.>, response: stream}, {stream: b.*}] }, B { imports: [{service: {account: A, subject: a.*.*}, to: x.$2.$1}, {stream: {account: A, subject: b.c}, prefix: p}] } }",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		c, err := parseConfig(src, text, "w.conf", nil)
		if (c == nil) == (err == nil) {
			t.Fatalf("config %v, error %v", c, err)
		}
	})
}

// A file without any key is refused: it is a mistake, and would start a server without
// authentication.
func TestEmptyFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "w.conf")
	if err := os.WriteFile(path, []byte("# nothing yet\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(path); err == nil || err.Error() != path+": the file has no keys" {
		t.Errorf("Load returns %v", err)
	}
}

// The values are those in /jsz of nats-server, where it accepts the spelling.
func TestStoreSizes(t *testing.T) {
	for text, want := range map[string]int64{
		`"1G"`: 1 << 30, `"64M"`: 64 << 20, `"5000K"`: 5000 << 10, `'1T'`: 1 << 40, `64M`: 64e6, `64MB`: 64 << 20,
		`"64MB"`: 64 << 20, `"64Mi"`: 64 << 20, `"1000000"`: 1e6,
	} {
		c, err := Parse(fmt.Sprintf("jetstream { max_file_store: %s, max_memory_store: %[1]s }", text), "test")
		if err != nil {
			t.Fatal(err)
		}
		if c.JetStream.MaxStore != want || c.JetStream.MaxMemory != want {
			t.Errorf("%s gives %d and %d bytes, want %d", text, c.JetStream.MaxStore, c.JetStream.MaxMemory, want)
		}
	}
}

func TestAdvertiseInBrackets(t *testing.T) {
	for text, want := range map[string]string{"[::1]": "::1", "::1": "::1", "[::1]:4333": "[::1]:4333"} {
		c, err := Parse(fmt.Sprintf("client_advertise: %q", text), "test", func(c *Config) { c.Cluster.Advertise = text })
		if err != nil {
			t.Fatal(err)
		}
		if c.ClientAdvertise != want || c.Cluster.Advertise != want {
			t.Errorf("%s is %s in the file and %s as a flag, want %s", text, c.ClientAdvertise, c.Cluster.Advertise, want)
		}
	}
}
