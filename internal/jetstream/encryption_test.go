package jetstream_test

import (
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/jetstream/nodetest"
	"weir/internal/protocol/api"
	"weir/internal/store/encryptedfs"
	"weir/internal/store/storedir"
)

// storeWithStream returns the file system of a cleanly stopped server that has a stream S.
func storeWithStream(t *testing.T, e config.Encryption) *vfs.MemFS {
	t.Helper()
	fs := vfs.NewCrashableMem()
	h := nodetest.StartEncrypted(t, fs, "store", e)
	h.Until("meta leader", func() bool { return h.Node.MetaLeader().Here })
	h.CreateStream(api.StreamConfig{Name: "S", Subjects: []string{"s"}})
	h.Stop()
	return fs
}

// TestWrongKeyChangesNothing opens an encrypted store without the right key, and checks that
// nothing is written. It opens the store as a cluster member, which would otherwise rename it.
func TestWrongKeyChangesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		below := storeWithStream(t, config.Encryption{Key: "one"})
		fs := errorfs.Wrap(below, errorfs.InjectorFunc(func(op errorfs.Op) error {
			// The only write operation allowed is the sync of the directory.
			if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && op.Kind != errorfs.OpFileSync {
				t.Errorf("%v %s", op.Kind, op.Path)
			}
			return nil
		}))
		for _, c := range []struct {
			e    config.Encryption
			want error
		}{
			{config.Encryption{}, encryptedfs.ErrNoKey},
			{config.Encryption{Key: "two"}, encryptedfs.ErrWrongKey},
			{config.Encryption{Key: "two", PrevKey: "three"}, encryptedfs.ErrWrongKey},
			{config.Encryption{PrevKey: "three"}, encryptedfs.ErrWrongKey},
		} {
			if _, err := storedir.Open(fs, "store", "n2", true, c.e); !errors.Is(err, c.want) {
				t.Errorf("%+v: %v", c.e, err)
			}
		}
		if _, err := storedir.Open(fs, "store", "n1", false, config.Encryption{Key: "one"}); err != nil {
			t.Error(err)
		}
	})
}

// TestLostKeys checks that an encrypted store without the file that holds its keys is reported as
// corrupt instead of being opened.
func TestLostKeys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fs := storeWithStream(t, config.Encryption{Key: "one"})
		if err := fs.Remove("store/" + storedir.IdentityFile); err != nil {
			t.Fatal(err)
		}
		if _, err := storedir.Open(fs, "store", "n1", false, config.Encryption{Key: "one"}); !base.IsCorrupt(err) || !strings.Contains(err.Error(), "which has its keys") {
			t.Error(err)
		}
	})
}

// TestKeyAddedAndRemoved encrypts a store for a while. Afterwards the store needs no key.
func TestKeyAddedAndRemoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fs := storeWithStream(t, config.Encryption{})
		hasKeys := func(want bool) {
			t.Helper()
			id, err := storedir.OpenIdentity(fs, "store", "n1")
			if err != nil || id.Version != base.Format || (id.Encryption != nil) != want {
				t.Errorf("%+v, %v: want keys: %v", id, err, want)
			}
		}
		hasKeys(false)
		for _, c := range []struct {
			e    config.Encryption
			want bool
		}{{config.Encryption{Key: "one"}, true}, {config.Encryption{PrevKey: "one"}, false}} {
			h := nodetest.StartEncrypted(t, fs, "store", c.e)
			h.Until("stream", func() bool { return h.Stream("S") != nil && h.Stream("S").Ready() })
			h.Until("files are rewritten", func() bool {
				id, err := storedir.OpenIdentity(fs, "store", "n1")
				return err == nil && (id.Encryption != nil) == c.want && (id.Encryption == nil || !id.Encryption.Mixed)
			})
			h.Stop()
			hasKeys(c.want)
		}
		h := nodetest.StartNode(t, fs)
		h.Until("stream", func() bool { return h.Stream("S") != nil && h.Stream("S").Ready() })
		h.Stop()
	})
}

// TestFirstKeyCrashes crashes the machine while a store is being rewritten with a new key. The next
// start must find all data.
func TestFirstKeyCrashes(t *testing.T) {
	t.Parallel()
	for name, begin := range map[string]config.Encryption{"plain": {}, "another key": {Key: "one"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { crashFirstKey(t, begin, config.Encryption{Key: "two", PrevKey: "one"}) })
		})
	}
}

func crashFirstKey(t *testing.T, before, after config.Encryption) {
	fs := storeWithStream(t, before)
	var mu sync.Mutex
	var crashes []*vfs.MemFS
	random, writes := rand.New(rand.NewPCG(1, 0)), 0
	h := nodetest.StartEncrypted(t, errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			mu.Lock()
			defer mu.Unlock()
			writes++
			if writes < 30 || writes%25 == 0 {
				crashes = append(crashes, fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: random}))
			}
		}
		return nil
	})), "store", after)
	h.Until("stream", func() bool { return h.Stream("S") != nil && h.Stream("S").Ready() })
	h.Until("files are rewritten", func() bool {
		id, err := storedir.OpenIdentity(fs, "store", "n1")
		return err == nil && id.Encryption != nil && !id.Encryption.Mixed
	})
	h.Stop()
	for i := len(crashes) - 1; i >= 0; i -= basetest.OneIn(5) {
		h := nodetest.StartEncrypted(t, crashes[i], "store", after)
		h.Until("stream", func() bool { return h.Stream("S") != nil && h.Stream("S").Ready() })
		h.Stop()
		if t.Failed() {
			t.Fatalf("crash %d of %d", i, len(crashes))
		}
	}
	t.Logf("%d crashes", len(crashes))
}
