package resolver

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/hostfs"
)

// TestDirectoryCrashes simulates a power failure at every write. Completed saves and deletions must
// survive it. The operation in progress may or may not have taken effect.
func TestDirectoryCrashes(t *testing.T) {
	for _, hard := range []bool{false, true} {
		for seed := range uint64(basetest.Rounds(2)) {
			t.Run(fmt.Sprintf("hard=%v,seed=%d", hard, seed), func(t *testing.T) { crashDirectory(t, hard, seed) })
		}
	}
}

func crashDirectory(t *testing.T, hard bool, seed uint64) {
	type crash struct {
		fs            *vfs.MemFS
		before, after map[string]string
	}
	cfg := config.Resolver{AllowDelete: true, HardDelete: hard}
	mem := vfs.NewCrashableMem()
	random := rand.New(rand.NewPCG(seed, 0))
	var crashes []crash
	model, next := map[string]string{}, map[string]string{}
	d := openTest(t, errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			fs := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: random})
			crashes = append(crashes, crash{fs, model, next})
		}
		return nil
	})), cfg)
	step := func(key, token string, do func() error) {
		next = maps.Clone(model)
		next[key] = token
		if token == "" {
			delete(next, key)
		}
		if err := do(); err != nil {
			t.Fatal(err)
		}
		model = next
	}
	signer := newSigner(t)
	var versions [3][]*claims
	for i := range versions {
		_, key := newKey(t, nkeys.PrefixByteAccount)
		versions[i] = signer.versions(key, 4)
	}
	for i := range 30 {
		list := versions[random.IntN(len(versions))]
		c := *list[random.IntN(len(list))]
		c.issued = time.Now().Unix() + int64(i+1) // later than the stored token or deletion
		if random.IntN(3) == 0 {
			step(c.key, "", func() error { return d.delete([]string{c.key}) })
		} else {
			step(c.key, c.token, func() error { return d.save(&c) })
		}
	}
	for i, c := range crashes {
		if err := c.fs.MkdirAll("accounts", 0o700); err != nil {
			t.Fatal(err)
		}
		d := openTest(t, c.fs, cfg)
		got := map[string]string{}
		for key := range d.entries {
			token, err := d.load(key)
			if err != nil {
				t.Fatal(err)
			}
			got[key] = token
		}
		if !maps.Equal(got, c.before) && !maps.Equal(got, c.after) {
			t.Fatalf("crash at write %d of %d: %d accounts, neither what was there nor what was to be", i, len(crashes), len(got))
		}
		if len(names(t, c.fs)) < len(got) {
			t.Fatal("files are missing")
		}
	}
}

func TestDirectoryFaults(t *testing.T) {
	mem := vfs.NewMem()
	var failing bool
	d := openTest(t, errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if failing && op.Kind.ReadOrWrite() == errorfs.OpIsWrite && op.Kind != errorfs.OpRemove {
			return syscall.ENOSPC
		}
		return nil
	})), config.Resolver{})
	_, key := newKey(t, nkeys.PrefixByteAccount)
	v := newSigner(t).versions(key, 2)
	if err := d.save(v[0]); err != nil {
		t.Fatal(err)
	}
	failing = true
	if err := d.save(v[1]); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a full disk: %v", err)
	}
	if token, err := d.load(key); err != nil || token != v[0].token {
		t.Errorf("after it, the JWT is not what it was: %v", err)
	}
}

// TestDirectoryLayout checks the names, contents and modes of the files, which nsc and operators
// access directly.
func TestDirectoryLayout(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "jwt")
	cfg := config.Resolver{Type: config.ResolverFull, Dir: dir, AllowDelete: true}
	d := openOn(t, hostfs.New(vfs.Default, base.SystemClock, base.NopLogger{}), cfg)
	_, key := newKey(t, nkeys.PrefixByteAccount)
	v := newSigner(t).versions(key, 1)[0]
	if err := d.save(v); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(dir, key+".jwt"))
	if err != nil || string(text) != v.token {
		t.Errorf("the file is not the bare JWT: %v", err)
	}
	for name, want := range map[string]os.FileMode{dir: 0o700, filepath.Join(dir, key+".jwt"): 0o600} {
		if info, err := os.Stat(name); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: mode %v, %v", name, info.Mode(), err)
		}
	}
	if err := d.delete([]string{key, "unknown"}); err != nil {
		t.Fatal(err)
	}
	if _, err := d.load(key); !errors.Is(err, ErrNotFound) {
		t.Errorf("after its deletion: %v", err)
	}
	if err := os.Rename(filepath.Join(dir, key+".jwt.deleted"), filepath.Join(dir, key+".jwt")); err != nil {
		t.Fatal(err)
	}
	d = openOn(t, vfs.Default, cfg)
	if token, err := d.load(key); err != nil || token != v.token {
		t.Errorf("after the file was renamed back: %v", err)
	}
	if d.deleted.covers(key, v.issued) {
		t.Error("an account that was restored by hand is still taken for deleted")
	}
}

func openOn(t *testing.T, fs vfs.FS, cfg config.Resolver) *directory {
	t.Helper()
	d, err := openDirectory(fs, testClock, testLog, &cfg)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestDirectoryIgnoresStrangeFiles(t *testing.T) {
	fs := vfs.NewMem()
	d := openTest(t, fs, config.Resolver{})
	_, key := newKey(t, nkeys.PrefixByteAccount)
	_, other := newKey(t, nkeys.PrefixByteAccount)
	v := newSigner(t).versions(key, 1)[0]
	for name, text := range map[string]string{
		"notes.txt": "x", "broken.jwt": v.token[:40], other + ".jwt": v.token, key + ".jwt": v.token + "\n", key + ".jwt.part": "ey",
	} {
		write(t, fs, "accounts/"+name, text)
	}
	if _, err := d.load(other); err == nil || errors.Is(err, ErrNotFound) {
		t.Errorf("the JWT of another account: %v", err)
	}
	d = openTest(t, fs, config.Resolver{})
	if keys, _ := d.list(); !slices.Equal(keys, []string{key}) {
		t.Errorf("got accounts %v", keys)
	}
	if list := names(t, fs); len(list) != 4 {
		t.Errorf("files %v", list)
	}
}

func write(t *testing.T, fs vfs.FS, name, text string) {
	t.Helper()
	f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = io.WriteString(f, text)
	}
	if err != nil || f.Close() != nil {
		t.Fatal(err)
	}
}

func TestDirectoryLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signer := newSigner(t)
		var v []*claims
		for range 3 {
			_, key := newKey(t, nkeys.PrefixByteAccount)
			v = append(v, signer.versions(key, 1)[0])
		}
		full := openTest(t, vfs.NewMem(), config.Resolver{Limit: 2})
		cache := openTest(t, vfs.NewMem(), config.Resolver{Type: config.ResolverCache, Limit: 2})
		for _, c := range v[:2] {
			if err := errors.Join(full.save(c), cache.save(c)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		if err := full.save(v[2]); !errors.Is(err, errFull) {
			t.Errorf("one more account: %v", err)
		}
		if err := full.save(v[1]); err != nil {
			t.Errorf("an update: %v", err)
		}
		if _, err := cache.load(v[0].key); err != nil {
			t.Fatal(err)
		}
		if err := cache.save(v[2]); err != nil {
			t.Fatal(err)
		}
		if cache.has(v[1].key) || !cache.has(v[0].key) {
			t.Error("another account than the least recently used one had to go")
		}
	})
}

func TestDirectoryForgets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signer := newSigner(t)
		_, key := newKey(t, nkeys.PrefixByteAccount)
		short, err := decode(signer.account(key, func(c *jwt.AccountClaims) { c.Expires = time.Now().Unix() + 90 }))
		if err != nil {
			t.Fatal(err)
		}
		full := openTest(t, vfs.NewMem(), config.Resolver{})
		cache := openTest(t, vfs.NewMem(), config.Resolver{Type: config.ResolverCache, TTL: time.Minute})
		for _, d := range []*directory{full, cache} {
			if err := d.save(short); err != nil {
				t.Fatal(err)
			}
		}
		for _, want := range [][2]bool{{true, false}, {false, false}} {
			time.Sleep(time.Minute)
			if err := errors.Join(full.expire(), cache.expire()); err != nil {
				t.Fatal(err)
			}
			if got := [2]bool{full.has(key), cache.has(key)}; got != want {
				t.Errorf("full and cache have it: %v, want %v", got, want)
			}
		}
	})
}
