package storedir

import (
	"encoding/json"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/hostfs"
)

// TestLeastLayout checks that only the previous release can open a store that this one has used,
// whatever the format of its cluster is.
func TestLeastLayout(t *testing.T) {
	for name, files := range map[string]map[string]string{
		"new":           {},
		"older":         {IdentityFile: `{"version":6,"node":1,"name":"n"}`},
		"lost identity": {"streams/segments/1/1": "x"},
	} {
		fs := vfs.NewMem()
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(name, err)
			}
		}
		for path, text := range files {
			must(fs.MkdirAll(fs.PathDir("s/"+path), dirMode))
			must(hostfs.WriteFile(fs, "s/"+path, []byte(text)))
		}
		id, err := OpenIdentity(fs, "s", "n")
		must(err)
		if !id.IsNew() {
			must(id.Claim(fs, "s"))
			raw, err := hostfs.ReadFile(fs, "s/"+IdentityFile)
			must(err)
			must(json.Unmarshal(raw, &id))
		}
		if id.Version != base.OldestFormat || id.IsNew() != (name == "new") {
			t.Errorf("%s: the store has %+v", name, id)
		}
	}
}
