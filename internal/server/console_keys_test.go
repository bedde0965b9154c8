package server_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
)

func connectApp(t *testing.T, s *server.Server) jetstream.JetStream {
	t.Helper()
	nc, err := virtualtest.Connect(t, s.ClientURL(), nats.UserInfo("app", "pw"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(basetest.Patience))
	if err != nil {
		t.Fatal(err)
	}
	return js
}

// TestKeysOfABucket pages through keys with their newest values.
func TestKeysOfABucket(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConsole(t, consoleAccounts)
		bucket, err := connectApp(t, s).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "settings", History: 5})
		if err != nil {
			t.Fatal(err)
		}
		for i := range 7 {
			if _, err := bucket.PutString(t.Context(), fmt.Sprint("Shop.", i/2), fmt.Sprint("v", i)); err != nil {
				t.Fatal(err)
			}
		}
		if err := bucket.Delete(t.Context(), "Shop.3"); err != nil {
			t.Fatal(err)
		}
		b := newBrowser(t, s)
		b.want("api/login", `{"user":"app","password":"pw"}`, "200")
		const ask = `{"login":1,"stream":"KV_settings","find":%q,"offset":%d,"limit":2}`
		b.want("api/keys", fmt.Sprintf(ask, "shop", 0), "200", `"total":4`, `"name":"Shop.0"`, `"entries":2`, `"revision":2`, `"data":"djE="`, `"name":"Shop.1"`)
		b.want("api/keys", fmt.Sprintf(ask, "", 3), "200", `"total":4`, `"name":"Shop.3"`, `"operation":"DEL"`)
		b.want("api/keys", fmt.Sprintf(ask, "", 40), "200", `"offset":2`, `"name":"Shop.2"`)
		b.want("api/keys", fmt.Sprintf(ask, "other", 0), "200", `"total":0`, `"keys":[]`)
		b.want("api/keys", `{"login":1,"stream":"ORDERS","limit":2}`, "400")
		b.want("api/keys", `{"login":1,"stream":"KV_none","limit":2}`, "502", "stream not found", `"err_code":10059`)
	})
}

// TestObjectsAreFiles stores, lists, downloads and deletes an object with an awkward name. Without
// console { actions: true } it can only be downloaded.
func TestObjectsAreFiles(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const name = "reports/2026 <b>ä.html"
		data := make([]byte, 300_000) // three chunks
		_, _ = rand.Read(data)        // never fails
		for _, actions := range []bool{true, false} {
			s := startConsole(t, consoleAccounts+fmt.Sprintf("console { actions: %v }\n", actions))
			store, err := connectApp(t, s).CreateObjectStore(t.Context(), jetstream.ObjectStoreConfig{Bucket: "files"})
			if err != nil {
				t.Fatal(err)
			}
			b := newBrowser(t, s)
			b.want("api/login", `{"user":"app","password":"pw"}`, "200")
			request := func(method string, body io.Reader) (*http.Response, []byte) {
				r, err := http.NewRequestWithContext(t.Context(), method, b.base+"api/object?login="+b.logins[0]+"&store=files&name="+url.QueryEscape(name), body)
				if err != nil {
					t.Fatal(err)
				}
				answer, err := b.http.Do(r)
				if err != nil {
					t.Fatal(err)
				}
				defer answer.Body.Close()
				text, err := io.ReadAll(answer.Body)
				if err != nil {
					t.Fatal(err)
				}
				return answer, text
			}
			if answer, text := request(http.MethodPut, bytes.NewReader(data)); (answer.StatusCode == http.StatusOK) != actions {
				t.Fatalf("actions: %v, upload: %s %s", actions, answer.Status, text)
			}
			if !actions {
				if _, err := store.PutBytes(t.Context(), name, data); err != nil {
					t.Fatal(err)
				}
			}
			b.want("api/keys", `{"login":1,"stream":"OBJ_files","find":"2026","limit":2}`, "200", `"total":1`, `"name":"reports/2026 \u003cb\u003eä.html"`)
			answer, text := request(http.MethodGet, nil)
			if h := answer.Header; !bytes.Equal(text, data) || h.Get("Content-Type") != "application/octet-stream" || !strings.HasPrefix(h.Get("Content-Disposition"), "attachment; filename") {
				t.Errorf("download: %s, %d bytes, %v", answer.Status, len(text), h)
			}
			if answer, text := request(http.MethodDelete, nil); (answer.StatusCode == http.StatusOK) != actions {
				t.Errorf("actions: %v, delete: %s %s", actions, answer.Status, text)
			}
			if _, err := store.GetInfo(t.Context(), name); (err != nil) != actions {
				t.Errorf("actions: %v, afterwards: %v", actions, err)
			}
		}
	})
}
