package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestAdviceOnBackupKeyAndRegion(t *testing.T) {
	for more, want := range map[string]string{
		`region: eu-central-1, key: "more than enough random bytes"`: "",
		`region: auto, key: null`:                                    "short enough to guess",
		`region: auto, key: x`:                                       "short enough to guess",
		`region: "Europe (Frankfurt)"`:                               "such as eu-central-1",
	} {
		c, err := Parse(`jetstream: enabled, backups { to: "s3://bucket", access_key: a, secret_key: b, `+more+` }`, "test")
		if err != nil {
			t.Fatal(err)
		}
		var warnings Errors
		c.backupAdvice(&warnings)
		if got := fmt.Sprint(warnings.Err()); (want == "") != (len(warnings) == 0) || !strings.Contains(got, want) {
			t.Errorf("%s: the warnings are %s", more, got)
		}
	}
}

// The export of an encrypted store is plain, and a block that writes nothing needs no key.
func TestEncryptedStoreReadsPlainBackups(t *testing.T) {
	if _, err := Parse(`jetstream { store_dir: d, key: hush }, backups { to: "saved", read_only: true }`, "w.conf"); err != nil {
		t.Error(err)
	}
}
