package browser

import (
	"errors"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

// TestKeysAndObjects puts, edits, deletes and purges a key, and stores and deletes an object.
func TestKeysAndObjects(t *testing.T) {
	c := startExample(t)
	_, js := connect(t, c.Nodes[0], "app")
	bucket, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "settings", History: 5, Replicas: 3})
	if err != nil {
		t.Fatal(err)
	}
	store, err := js.CreateObjectStore(t.Context(), jetstream.ObjectStoreConfig{Bucket: "files"})
	if err != nil {
		t.Fatal(err)
	}
	p := open(t, c.Nodes[0], 1200)
	p.login("app")
	p.visit("#/kv", "Key-value")
	p.wait("td", "settings")
	p.visit("#/kv/APP/settings", "settings")
	p.wait("main", "The bucket is empty")
	p.press("Put")
	p.do("allow changes", click(".confirm button.main"))
	p.wait(".confirm label", "Value")
	p.do("put", typeInto(".confirm [name=key]", "shop.open"), typeInto(".confirm [name=value]", hostile), click(".confirm button.main"))
	p.wait("td", "<img/src=x/onerror=alert(1)>")
	p.do("open the key", click("tbody button"))
	p.wait(".message h2", "shop.open")

	p.press("Edit")
	if _, err := bucket.PutString(t.Context(), "shop.open", "9 to 5"); err != nil {
		t.Fatal(err)
	}
	p.do("store an older value", click(".confirm button.main"))
	p.wait(".confirm [role=alert]", "Another client has changed this key")
	p.do("close", click(".confirm button.right"))
	p.wait(".message pre", "9 to 5")
	p.press("Delete")
	p.do("delete", click(".confirm button.danger"))
	p.wait("td .tag", "deleted")
	if _, err := bucket.Get(t.Context(), "shop.open"); !errors.Is(err, jetstream.ErrKeyNotFound) {
		t.Errorf("the deleted key: %v", err)
	}
	p.press("Purge")
	p.do("purge", click(".confirm button.danger"))
	p.wait("td .tag", "purged")

	p.visit("#/objects/APP/files", "files")
	p.wait("main", "The store is empty")
	p.press("Upload")
	read[bool](p, `(() => {
		const files = new DataTransfer();
		files.items.add(new File(["figures"], "report.txt"));
		document.querySelector(".confirm [name=file]").files = files.files;
		return true;
	})()`)
	p.do("upload", click(".confirm button.main"))
	p.wait("td", "report.txt")
	if text, err := store.GetString(t.Context(), "report.txt"); err != nil || text != "figures" {
		t.Errorf("the object is %q, %v", text, err)
	}
	p.press("Delete")
	p.do("delete", click(".confirm button.danger"))
	p.wait("td .tag", "deleted")
}
